//! Initializes new nodes with the facts of their machines, and keeps their addresses current.

use crate::controller::{Cloud, Controller, Reconciler, queue, retry};
use crate::provider::{self, Instance};
use client::cloud_provider::{
    PROVIDED_NODE_IP, UNINITIALIZED_TAINT, provided_node_ip, provider_id,
};
use controllers::Error;
use controllers::framework::{Action, Ctx, Key, Watch, taints};
use k8s_openapi::api::core::v1::{Node, NodeAddress};
use std::{net::IpAddr, sync::Arc, time::Duration};

const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

pub(crate) const DEF: Controller = Controller {
    names: ["cloud-node-controller", "cloud-node"],
    component: "cloud-node-controller",
    watch,
    start: |cloud| {
        cloud.instances()?;
        Some(Reconciler {
            queue: queue(MAX_RETRY_DELAY),
            workers: cloud.config.concurrent_node_syncs,
            reconcile: Arc::new(move |ctx, key| Box::pin(reconcile(cloud.clone(), ctx, key))),
        })
    },
};

fn watch(watch: &mut Watch<'_>) {
    /// A machine may get other addresses at each boot.
    fn inputs(node: &Node) -> (bool, [Option<&str>; 4]) {
        let boot =
            node.status.as_ref().and_then(|status| Some(&*status.node_info.as_ref()?.boot_id));
        let uid = node.metadata.uid.as_deref();
        (is_uninitialized(node), [uid, provider_id(node), provided_node_ip(node), boot])
    }
    watch.changes::<Node>(|_, old, new| {
        new.filter(|new| old.map(inputs) != Some(inputs(new))).map(Key::of).into_iter().collect()
    });
}

pub(crate) fn is_uninitialized(node: &Node) -> bool {
    taints(node).iter().any(|taint| taint.key == UNINITIALIZED_TAINT)
}

pub(crate) fn addresses(node: &Node) -> &[NodeAddress] {
    node.status.as_ref().and_then(|status| status.addresses.as_deref()).unwrap_or_default()
}

/// A node that registered before it got `--cloud-provider=external` has the annotation alone.
fn is_in_cloud(node: &Node) -> bool {
    is_uninitialized(node) || provider_id(node).or(provided_node_ip(node)).is_some()
}

async fn reconcile(cloud: Arc<Cloud>, ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let node = ctx.cache::<Node>().get("", &key.name).filter(|node| is_in_cloud(node));
    let (Some(asked), Some(instances)) = (node, cloud.instances()) else {
        return Ok(Action::AwaitChange);
    };
    let later = Ok(Action::RequeueAfter(cloud.config.node_status_update_frequency));
    let failed = |error: provider::Error| {
        ctx.warning(&*asked, "SyncFailed", &format!("Error syncing node: {error}"));
        retry(error)
    };
    let instance = match instances.instance(&asked).await {
        Ok(Some(instance)) => instance,
        Ok(None) | Err(provider::Error::Invalid(_)) if !is_uninitialized(&asked) => return later,
        Ok(None) => {
            let cause = "the cloud has no such machine: check the node's name or --provider-id";
            return failed(provider::Error::Failed(cause.into()));
        }
        Err(error) => return failed(error),
    };
    // A new node changes several times during a call of the cloud.
    let current = ctx.cache::<Node>().get("", &key.name);
    let Some(current) = current.filter(|node| node.metadata.uid == asked.metadata.uid) else {
        return later;
    };
    let mut node = Node::clone(&current);
    match wanted_addresses(&node, &instance.addresses) {
        Ok(wanted) if wanted == addresses(&node) => {}
        Ok(wanted) => {
            node.status.get_or_insert_default().addresses = Some(wanted);
            node = ctx.update_status(&key, &node).await?;
        }
        Err(error) => return failed(error),
    }
    let wanted = initialized(&node, &instance);
    if wanted != node {
        ctx.update(&key, &wanted).await?;
        ctx.normal(&node, "Synced", "Node synced successfully");
    }
    later
}

/// Upstream's `GetNodeAddressesFromNodeIP`: the node's own choice comes first, and hides other addresses of its type.
fn wanted_addresses(
    node: &Node,
    of_cloud: &[NodeAddress],
) -> Result<Vec<NodeAddress>, provider::Error> {
    if of_cloud.is_empty() {
        return Ok(addresses(node).to_vec());
    }
    let mut chosen: Vec<&NodeAddress> = Vec::new();
    for provided in provided_node_ip(node).into_iter().flat_map(|list| list.split(',')) {
        let ip = provided.trim().parse::<IpAddr>().ok();
        let before = chosen.len();
        chosen.extend(of_cloud.iter().filter(|one| ip.is_some() && one.address.parse().ok() == ip));
        if chosen.len() == before {
            return Err(provider::Error::Invalid(format!(
                "failed to get node address from cloud provider that matches ip: {provided} \
                 ({PROVIDED_NODE_IP}, from --node-ip)"
            )));
        }
    }
    let others = of_cloud.iter().filter(|one| chosen.iter().all(|own| own.type_ != one.type_));
    let has_hostname = of_cloud.iter().any(|one| one.type_ == "Hostname");
    let hostname = addresses(node).iter().filter(|one| !has_hostname && one.type_ == "Hostname");
    let mut wanted = Vec::new();
    for address in chosen.iter().copied().chain(others).chain(hostname) {
        // The API server rejects duplicates.
        if !wanted.contains(address) {
            wanted.push(address.clone());
        }
    }
    Ok(wanted)
}

/// The node with its provider ID and labels, and without the taint. Later calls only add missing labels.
fn initialized(node: &Node, instance: &Instance) -> Node {
    let mut wanted = node.clone();
    let spec = wanted.spec.get_or_insert_default();
    if provider_id(node).is_none() {
        spec.provider_id = Some(instance.provider_id.clone());
    }
    if let Some(taints) = &mut spec.taints {
        taints.retain(|taint| taint.key != UNINITIALIZED_TAINT);
    }
    let mut label = |key: &str, value: &String, replace: bool| {
        let labels = wanted.metadata.labels.get_or_insert_default();
        if replace || !labels.contains_key(key) {
            labels.insert(key.to_owned(), value.clone());
        }
    };
    for (key, value) in [
        ("node.kubernetes.io/instance-type", &instance.instance_type),
        ("beta.kubernetes.io/instance-type", &instance.instance_type),
        ("topology.kubernetes.io/region", &instance.region),
        ("failure-domain.beta.kubernetes.io/region", &instance.region),
        ("topology.kubernetes.io/zone", &instance.zone),
        ("failure-domain.beta.kubernetes.io/zone", &instance.zone),
    ] {
        value.iter().for_each(|value| label(key, value, is_uninitialized(node)));
    }
    instance.labels.iter().for_each(|(key, value)| label(key, value, false));
    wanted
}
