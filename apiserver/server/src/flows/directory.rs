//! Names for the addresses of the cluster.

use flows_api::report::{Key, Owner, PodName};
use flows_api::{Peer, PeerKind, Protocol};
use ipnet::IpNet;
use jiff::Timestamp;
use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::objects::{Node, Object, Pod, Service};

/// Time for which an ended or deleted Pod keeps its address: longer than agents report its flows.
pub(super) const ENDED_POD_RETENTION: Duration = Duration::from_secs(180);

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Frontend {
    ClusterIp(IpAddr),
    ExternalIp(IpAddr),
    NodePort,
}

#[derive(Default)]
pub(super) struct Directory {
    /// With deleted Pods of the same name.
    pods: HashMap<PodName, Vec<Arc<Pod>>>,
    pub nodes: HashMap<String, Arc<Node>>,
    /// Pods and Nodes that report an address.
    claims: HashMap<IpAddr, Vec<Object>>,
    services: HashMap<(Frontend, Protocol, u16), flows_api::Service>,
    masters: Vec<IpAddr>,
    /// Ranges of Pods and Services, sorted and disjoint.
    ranges: Vec<IpNet>,
}

impl Directory {
    pub(super) fn new<'a>(
        objects: impl Iterator<Item = &'a Object>,
        service_ranges: &[IpNet],
    ) -> Self {
        let mut directory = Self { ranges: service_ranges.to_vec(), ..Self::default() };
        objects.for_each(|object| directory.add(object));
        directory.ranges = IpNet::aggregate(&directory.ranges);
        directory
    }

    fn add(&mut self, object: &Object) {
        let addresses = match object {
            Object::Master(address) => return self.masters.push(*address),
            Object::Service(service) => return self.add_service(service),
            Object::Pod(pod) => {
                self.pods.entry(pod.name.clone()).or_default().push(pod.clone());
                &pod.addresses
            }
            Object::Node(node) => {
                self.nodes.insert(node.name.clone(), node.clone());
                self.ranges.extend(&node.pod_ranges);
                &node.addresses
            }
        };
        for address in addresses {
            let claims = self.claims.entry(*address).or_default();
            if claims.last() != Some(object) {
                claims.push(object.clone());
            }
        }
    }

    fn add_service(&mut self, service: &Service) {
        self.ranges.extend(service.cluster_ips.iter().map(|ip| IpNet::from(*ip)));
        for &(protocol, port, node_port) in &service.ports {
            let internal = service.cluster_ips.iter().map(|ip| (Frontend::ClusterIp(*ip), port));
            let external = service.external_ips.iter().map(|ip| (Frontend::ExternalIp(*ip), port));
            for (frontend, number) in
                internal.chain(external).chain(node_port.map(|one| (Frontend::NodePort, one)))
            {
                let (namespace, name) = (service.namespace.clone(), service.name.clone());
                self.services.insert(
                    (frontend, protocol, number),
                    flows_api::Service { namespace, name, port },
                );
            }
        }
    }

    /// Names of the nodes with Pods of a namespace, or of all.
    pub(super) fn nodes_of(&self, namespace: Option<&str>) -> BTreeSet<String> {
        let Some(namespace) = namespace else { return self.nodes.keys().cloned().collect() };
        let pods = self.pods.values().flatten().filter(|pod| pod.name.namespace == namespace);
        pods.map(|pod| pod.node.clone()).collect()
    }

    /// The peer that a node reports as local; `None` for a Pod that is not bound to it.
    pub(super) fn local_peer(&self, node: &str, owner: &Owner, address: IpAddr) -> Option<Peer> {
        let peer = match &owner.pod {
            Some(name) => {
                pod_peer(self.pods.get(name)?.iter().rfind(|pod| pod.node == node)?, address)
            }
            None => host_peer(node),
        };
        Some(Peer { container: owner.container.clone(), process: owner.process.clone(), ..peer })
    }

    /// The peer with an address. One that several objects report has no owner.
    pub(super) fn peer(&self, address: IpAddr) -> Peer {
        let claims = self.claims.get(&address).into_iter().flatten();
        let (mut ended, current): (Vec<_>, Vec<_>) =
            claims.partition(|one| matches!(one, Object::Pod(pod) if pod.ended.is_some()));
        // A finished Job's status has its address for days, while Pods of other namespaces come and go with it.
        let oldest = || Some(Timestamp::now() - ENDED_POD_RETENTION);
        ended.retain(|one| matches!(one, Object::Pod(pod) if pod.ended > oldest()));
        let claims = if current.is_empty() { ended } else { current };
        let kind = match claims[..] {
            [Object::Pod(pod)] => return pod_peer(pod, address),
            [Object::Node(node)] => return host_peer(&node.name),
            [] if !self.is_internal(address) && !self.claims.contains_key(&address) => {
                PeerKind::External
            }
            _ => PeerKind::Unknown,
        };
        Peer {
            kind,
            address: Some(address),
            master: self.masters.contains(&address),
            ..Peer::default()
        }
    }

    fn is_internal(&self, address: IpAddr) -> bool {
        let after = self.ranges.partition_point(|range| range.network() <= address);
        self.ranges[..after].last().is_some_and(|range| range.contains(&address))
    }

    /// The Service to which the source of a record has connected.
    pub(super) fn service(&self, key: &Key) -> Option<flows_api::Service> {
        let dialed = key.original.destination;
        let find = |frontend| self.services.get(&(frontend, key.original.protocol, dialed.port()));
        let outer = find(Frontend::ExternalIp(dialed.ip())).or_else(|| find(Frontend::NodePort));
        find(Frontend::ClusterIp(dialed.ip()))
            .or(outer.filter(|_| dialed != key.translated.destination))
            .cloned()
    }
}

fn pod_peer(pod: &Pod, address: IpAddr) -> Peer {
    Peer {
        kind: PeerKind::Pod,
        namespace: Some(pod.name.namespace.clone()),
        pod: Some(pod.name.name.clone()),
        workload: Some(pod.workload.clone()),
        node: Some(pod.node.clone()),
        address: Some(address),
        ..Peer::default()
    }
}

fn host_peer(node: &str) -> Peer {
    Peer { kind: PeerKind::Host, node: Some(node.into()), ..Peer::default() }
}
