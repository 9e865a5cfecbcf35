//! Comparison of our store with etcd: three members of each on the same disk, loaded in turn by etcd's unmodified
//! `benchmark` while the others are frozen. Prints a table of ratios. [`run_floor`] adds the mock of `tests/floor` as a
//! third store. `tests/oracles/build.sh etcd` builds etcd and its benchmark in a minute.
//!
//! Members and load generator share the processors of this machine, so every figure includes the load generator's CPU
//! time.

pub(crate) mod followers;
pub(crate) mod group;
pub(crate) mod open_loop;
mod stream;
pub(crate) mod training;

use anyhow::{Context, Result, bail};
use nix::sys::resource::{UsageWho, getrusage};
use requirements::oracles;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::process::Command;

use crate::usage::Usage;
use group::{Group, Rival};

/// Rounds of every load, with alternating order. The table has medians and the ratios of adjacent runs, as the
/// machine's speed varies by a third within minutes.
const ROUNDS: usize = 5;
/// Rounds of the comparison with the floor, whose differences are smaller.
const FLOOR_ROUNDS: usize = 11;
/// Timeout of one run of a load.
const RUN_TIMEOUT: Duration = Duration::from_secs(120);
/// Number of measured fsyncs.
const SYNCS: usize = 200;

/// Load with its name, number of clients and connections, and arguments of `benchmark`.
struct Load {
    name: &'static str,
    clients: usize,
    connections: usize,
    args: &'static [&'static str],
}

/// Arguments of puts: 1000 keys of 16 bytes, values of 256 bytes.
macro_rules! put {
    ($total:literal) => {
        &[
            "put",
            "--key-size=16",
            "--val-size=256",
            "--key-space-size=1000",
            concat!("--total=", $total),
        ]
    };
}

const SINGLE_PUTS: Load =
    Load { name: "put, 1 client", clients: 1, connections: 1, args: put!("400") };
const MANY_PUTS: Load =
    Load { name: "put, 1000 clients", clients: 1000, connections: 100, args: put!("20000") };
const MANY_READS: Load = Load {
    name: "range, linearizable, 1000 clients",
    clients: 1000,
    connections: 100,
    args: &["range", "foo", "--total=20000"],
};
const MANY_SERIALIZABLE_READS: Load = Load {
    name: "range, serializable, 1000 clients",
    clients: 1000,
    connections: 100,
    args: &["range", "foo", "--consistency=s", "--total=20000"],
};

/// Measured loads. Reads depend on the puts before them.
const LOADS: &[Load] = &[
    SINGLE_PUTS,
    Load { name: "put, 4 clients", clients: 4, connections: 4, args: put!("1200") },
    Load { name: "put, 100 clients", clients: 100, connections: 10, args: put!("6000") },
    MANY_PUTS,
    Load { name: "put, 4000 clients", clients: 4000, connections: 100, args: put!("20000") },
    Load {
        name: "range, linearizable, 100 clients",
        clients: 100,
        connections: 10,
        args: &["range", "foo", "--total=20000"],
    },
    MANY_READS,
    Load {
        name: "range, serializable, 100 clients",
        clients: 100,
        connections: 10,
        args: &["range", "foo", "--consistency=s", "--total=20000"],
    },
    MANY_SERIALIZABLE_READS,
    Load {
        name: "lease keep-alive, 100 clients",
        clients: 100,
        connections: 10,
        args: &["lease-keepalive", "--total=10000"],
    },
    Load {
        name: "txn, range of 100 or put, 100 clients",
        clients: 100,
        connections: 10,
        args: &[
            "txn-mixed",
            "foo",
            "--limit=100",
            "--rw-ratio=1",
            "--key-size=16",
            "--val-size=256",
            "--key-space-size=1000",
            "--total=6000",
        ],
    },
    Load {
        name: "watch latency, 100 watchers",
        clients: 10,
        connections: 10,
        args: &["watch-latency", "--put-total=1000", "--put-rate=500"],
    },
];

/// Results of one run.
#[derive(Clone, Copy, Default)]
struct Figures {
    /// Requests per second.
    rate: f64,
    /// 99th percentile of the response time in milliseconds.
    p99: f64,
    /// CPU time of all members per request, in microseconds.
    processor: f64,
    /// Bytes written to disk by all members per request.
    written: f64,
    /// CPU time of the load generator per request, in microseconds.
    load: f64,
    /// Share of the busiest member in the members' CPU time.
    busiest: f64,
}

