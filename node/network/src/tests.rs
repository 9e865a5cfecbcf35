//! Tests with two nodes, each in a network namespace of its own, connected by a veth pair. Their
//! pods open real connections.
//!
//! Needs root; skipped without it.

mod families;
mod plugin;

use super::*;
use crate::link::{Netlink, block_on};
use futures::StreamExt;
use netlink_packet_route::link::{InfoData, InfoKind, InfoVeth};
use rtnetlink::{LinkMessageBuilder, LinkUnspec, LinkVeth, RouteMessageBuilder};
use std::{
    io::{Read, Write},
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    os::fd::AsRawFd,
    path::PathBuf,
    time::Duration,
};
use tempfile::TempDir;

/// The network namespaces of one test.
struct Lab {
    dir: TempDir,
    names: Vec<String>,
}

impl Lab {
    async fn new(names: &[&str]) -> Self {
        let mut dir = TempDir::with_prefix("trireme-network-").unwrap();
        // Removed by `remove` only: the namespaces are mounted in it.
        dir.disable_cleanup(true);
        let lab = Self { dir, names: names.iter().map(|name| (*name).to_owned()).collect() };
        for name in names {
            netns::create(&lab.path(name)).await.unwrap();
        }
        lab
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    async fn remove(self) {
        for name in &self.names {
            netns::remove(&self.path(name)).await.unwrap();
        }
        self.dir.close().unwrap();
    }

    /// Connects two namespaces and gives each end an address.
    async fn wire(&self, left: (&str, Ipv4Addr), right: (&str, Ipv4Addr)) {
        self.wire_as("uplink", left, right).await;
    }

    /// Connects two namespaces. The interface on the left side gets the name `end`.
    async fn wire_as(&self, end: &str, left: (&str, Ipv4Addr), right: (&str, Ipv4Addr)) {
        let name = end.to_owned();
        let other = std::fs::File::open(self.path(right.0)).unwrap();
        netns::enter(&self.path(left.0), move || {
            block_on(async {
                let netlink = Netlink::open()?;
                let inside = LinkMessageBuilder::<LinkUnspec>::new()
                    .name("uplink".into())
                    .setns_by_fd(other.as_raw_fd());
                let pair = LinkMessageBuilder::<LinkVeth>::new_with_info_kind(InfoKind::Veth)
                    .name(name)
                    .set_info_data(InfoData::Veth(InfoVeth::Peer(inside.build())));
                netlink.handle.link().add(pair.build()).execute().await.unwrap();
                Ok(())
            })
        })
        .await
        .unwrap()
        .unwrap();
        for ((name, ip), link) in [(left, end), (right, "uplink")] {
            let link = link.to_owned();
            netns::enter(&self.path(name), move || {
                block_on(async {
                    let netlink = Netlink::open()?;
                    let index = netlink.index(&link).await?;
                    let add = netlink.handle.address().add(index, IpAddr::V4(ip), 24);
                    add.execute().await.unwrap();
                    netlink.set_up(index).await
                })
            })
            .await
            .unwrap()
            .unwrap();
        }
    }

    /// Runs network code in a namespace.
    async fn on<T: Send + 'static, F: Future<Output = Result<T, Error>>>(
        &self,
        host: &str,
        work: impl FnOnce() -> F + Send + 'static,
    ) -> T {
        netns::enter(&self.path(host), move || block_on(work())).await.unwrap().unwrap()
    }

    /// Opens the pod network of a node.
    async fn network(&self, name: &str, ip: Ipv4Addr, range: &str) -> Network {
        let config = self.config(name, &ip.to_string(), range);
        self.on(name, || Network::new(config)).await
    }

    fn config(&self, name: &str, ips: &str, ranges: &str) -> Config {
        Config {
            node_name: name.to_owned(),
            node_ip: ips.parse().unwrap(),
            pod_cidr: ranges.parse().unwrap(),
            cluster_cidr: "10.244.0.0/16,fd44::/16".parse().unwrap(),
            service_cidr: Some("10.96.0.0/16,fd96::/112".parse().unwrap()),
            state_dir: self.dir.path().join(format!("{name}.state")),
            mtu: None,
            routing: Routing::Auto,
            uses_plugins: false,
        }
    }

