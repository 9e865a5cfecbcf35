//! Comparison of our API server with kube-apiserver and etcd: processor time of all server processes per request, and
//! their memory. `shared/oracles/build.sh etcd kube-apiserver` builds the programs.

mod lists;
mod load;
pub(crate) mod server;

use anyhow::{Result, bail};
use std::time::{Duration, Instant};
use tokio::{sync::mpsc::UnboundedReceiver, task::JoinSet};

use crate::store::program;
use load::{LOADS, Load, OBJECTS};
use server::Server;

/// Time of quiet before idle memory and idle processor time are measured.
const QUIET: Duration = Duration::from_secs(20);
/// Clients, each with a connection of its own.
const CLIENTS: usize = 4;
/// Numbers of watches of one Pod.
const WATCHES: [usize; 2] = [1000, 10_000];

/// Results of one server.
#[derive(Default)]
struct Results {
    /// Name of a measurement, value, unit.
    all: Vec<(String, f64, &'static str)>,
}

/// Runs the benchmark and prints its table.
pub(crate) async fn run() -> Result<()> {
    compare(measure).await
}

/// Runs the benchmark of large lists and prints its table.
pub(crate) async fn run_lists() -> Result<()> {
    compare(lists::measure).await
}

async fn compare(measure: impl AsyncFn(Server) -> Result<Results>) -> Result<()> {
    let programs = [program("etcd")?, program("kube-apiserver")?];
    let root = tempfile::TempDir::with_prefix("trireme-bench-")?;
    let ours = measure(Server::ours(&root.path().join("ours"), &[]).await?).await?;
    let theirs = match crate::is_alone() {
        true => Results::default(),
        false => measure(Server::theirs(&root.path().join("theirs"), &programs).await?).await?,
    };
    println!("{:<58} {:>12} {:>12} {:>7}", "", "trireme", "kube + etcd", "share");
    for (at, (name, ours, unit)) in ours.all.iter().enumerate() {
        let theirs = theirs.all.get(at).map_or(f64::NAN, |(_, value, _)| *value);
        println!("{name:<58} {ours:>9.1} {unit} {theirs:>9.1} {unit} {:>7.3}", ours / theirs);
    }
    Ok(())
}

async fn measure(server: Server) -> Result<Results> {
    let mut results = Results::default();
    tokio::time::sleep(QUIET).await;
    results.add("memory, idle", server.usage()?.memory as f64 / 1e6, "MB");
    for load in LOADS {
        let (micros, rate) = run_load(&server, load).await?;
        results.add(&format!("{}, processor time", load.name), micros, "µs");
        results.add(&format!("{}, per second", load.name), rate, "/s");
        if load.name == "create a Pod" {
            let memory = server.usage()?.memory as f64 / 1e6;
            results.add(&format!("memory with {OBJECTS} Pods"), memory, "MB");
        }
    }
    for count in WATCHES {
        watches(&server, count, &mut results).await?;
    }
    server.stop().await?;
    Ok(results)
}

/// Returns the processor time per request in microseconds, and the requests per second.
async fn run_load(server: &Server, load: &'static Load) -> Result<(f64, f64)> {
    let before = server.usage()?;
    let began = Instant::now();
    let mut clients = JoinSet::new();
    for first in 0..CLIENTS {
        let client = server.client()?;
        clients.spawn(async move {
            for number in (first..load.count).step_by(CLIENTS) {
                load.send(&client, number).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(done) = clients.join_next().await {
        done??;
    }
    let took = began.elapsed().as_secs_f64();
    let used = server.usage()?.processor_micros - before.processor_micros;
    Ok((used as f64 / load.count as f64, load.count as f64 / took))
}

/// Memory of a watch, and the processor time of an event for each.
async fn watches(server: &Server, count: usize, results: &mut Results) -> Result<()> {
    let before = server.usage()?;
    let (events, mut received) = tokio::sync::mpsc::unbounded_channel();
    let mut readers = JoinSet::new();
    // Servers limit the streams of a connection to a hundred.
    for _ in 0..count / 50 {
        let client = server.client()?;
        for _ in 0..50 {
            let (client, events) = (client.clone(), events.clone());
            readers.spawn(async move { load::watch(&client, &events).await });
        }
        // Otherwise the figure would include the memory of thousands of simultaneous requests.
        receive(50, &mut received, &mut readers).await?;
    }
    tokio::time::sleep(Duration::from_secs(2)).await;
    let watching = server.usage()?;
    let memory = watching.memory.saturating_sub(before.memory) as f64 / 1e3 / count as f64;
    results.add(&format!("memory of a watch, of {count}"), memory, "kB");
    let client = server.client()?;
    for number in 0..load::EVENTS {
        load::touch(&client, number).await?;
        // kube-apiserver ends watches that fall behind.
        receive(count, &mut received, &mut readers).await?;
    }
    let used = server.usage()?.processor_micros - watching.processor_micros;
    let each = used as f64 / (load::EVENTS * count) as f64;
    results.add(&format!("an event for one of {count} watches, processor time"), each, "µs");
    readers.shutdown().await;
    Ok(())
}

/// Waits for a number of events; fails if a watch ends.
async fn receive(
    count: usize,
    events: &mut UnboundedReceiver<()>,
    readers: &mut JoinSet<Result<()>>,
) -> Result<()> {
    for _ in 0..count {
        tokio::select! {
            biased;
            _ = events.recv() => {}
            Some(ended) = readers.join_next() => {
                ended??;
                bail!("the server has ended a watch");
            }
        }
    }
    Ok(())
}

impl Results {
    fn add(&mut self, name: &str, value: f64, unit: &'static str) {
        self.all.push((name.to_owned(), value, unit));
    }
}
