//! Clock skew: wall clocks jump by hours, and monotonic clocks run up to 10 % fast or slow. Nothing may depend on
//! wall clocks, and lease times are only as exact as monotonic ones.

use anyhow::Result;
use rand::RngExt as _;
use requirements::Requirement::Program;

use super::{Nemesis, Stage};
use crate::store::{Isolation, MEMBERS};
use crate::workload::Tolerance;

pub(super) const NEMESIS: Nemesis = Nemesis {
    name: "clock",
    description: "wall clocks jump by hours, monotonic clocks run up to 10 % fast or slow",
    needs: &[Program("cc")],
    isolation: Isolation { hosts: false, disks: false, process_faults: true },
    tolerance: Tolerance { lease_percent: 90 },
    turn: |stage| Box::pin(turn(stage)),
    required: &["jumped", "rate"],
};

async fn turn(stage: &mut Stage<'_>) -> Result<()> {
    for at in 0..MEMBERS {
        let seconds = stage.random.random_range(-100_000..100_000);
        stage.members.process_faults(at).set_wall_clock(seconds)?;
    }
    stage.count("jumped");
    if stage.turn % 3 == 1 {
        let target = stage.leader_mostly().await;
        let pace = stage.random.random_range(-100_000..100_000);
        stage.members.kill(target).await?;
        stage.members.process_faults(target).set_pace(pace)?;
        stage.members.start_member(target)?;
        stage.count("rate");
    }
    Ok(())
}
