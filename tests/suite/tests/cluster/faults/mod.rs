//! The faults of a drill, without its probes: their effect, their end, and their guards.

mod slow;

use anyhow::{Context, Result};
use drill::target::{Fault, FaultKind, MAX_DURATION, Role, Target, TargetError, Topology};
use harness::{Cluster, Options};
use requirements::require;
use suite::DEV;
use suite::wait::until_some;

/// A fault that outlasts any wait of a test.
fn fault(kind: FaultKind, hosts: &[&str]) -> Fault {
    Fault {
        kind,
        hosts: hosts.iter().map(ToString::to_string).collect(),
        role: None,
        duration: MAX_DURATION,
    }
}

async fn until_topology(
    target: &dyn Target,
    name: &str,
    holds: impl Fn(&Topology) -> bool,
) -> Topology {
    until_some(name, || async { target.topology().await.ok().filter(&holds) }).await
}

pub(crate) async fn until_whole(target: &dyn Target) -> Topology {
    until_topology(target, "all hosts are healthy", |now| {
        !now.has_fault && now.hosts.iter().all(|host| host.is_healthy)
    })
    .await
}

async fn until_moved(target: &dyn Target, role: Role, from: &str) {
    until_topology(target, &format!("{role} has left {from}"), |now| {
        now.holder(role).is_some_and(|host| host.name != from)
    })
    .await;
}

/// Text of a refusal; empty for any other outcome.
fn refusal<T>(outcome: Result<T, TargetError>) -> String {
    match outcome {
        Err(TargetError::Refused(text)) => text,
        _ => String::new(),
    }
}

#[tokio::test]
async fn a_frozen_leader_excludes_other_faults_and_thaws_when_its_drill_is_gone() -> Result<()> {
    require!(DEV);
    let mut cluster = Cluster::isolated(Options::simulated(0)).await?;
    let (drill, other) = (cluster.target(), cluster.target());
    drill.acquire().await?;
    assert!(refusal(other.acquire().await).contains("another drill"));
    let text = refusal(drill.inject(&fault(FaultKind::Kill, &["master-1", "master-2"])).await);
    assert!(text.contains("quorum"), "{text}");
    let topology = until_topology(&drill, "there is a leader", |now| {
        now.roles.contains_key(&Role::StoreLeader)
    })
    .await;
    let leader = &topology.holder(Role::StoreLeader).context("a leader")?.name;
    let (frozen, _) = cluster.inject(FaultKind::Freeze, leader).await?;
    until_moved(&other, Role::StoreLeader, leader).await;
    assert!(
        refusal(other.inject(&fault(FaultKind::Kill, &[leader])).await).contains("another fault")
    );
    drop(frozen);
    until_whole(&other).await;
    cluster.stop().await
}
