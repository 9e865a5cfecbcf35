//! First sync of the service proxy and the change of one endpoint, compared with kube-proxy in nftables mode.
//!
//! Each proxy gets a network namespace with a Trireme API server and the same objects. A second namespace has the
//! addresses of all endpoints. `BENCH_SERVICES=n` changes the number of Services.

use anyhow::{Context, Result, ensure};
use client::Client;
use futures::{StreamExt, TryStreamExt, stream};
use http::Method;
use requirements::Requirement;
use serde_json::{Value, json};
use std::net::{IpAddr, Ipv4Addr, TcpListener, TcpStream};
use std::time::{Duration, Instant};
use tokio::process::Command;

use super::namespace::{Namespace, ip};
use crate::api::server::{self, Server};
use crate::{figures, usage::Usage};

const DEFAULT_SERVICES: u32 = 5000;
const MAX_SERVICES: u32 = 20_000;
const CHANGES: u32 = 9;
/// Longer than kube-proxy's `minSyncPeriod`, so that its rate limit delays no change.
const CHANGE_INTERVAL: Duration = Duration::from_secs(2);
const SYNC_TIMEOUT: Duration = Duration::from_secs(300);
const MIN_PROBE_INTERVAL: Duration = Duration::from_micros(100);
const SERVICES_PATH: &str = "/api/v1/namespaces/default/services";
const SLICES_PATH: &str = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
const NODE_IP: &str = "192.0.2.1";
const PORT: u16 = 80;
const TARGET_PORT: u16 = 8080;
/// Slots of a Service's endpoints before and after its change.
const BEFORE: [u32; 2] = [0, 1];
const AFTER: [u32; 2] = [0, 2];

/// Runs the part and prints its figures.
pub(super) async fn run() -> Result<()> {
    let count = std::env::var("BENCH_SERVICES").map_or(Ok(DEFAULT_SERVICES), |text| text.parse());
    let count = count.ok().filter(|count| (CHANGES..=MAX_SERVICES).contains(count));
    let count =
        count.with_context(|| format!("BENCH_SERVICES must be {CHANGES} to {MAX_SERVICES}"))?;
    for needed in [Requirement::Oracle("kube-proxy"), Requirement::Program("nft")] {
        ensure!(crate::is_alone() || needed.is_met(), "this benchmark needs {needed}");
    }
    let mut ours = Command::new(harness::binary());
    ours.args(["proxy", "--node-ip", NODE_IP]);
    let ours = Namespace::new()?.block_on(|| run_side("trireme proxy", ours, count))?;
    if crate::is_alone() {
        return Ok(());
    }
    let mut theirs = Command::new(requirements::oracles().join("kube-proxy"));
    // The size of the connection table is a setting of the whole machine.
    theirs.args(["--proxy-mode=nftables", "--conntrack-max-per-core=0"]);
    let theirs = Namespace::new()?.block_on(|| run_side("kube-proxy", theirs, count))?;
    for ((what, ours), theirs) in ["first sync", "endpoint change"].iter().zip(ours).zip(theirs) {
        println!("{what:<20} {:.3} of kube-proxy's (goal 0.20)", ours.div_duration_f64(theirs));
    }
    Ok(())
}

/// Returns the time of the first sync and the median time of a change.
async fn run_side(name: &str, mut command: Command, count: u32) -> Result<[Duration; 2]> {
    let dir = tempfile::tempdir()?;
    let endpoints = Endpoints::new()?;
    let server = Server::ours(dir.path(), &[]).await?;
    let client = server.client()?;
    create_objects(&client, count).await?;
    server.write_kubeconfig(&dir.path().join("kubeconfig"))?;
    command.args(["--kubeconfig=kubeconfig", "--hostname-override=node"]);
    command.arg("--cluster-cidr=10.244.0.0/16");
    let log = || std::fs::read_to_string(dir.path().join("proxy.log")).unwrap_or_default();

    let began = Instant::now();
    let mut proxy = server::start(&mut command, dir.path(), "proxy")?;
    let mut first = Duration::ZERO;
    for service in (0..count).rev() {
        // Checking a Service that already works doesn't count as the proxy's time.
        if first.is_zero() || !endpoints.is_reached(service, &BEFORE) {
            first = wait(began, || {
                ensure!(proxy.try_wait()?.is_none(), "{name} has exited");
                Ok(endpoints.is_reached(service, &BEFORE))
            })
            .with_context(log)?;
        }
    }
    figures::print(&format!("{name}: start -> {count} Services work"), &mut [first], "-");

    let mut changes = Vec::new();
    for service in (0..CHANGES).map(|round| round * count / CHANGES) {
        tokio::time::sleep(CHANGE_INTERVAL).await;
        let (path, slice) = (format!("{SLICES_PATH}/s-{service}"), slice(service, AFTER));
        let began = Instant::now();
        client.request(Method::PUT, &path, Some(&slice)).await?;
        let took = wait(began, || Ok(endpoints.is_reached(service, &AFTER[1..])));
        changes.push(took.with_context(log)?);
    }
    figures::print(&format!("{name}: write -> new endpoint reached"), &mut changes, "-");
    let memory = Usage::of(proxy.id().map(u32::cast_signed))?.memory;
    println!("{name}: memory {}", figures::megabytes(memory));
    server::stop(&mut proxy).await?;
    server.stop().await?;
    Ok([first, changes[changes.len() / 2]])
}

