//! Comparison with etcd under clients that don't wait for each other: `tests/bench/open-loop`.
//!
//! The clients of etcd's `benchmark` send a request when they have the last response. They fall into step with any
//! delay of a server, which then looks free. Here requests arrive at random, at a given rate.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::Path;
use tokio::process::Command;

use super::group::{Group, Rival};
use super::{ROUNDS, middle, program, tools};

/// Arrivals per second beyond what three members on two cores can serve.
const OVERLOAD: u32 = 40_000;

/// Name, arrivals per second, and further arguments of the generator.
type Load = (&'static str, u32, &'static [&'static str]);

/// Reads depend on the puts before them.
const LOADS: [Load; 5] = [
    ("puts", 500, &[]),
    ("puts", 2000, &[]),
    ("puts", OVERLOAD, &[]),
    ("linearizable reads", 2000, &["--reads"]),
    ("linearizable reads", OVERLOAD, &["--reads"]),
];
const COLUMNS: [&str; 4] = ["served/s", "p50 ms", "p99 ms", "cpu us"];

type Figures = [f64; COLUMNS.len()];

/// Runs the benchmark and prints its table. Each round has new members, and the same arrivals for both stores.
pub(crate) async fn run() -> Result<()> {
    let generator = program("open-loop")?;
    let root = tempfile::TempDir::with_prefix("trireme-bench-")?;
    let rivals = [Rival::trireme(), Rival::etcd(&tools()?)];
    let mut runs: [[Vec<Figures>; 2]; LOADS.len()] = Default::default();
    for round in 0..ROUNDS {
        for (at, rival) in rivals.iter().enumerate().cycle().skip(round).take(rivals.len()) {
            let group = Group::start(rival, root.path()).await?;
            for (load, runs) in LOADS.into_iter().zip(&mut runs) {
                let figures = drive(&generator, &group, load, round).await;
                runs[at].push(figures.with_context(|| format!("{} on {}", load.0, rival.name))?);
            }
        }
    }
    let titles = COLUMNS.map(|name| format!("{name:>11}{:>9}{:>7}", "etcd", "ratio")).concat();
    println!("medians of {ROUNDS:<9}{:>10}{titles}", "offered/s");
    for ((name, rate, _), [ours, theirs]) in LOADS.into_iter().zip(runs) {
        print!("{name:<20}{rate:>10}");
        for at in 0..COLUMNS.len() {
            let median = |runs: &[Figures]| middle(runs.iter().map(|run| run[at]).collect());
            let ratios = ours.iter().zip(&theirs).map(|(ours, theirs)| ours[at] / theirs[at]);
            print!(
                "{:>11.1}{:>9.1}{:>7.2}",
                median(&ours),
                median(&theirs),
                middle(ratios.collect())
            );
        }
        println!();
    }
    Ok(())
}

async fn drive(
    generator: &Path,
    group: &Group,
    (_, rate, args): Load,
    seed: usize,
) -> Result<Figures> {
    let before = group.usage()?.processor_micros;
    let output = Command::new(generator)
        .arg(format!("--endpoints={}", group.endpoints()))
        .args([format!("--rate={rate}"), format!("--seed={seed}")])
        .args(args)
        .kill_on_drop(true)
        .output()
        .await?;
    let processor = (group.usage()?.processor_micros - before) as f64;
    ensure!(
        output.status.success(),
        "open-loop failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    let report: Value = serde_json::from_slice(&output.stdout)?;
    let figure =
        |name: &str| report[name].as_f64().with_context(|| format!("no {name} in {report}"));
    let served = figure("rate")?;
    Ok([
        served,
        figure("p50")? * 1e3,
        figure("p99")? * 1e3,
        processor / served / figure("seconds")?,
    ])
}
