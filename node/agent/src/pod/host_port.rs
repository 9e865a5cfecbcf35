//! Host ports (`hostPort`) of Pods, which the node's service proxy forwards.

use super::spec::{self, ContainerKind};
use k8s_openapi::api::core::v1::{Container, Pod};
use runtime::PortMapping;
use std::borrow::Cow;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// A port of the node that is forwarded to a Pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPort {
    /// Address of the node; unspecified for all addresses of its family.
    pub host_ip: IpAddr,
    /// `TCP`, `UDP` or `SCTP`.
    pub protocol: String,
    pub host_port: u16,
    pub pod_ip: IpAddr,
    pub container_port: u16,
}

/// Forwards host ports; implemented by the service proxy.
pub trait HostPorts: Send + Sync + 'static {
    /// Replaces the host ports of a Pod by its uid.
    fn set(&self, uid: &str, ports: Vec<HostPort>);

    /// Replaces the addresses of a Pod with a network of its own. Flows of its former ones end.
    fn set_addresses(&self, _uid: &str, _addresses: &[IpAddr]) {}

    /// Declares that the ports of all Pods are set, so that others of an earlier agent can go.
    fn complete(&self) {}
}

/// The host ports of a Pod with these addresses; none on the node's own network.
pub(crate) fn of_pod(pod: &Pod, ips: &[IpAddr]) -> Vec<HostPort> {
    let forward = |port: &PortMapping, pod_ip: IpAddr| {
        let all: IpAddr = if pod_ip.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let PortMapping { protocol, host_ip, host_port, container_port } = port.clone();
        let host_ip = host_ip.unwrap_or(all);
        (host_ip.is_ipv4() == pod_ip.is_ipv4()).then_some(HostPort {
            host_ip,
            protocol,
            host_port,
            pod_ip,
            container_port,
        })
    };
    mappings(pod)
        .iter()
        .flat_map(|port| ips.iter().filter_map(move |ip| forward(port, *ip)))
        .collect()
}

/// The host ports that a Pod asks for; none on the node's own network.
pub(super) fn mappings(pod: &Pod) -> Vec<PortMapping> {
    if spec::host_network(pod) {
        return Vec::new();
    }
    let number = |port: i32| u16::try_from(port).ok().filter(|port| *port > 0);
    let lasting = |(kind, _): &(ContainerKind, Cow<Container>)| *kind != ContainerKind::Ephemeral;
    let containers = spec::containers(pod).into_iter().filter(lasting);
    let ports = containers.flat_map(|(_, one)| one.ports.clone().unwrap_or_default());
    ports
        .filter_map(|port| {
            let host_ip = port.host_ip.as_deref().and_then(|ip| ip.parse().ok());
            Some(PortMapping {
                host_ip,
                protocol: port.protocol.unwrap_or_else(|| "TCP".into()),
                host_port: number(port.host_port?)?,
                container_port: number(port.container_port)?,
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn host_ports_of_containers_and_sidecars_are_forwarded_unless_the_pod_uses_the_nodes_network() {
        let pod = |host: bool| -> Pod {
            let spec = json!({
                "hostNetwork": host,
                "initContainers": [{"name": "s", "restartPolicy": "Always",
                    "ports": [{"containerPort": 53, "hostPort": 5353, "protocol": "UDP"}]}],
                "containers": [{"name": "c", "ports": [{"containerPort": 80},
                    {"containerPort": 81, "hostPort": 8081, "hostIP": "10.0.0.1"}]}],
            });
            serde_json::from_value(json!({"spec": spec})).unwrap()
        };
        let ips: Vec<IpAddr> = vec!["10.244.0.9".parse().unwrap(), "fd00::9".parse().unwrap()];
        let found = of_pod(&pod(false), &ips);
        let short: Vec<String> = found
            .iter()
            .map(|p| format!("{} {}:{} {}", p.protocol, p.host_ip, p.host_port, p.container_port))
            .collect();
        assert_eq!(short, ["UDP 0.0.0.0:5353 53", "UDP :::5353 53", "TCP 10.0.0.1:8081 81"]);
        assert!(of_pod(&pod(true), &ips).is_empty());
    }
}