    /// Accepts one connection in a namespace and sends the client's address. Returns the port.
    async fn listen(&self, name: &str) -> u16 {
        let path = self.path(name);
        let listener = netns::enter(&path, || TcpListener::bind("[::]:0").unwrap());
        let listener = listener.await.unwrap();
        let port = listener.local_addr().unwrap().port();
        std::thread::spawn(move || {
            let (mut stream, peer) = listener.accept().unwrap();
            write!(stream, "{}", peer.ip().to_canonical()).unwrap();
        });
        port
    }

    /// Connects from a namespace and returns what the server sends.
    async fn connect(&self, name: &str, to: (IpAddr, u16)) -> std::io::Result<String> {
        netns::enter(&self.path(name), move || {
            let to = SocketAddr::from(to);
            let mut stream = TcpStream::connect_timeout(&to, stdx::wait::WAIT_TIMEOUT)?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer)?;
            Ok(answer)
        })
        .await
        .unwrap()
    }
}

fn peer(name: &str, ip: impl Into<IpAddr>, range: &str) -> Peer {
    Peer {
        node_name: name.into(),
        node_ip: ip.into(),
        pod_cidrs: vec![range.parse().unwrap()],
        needs_tunnel: false,
    }
}

fn request(lab: &Lab, name: &str) -> PodRequest {
    PodRequest {
        uid: format!("uid-{name}"),
        name: format!("default/{name}"),
        netns: lab.path(name),
    }
}

impl Lab {
    /// Connects a pod on a node.
    async fn set_up_pod(&self, node: &str, network: &Network, pod: &str) -> PodAddress {
        let (network, request) = (network.clone(), request(self, pod));
        self.on(node, move || async move { network.setup_pod(&request).await }).await
    }

    /// Opens the network of a node whose only neighbour is the namespace `router`.
    async fn single_node(&self, name: &str) -> Network {
        self.wire((name, SINGLE_NODE_IP), ("router", Ipv4Addr::new(192, 168, 79, 254))).await;
        self.network(name, SINGLE_NODE_IP, "10.244.1.0/24").await
    }
}

const SINGLE_NODE_IP: Ipv4Addr = Ipv4Addr::new(192, 168, 79, 1);

#[tokio::test]
async fn pods_and_nodes_reach_pods_on_the_same_and_on_other_nodes() {
    requirements::require!(Root);
    let lab = Lab::new(&["h1", "h2", "a", "b", "c"]).await;
    let (ip1, ip2) = (Ipv4Addr::new(192, 168, 77, 1), Ipv4Addr::new(192, 168, 77, 2));
    lab.wire(("h1", ip1), ("h2", ip2)).await;
    let n1 = lab.network("h1", ip1, "10.244.1.0/24").await;
    let n2 = lab.network("h2", ip2, "10.244.2.0/24").await;
    let peers = vec![peer("h1", ip1, "10.244.1.0/24"), peer("h2", ip2, "10.244.2.0/24")];
    for (host, network) in [("h1", &n1), ("h2", &n2)] {
        let (network, peers) = (network.clone(), peers.clone());
        lab.on(host, move || async move { network.sync_routes(&peers).await }).await;
    }
    let a = lab.set_up_pod("h1", &n1, "a").await.ip;
    let b = lab.set_up_pod("h1", &n1, "b").await.ip;
    let c = lab.set_up_pod("h2", &n2, "c").await.ip;
    let connections =
        [("a", a, "b", b), ("a", a, "c", c), ("c", c, "a", a), ("h1", ip1.into(), "a", a)];
    for (from, source, to, target) in connections {
        let port = lab.listen(to).await;
        assert_eq!(lab.connect(from, (target, port)).await.unwrap(), source.to_string());
    }
    lab.remove().await;
}