/// Figures of each round, by position of the load and name of the store.
type Runs = BTreeMap<(usize, &'static str), Vec<Figures>>;

/// Results of a comparison.
#[derive(Default)]
struct Results {
    runs: Runs,
    /// Most memory of three members after all loads, by name of the store.
    memory: BTreeMap<&'static str, u64>,
}

/// Runs all loads, on the disk of the temporary directory and in memory.
pub(crate) async fn run() -> Result<()> {
    let tools = tools()?;
    for (what, root) in [("disk", std::env::temp_dir()), ("tmpfs", PathBuf::from("/dev/shm"))] {
        let root = tempfile::TempDir::with_prefix_in("trireme-bench-", root)?;
        on(&tools, what, root.path()).await?;
    }
    Ok(())
}

/// Runs the loads that the [floor](Rival::floor) can serve, on the disk of the temporary directory.
pub(crate) async fn run_floor() -> Result<()> {
    let (tools, root) = (tools()?, tempfile::TempDir::with_prefix("trireme-bench-")?);
    let rivals = [&Rival::trireme(), &Rival::floor()?, &Rival::etcd(&tools)];
    let loads = [SINGLE_PUTS, MANY_PUTS, MANY_READS, MANY_SERIALIZABLE_READS];
    let Results { runs, .. } = compare(&tools, &rivals, &loads, FLOOR_ROUNDS, root.path()).await?;
    for name in ["trireme", "floor"] {
        println!("-- {name}");
        table(&runs, &loads, name);
    }
    Ok(())
}

/// Path of a program of etcd or Kubernetes.
pub(crate) fn program(name: &str) -> Result<PathBuf> {
    let path = oracles().join(name);
    if !path.exists() {
        bail!("no {}: run tests/oracles/build.sh {name}", path.display());
    }
    Ok(path)
}

/// Directory of etcd and its benchmark, which are built together.
pub(crate) fn tools() -> Result<PathBuf> {
    program("etcd").map(|_| oracles())
}

async fn on(tools: &Path, what: &str, root: &Path) -> Result<()> {
    let (median, worst) = fsync(root)?;
    println!(
        "-- {what}: fsync of 4 KiB p50 {median:.2} ms, p99 {worst:.2} ms (on a quiet machine)"
    );
    let (ours, theirs) = (Rival::trireme(), Rival::etcd(tools));
    let Results { runs, memory } = compare(tools, &[&ours, &theirs], LOADS, ROUNDS, root).await?;
    table(&runs, LOADS, ours.name);
    for (name, bytes) in memory {
        println!(
            "memory of three members after all loads, {name}: {}",
            crate::figures::megabytes(bytes)
        );
    }
    stream::measure(tools, [&ours, &theirs], root).await
}

/// Runs each load on all stores in turn. Each round has new members.
async fn compare(
    tools: &Path,
    rivals: &[&Rival],
    loads: &[Load],
    rounds: usize,
    root: &Path,
) -> Result<Results> {
    let mut results = Results::default();
    for round in 0..rounds {
        let mut groups = Vec::new();
        for rival in rivals {
            let group = Group::start(rival, root).await?;
            group.pause()?;
            groups.push((rival.name, group));
        }
        for (at, load) in loads.iter().enumerate() {
            for (name, group) in groups.iter().cycle().skip(at + round).take(groups.len()) {
                group.resume().await?;
                let figures = drive(tools, group, &group.endpoints(), load).await;
                let figures = figures.with_context(|| format!("{} on {name}", load.name))?;
                group.pause()?;
                results.runs.entry((at, *name)).or_default().push(figures);
            }
        }
        for (name, group) in groups {
            let most = results.memory.entry(name).or_default();
            *most = (*most).max(group.usage()?.memory);
        }
    }
    Ok(results)
}

/// Runs one load on some endpoints of a group.
async fn drive(tools: &Path, group: &Group, endpoints: &str, load: &Load) -> Result<Figures> {
    let before = group.usage()?;
    let members_before = group.processor_micros()?;
    let load_before = load_processor()?;
    let Told { rate, total, p99 } = benchmark(tools, endpoints, load).await?;
    let after = group.usage()?;
    let load_time = (load_processor()? - load_before).as_secs_f64() * 1e6;
    let members = group.processor_micros()?.into_iter().zip(members_before);
    let members: Vec<u64> = members.map(|(after, before)| after - before).collect();
    let requests = rate * total;
    let each = |of: fn(&Usage) -> u64| (of(&after) - of(&before)) as f64 / requests;
    Ok(Figures {
        rate,
        p99: p99.context("too few requests for a p99")? * 1000.0,
        processor: each(|usage| usage.processor_micros),
        written: each(|usage| usage.written),
        load: load_time / requests,
        busiest: members.iter().max().map_or(0.0, |most| *most as f64)
            / members.iter().sum::<u64>() as f64,
    })
}

/// Output of `benchmark`; of mixed runs, its second half.
struct Told {
    rate: f64,
    total: f64,
    /// Missing if there were few requests.
    p99: Option<f64>,
}

async fn benchmark(tools: &Path, endpoints: &str, load: &Load) -> Result<Told> {
    let run = Command::new(tools.join("benchmark"))
        .arg(format!("--endpoints={endpoints}"))
        .arg(format!("--clients={}", load.clients))
        .arg(format!("--conns={}", load.connections))
        .arg("--precise")
        .args(load.args)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output =
        tokio::time::timeout(RUN_TIMEOUT, run).await.context("benchmark doesn't end")??;
    let text = String::from_utf8_lossy(&output.stdout);
    if !output.status.success() || text.contains("Error distribution") {
        bail!("benchmark failed: {text}{}", String::from_utf8_lossy(&output.stderr));
    }
    let last = |mark: &str, at: usize| -> Result<f64> {
        let line = text.lines().rev().find(|line| line.contains(mark));
        let word = line.and_then(|line| line.split_whitespace().nth(at));
        word.and_then(|word| word.parse().ok()).with_context(|| format!("no {mark} in {text}"))
    };
    let (rate, total) = (last("Requests/sec:", 1)?, last("Total:", 1)?);
    Ok(Told { rate, total, p99: last("99% in", 2).ok() })
}

/// CPU time of all child processes that have exited: the load generators, while the members run.
fn load_processor() -> Result<Duration> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    let (user, system) = (usage.user_time(), usage.system_time());
    let micros = (user.tv_sec() + system.tv_sec()) * 1_000_000 + user.tv_usec() + system.tv_usec();
    Ok(Duration::from_micros(micros.unsigned_abs()))
}

