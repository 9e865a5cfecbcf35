//! Elections and pauses of writes while other programs load the processors or the disk. No member fails, so no
//! election is necessary. Measured for three masters, for three members of the store alone, and for etcd, if
//! `tests/oracles/build.sh etcd` has built it.

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Options, Writer, until};
use proto::etcdserverpb::{PutRequest, kv_client::KvClient};
use std::{
    fs::File,
    num::NonZero,
    os::unix::fs::FileExt,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};
use tonic::transport::Channel;

use crate::store::{
    self,
    group::{Group, Rival},
};

/// Duration of the load.
const BUSY: Duration = Duration::from_secs(20);
/// Busy threads for each processor.
const THREADS: usize = 4;
/// Concurrent writers to the disk.
const WRITERS: usize = 4;
/// Bytes per write and fsync.
const BLOCK: usize = 1 << 20;
/// Blocks of a writer's file, which it overwrites in turn.
const BLOCKS: u64 = 64;
/// Maximum number of blocks that a writer writes: 1 GiB.
const MAX_BLOCKS: u64 = 1024;
/// Acknowledged writes required before and after the load.
const ENOUGH: usize = 20;
/// Delay after a failed write.
const RETRY_DELAY: Duration = Duration::from_millis(5);

/// Load on the machine.
#[derive(Clone, Copy)]
enum Load {
    Processors,
    Disk,
}

/// Elections and writes during the load.
struct Outcome {
    elections: u64,
    /// Longest time between two acknowledged writes of a client.
    pause: Duration,
    writes: usize,
}

/// Runs the benchmark and prints its figures.
pub(crate) async fn run() -> Result<()> {
    let ours = Rival::trireme();
    let theirs = store::tools().ok().map(|tools| Rival::etcd(&tools));
    if theirs.is_none() {
        println!("no etcd to compare with: run tests/oracles/build.sh etcd");
    }
    for load in [Load::Processors, Load::Disk] {
        print("three masters", load, &masters(load).await?);
        for rival in std::iter::once(&ours).chain(&theirs) {
            let root = tempfile::TempDir::with_prefix("trireme-busy-")?;
            let outcome = members(rival, load, root.path()).await?;
            print(&format!("three members of {}", rival.name), load, &outcome);
        }
    }
    Ok(())
}

fn print(who: &str, load: Load, outcome: &Outcome) {
    let busy = match load {
        Load::Processors => format!("{THREADS} busy threads per processor"),
        Load::Disk => format!("{WRITERS} programs that write and sync"),
    };
    let Outcome { elections, pause, writes } = outcome;
    println!(
        "{who:<24} {busy:<34} {elections:>2} elections   longest pause of writes {:>7.1} ms   {writes:>6} writes in \
         {BUSY:?}",
        pause.as_secs_f64() * 1000.0
    );
}

/// Measures a cluster with API servers, controllers and schedulers, with a client at each master.
async fn masters(load: Load) -> Result<Outcome> {
    let mut cluster = Cluster::start(Options::simulated(0)).await?;
    let mut writers = Vec::new();
    for master in cluster.masters() {
        writers.push(Writer::start(cluster.client_of(&master)?, &format!("at-{master}")));
    }
    let all_after = async |moment: Instant| {
        until("all clients write", || async {
            writers.iter().all(|writer| writer.so_far().count_after(moment) >= ENOUGH)
        })
        .await;
    };
    all_after(Instant::now()).await;
    let (term, began) = (term(&cluster).await?, Instant::now());
    keep_busy(load, cluster.dir()).await?;
    all_after(Instant::now()).await;
    let elections = self::term(&cluster).await? - term;
    let (mut pause, mut count) = (Duration::ZERO, 0);
    for writer in writers {
        let (writes, lost) = writer.finish().await?;
        ensure!(lost.is_empty(), "acknowledged writes are lost: {lost:?}");
        pause = pause.max(writes.outage_after(began));
        count +=
            writes.acknowledged.iter().filter(|(_, at)| *at > began && *at < began + BUSY).count();
    }
    cluster.stop().await?;
    Ok(Outcome { elections, pause, writes: count })
}

