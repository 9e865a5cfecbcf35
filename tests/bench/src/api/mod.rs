//! Comparison of our API server with kube-apiserver and etcd: processor time of all server processes per request, and
//! their memory. `tests/oracles/build.sh etcd kube-apiserver` builds the programs.

mod lists;
mod load;
pub(crate) mod server;
mod watches;

use anyhow::{Context as _, Result};
use client::Client;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

use crate::store::program;
use load::{LOADS, Load, OBJECTS};
use server::Server;
use watches::WATCHES;

/// Time of quiet before idle memory is measured.
const QUIET: Duration = Duration::from_secs(20);
/// Its first part, in which servers finish their start. The rest gives the idle processor time.
const SETTLING: Duration = Duration::from_secs(5);
/// Clients, each with a connection of its own.
const CLIENTS: usize = 4;
/// Parts of a load, after each of which the other server has its turn: the machine's speed varies within seconds.
const TURNS: usize = 10;

/// Results of one server.
#[derive(Default)]
struct Results {
    /// Name of a measurement, value, unit.
    all: Vec<(String, f64, &'static str)>,
}

/// Runs the benchmark and prints its table.
pub(crate) async fn run() -> Result<()> {
    let root = tempfile::TempDir::with_prefix("trireme-bench-")?;
    let mut results = measure(both(root.path()).await?).await?;
    for (number, watches) in WATCHES.iter().enumerate() {
        // On new servers: watches would fit into the memory that earlier loads have freed.
        let servers = both(&root.path().join(format!("watches-{number}"))).await?;
        tokio::time::sleep(SETTLING).await;
        for (server, results) in servers.into_iter().zip(&mut results) {
            let cost = watches.measure(&server).await.context(server.name)?;
            results.add(&format!("memory of one of {watches}"), cost.bytes / 1e3, "kB");
            results.add(&format!("an event for one of {watches}"), cost.event_micros, "µs");
            server.stop().await?;
        }
    }
    print(&results);
    Ok(())
}

/// Runs the benchmark of large lists and prints its table.
pub(crate) async fn run_lists() -> Result<()> {
    let root = tempfile::TempDir::with_prefix("trireme-bench-")?;
    let mut results = vec![lists::measure(ours(root.path()).await?).await?];
    if let Some(server) = theirs(root.path()).await? {
        results.push(lists::measure(server).await?);
    }
    print(&results);
    Ok(())
}

/// Sends all loads to our server without measuring them.
pub(crate) async fn train() -> Result<()> {
    let root = tempfile::TempDir::with_prefix("trireme-bench-")?;
    let server = ours(root.path()).await?;
    let clients = (0..CLIENTS).map(|_| server.client()).collect::<Result<Vec<_>>>()?;
    for load in LOADS {
        send_all(&clients, load, 0..load.count).await?;
    }
    for _ in 0..3 {
        server::send(&clients[0], http::Method::GET, load::PODS, "table", "").await?;
    }
    for watches in &WATCHES[..2] {
        watches.measure(&server).await?;
    }
    server.stop().await
}

async fn both(root: &Path) -> Result<Vec<Server>> {
    let mut servers = vec![ours(root).await?];
    servers.extend(theirs(root).await?);
    Ok(servers)
}

async fn ours(root: &Path) -> Result<Server> {
    Server::ours(&root.join("ours"), &[]).await
}

/// Starts kube-apiserver and etcd, unless they are left out.
async fn theirs(root: &Path) -> Result<Option<Server>> {
    if crate::is_alone() {
        return Ok(None);
    }
    let programs = [program("etcd")?, program("kube-apiserver")?];
    Server::theirs(&root.join("theirs"), &programs).await.map(Some)
}

/// Prints our results beside theirs.
fn print(results: &[Results]) {
    println!("{:<58} {:>12} {:>12} {:>7}", "", "trireme", "kube + etcd", "share");
    for (at, (name, ours, unit)) in results[0].all.iter().enumerate() {
        let theirs = results.get(1).map_or(f64::NAN, |theirs| theirs.all[at].1);
        println!("{name:<58} {ours:>9.1} {unit} {theirs:>9.1} {unit} {:>7.3}", ours / theirs);
    }
}

async fn measure(servers: Vec<Server>) -> Result<Vec<Results>> {
    let mut results: Vec<Results> = servers.iter().map(|_| Results::default()).collect();
    add_idle_processor_time(&servers, &mut results).await?;
    add_memory("memory, idle", &servers, &mut results)?;
    for load in LOADS {
        run_load(&servers, load, &mut results).await?;
        if load.name == "create a Pod" {
            add_memory(&format!("memory with {OBJECTS} Pods"), &servers, &mut results)?;
        }
    }
    for server in servers {
        server.stop().await?;
    }
    Ok(results)
}

async fn add_idle_processor_time(servers: &[Server], results: &mut [Results]) -> Result<()> {
    tokio::time::sleep(SETTLING).await;
    let before = servers.iter().map(Server::usage).collect::<Result<Vec<_>>>()?;
    let idle = QUIET.saturating_sub(SETTLING);
    tokio::time::sleep(idle).await;
    for ((server, before), results) in servers.iter().zip(before).zip(results) {
        let used = server.usage()?.processor_micros - before.processor_micros;
        results.add("an idle second, processor time", used as f64 / idle.as_secs_f64(), "µs");
    }
    Ok(())
}

fn add_memory(name: &str, servers: &[Server], results: &mut [Results]) -> Result<()> {
    for (server, results) in servers.iter().zip(results) {
        results.add(name, server.usage()?.memory as f64 / 1e6, "MB");
    }
    Ok(())
}

/// Measures the processor time per request, with the work that a server does after its turns, and the rate.
async fn run_load(servers: &[Server], load: &'static Load, results: &mut [Results]) -> Result<()> {
    let mut runs = Vec::new();
    for server in servers {
        let clients = (0..CLIENTS).map(|_| server.client()).collect::<Result<Vec<_>>>()?;
        runs.push((clients, server.usage()?, Duration::ZERO));
    }
    for turn in 0..TURNS {
        for (server, (clients, _, took)) in servers.iter().zip(&mut runs) {
            let began = Instant::now();
            let numbers = load.count * turn / TURNS..load.count * (turn + 1) / TURNS;
            send_all(clients, load, numbers).await.context(server.name)?;
            *took += began.elapsed();
        }
    }
    for ((server, (_, before, took)), results) in servers.iter().zip(runs).zip(results) {
        let used = server.usage()?.processor_micros - before.processor_micros;
        let count = load.count as f64;
        results.add(&format!("{}, processor time", load.name), used as f64 / count, "µs");
        results.add(&format!("{}, per second", load.name), count / took.as_secs_f64(), "/s");
    }
    Ok(())
}

/// Sends some requests of a load, spread over the clients.
async fn send_all(clients: &[Client], load: &'static Load, numbers: Range<usize>) -> Result<()> {
    let mut senders = JoinSet::new();
    for (first, client) in clients.iter().cloned().enumerate() {
        let numbers = numbers.clone().skip(first).step_by(clients.len());
        senders.spawn(async move {
            for number in numbers {
                load.send(&client, number).await?;
            }
            anyhow::Ok(())
        });
    }
    senders.join_all().await.into_iter().collect()
}

impl Results {
    fn add(&mut self, name: &str, value: f64, unit: &'static str) {
        self.all.push((name.to_owned(), value, unit));
    }
}
