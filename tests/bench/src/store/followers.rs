//! Growth of linearizable reads with the followers that serve them.
//!
//! All members share this machine, so its rate can't grow. The figure is the number of reads for each second of the
//! busiest member's processor time: that member would limit a store with a machine for each.

use anyhow::Result;
use harness::store::MEMBERS;

use super::group::{Group, Rival};
use super::{MANY_READS, ROUNDS, drive, middle, tools};

/// Runs the benchmark and prints its table.
pub(crate) async fn run() -> Result<()> {
    let (tools, root) = (tools()?, tempfile::TempDir::with_prefix("trireme-bench-")?);
    let mut groups = Vec::new();
    for rival in [Rival::trireme(), Rival::etcd(&tools)] {
        groups.push(Group::start(&rival, root.path()).await?);
    }
    let mut rates: [[Vec<f64>; 2]; MEMBERS] = Default::default();
    for _ in 0..ROUNDS {
        for (followers, rates) in rates.iter_mut().enumerate() {
            for (group, rates) in groups.iter().zip(rates) {
                let endpoints = group.leader_with(followers).await?;
                let figures = drive(&tools, group, &endpoints, &MANY_READS).await?;
                rates.push(1e6 / (figures.processor * figures.busiest));
            }
        }
    }
    println!("reads per second of the busiest member's processor time, medians of {ROUNDS}");
    println!("{:<30}{:>9}{:>9}{:>7}", "followers beside the leader", "ours", "etcd", "ratio");
    for (followers, rates) in rates.into_iter().enumerate() {
        let [ours, theirs] = rates.map(middle);
        println!("{followers:<30}{ours:>9.0}{theirs:>9.0}{:>7.2}", ours / theirs);
    }
    Ok(())
}