#[tokio::test]
async fn a_second_setup_of_a_pod_returns_the_same_address() {
    requirements::require!(Root);
    let lab = Lab::new(&["again", "router", "f"]).await;
    let network = lab.single_node("again").await;
    let first = lab.set_up_pod("again", &network, "f").await;
    assert_eq!(first.ip, Ipv4Addr::new(10, 244, 1, 1));
    assert_eq!(lab.set_up_pod("again", &network, "f").await, first);
    lab.remove().await;
}

#[tokio::test]
async fn connections_to_unused_pod_addresses_are_rejected() {
    requirements::require!(Root);
    let lab = Lab::new(&["unused", "router", "g"]).await;
    let network = lab.single_node("unused").await;
    lab.set_up_pod("unused", &network, "g").await;
    let result = lab.connect("g", (Ipv4Addr::new(10, 244, 1, 99).into(), 80)).await;
    assert_eq!(result.unwrap_err().kind(), std::io::ErrorKind::HostUnreachable);
    lab.remove().await;
}

#[tokio::test]
async fn a_restarted_agent_keeps_addresses_and_releases_those_of_missing_pods() {
    requirements::require!(Root);
    let lab = Lab::new(&["restart", "router", "i", "j"]).await;
    let network = lab.single_node("restart").await;
    let address = lab.set_up_pod("restart", &network, "i").await;
    lab.set_up_pod("restart", &network, "j").await;
    let restarted = lab.network("restart", SINGLE_NODE_IP, "10.244.1.0/24").await;
    let (network, alive) = (restarted.clone(), HashSet::from(["uid-i".to_owned()]));
    lab.on("restart", move || async move { network.reclaim(&alive).await }).await;
    assert_eq!(restarted.address("uid-i"), Some(address));
    assert_eq!(restarted.address("uid-j"), None);
    lab.remove().await;
}

#[tokio::test]
async fn clear_removes_all_pod_interfaces_and_routes() {
    requirements::require!(Root);
    let lab = Lab::new(&["clear", "router", "k"]).await;
    let network = lab.single_node("clear").await;
    lab.set_up_pod("clear", &network, "k").await;
    lab.on("clear", || async {
        clear().await?;
        let netlink = Netlink::open()?;
        assert!(netlink.own_routes().await?.is_empty());
        assert!(netlink.links().await?.iter().all(|(name, _)| !name.starts_with("pod")));
        Ok(())
    })
    .await;
    lab.remove().await;
}

#[tokio::test]
async fn pods_reach_each_other_through_a_tunnel_when_a_router_is_between_their_nodes() {
    requirements::require!(Root);
    let lab = Lab::new(&["s1", "s2", "router", "d", "e"]).await;
    let (ip1, ip2) = (Ipv4Addr::new(192, 168, 81, 1), Ipv4Addr::new(192, 168, 82, 1));
    let nodes = [("s1", ip1, "10.244.1.0/24"), ("s2", ip2, "10.244.2.0/24")];
    for (name, ip, _) in nodes {
        let [a, b, c, _] = ip.octets();
        let gateway = Ipv4Addr::new(a, b, c, 254);
        lab.wire_as(&format!("to-{name}"), ("router", gateway), (name, ip)).await;
        lab.on(name, move || async move {
            let route = RouteMessageBuilder::<Ipv4Addr>::new().gateway(gateway).build();
            Netlink::open()?.set_route("default", route).await
        })
        .await;
    }
    lab.on("router", || async { crate::link::set_sysctl("ipv4/ip_forward", "1") }).await;
    let mut addresses = Vec::new();
    for ((host, ip, range), pod) in nodes.into_iter().zip(["d", "e"]) {
        let network = lab.network(host, ip, range).await;
        let request = request(&lab, pod);
        let peers = nodes.map(|(name, ip, range)| peer(name, ip, range));
        let set_up = lab.on(host, move || async move {
            network.sync_routes(&peers).await?;
            network.sync_routes(&peers).await?;
            network.setup_pod(&request).await
        });
        addresses.push(set_up.await.ip);
    }
    let [d, e] = addresses[..] else { panic!("two pods were set up") };
    for (from, source, to, target) in [("d", d, "e", e), ("e", e, "d", d)] {
        let port = lab.listen(to).await;
        assert_eq!(lab.connect(from, (target, port)).await.unwrap(), source.to_string());
    }
    // The node itself.
    let port = lab.listen("e").await;
    let source = Ipv4Addr::new(10, 244, 1, 0);
    assert_eq!(lab.connect("s1", (e, port)).await.unwrap(), source.to_string());
    lab.remove().await;
}

