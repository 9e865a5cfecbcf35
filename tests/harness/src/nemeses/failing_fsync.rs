//! A single failed fsync, after which later ones succeed. The member must exit at once and log the
//! reason: the kernel may have dropped the dirty pages, so a successful second fsync proves
//! nothing.

use anyhow::{Result, ensure};
use requirements::Requirement::Program;

use super::{Nemesis, Stage};
use crate::store::Isolation;
use crate::workload::Tolerance;

pub(super) const NEMESIS: Nemesis = Nemesis {
    name: "failing-fsync",
    description: "one fsync of the leader or another member fails with EIO, later ones succeed",
    needs: &[Program("cc")],
    isolation: Isolation { hosts: false, disks: false, process_faults: true },
    tolerance: Tolerance { lease_percent: 100 },
    turn: |stage| Box::pin(turn(stage)),
    required: &["failed"],
};

async fn turn(stage: &mut Stage<'_>) -> Result<()> {
    let target = stage.leader_mostly().await;
    let before = stage.members.process_faults(target).failed()?;
    stage.members.process_faults(target).fail_fsync(1)?;
    stage.members.until_exited(target).await?;
    ensure!(stage.members.process_faults(target).failed()? == before + 1, "one fsync has failed");
    let log = stage.members.log(target);
    ensure!(log.contains("Input/output error"), "the log lacks the reason");
    stage.count("failed");
    stage.pause(100, 1000).await;
    stage.members.start_member(target)
}