/// Blocks until a condition holds; returns the time since `began`, to about a percent.
fn wait(began: Instant, mut holds: impl FnMut() -> Result<bool>) -> Result<Duration> {
    while !holds()? {
        ensure!(began.elapsed() < SYNC_TIMEOUT, "no connection within {SYNC_TIMEOUT:?}");
        // The timers of tokio count whole milliseconds.
        std::thread::park_timeout(MIN_PROBE_INTERVAL.max(began.elapsed() / 200));
    }
    Ok(began.elapsed())
}

/// A listener on the addresses of all endpoints, behind a veth pair. It keeps its namespace alive.
struct Endpoints(TcpListener);

impl Endpoints {
    fn new() -> Result<Self> {
        let namespace = Namespace::new()?;
        let path = namespace.path();
        ip(&format!(
            "link add eth0 up type veth peer name eth0 netns {path}
             address add {NODE_IP}/24 dev eth0
             route add default via 192.0.2.2"
        ))?;
        // This includes the ClusterIPs, so that a connection without a rule is refused at once.
        namespace.ip("link set eth0 up
             address add 192.0.2.2/24 dev eth0
             route add local 10.0.0.0/8 dev lo")?;
        namespace.enter(|| Ok(Self(TcpListener::bind((Ipv4Addr::UNSPECIFIED, TARGET_PORT))?)))
    }

    /// Whether a new connection to a Service arrives at one of these endpoints.
    fn is_reached(&self, service: u32, slots: &[u32]) -> bool {
        let address = (cluster_ip(service), PORT).into();
        let connection = TcpStream::connect_timeout(&address, Duration::from_millis(100));
        let reached = connection.and_then(|_open| self.0.accept()?.0.local_addr());
        reached.is_ok_and(|at| slots.iter().any(|&slot| endpoint_ip(service, slot) == at.ip()))
    }
}

fn cluster_ip(service: u32) -> IpAddr {
    Ipv4Addr::from_bits(Ipv4Addr::new(10, 96, 1, 0).to_bits() + service).into()
}

fn endpoint_ip(service: u32, slot: u32) -> IpAddr {
    Ipv4Addr::from_bits(Ipv4Addr::new(10, 244, 1, 0).to_bits() + 3 * service + slot).into()
}

fn slice(service: u32, slots: [u32; 2]) -> Value {
    let name = format!("s-{service}");
    let endpoints = slots.map(|slot| {
        json!({"addresses": [endpoint_ip(service, slot)], "conditions": {"ready": true}, "nodeName": "other"})
    });
    json!({"metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}},
        "addressType": "IPv4", "ports": [{"port": TARGET_PORT}], "endpoints": endpoints})
}

async fn create_objects(client: &Client, count: u32) -> Result<()> {
    let addresses = [json!({"type": "InternalIP", "address": NODE_IP})];
    let node = json!({"metadata": {"name": "node"}, "status": {"addresses": addresses}});
    client.request(Method::POST, "/api/v1/nodes", Some(&node)).await?;
    let create = |number| async move {
        let spec = json!({"clusterIP": cluster_ip(number), "ports": [{"port": PORT, "targetPort": TARGET_PORT}]});
        let service = json!({"metadata": {"name": format!("s-{number}")}, "spec": spec});
        client.request(Method::POST, SERVICES_PATH, Some(&service)).await?;
        client.request(Method::POST, SLICES_PATH, Some(&slice(number, BEFORE))).await?;
        anyhow::Ok(())
    };
    stream::iter(0..count).map(create).buffer_unordered(16).try_collect().await
}
