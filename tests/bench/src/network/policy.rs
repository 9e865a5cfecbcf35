//! Time until a change of a policy takes effect, and the cost of policies in throughput.
//!
//! The node's component runs in this process, with a real API server. All policies select Pods of this node, and together
//! they name all Pods of the cluster. Two Pods have network namespaces. `BENCH_POLICIES=n` changes the size.

use anyhow::{Context, Result, ensure};
use client::{Client, Patch};
use futures::{StreamExt, TryStreamExt, stream};
use http::Method;
use k8s_openapi::api::core::v1::Pod;
use nftables::{Batch, Expressions, Family, Hook, Netfilter, Register};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use super::namespace::{Namespace, ip};
use crate::api::server::Server;
use crate::figures;

const DEFAULT_POLICIES: u32 = 1000;
const PODS_PER_POLICY: u32 = 10;
const LOCAL_PODS: u32 = 100;
const WRITERS: usize = 32;
const POLICIES_PATH: &str = "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies";
const TIMEOUT: Duration = Duration::from_secs(60);
/// Both nodes are measured in turns of this length, so that noise hits them alike.
const TURN: Duration = Duration::from_millis(5);
const TURNS: usize = 1001;
const WRITE_BYTES: usize = 60_000;

/// Runs the part and prints its figures.
pub(super) async fn run() -> Result<()> {
    let count = std::env::var("BENCH_POLICIES").map_or(Ok(DEFAULT_POLICIES), |text| text.parse());
    let count = count
        .ok()
        .filter(|count| (10..=5000).contains(count))
        .context("BENCH_POLICIES must be 10 to 5000")?;
    let dir = tempfile::tempdir()?;
    let server = Server::ours(dir.path(), &[]).await?;
    let client = server.client()?;
    let local = ::policy::LocalPods::new(server.client()?);
    let first = create_objects(&client, count, &local).await?;
    println!(
        "{count} policies, {} pod addresses, {LOCAL_PODS} of them on the node",
        count * PODS_PER_POLICY
    );

    let plain_node = Namespace::new()?;
    let (filtered, plain) = (Pair::new()?, plain_node.enter(Pair::new)?);
    let network = Some(::policy::PodNetwork { interface_prefix: "pod", tunnel_port: 8472 });
    let config = ::policy::Config { network, state_file: dir.path().join("policies.json") };
    let (shutdown, began) = (stdx::Shutdown::new(), Instant::now());
    let running = tokio::spawn(::policy::run(config, local.clone(), shutdown.clone()));
    while let Err(error) = local.enforced(&first, &[address(0)], ::policy::Start::First).await {
        ensure!(began.elapsed() < TIMEOUT, "no rules: {error}");
    }
    figures::print("from the start of the node to its rules", &mut [began.elapsed()], "none");

    let one_app = |_: u16| json!({"matchLabels": {"app": "1"}});
    let all = |port: u16| json!({"matchExpressions": [{"key": format!("k{port}"), "operator": "DoesNotExist"}]});
    figures::print(
        "a policy opens a port",
        &mut changes(&client, &filtered, 1000, one_app).await?,
        "100 ms",
    );
    figures::print(
        "a policy gets a new selector of all pods",
        &mut changes(&client, &filtered, 2000, all).await?,
        "100 ms",
    );
    let with = throughput("all policies", &filtered, &plain)?;
    client.request(Method::DELETE, POLICIES_PATH, None).await?;
    ensure!(stdx::wait::holds(TIMEOUT, || !local.has_policies()).await, "the policies stay");
    let without = throughput("no policy, sources checked", &filtered, &plain)?;
    println!(
        "the policies themselves cost {:.1} % of throughput, goal 5 %",
        100.0 * (1.0 - with / without)
    );
    shutdown.trigger();
    running.await??;
    server.stop().await
}

fn address(pod: u32) -> IpAddr {
    Ipv4Addr::from_bits(Ipv4Addr::new(10, 244, 0, 1).to_bits() + pod).into()
}

/// Creates Pods and policies, and returns the first Pod. Policy `n` lets a local Pod talk with the app `n ^ 1`.
async fn create_objects(client: &Client, count: u32, local: &::policy::LocalPods) -> Result<Pod> {
    let pod = |number: u32| async move {
        let name = format!("p{number}");
        let labels = json!({"app": (number % count).to_string(), "name": name});
        let spec = json!({"containers": [{"name": "c", "image": "trireme.local/demo:1"}]});
        let pod = json!({"metadata": {"namespace": "default", "name": name, "labels": labels}, "spec": spec});
        client.create::<Pod>(&serde_json::from_value(pod)?).await?;
        let status = json!({"phase": "Running", "podIP": address(number), "podIPs": [{"ip": address(number)}]});
        let pod = client
            .patch_status::<Pod>("default", &name, Patch::Merge(json!({"status": status})))
            .await?;
        if number < LOCAL_PODS {
            local.set(&pod, &[address(number)]);
        }
        anyhow::Ok(())
    };
    stream::iter(0..count * PODS_PER_POLICY).map(Ok).try_for_each_concurrent(WRITERS, pod).await?;
    let policy = |number: u32| async move {
        let peers = json!([{"podSelector": {"matchLabels": {"app": (number ^ 1).to_string()}}}]);
        let spec = json!({"podSelector": {"matchLabels": {"name": format!("p{}", number % LOCAL_PODS)}},
            "ingress": [{"from": peers, "ports": [{"port": 80}]}], "egress": [{"to": peers}]});
        let body = json!({"metadata": {"name": format!("p{number}")}, "spec": spec});
        client.request(Method::POST, POLICIES_PATH, Some(&body)).await.map(drop)
    };
    stream::iter(0..count).map(Ok).try_for_each_concurrent(WRITERS, policy).await?;
    Ok(client.get("default", "p0").await?)
}

