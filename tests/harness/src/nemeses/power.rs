//! Power loss of one member or all: unsynced data is lost. Each member has its own disk, which gets
//! no more writes after the loss, not even the file system's journal.

use anyhow::Result;
use requirements::Requirement::{Program, Root};

use super::{Nemesis, Stage};
use crate::faults::LOOP_DEVICES;
use crate::store::{Isolation, MEMBERS};
use crate::workload::Tolerance;

pub(super) const NEMESIS: Nemesis = Nemesis {
    name: "power",
    description: "power loss of one member or of all: unsynced data is lost",
    needs: &[Root, LOOP_DEVICES, Program("mkfs.ext4"), Program("perl")],
    isolation: Isolation { hosts: false, disks: true, process_faults: false },
    tolerance: Tolerance { lease_percent: 100 },
    turn: |stage| Box::pin(turn(stage)),
    required: &["one", "all"],
};

async fn turn(stage: &mut Stage<'_>) -> Result<()> {
    let target = stage.leader_mostly().await;
    let is_all = stage.turn.is_multiple_of(2);
    stage.count(if is_all { "all" } else { "one" });
    let lost: Vec<usize> = (0..MEMBERS).filter(|at| is_all || *at == target).collect();
    for at in &lost {
        stage.members.disk(*at).cut_power().await?;
    }
    for at in &lost {
        stage.members.reap(*at).await?;
        stage.members.disk(*at).restore_power().await?;
    }
    for at in lost {
        stage.members.start_member(at)?;
    }
    Ok(())
}