/// Highest Raft term of all masters; each election increases it.
async fn term(cluster: &Cluster) -> Result<u64> {
    let status = cluster.status().await?;
    let members = status["members"].as_array().context("no members")?;
    let terms = members.iter().filter_map(|member| member["raft_term"].as_u64());
    terms.max().context("no master knows its term")
}

/// Time and Raft term of an acknowledged write.
type Acknowledged = (Instant, u64);

/// Measures a store alone, with a client at each member.
async fn members(rival: &Rival, load: Load, root: &Path) -> Result<Outcome> {
    let group = Group::start(rival, root).await?;
    let is_over = Arc::new(AtomicBool::new(false));
    let clients: Vec<_> = group
        .endpoints()
        .split(',')
        .map(|url| tokio::spawn(write(url.to_owned(), is_over.clone())))
        .collect();
    tokio::time::sleep(Duration::from_secs(2)).await;
    let began = Instant::now();
    keep_busy(load, root).await?;
    let end = Instant::now();
    tokio::time::sleep(Duration::from_secs(2)).await;
    is_over.store(true, Ordering::Release);
    let mut outcome = Outcome { elections: 0, pause: Duration::ZERO, writes: 0 };
    let (mut first, mut last) = (u64::MAX, 0);
    for client in clients {
        let writes: Vec<Acknowledged> = client.await??;
        ensure!(writes.iter().any(|(at, _)| *at > end), "{} does not write again", rival.name);
        let pauses = writes.windows(2).filter(|pair| pair[1].0 > began);
        outcome.pause =
            outcome.pause.max(pauses.map(|pair| pair[1].0 - pair[0].0).max().unwrap_or_default());
        outcome.writes += writes.iter().filter(|(at, _)| *at > began && *at < end).count();
        first = first.min(writes.first().map_or(u64::MAX, |(_, term)| *term));
        last = last.max(writes.last().map_or(0, |(_, term)| *term));
    }
    outcome.elections = last.saturating_sub(first);
    Ok(outcome)
}

/// Writes one value after the other through a member.
async fn write(url: String, is_over: Arc<AtomicBool>) -> Result<Vec<Acknowledged>> {
    let mut client = KvClient::new(Channel::from_shared(url)?.connect().await?);
    let mut acknowledged = Vec::new();
    while !is_over.load(Ordering::Acquire) {
        let request = PutRequest { key: "busy".into(), value: "x".into(), ..PutRequest::default() };
        match client.put(request).await {
            Ok(response) => {
                let header = response.into_inner().header.context("a response without a header")?;
                acknowledged.push((Instant::now(), header.raft_term));
            }
            Err(_) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
    Ok(acknowledged)
}

/// Puts the load on the machine for [`BUSY`].
async fn keep_busy(load: Load, directory: &Path) -> Result<()> {
    let end = Instant::now() + BUSY;
    let threads: Vec<JoinHandle<std::io::Result<()>>> = match load {
        Load::Processors => {
            let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
            let compute = move || {
                while Instant::now() < end {
                    std::hint::spin_loop();
                }
                Ok(())
            };
            (0..processors * THREADS).map(|_| std::thread::spawn(compute)).collect()
        }
        Load::Disk => {
            let files = (0..WRITERS).map(|number| directory.join(format!("busy-{number}")));
            files.map(|path| std::thread::spawn(move || fill(&path, end))).collect()
        }
    };
    tokio::time::sleep(BUSY).await;
    for thread in threads {
        thread.join().map_err(|_| anyhow::anyhow!("a thread panicked"))??;
    }
    Ok(())
}

/// Writes and syncs until `end`, or until [`MAX_BLOCKS`] are written.
fn fill(path: &Path, end: Instant) -> std::io::Result<()> {
    let (file, block) = (File::create(path)?, vec![0xA5; BLOCK]);
    for number in 0..MAX_BLOCKS {
        if Instant::now() > end {
            break;
        }
        file.write_all_at(&block, number % BLOCKS * BLOCK as u64)?;
        file.sync_data()?;
    }
    std::fs::remove_file(path)
}