/// The first two Pods, on a node that tracks connections as the service proxy makes it do.
struct Pair {
    server: Namespace,
    client: Namespace,
}

impl Pair {
    /// Makes the namespace of this thread their node.
    fn new() -> Result<Self> {
        let pair = Self { server: Namespace::new()?, client: Namespace::new()? };
        for (number, pod) in [(0, &pair.server), (1, &pair.client)] {
            let (path, address) = (pod.path(), address(number));
            ip(&format!(
                "link add pod{number} up type veth peer name eth0 netns {path}
                 address add 192.0.2.1 peer {address} dev pod{number}"
            ))?;
            pod.ip(&format!(
                "link set eth0 up
                 address add {address} peer 192.0.2.1 dev eth0
                 route add default via 192.0.2.1"
            ))?;
        }
        std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")?;
        let mut batch = Batch::new(Family::Ip, "tracking");
        batch.new_table();
        batch.base_chain("output", "filter", Hook::Output, 0);
        batch.rule("output", &Expressions::new().established(Register(0)));
        Netfilter::open()?.commit(batch)?;
        Ok(pair)
    }

    fn connect(&self) -> Result<[TcpStream; 2]> {
        let listener = self.server.enter(|| Ok(TcpListener::bind((address(0), 80))?))?;
        let sender = self
            .client
            .enter(|| Ok(TcpStream::connect_timeout(&listener.local_addr()?, TIMEOUT)?))?;
        sender.set_nodelay(true)?;
        Ok([sender, listener.accept()?.0])
    }
}

/// Times from the start of a request that opens a port to the first datagram that arrives there.
async fn changes(
    client: &Client,
    pair: &Pair,
    first_port: u16,
    peers: impl Fn(u16) -> Value,
) -> Result<Vec<Duration>> {
    let sender = pair.client.enter(|| Ok(UdpSocket::bind((address(1), 0))?))?;
    let mut times = Vec::new();
    for port in first_port..first_port + 15 {
        let receiver = pair.server.enter(|| Ok(UdpSocket::bind((address(0), port))?))?;
        receiver.set_nonblocking(true)?;
        sender.send_to(b"x", (address(0), port))?;
        tokio::time::sleep(Duration::from_millis(300)).await;
        ensure!(receiver.recv(&mut [0]).is_err(), "port {port} is open without a rule");
        let ports = json!([{"port": 80}, {"protocol": "UDP", "port": port}]);
        let patch = json!({"spec": {"ingress": [{"from": [{"podSelector": peers(port)}], "ports": ports}]}});
        let began = Instant::now();
        client.patch_path(&format!("{POLICIES_PATH}/p0"), &Patch::Merge(patch)).await?;
        while sender
            .send_to(b"x", (address(0), port))
            .and_then(|_| receiver.recv(&mut [0]))
            .is_err()
        {
            ensure!(began.elapsed() < TIMEOUT, "port {port} stays closed");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        times.push(began.elapsed());
    }
    Ok(times)
}

/// Prints and returns the throughput of a TCP connection, as a share of that on a node without the table.
fn throughput(name: &str, filtered: &Pair, plain: &Pair) -> Result<f64> {
    let (mut filtered, mut plain) = (filtered.connect()?, plain.connect()?);
    let mut turns = Vec::new();
    for _ in 0..TURNS {
        turns.push((gigabits(&mut filtered, WRITE_BYTES)?, gigabits(&mut plain, WRITE_BYTES)?));
    }
    turns.sort_by(|a, b| (a.0 / a.1).total_cmp(&(b.0 / b.1)));
    let (with, without) = turns[TURNS / 2];
    let cost = 100.0 * (1.0 - with / without);
    println!("{name:<58} {with:.1} Gbit/s, {cost:.1} % less than without the table");
    Ok(with / without)
}

/// Throughput of one thread that both sends and receives, so that the scheduler has no part in it.
fn gigabits([sender, receiver]: &mut [TcpStream; 2], bytes: usize) -> Result<f64> {
    let (mut buffer, mut total, began) = (vec![0; bytes], 0, Instant::now());
    while began.elapsed() < TURN {
        sender.write_all(&buffer)?;
        receiver.read_exact(&mut buffer)?;
        total += bytes;
    }
    Ok(8e-9 * total as f64 / began.elapsed().as_secs_f64())
}
