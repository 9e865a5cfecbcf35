//! Start of Pods, and memory and idle processor time of their node, compared with the kubelet and containerd.
//!
//! Each side gets two new [machines](harness::site): a Trireme master without addons, and the node. Image, runc and Pods
//! are the same, and settings are defaults wherever such a machine allows it. `BENCH_PODS=n` changes the number of Pods.

mod machines;

use anyhow::{Context, Result, ensure};
use client::watch::{Event, Start};
use client::{Client, Selection};
use futures::future::try_join_all;
use harness::site::{Machine, Site};
use http::Method;
use k8s_openapi::api::core::v1::Pod;
use nix::sched::{CloneFlags, setns};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

use self::machines::{NODE, Side};
use crate::figures;

const PODS_PATH: &str = "/api/v1/namespaces/default/pods";
const DEFAULT_PODS: usize = 100;
/// Number of Pods that start one at a time.
const SINGLE_STARTS: u32 = 9;
/// The kubelet lists its containers at this interval, so single starts are spread over it.
const RELIST_INTERVAL: Duration = Duration::from_secs(1);
/// Time between the last start and the idle period.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// The kubelet's `syncFrequency`.
const IDLE_PERIOD: Duration = Duration::from_secs(60);
/// Compared figures with their goals, in the order of [`Figures`].
const GOALS: [(&str, &str); 4] = [
    ("start of one Pod", "0.33"),
    ("start of all Pods", "0.33"),
    ("memory", "0.20"),
    ("idle processor time", "0.20"),
];

type Figures = [f64; GOALS.len()];

/// Runs the benchmark and prints its figures.
pub(crate) async fn run() -> Result<()> {
    ensure!(requirements::Requirement::Root.is_met(), "this benchmark needs root");
    let count = std::env::var("BENCH_PODS").map_or(Ok(DEFAULT_PODS), |text| text.parse());
    let count = count.ok().filter(|count| (1..=DEFAULT_PODS).contains(count));
    let count = count.with_context(|| format!("BENCH_PODS must be 1 to {DEFAULT_PODS}"))?;
    if crate::is_alone() {
        return run_side(Side::Trireme, count).await.map(drop);
    }
    let theirs = run_side(Side::Kubelet, count).await?;
    let ours = run_side(Side::Trireme, count).await?;
    for (((what, goal), ours), theirs) in GOALS.into_iter().zip(ours).zip(theirs) {
        println!("{what:<20} {:.2} of the kubelet's (goal {goal})", ours / theirs);
    }
    Ok(())
}

async fn run_side(side: Side, count: usize) -> Result<Figures> {
    let site = Site::new().await?;
    let (master, node) = (site.machine("master-1", 1, 1).await?, site.machine(NODE, 1, 2).await?);
    print!("{}", machines::set_up(side, &master, &node).await?);
    // Only a thread in the site's network reaches the master.
    let inside = || -> Result<Figures> {
        let network = std::fs::File::open(master.root().with_file_name("ns/net"))?;
        setns(network, CloneFlags::CLONE_NEWNET)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(measure(&master, &node, count))
    };
    let measured = std::thread::scope(|scope| scope.spawn(inside).join());
    let measured = measured.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    let logs = node.run("tail -n 20 /var/log/trireme/*.log").await.unwrap_or_default();
    node.shut_off().await?;
    master.shut_off().await?;
    measured.context(logs)
}

async fn measure(master: &Machine, node: &Machine, count: usize) -> Result<Figures> {
    let client = Client::from_kubeconfig(master.root().join("var/lib/trireme/admin.conf"))?;
    start(&client, "warm-up", 1).await?;
    let mut single = Vec::new();
    for round in 0..SINGLE_STARTS {
        sleep(RELIST_INTERVAL * (round + 1) / SINGLE_STARTS).await;
        single.extend(start(&client, &format!("single-{round}"), 1).await?);
    }
    figures::print("binding -> Running, one Pod at a time", &mut single, "-");
    client.request(Method::DELETE, PODS_PATH, None).await?;
    harness::until("the Pods are gone", || async {
        client
            .request(Method::GET, PODS_PATH, None)
            .await
            .is_ok_and(|list| list["items"][0].is_null())
    })
    .await;
    let mut all = start(&client, "many", count).await?;
    figures::print(&format!("binding -> Running, {count} Pods at once"), &mut all, "-");
    sleep(SETTLE_TIME).await;
    let before = machines::processor_time(node)?;
    sleep(IDLE_PERIOD).await;
    let idle = machines::processor_time(node)?.saturating_sub(before);
    println!("processor time of the node in {IDLE_PERIOD:?} without changes: {idle:.2?}");
    let mut programs = machines::memory(node)?;
    let running = programs.remove("sleep infinity").unwrap_or_default().len();
    ensure!(running == count, "{running} of {count} containers are running");
    for (program, sizes) in &programs {
        let size = figures::megabytes(sizes.iter().sum());
        println!("memory (PSS) of {:>3} {program:<28} {size:>10}", sizes.len());
    }
    let memory: u64 = programs.values().flatten().sum();
    println!("memory (PSS) in all: {}", figures::megabytes(memory));
    let (median, last) = (single[single.len() / 2], all[count - 1]);
    Ok([median.as_secs_f64(), last.as_secs_f64(), memory as f64, idle.as_secs_f64()])
}

/// Creates Pods and binds them all at once; returns the time from then until a watch shows each as Running.
async fn start(client: &Client, prefix: &str, count: usize) -> Result<Vec<Duration>> {
    let names: BTreeSet<String> = (0..count).map(|number| format!("{prefix}-{number}")).collect();
    let container =
        json!({"name": "c", "image": "trireme.local/demo:1", "command": ["sleep", "infinity"]});
    let spec = json!({"schedulerName": "bench", "terminationGracePeriodSeconds": 1, "containers": [container]});
    for name in &names {
        let pod =
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec});
        client.request(Method::POST, PODS_PATH, Some(&pod)).await?;
    }
    let fields = "status.phase=Running".to_owned();
    let selection = Selection { namespace: "default".into(), fields, ..Selection::default() };
    let mut watch = client.watch::<Pod>(&selection, &Start::Initial).await?;
    let began = Instant::now();
    let bindings = names.iter().map(|name| async move {
        let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": name}, "target": {"name": NODE}});
        let path = format!("{PODS_PATH}/{name}/binding");
        anyhow::Ok(client.request(Method::POST, &path, Some(&binding)).await?)
    });
    let running = async {
        let (mut waiting, mut times) = (names.clone(), Vec::new());
        while !waiting.is_empty() {
            let event = timeout(harness::WAIT_TIMEOUT, watch.next()).await.ok().flatten();
            if let Event::Added(pod) =
                event.with_context(|| format!("not Running: {waiting:?}"))??
                && pod.metadata.name.as_ref().is_some_and(|name| waiting.remove(name))
            {
                times.push(began.elapsed());
            }
        }
        anyhow::Ok(times)
    };
    Ok(tokio::try_join!(try_join_all(bindings), running)?.1)
}
