//! The properties of a Pod that policies depend on.

use client::selector::Labels;
use k8s_openapi::api::core::v1::{ContainerPort, Pod, PodStatus};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// Transport protocol, by its number in the IP header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Protocol(pub u8);

impl Protocol {
    /// Parses `TCP`, `UDP` or `SCTP`. The default is TCP.
    pub fn parse(name: Option<&str>) -> Option<Self> {
        match name {
            None | Some("TCP") => Some(Self(6)),
            Some("UDP") => Some(Self(17)),
            Some("SCTP") => Some(Self(132)),
            Some(_) => None,
        }
    }
}

/// A Pod, as policies see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    pub uid: String,
    pub namespace: String,
    pub name: String,
    pub labels: Labels,
    /// Empty on the node's own network, and while the Pod holds none.
    pub addresses: Vec<IpAddr>,
    named_ports: Vec<(String, Protocol, u16)>,
}

impl Endpoint {
    pub fn of(pod: &Pod) -> Self {
        let (meta, spec) = (&pod.metadata, pod.spec.as_ref());
        let sidecars = spec.into_iter().flat_map(|spec| spec.init_containers.iter().flatten());
        let sidecars = sidecars.filter(|one| one.restart_policy.as_deref() == Some("Always"));
        let containers = spec.into_iter().flat_map(|spec| &spec.containers).chain(sidecars);
        let named = |port: &ContainerPort| {
            let protocol = Protocol::parse(port.protocol.as_deref())?;
            Some((port.name.clone()?, protocol, u16::try_from(port.container_port).ok()?))
        };
        let is_on_host = spec.is_some_and(|spec| spec.host_network == Some(true));
        let status = pod.status.iter().filter(|status| !is_on_host && holds_addresses(status));
        let addresses = status.flat_map(|status| status.pod_ips.iter().flatten());
        Self {
            uid: meta.uid.clone().unwrap_or_default(),
            namespace: meta.namespace.clone().unwrap_or_default(),
            name: meta.name.clone().unwrap_or_default(),
            labels: meta.labels.clone().unwrap_or_default(),
            addresses: addresses.filter_map(|one| one.ip.parse().ok()).collect(),
            named_ports: containers
                .flat_map(|one| one.ports.iter().flatten())
                .filter_map(named)
                .collect(),
        }
    }

    /// Number of the first port with this name and protocol.
    pub fn port(&self, name: &str, protocol: Protocol) -> Option<u16> {
        self.named_ports.iter().find(|one| one.0 == name && one.1 == protocol).map(|one| one.2)
    }
}

/// A Pod that has ended or lost its sandbox still reports its addresses, which another one may have by now.
fn holds_addresses(status: &PodStatus) -> bool {
    let mut conditions = status.conditions.iter().flatten();
    !matches!(status.phase.as_deref(), Some("Succeeded" | "Failed"))
        && !conditions.any(|one| one.type_ == "PodReadyToStartContainers" && one.status == "False")
}

/// One end of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Party<'a> {
    pub address: IpAddr,
    /// Owner of the address, if that is a Pod.
    pub pod: Option<&'a Endpoint>,
    /// Labels of the Pod's namespace, if they are known.
    pub namespace_labels: Option<&'a Labels>,
}