#[tokio::test]
async fn sync_restores_the_routes_of_a_link_that_was_down() {
    requirements::require!(Root);
    let lab = Lab::new(&["r1", "r2"]).await;
    let (ip1, ip2) = (Ipv4Addr::new(192, 168, 78, 1), Ipv4Addr::new(192, 168, 78, 2));
    lab.wire(("r1", ip1), ("r2", ip2)).await;
    let network = lab.network("r1", ip1, "10.244.1.0/24").await;
    let peers = [peer("r2", ip2, "10.244.2.0/24")];
    lab.on("r1", move || async move {
        let netlink = Netlink::open()?;
        network.sync_routes(&peers).await?;
        // To the other node, to Services, and for unused pod addresses.
        assert_eq!(netlink.own_routes().await?.len(), 3);
        let mut changes = network.link_changes()?;
        let index = netlink.index("uplink").await?;
        let down = LinkMessageBuilder::<LinkUnspec>::new().index(index).down().build();
        netlink.handle.link().set(down).execute().await.unwrap();
        assert_eq!(netlink.own_routes().await?.len(), 1);
        netlink.set_up(index).await?;
        changes.next().await.unwrap();
        network.sync_routes(&peers).await?;
        assert_eq!(netlink.own_routes().await?.len(), 3);
        Ok(())
    })
    .await;
    lab.remove().await;
}

#[tokio::test]
async fn deleted_routes_are_noticed_and_restored_even_after_a_restart() {
    requirements::require!(Root);
    let lab = Lab::new(&["flushed", "router", "l"]).await;
    let network = lab.single_node("flushed").await;
    let ip = lab.set_up_pod("flushed", &network, "l").await.ip;
    let peers = [peer("other", [192, 168, 79, 2], "10.244.2.0/24")];
    lab.on("flushed", move || async move { network.sync_routes(&peers).await }).await;
    let restarted = lab.network("flushed", SINGLE_NODE_IP, "10.244.1.0/24").await;
    lab.on("flushed", move || async move {
        let (netlink, mut changes) = (Netlink::open()?, restarted.link_changes()?);
        for route in netlink.own_routes().await? {
            netlink.delete_route("as networkd does", route).await?;
            tokio::time::timeout(stdx::wait::WAIT_TIMEOUT, changes.next()).await.unwrap();
        }
        restarted.restore_routes().await?;
        assert_eq!(netlink.own_routes().await?.len(), 4);
        Ok(())
    })
    .await;
    let port = lab.listen("l").await;
    assert_eq!(lab.connect("flushed", (ip, port)).await.unwrap(), SINGLE_NODE_IP.to_string());
    lab.remove().await;
}

#[test]
fn a_pod_range_that_is_too_small_or_contains_the_node_is_rejected() {
    let config = |range: &str| Config {
        node_name: "n".into(),
        node_ip: Ipv4Addr::new(10, 0, 0, 1).into(),
        pod_cidr: range.parse().unwrap(),
        cluster_cidr: "10.0.0.0/8".parse().unwrap(),
        service_cidr: None,
        state_dir: PathBuf::new(),
        mtu: None,
        routing: Routing::Auto,
        uses_plugins: false,
    };
    assert!(config("10.1.0.0/31").check().is_err());
    assert!(config("10.0.0.0/24").check().is_err());
    assert!(config("10.1.0.0/24,fd01::/127").check().is_err());
    assert!(config("fd01::/64").check().unwrap_err().to_string().contains("an IPv6 address"));
    assert!(config("10.1.0.0/24").check().is_ok());
}
