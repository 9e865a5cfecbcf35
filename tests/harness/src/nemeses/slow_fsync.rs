//! Slow disks: every fsync of one member or all is delayed.

use anyhow::Result;
use rand::RngExt as _;
use requirements::Requirement::Program;
use std::time::Duration;

use super::{Nemesis, Stage};
use crate::store::{Isolation, MEMBERS};
use crate::workload::Tolerance;

pub(super) const NEMESIS: Nemesis = Nemesis {
    name: "slow-fsync",
    description: "each fsync of the leader, another member or all takes 30 to 400 ms longer",
    needs: &[Program("cc")],
    isolation: Isolation { hosts: false, disks: false, process_faults: true },
    tolerance: Tolerance { lease_percent: 100 },
    turn: |stage| Box::pin(turn(stage)),
    required: &["one", "all"],
};

async fn turn(stage: &mut Stage<'_>) -> Result<()> {
    let delay = Duration::from_millis(stage.random.random_range(30..400));
    let target = stage.leader_mostly().await;
    let is_all = stage.turn % 3 == 2;
    stage.count(if is_all { "all" } else { "one" });
    for at in (0..MEMBERS).filter(|at| is_all || *at == target) {
        stage.members.process_faults(at).delay_fsync(delay)?;
    }
    stage.pause(1000, 4000).await;
    for at in 0..MEMBERS {
        stage.members.process_faults(at).delay_fsync(Duration::ZERO)?;
    }
    Ok(())
}
