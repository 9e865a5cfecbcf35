//! Keeps a DNS Pod on every node of a small cluster.
//!
//! Pods query the DNS Pod of their own node ([`PreferSameNode`](super::dns)). A query that is sent
//! to a node that has just died is lost, and resolvers wait 5 s before they send the next one.
//!
//! - The replicas of the addon's Deployment follow the number of nodes, within [`REPLICAS`]. A count
//!   set by a user stays.
//! - The scheduler spreads new Pods. If two run on one node and another node joins later, one of
//!   them is deleted, so that its replacement starts there: in a new cluster, all start on the first
//!   machine.
//! - The image has its reserved name unless a node knows only the short one. An image set by a user
//!   stays.

use super::{APPLIED_ANNOTATION, IMAGE, IMAGE_FIELD, SHORT_IMAGE};
use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::{Context, Error},
    pods,
    watch::Watch,
};
use client::Patch;
use k8s_openapi::api::{
    apps::v1::Deployment,
    core::v1::{Node, Pod},
};
use serde_json::json;
use std::{ops::RangeInclusive, sync::Arc};

const NAMESPACE: &str = "kube-system";
const LABEL: (&str, &str) = ("k8s-app", "kube-dns");
/// Name of the Deployment.
const DEPLOYMENT: &str = "coredns";
/// Number of replicas that follow the number of nodes.
const REPLICAS: RangeInclusive<usize> = 2..=10;
/// Annotation of the Deployment with the replica count that was last set here.
const REPLICAS_ANNOTATION: &str = "addons.trireme.dev/replicas";
/// Length at which the list of images in a node's status is cut.
const MAX_LISTED_IMAGES: usize = 50;

pub(crate) const DEF: Controller = Controller {
    name: "dns-spread-controller",
    component: "dns-spread-controller",
    account: None,
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    let all = || vec![Key::new(NAMESPACE, LABEL.1)];
    watch.changes::<Node>(move |_, old, new| {
        let has_changed = new.is_some_and(is_schedulable) != old.is_some_and(is_schedulable)
            || new.is_some_and(needs_short_image) != old.is_some_and(needs_short_image);
        if has_changed { all() } else { Vec::new() }
    });
    watch.maps::<Deployment>(move |_, one| {
        let is_dns = one.metadata.name.as_deref() == Some(DEPLOYMENT)
            && one.metadata.namespace.as_deref() == Some(NAMESPACE);
        if is_dns { all() } else { Vec::new() }
    });
    watch.maps::<Pod>(move |_, pod| if is_dns(pod) { all() } else { Vec::new() });
}

fn is_dns(pod: &Pod) -> bool {
    let labels = pod.metadata.labels.as_ref();
    pods::namespace(pod) == NAMESPACE
        && labels.and_then(|labels| labels.get(LABEL.0)).is_some_and(|value| value == LABEL.1)
}

/// Whether a node is ready and accepts any Pod.
fn is_schedulable(node: &Node) -> bool {
    let spec = node.spec.as_ref();
    let taints = spec.and_then(|spec| spec.taints.as_ref()).into_iter().flatten();
    let status = node.status.as_ref().and_then(|status| status.conditions.as_ref());
    let mut conditions = status.into_iter().flatten();
    conditions.any(|one| one.type_ == "Ready" && one.status == "True")
        && spec.is_none_or(|spec| spec.unschedulable != Some(true))
        && taints.into_iter().all(|taint| taint.effect == "PreferNoSchedule")
}

/// Whether a node may have the image of its binary under the short name only.
fn needs_short_image(node: &Node) -> bool {
    let Some(status) = &node.status else { return false };
    let images = status.images.as_deref().unwrap_or_default();
    let names = || images.iter().flat_map(|image| image.names.iter().flatten());
    let has = |image: &str| names().any(|name| name.ends_with(image));
    status.node_info.as_ref().is_some_and(|info| info.kubelet_version.ends_with("+trireme"))
        && !has(IMAGE)
        && (has(SHORT_IMAGE) || images.len() >= MAX_LISTED_IMAGES)
}

