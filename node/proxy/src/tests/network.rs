//! A node with two pods and an external client, each in a network namespace, in either IP family.

use super::{backend, in_namespace, ip, new_namespace, path_of, within};
use crate::dataplane::Dataplane;
use crate::plan::{self, Owner, Rules};
use crate::{Config, HostPort, HostPorts};
use ipnet::IpNet;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::File;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};
use std::process::Command;
use std::sync::Arc;
use stdx::IpFamily;
use stdx::wait::WAIT_TIMEOUT;

/// Numbers of a subnet and of a host in it.
pub(super) type Host = (u8, u8);
pub(super) const NODE: Host = (0, 1);
pub(super) const OUTSIDE: Host = (9, 2);
pub(super) const ONE: Host = (244, 1);
pub(super) const TWO: Host = (244, 2);
pub(super) const CLUSTER_IP: Host = (96, 10);
pub(super) const EXTERNAL_IP: Host = (7, 1);
pub(super) const BALANCER: Host = (7, 2);

pub(super) struct Network {
    pub(super) family: IpFamily,
    pub(super) config: Config,
    namespaces: BTreeMap<Host, File>,
}

pub(super) fn in_each_family(scenario: impl Fn(Network) + Sync) {
    for family in IpFamily::BOTH {
        in_namespace(|| scenario(Network::new(family)));
    }
}

/// Runs the `nft` program, which must not complain, and returns its output.
pub(crate) fn nft(command: &str) -> String {
    let done = Command::new("nft").arg(command).output().unwrap();
    let errors = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success() && errors.is_empty(), "nft: {} {errors}", done.status);
    String::from_utf8(done.stdout).unwrap()
}

fn sysctl(name: &str, value: &str) {
    std::fs::write(format!("/proc/sys/net/{name}"), value).unwrap();
}

impl Network {
    fn new(family: IpFamily) -> Self {
        let mut net = Self { family, config: super::config(), namespaces: BTreeMap::new() };
        net.config = Config::new("n1", net.ip(NODE), net.range(ONE));
        sysctl("ipv4/ip_forward", "1");
        sysctl("ipv6/conf/all/forwarding", "1");
        sysctl("ipv6/conf/default/accept_dad", "0");
        for (name, host) in [("one", ONE), ("two", TWO), ("outside", OUTSIDE)] {
            net.add_host(name, host);
            net.route(name, &[host]);
        }
        ip(&format!("route add default via {} dev outside", net.ip(OUTSIDE)));
        net
    }

    /// Adds a host whose TCP and UDP port 8080 responds with its name.
    pub(super) fn add_host(&mut self, name: &'static str, host: Host) {
        let namespace = new_namespace();
        within(&namespace, || sysctl("ipv6/conf/default/accept_dad", "0"));
        ip(&format!("link add {name} up type veth peer name eth0 netns {}", path_of(&namespace)));
        within(&namespace, || {
            ip("link set eth0 up");
            self.add_address(host, "eth0");
            ip(&format!("route add default via {} dev eth0 onlink", self.ip(NODE)));
            backend(&self.at(host, 8080), name);
            let socket = UdpSocket::bind(self.at(host, 8080)).unwrap();
            std::thread::spawn(move || {
                while let Ok((_, peer)) = socket.recv_from(&mut [0; 8]) {
                    _ = socket.send_to(name.as_bytes(), peer);
                }
            });
        });
        self.namespaces.insert(host, namespace);
    }

    pub(super) fn add_address(&self, host: Host, device: &str) {
        ip(&format!("addr add {} dev {device} nodad", self.ip(host)));
    }

    /// Makes the node the gateway of hosts behind a device.
    pub(super) fn route(&self, device: &str, hosts: &[Host]) {
        self.add_address(NODE, device);
        hosts.iter().for_each(|host| ip(&format!("route add {} dev {device}", self.ip(*host))));
    }

    pub(super) fn ip(&self, (subnet, host): Host) -> IpAddr {
        match self.family {
            IpFamily::V4 => [10, subnet, 0, host].into(),
            IpFamily::V6 => Ipv6Addr::new(0xfd00, subnet.into(), 0, 0, 0, 0, 0, host.into()).into(),
        }
    }

    pub(super) fn range(&self, host: Host) -> IpNet {
        IpNet::new_assert(self.ip(host), if self.family == IpFamily::V4 { 16 } else { 60 }).trunc()
    }

    pub(super) fn at(&self, host: Host, port: u16) -> String {
        SocketAddr::new(self.ip(host), port).to_string()
    }

    pub(super) fn on<T: Send>(&self, host: Host, work: impl FnOnce() -> T + Send) -> T {
        if host == NODE { work() } else { within(&self.namespaces[&host], work) }
    }

    pub(super) fn proxy(&self) -> Dataplane {
        let mut dataplane = Dataplane::open(self.config.clone()).unwrap();
        dataplane.audit().unwrap();
        dataplane
    }

    /// Connects, and returns the server's name and the client's address as the server sees it.
    pub(super) fn request(
        &self,
        from: Host,
        to: Host,
        port: u16,
    ) -> std::io::Result<(String, IpAddr)> {
        let (name, peer) =
            self.on(from, || super::request_within(&self.at(to, port), WAIT_TIMEOUT))?;
        Ok((name, peer.parse().unwrap()))
    }

    pub(super) fn udp_flow(&self, from: Host, to: Host, port: u16) -> UdpSocket {
        let socket = self.on(from, || UdpSocket::bind(self.at(from, 0))).unwrap();
        socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        socket.connect(self.at(to, port)).unwrap();
        socket
    }

    /// Rules of a LoadBalancer with port 80 and node port 30080 in TCP and UDP. `spec` has further
    /// fields.
    pub(super) fn service(&self, mut spec: Value, endpoints: &[Host]) -> Rules {
        let ports = |port| {
            ["TCP", "UDP"].map(|one| json!({"protocol": one, "port": port, "nodePort": 30080}))
        };
        spec["type"] = json!("LoadBalancer");
        spec["clusterIP"] = json!(self.ip(CLUSTER_IP));
        spec["externalIPs"] = json!([self.ip(EXTERNAL_IP)]);
        spec["ports"] = json!(ports(80));
        let status = json!({"loadBalancer": {"ingress": [{"ip": self.ip(BALANCER)}]}});
        let service = serde_json::from_value(json!({"spec": spec, "status": status})).unwrap();
        let endpoints =
            endpoints.iter().map(|one| json!({"addresses": [self.ip(*one)], "nodeName": "n1"}));
        let slice = json!({"addressType": self.family.name(), "ports": ports(8080),
            "endpoints": Vec::from_iter(endpoints)});
        let slices = [Arc::new(serde_json::from_value(slice).unwrap())];
        plan::service_rules(&service, &slices, plan::Place { node: "n1", zone: "" })
    }

    /// Rules of a pod with host port 81 in TCP and UDP.
    pub(super) fn host_port(&self, pod: Host) -> (Owner, Rules) {
        let port = |protocol: &str| HostPort {
            host_ip: plan::unspecified(self.family),
            protocol: protocol.into(),
            host_port: 81,
            pod_ip: self.ip(pod),
            container_port: 8080,
        };
        let (ports, uid) = (HostPorts::default(), format!("{pod:?}"));
        ports.set(&uid, vec![port("TCP"), port("UDP")]);
        (Owner::Pod(uid.as_str().into()), ports.rules(&uid))
    }
}