/// Prints a store's medians with their ratios to etcd's; better is above 1 for the rate, below 1 for the others.
/// `limit` is the highest possible ratio of rates: that of a store without any CPU time, as the load generator uses the
/// same processors. `busiest` is the share of one of its members in the CPU time of all.
fn table(all: &Runs, loads: &[Load], store: &'static str) {
    println!(
        "{:<38}{:>9}{:>9}{:>7}  {:>9}{:>9}{:>7}  {:>8}{:>8}{:>7}  {:>8}{:>8}{:>7}  {:>6}{:>8}",
        format!("medians of {}", all[&(0, store)].len()),
        "ours/s",
        "etcd/s",
        "ratio",
        "p99 ms",
        "etcd",
        "ratio",
        "cpu us",
        "etcd",
        "ratio",
        "B/req",
        "etcd",
        "ratio",
        "limit",
        "busiest"
    );
    let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
    for (at, load) in loads.iter().enumerate() {
        let values = |name: &'static str, of: fn(&Figures) -> f64| -> Vec<f64> {
            all[&(at, name)].iter().map(of).collect()
        };
        let median = |name: &'static str, of| middle(values(name, of));
        let columns: [fn(&Figures) -> f64; 4] =
            [|f| f.rate, |f| f.p99, |f| f.processor, |f| f.written];
        print!("{:<38}", load.name);
        for (width, of) in [9, 9, 8, 8].into_iter().zip(columns) {
            let (ours, theirs) = (median(store, of), median("etcd", of));
            let pairs = values(store, of).into_iter().zip(values("etcd", of));
            let ratio = middle(pairs.map(|(ours, theirs)| ours / theirs).collect());
            let ratio = if theirs > 0.0 { format!("{ratio:.2}") } else { "-".into() };
            let digits = usize::from(ours < 100.0);
            print!("{ours:>width$.digits$}{theirs:>width$.digits$}{ratio:>7}  ");
        }
        let limit =
            processors as f64 * 1e6 / median(store, |f| f.load) / median("etcd", |f| f.rate);
        // A single client is limited by latency rather than CPU time.
        let limit = if load.clients > 1 { format!("{limit:.2}") } else { "-".into() };
        println!("{limit:>6}{:>8.2}", median(store, |f| f.busiest));
    }
}

fn middle(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Time of an fsync after a write of 4 KiB: median and 99th percentile in milliseconds.
fn fsync(dir: &Path) -> Result<(f64, f64)> {
    let mut file = std::fs::File::create(dir.join("fsync"))?;
    let mut times = Vec::with_capacity(SYNCS);
    for _ in 0..SYNCS {
        let started = Instant::now();
        file.write_all(&[7; 4096])?;
        file.sync_data()?;
        times.push(started.elapsed().as_secs_f64() * 1000.0);
    }
    times.sort_by(f64::total_cmp);
    Ok((times[SYNCS / 2], times[SYNCS * 99 / 100]))
}