/// The current and the required name of the image, if the addon's Deployment has the wrong one.
fn plan_image(
    deployment: &Deployment,
    nodes: &[Arc<Node>],
) -> Option<(&'static str, &'static str)> {
    deployment.metadata.annotations.as_ref()?.get(APPLIED_ANNOTATION)?;
    let container = deployment.spec.template.spec.as_ref()?.containers.first()?;
    let is_mixed = nodes.iter().any(|node| needs_short_image(node));
    let (from, to) = if is_mixed { (IMAGE, SHORT_IMAGE) } else { (SHORT_IMAGE, IMAGE) };
    (container.image.as_deref() == Some(from)).then_some((from, to))
}

/// Replica count to set, if the addon's Deployment needs another one.
fn plan_replicas(deployment: &Deployment, nodes: &[Arc<Node>]) -> Option<i32> {
    let annotation = |name: &str| deployment.metadata.annotations.as_ref()?.get(name);
    // Without it, the Deployment is not the addon's but, for example, that of CoreDNS.
    annotation(APPLIED_ANNOTATION)?;
    let current = deployment.spec.replicas.unwrap_or(1);
    // The addon itself does not set a count, which then is 1.
    let last = annotation(REPLICAS_ANNOTATION).map_or(Some(1), |last| last.parse().ok());
    let count = nodes.iter().filter(|node| is_schedulable(node)).count();
    let wanted = i32::try_from(count.clamp(*REPLICAS.start(), *REPLICAS.end())).ok()?;
    (last == Some(current) && wanted != current).then_some(wanted)
}

