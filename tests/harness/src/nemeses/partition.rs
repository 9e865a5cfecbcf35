//! Network partitions between members; clients reach all of them.

use anyhow::Result;
use requirements::Requirement::{Program, Root};

use super::{Nemesis, Stage};
use crate::store::{Isolation, MEMBERS};
use crate::workload::Tolerance;

pub(super) const NEMESIS: Nemesis = Nemesis {
    name: "partition",
    description: "two-way, one-way and partial partitions between members",
    needs: &[Root, Program("ip"), Program("nsenter")],
    isolation: Isolation { hosts: true, disks: false, process_faults: false },
    tolerance: Tolerance { lease_percent: 100 },
    turn: |stage| Box::pin(turn(stage)),
    required: &["isolated", "no incoming", "no outgoing", "partial"],
};

/// Partitions one member in both directions, in one of them, or only from one other member.
async fn turn(stage: &mut Stage<'_>) -> Result<()> {
    let leader = stage.leader().await;
    let target = stage.leader_mostly().await;
    let others: Vec<usize> = (0..MEMBERS).filter(|at| *at != target).collect();
    let network = stage.members.network();
    let kind = match stage.turn % 4 {
        0 => {
            network.cut(target, &others, false).await?;
            "isolated"
        }
        1 => {
            network.cut(target, &others, true).await?;
            "no incoming"
        }
        2 => {
            for other in others {
                network.cut(other, &[target], true).await?;
            }
            "no outgoing"
        }
        _ => {
            network.cut(target, &others[..1], false).await?;
            "partial"
        }
    };
    stage.count(kind);
    if target == leader {
        stage.count("leader");
    }
    stage.pause(1000, 3000).await;
    for at in 0..MEMBERS {
        stage.members.network().heal(at).await?;
    }
    Ok(())
}
