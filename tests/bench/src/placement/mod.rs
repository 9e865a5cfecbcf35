//! Quality of placement, compared with `kube-scheduler` on the same seeded [`traces`].
//! `BENCH_PART` selects one of `gangs`, `deadlines`, `locality` and `interference`.

mod interference;
mod replay;
mod schedulers;
mod traces;

use anyhow::{Result, ensure};

use self::replay::{Start, replay};
use self::schedulers::Side;
use self::traces::Trace;

/// Runs the benchmark and prints its table.
pub(crate) async fn run() -> Result<()> {
    let wanted = std::env::var("BENCH_PART").ok();
    let mut parts = vec!["gangs", "deadlines", "locality", "interference"];
    parts.retain(|part| wanted.as_ref().is_none_or(|wanted| wanted == part));
    ensure!(!parts.is_empty(), "BENCH_PART must be gangs, deadlines, locality or interference");
    println!("{:<52}{:>9}{:>9}{:>7}{:>6}", "", "ours", "kube", "ratio", "goal");
    for part in parts {
        match part {
            "gangs" => gangs().await?,
            "deadlines" => deadlines().await?,
            "locality" => locality().await?,
            _ => {
                print("p99 of a server beside stress-ng, ms", interference::measure().await?, "0.5")
            }
        }
    }
    Ok(())
}

fn print(what: &str, [ours, theirs]: [f64; 2], goal: &str) {
    println!("{what:<52}{ours:>9.1}{theirs:>9.1}{:>7.2}{goal:>6}", ours / theirs);
}

async fn both(trace: &Trace) -> Result<[Vec<Start>; 2]> {
    Ok([replay(trace, Side::Ours).await?, replay(trace, Side::Theirs).await?])
}

async fn gangs() -> Result<()> {
    let trace = traces::gangs();
    let rate = |starts: Vec<Start>| {
        trace.gangs.len() as f64 / (starts[starts.len() - 1].at - starts[0].at).as_secs_f64()
    };
    print("gangs bound per second", both(&trace).await?.map(rate), "5");
    Ok(())
}

fn mean_wait_millis(trace: &Trace, starts: &[Start]) -> f64 {
    let waits = starts
        .iter()
        .map(|start| start.at.saturating_sub(trace.tasks[start.task].arrival).as_secs_f64());
    waits.sum::<f64>() * 1000.0 / starts.len() as f64
}

async fn deadlines() -> Result<()> {
    let trace = traces::deadlines();
    let is_late = |start: &&Start| {
        let task = &trace.tasks[start.task];
        task.duration.map(|duration| start.at + duration) > task.deadline
    };
    let runs = both(&trace).await?;
    print(
        &format!("missed deadlines of {}", trace.tasks.len()),
        runs.each_ref().map(|starts| starts.iter().filter(is_late).count() as f64),
        "0.33",
    );
    print("  mean wait, ms", runs.map(|starts| mean_wait_millis(&trace, &starts)), "-");
    Ok(())
}

async fn locality() -> Result<()> {
    let mut trace = traces::locality();
    let [ours, theirs] = both(&trace).await?;
    trace.has_node_affinity = true;
    let with_affinity = replay(&trace, Side::Theirs).await?;
    let remote = |starts: &Vec<Start>| {
        let read = |start: &Start| {
            let data = &trace.data_sets[trace.tasks[start.task].data_set?];
            (!data.nodes.contains(&start.node)).then_some(f64::from(data.gibibytes))
        };
        starts.iter().filter_map(read).fold(0.0, |sum, size| sum + size)
    };
    print("GiB read from other nodes", [&ours, &theirs].map(remote), "0.33");
    print(
        "  if theirs get the places as preferred affinity",
        [&ours, &with_affinity].map(remote),
        "-",
    );
    print("  mean wait, ms", [&ours, &theirs].map(|starts| mean_wait_millis(&trace, starts)), "-");
    Ok(())
}