/// The Pod to delete: another one is on its node, all are ready, and a node without a DNS Pod has
/// joined since its creation. So a Pod that the scheduler puts there again stays.
fn plan_move(pods: &[Arc<Pod>], nodes: &[Arc<Node>]) -> Option<Arc<Pod>> {
    let count = |node: &str| pods.iter().filter(|pod| pods::node(pod) == node).count();
    if !pods.iter().all(|pod| pods::is_ready(pod)) {
        return None;
    }
    let doubled = pods.iter().filter(|pod| count(pods::node(pod)) > 1);
    let last = doubled.max_by_key(|pod| pods::created(pod))?;
    let joined_later = |node: &Arc<Node>| {
        let created = node.metadata.creation_timestamp.as_ref().map(|time| time.0);
        is_schedulable(node) && created >= pods::created(last)
    };
    let is_free =
        |node: &&Arc<Node>| node.metadata.name.as_deref().is_some_and(|name| count(name) == 0);
    nodes.iter().filter(is_free).any(joined_later).then(|| last.clone())
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let nodes = ctx.cache::<Node>().list();
    let deployment = ctx.cache::<Deployment>().get(NAMESPACE, DEPLOYMENT);
    let at = Key::new(NAMESPACE, DEPLOYMENT);
    if let Some((from, to)) = deployment.as_ref().and_then(|one| plan_image(one, &nodes)) {
        let patch = json!([{"op": "test", "path": IMAGE_FIELD, "value": from},
            {"op": "replace", "path": IMAGE_FIELD, "value": to}]);
        ctx.patch::<Deployment>(&key, &at, Patch::Json(patch)).await?;
        return Ok(Action::AwaitChange);
    }
    if let Some(count) = deployment.and_then(|deployment| plan_replicas(&deployment, &nodes)) {
        let annotations = json!({REPLICAS_ANNOTATION: count.to_string()});
        let patch = json!({"metadata": {"annotations": annotations}, "spec": {"replicas": count}});
        ctx.patch::<Deployment>(&key, &at, Patch::Merge(patch)).await?;
        return Ok(Action::AwaitChange);
    }
    let pods = ctx.cache::<Pod>().list_ns(NAMESPACE);
    let pods: Vec<Arc<Pod>> = pods.into_iter().filter(|pod| is_dns(pod)).collect();
    if let Some(pod) = plan_move(&pods, &nodes) {
        tracing::info!(pod = pods::name(&pod), "moving a DNS Pod to a node that has joined");
        ctx.delete(&Key::of(&*pod), &*pod).await.ignore_not_found("delete a DNS Pod")?;
    }
    Ok(Action::AwaitChange)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use serde_json::json;

    #[test]
    fn replicas_follow_the_nodes_until_a_user_sets_them() {
        let node = |name: &str| {
            let conditions = json!([{"type": "Ready", "status": "True"}]);
            Arc::new(testing::node(name, json!({"status": {"conditions": conditions}})))
        };
        let nodes: Vec<_> = (0..12).map(|number| node(&format!("n{number}"))).collect();
        let plan = |annotations: serde_json::Value, replicas: i32, nodes: &[Arc<Node>]| {
            let object = json!({"metadata": {"annotations": annotations},
                "spec": {"replicas": replicas, "selector": {}, "template": {}}});
            plan_replicas(&serde_json::from_value(object).expect("a Deployment"), nodes)
        };
        let new = json!({APPLIED_ANNOTATION: "x"});
        assert_eq!(plan(new.clone(), 1, &nodes[..1]), Some(2));
        assert_eq!(plan(new.clone(), 1, &nodes), Some(10));
        let scaled = json!({APPLIED_ANNOTATION: "x", REPLICAS_ANNOTATION: "3"});
        assert_eq!(plan(scaled.clone(), 3, &nodes[..3]), None);
        assert_eq!(plan(scaled.clone(), 3, &nodes[..5]), Some(5));
        assert_eq!(plan(scaled, 4, &nodes[..5]), None, "set by a user");
        assert_eq!(plan(new, 4, &nodes[..5]), None, "set by a user before an upgrade");
        assert_eq!(plan(json!({}), 1, &nodes[..5]), None, "not the addon's");
    }

    #[test]
    fn one_pod_moves_once_when_a_node_joins() {
        let pod = |name: &str, node: &str, minute: u8| {
            let ready = json!([{"type": "Ready", "status": "True"}]);
            Arc::new(testing::pod(
                name,
                json!({"metadata": {"creationTimestamp": format!("2026-01-01T00:{minute:02}:00Z")},
                    "spec": {"nodeName": node}, "status": {"conditions": ready}}),
            ))
        };
        let node = |name: &str, minute: u8, ready: &str| {
            let made = format!("2026-01-01T00:{minute:02}:00Z");
            let conditions = json!([{"type": "Ready", "status": ready}]);
            Arc::new(testing::node(
                name,
                json!({"metadata": {"creationTimestamp": made}, "status": {"conditions": conditions}}),
            ))
        };
        let together = [pod("a", "n1", 1), pod("b", "n1", 2)];
        let first = node("n1", 0, "True");
        let moved = |pods: &[Arc<Pod>], nodes: &[Arc<Node>]| {
            plan_move(pods, nodes).map(|pod| pods::name(&pod).to_owned())
        };
        assert_eq!(moved(&together, std::slice::from_ref(&first)), None);
        let joined = [first.clone(), node("n2", 5, "True")];
        assert_eq!(moved(&together, &joined).as_deref(), Some("b"));
        assert_eq!(moved(&[pod("a", "n1", 1), pod("c", "n1", 6)], &joined), None, "it came back");
        assert_eq!(moved(&[pod("a", "n1", 1), pod("c", "n2", 6)], &joined), None);
        assert_eq!(moved(&together, &[first, node("n2", 5, "False")]), None);
    }

    #[test]
    fn the_image_has_a_name_that_all_nodes_know() {
        let node = |version: &str, names: &[&str]| {
            let status =
                json!({"nodeInfo": {"kubeletVersion": version}, "images": [{"names": names}]});
            Arc::new(testing::node("n", json!({"status": status})))
        };
        let plan = |image: &str, nodes: &[Arc<Node>]| {
            let pod = json!({"containers": [{"name": "coredns", "image": image}]});
            let object = json!({"metadata": {"annotations": {APPLIED_ANNOTATION: "x"}},
            "spec": {"selector": {}, "template": {"spec": pod}}});
            plan_image(&serde_json::from_value(object).unwrap(), nodes).map(|(_, to)| to)
        };
        let mixed = [
            node("v1+trireme", &[SHORT_IMAGE]),
            node("v1+trireme", &[IMAGE, SHORT_IMAGE]),
            node("v1", &[SHORT_IMAGE]),
        ];
        let images = [IMAGE, SHORT_IMAGE, "example.org/coredns:1"];
        assert_eq!(images.map(|image| plan(image, &mixed)), [Some(SHORT_IMAGE), None, None]);
        assert_eq!(images.map(|image| plan(image, &mixed[1..])), [None, Some(IMAGE), None]);
    }
}
