//! Pods, Services and Nodes, reduced to their names and addresses.

use api::fields::{self, list, text, texts};
use flows_api::report::PodName;
use flows_api::{Protocol, Workload};
use ipnet::IpNet;
use jiff::Timestamp;
use serde_json::Value;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

#[derive(Clone, PartialEq)]
pub(super) enum Object {
    Pod(Arc<Pod>),
    Service(Arc<Service>),
    Node(Arc<Node>),
    Master(IpAddr),
}

#[derive(Clone, PartialEq)]
pub(super) struct Pod {
    pub name: PodName,
    pub node: String,
    pub workload: Workload,
    /// Empty on the node's own network.
    pub addresses: Vec<IpAddr>,
    /// When it has released its addresses.
    pub ended: Option<Timestamp>,
}

#[derive(PartialEq)]
pub(super) struct Service {
    pub namespace: String,
    pub name: String,
    pub cluster_ips: Vec<IpAddr>,
    pub external_ips: Vec<IpAddr>,
    /// Protocol, port and node port.
    pub ports: Vec<(Protocol, u16, Option<u16>)>,
}

#[derive(PartialEq)]
pub(super) struct Node {
    pub name: String,
    pub addresses: Vec<IpAddr>,
    pub pod_ranges: Vec<IpNet>,
    pub is_ready: bool,
    /// Whether it has an agent and real containers.
    pub is_real: bool,
}

impl Object {
    /// Returns `None` for a Pod without a node.
    pub(super) fn of(object: &Value) -> Option<Self> {
        Some(match text(object, "/kind") {
            "Pod" if fields::has(object, "/spec/nodeName") => Self::Pod(pod(object).into()),
            "Service" => Self::Service(service(object).into()),
            "Node" => Self::Node(node(object).into()),
            _ => return None,
        })
    }
}

fn parsed<T: FromStr>(all: Vec<&str>) -> Vec<T> {
    all.into_iter().filter_map(|one| one.parse().ok()).collect()
}

/// Addresses in a field of the items of a list.
fn addresses(object: &Value, path: &str, field: &str) -> Vec<IpAddr> {
    parsed(list(object, path).iter().map(|one| text(one, field)).collect())
}

fn pod(pod: &Value) -> Pod {
    let is_on_host = fields::flag(pod, "/spec/hostNetwork");
    Pod {
        name: PodName {
            namespace: text(pod, "/metadata/namespace").into(),
            name: text(pod, "/metadata/name").into(),
        },
        node: text(pod, "/spec/nodeName").into(),
        workload: workload(&pod["metadata"]),
        addresses: if is_on_host { Vec::new() } else { addresses(pod, "/status/podIPs", "/ip") },
        ended: matches!(text(pod, "/status/phase"), "Succeeded" | "Failed").then(|| last_exit(pod)),
    }
}

/// The epoch if no container tells it.
fn last_exit(pod: &Value) -> Timestamp {
    let lists = ["/status/initContainerStatuses", "/status/containerStatuses"];
    let containers = lists.into_iter().flat_map(|path| list(pod, path));
    let exits = containers.filter_map(|one| text(one, "/state/terminated/finishedAt").parse().ok());
    exits.max().unwrap_or(Timestamp::UNIX_EPOCH)
}

fn workload(metadata: &Value) -> Workload {
    let controller =
        list(metadata, "/ownerReferences").iter().find(|one| fields::flag(one, "/controller"));
    let controller =
        controller.map(|one| ["/apiVersion", "/kind", "/name"].map(|at| text(one, at)));
    Workload::of(
        text(metadata, "/name"),
        controller,
        metadata["labels"]["pod-template-hash"].as_str(),
    )
}

fn service(service: &Value) -> Service {
    let ports = list(service, "/spec/ports").iter().filter_map(|port| {
        let number = |field| u16::try_from(fields::integer(port, field)?).ok();
        Some((
            serde_json::from_value(port["protocol"].clone()).ok()?,
            number("/port")?,
            number("/nodePort"),
        ))
    });
    let balancers = addresses(service, "/status/loadBalancer/ingress", "/ip");
    Service {
        namespace: text(service, "/metadata/namespace").into(),
        name: text(service, "/metadata/name").into(),
        cluster_ips: parsed(texts(service, "/spec/clusterIPs")),
        external_ips: [balancers, parsed(texts(service, "/spec/externalIPs"))].concat(),
        ports: ports.collect(),
    }
}

fn node(node: &Value) -> Node {
    let pod_ranges: Vec<IpNet> = parsed(texts(node, "/spec/podCIDRs"));
    let mut addresses = addresses(node, "/status/addresses", "/address");
    // The node's end of the tunnel.
    addresses.extend(pod_ranges.iter().map(IpNet::network));
    Node {
        name: text(node, "/metadata/name").into(),
        addresses,
        pod_ranges,
        is_ready: list(node, "/status/conditions")
            .iter()
            .any(|one| one["type"] == "Ready" && one["status"] == "True"),
        is_real: fields::integer(node, "/status/daemonEndpoints/kubeletEndpoint/Port") > Some(0)
            && !text(node, "/status/nodeInfo/containerRuntimeVersion").starts_with("simulated:"),
    }
}
