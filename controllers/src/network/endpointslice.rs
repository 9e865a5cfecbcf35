//! EndpointSlices: the addresses of the Pods behind a Service, in slices that are updated
//! independently.

use super::{
    backends::{self, Port, TRIGGER_TIME},
    slices::{self, Change, Group},
};
use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key, controller_of},
    error::{Context, Error},
    pods,
    watch::Watch,
};
use k8s_openapi::{
    api::{
        core::v1::{Node, Pod, Service},
        discovery::v1::{
            Endpoint, EndpointConditions, EndpointHints, EndpointPort, EndpointSlice, ForNode,
            ForZone,
        },
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

/// Label with the name of the Service.
pub(crate) const SERVICE: &str = "kubernetes.io/service-name";
/// Label with the controller that maintains a slice.
pub(crate) const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
const MANAGER: &str = "endpointslice-controller.k8s.io";
/// Label of nodes with their zone.
const ZONE: &str = "topology.kubernetes.io/zone";
/// Index by namespace and Service.
pub(crate) const BY_SERVICE: &str = "service";

pub(crate) const DEF: Controller = Controller {
    name: "endpointslice-controller",
    component: "endpoint-slice-controller",
    account: Some("endpointslice-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    index(&watch.reads::<EndpointSlice>());
    watch.primary::<Service>();
    watch.changes::<Pod>(backends::services_of);
    watch.maps::<EndpointSlice>(|_, slice| service_of(slice, MANAGER).into_iter().collect());
    pods::index_by_node(&watch.reads::<Pod>());
    watch.changes::<Node>(services_on);
}

/// The Services with Pods on a node that came, went or changed its zone.
fn services_on(ctx: &Ctx, old: Option<&Node>, new: Option<&Node>) -> Vec<Key> {
    let Some(node) = new.or(old).filter(|_| old.map(zone) != new.map(zone)) else {
        return Vec::new();
    };
    let pods = ctx.cache::<Pod>().by_index(pods::BY_NODE, crate::node::name(node));
    pods.iter().flat_map(|pod| backends::services_of(ctx, None, Some(pod))).collect()
}

/// Adds the index [`BY_SERVICE`].
pub(crate) fn index(informer: &client::Informer<EndpointSlice>) {
    informer.index(BY_SERVICE, |slice| {
        let labels = slice.metadata.labels.as_ref();
        let service = labels.and_then(|labels| labels.get(SERVICE));
        let namespace = slice.metadata.namespace.as_deref().unwrap_or_default();
        service.map(|service| format!("{namespace}/{service}")).into_iter().collect()
    });
}

/// The Service of a slice that `manager` maintains.
pub(crate) fn service_of(slice: &EndpointSlice, manager: &str) -> Option<Key> {
    let labels = slice.metadata.labels.as_ref()?;
    if labels.get(MANAGED_BY).map(String::as_str) != Some(manager) {
        return None;
    }
    let namespace = slice.metadata.namespace.as_deref().unwrap_or_default();
    labels.get(SERVICE).map(|service| Key::new(namespace, service))
}

fn zone(node: &Node) -> Option<&String> {
    node.metadata.labels.as_ref()?.get(ZONE)
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(service) = ctx.cache::<Service>().get(&key.namespace, &key.name) else {
        return Ok(Action::AwaitChange);
    };
    let Some(selector) = backends::selector(&service) else { return Ok(Action::AwaitChange) };
    if service.metadata.deletion_timestamp.is_some() {
        return Ok(Action::AwaitChange);
    }
    let pods = backends::candidates(&ctx, &key.namespace, &selector);
    let nodes = ctx.cache::<Node>();
    let zones: HashMap<String, Option<String>> = pods
        .iter()
        .filter_map(|pod| nodes.get("", pods::node(pod)))
        .map(|node| (crate::node::name(&node).to_owned(), zone(&node).cloned()))
        .collect();
    let slices = ctx.cache::<EndpointSlice>();
    let mut current = slices.by_index(BY_SERVICE, &key.to_string());
    current.retain(|slice| service_of(slice, MANAGER).is_some());
    let changes = plan(&service, &pods, &zones, &current);
    apply(&ctx, &key, changes).await?;
    Ok(Action::AwaitChange)
}

/// Plans the slices of a Service. `zones` has an entry for every existing node.
fn plan(
    service: &Service,
    pods: &[Arc<Pod>],
    zones: &HashMap<String, Option<String>>,
    current: &[Arc<EndpointSlice>],
) -> Vec<Change> {
    let mut groups = Vec::new();
    for family in backends::families(service) {
        let mut by_ports: BTreeMap<Vec<Port>, Vec<Endpoint>> = BTreeMap::new();
        for pod in pods {
            let (Some(address), Some(zone)) =
                (backends::address(pod, &family), zones.get(pods::node(pod)))
            else {
                continue;
            };
            let endpoint = endpoint(service, pod, address, zone.clone());
            by_ports.entry(backends::ports(service, pod)).or_default().push(endpoint);
        }
        // A Service without Pods has one empty slice.
        if by_ports.is_empty() {
            by_ports.insert(Vec::new(), Vec::new());
        }
        let of = |(ports, endpoints): (Vec<Port>, Vec<Endpoint>)| Group {
            family: family.clone(),
            ports: ports.into_iter().map(port).collect(),
            endpoints,
        };
        groups.extend(by_ports.into_iter().map(of));
    }
    slices::plan(current, groups, &template(service, pods), true)
}

fn port(port: Port) -> EndpointPort {
    EndpointPort {
        name: Some(port.name),
        port: Some(port.number),
        protocol: Some(port.protocol),
        app_protocol: port.app_protocol,
    }
}

fn endpoint(service: &Service, pod: &Pod, address: &str, zone: Option<String>) -> Endpoint {
    let (serving, terminating) = (pods::is_ready(pod), pods::is_terminating(pod));
    let ready = backends::publishes_not_ready(service) || serving && !terminating;
    Endpoint {
        addresses: vec![address.to_owned()],
        conditions: Some(EndpointConditions {
            ready: Some(ready),
            serving: Some(serving),
            terminating: Some(terminating),
        }),
        hints: hints(service, pod, zone.as_ref(), ready),
        hostname: backends::hostname(pod, service),
        node_name: Some(pods::node(pod).to_owned()),
        target_ref: Some(backends::pod_reference(pod)),
        zone,
        deprecated_topology: None,
    }
}

/// Zones and nodes that should use an endpoint, by the traffic distribution of the Service.
fn hints(
    service: &Service,
    pod: &Pod,
    zone: Option<&String>,
    ready: bool,
) -> Option<EndpointHints> {
    let distribution = service.spec.as_ref()?.traffic_distribution.as_deref()?;
    let same_node = match distribution {
        "PreferClose" | "PreferSameZone" => false,
        "PreferSameNode" => true,
        _ => return None,
    };
    let for_zones = zone.map(|zone| vec![ForZone { name: zone.clone() }]);
    let for_nodes = same_node.then(|| vec![ForNode { name: pods::node(pod).to_owned() }]);
    let has_hints = for_zones.is_some() || for_nodes.is_some();
    (ready && has_hints).then_some(EndpointHints { for_zones, for_nodes })
}

/// Metadata of all slices of a Service.
fn template(service: &Service, pods: &[Arc<Pod>]) -> EndpointSlice {
    let name = service.metadata.name.clone().unwrap_or_default();
    let mut labels = backends::labels(service, &[SERVICE, MANAGED_BY]);
    labels.insert(SERVICE.into(), name.clone());
    labels.insert(MANAGED_BY.into(), MANAGER.into());
    let time = backends::trigger_time(service, pods);
    EndpointSlice {
        metadata: ObjectMeta {
            generate_name: Some(format!("{name}-")),
            namespace: service.metadata.namespace.clone(),
            labels: Some(labels),
            annotations: time.map(|time| [(TRIGGER_TIME.to_owned(), time)].into()),
            owner_references: Some(vec![controller_of(service)]),
            ..ObjectMeta::default()
        },
        ..EndpointSlice::default()
    }
}

pub(crate) async fn apply(ctx: &Ctx, key: &Key, changes: Vec<Change>) -> Result<(), Error> {
    for change in changes {
        match change {
            Change::Create(slice) => match ctx.create(key, &slice).await {
                Err(error) if error.is_namespace_terminating() => {}
                made => {
                    made.context("create an endpoint slice")?;
                }
            },
            Change::Update(slice) => {
                ctx.update(key, &slice).await?;
            }
            Change::Delete(slice) => {
                ctx.delete(key, &*slice).await.context("delete an endpoint slice")?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{object, pod};
    use serde_json::{Value, json};

    fn backend(name: &str, ready: bool, over: Value) -> Arc<Pod> {
        let mut value = json!({"spec": {"nodeName": "n1"}, "status": {"phase": "Running",
            "podIPs": [{"ip": "10.0.0.1"}], "conditions": [
                {"type": "Ready", "status": if ready { "True" } else { "False" }}]}});
        crate::testing::merge(&mut value, over);
        Arc::new(pod(name, value))
    }

    fn planned(service: Value, pods: &[Arc<Pod>]) -> Value {
        let mut base = json!({"metadata": {"name": "s", "namespace": "ns", "uid": "u"},
            "spec": {"ports": [{"port": 80, "targetPort": 8080}]}});
        crate::testing::merge(&mut base, service);
        let zones = [("n1".to_owned(), Some("z1".to_owned()))].into();
        let changes = plan(&object(base), pods, &zones, &[]);
        let [Change::Create(slice)] = changes.as_slice() else { panic!("one slice") };
        serde_json::to_value(slice).expect("json")
    }

    #[test]
    fn endpoints_have_the_conditions_ready_serving_and_terminating() {
        let ready = planned(json!({}), &[backend("p", true, json!({}))]);
        let wanted = json!({"ready": true, "serving": true, "terminating": false});
        assert_eq!(ready["endpoints"][0]["conditions"], wanted);
        assert_eq!(ready["endpoints"][0]["zone"], "z1");
        assert_eq!(ready["ports"], json!([{"name": "", "port": 8080, "protocol": "TCP"}]));
        let terminating = json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}});
        let terminating = planned(json!({}), &[backend("p", true, terminating)]);
        let wanted = json!({"ready": false, "serving": true, "terminating": true});
        assert_eq!(terminating["endpoints"][0]["conditions"], wanted);
        let early = json!({"spec": {"publishNotReadyAddresses": true}});
        let early = planned(early, &[backend("p", false, json!({}))]);
        let wanted = json!({"ready": true, "serving": false, "terminating": false});
        assert_eq!(early["endpoints"][0]["conditions"], wanted);
    }

    #[test]
    fn a_service_without_pods_has_one_empty_slice() {
        let empty = planned(json!({"spec": {"clusterIP": "None"}}), &[]);
        assert_eq!(empty["metadata"]["labels"][backends::HEADLESS], "");
        assert_eq!(empty["metadata"]["labels"][SERVICE], "s");
        assert_eq!(empty.get("ports"), None);
    }

    #[test]
    fn endpoints_have_hints_for_the_traffic_distribution() {
        let near = json!({"spec": {"trafficDistribution": "PreferSameNode"}});
        let near = planned(near, &[backend("p", true, json!({}))]);
        let wanted = json!({"forNodes": [{"name": "n1"}], "forZones": [{"name": "z1"}]});
        assert_eq!(near["endpoints"][0]["hints"], wanted);
    }

    #[test]
    fn endpoints_without_a_zone_have_hints_for_their_node() {
        let pod = crate::testing::pod("p", json!({"spec": {"nodeName": "n1"}}));
        let hints_for = |distribution: &str| {
            let spec = json!({"metadata": {}, "spec": {"trafficDistribution": distribution}});
            let service = serde_json::from_value(spec).expect("a Service");
            hints(&service, &pod, None, true)
        };
        let node = hints_for("PreferSameNode").and_then(|hints| hints.for_nodes);
        assert_eq!(node, Some(vec![ForNode { name: "n1".into() }]));
        assert_eq!(hints_for("PreferSameZone"), None);
    }
}
