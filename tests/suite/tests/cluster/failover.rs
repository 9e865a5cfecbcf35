//! Loss of masters under a drill's traffic: no acknowledged write is lost, no read is stale, and no watch has a gap.

use anyhow::Result;
use drill::Traffic;
use drill::target::{FaultKind, Target};
use harness::{Cluster, Options, WAIT_TIMEOUT, Writer};
use requirements::require;
use std::time::{Duration, Instant};
use suite::DEV;
use suite::wait::{until, until_some};

/// Acknowledged writes that show that the cluster works.
const ENOUGH: usize = 20;
const INTERVAL: Duration = Duration::from_millis(25);

/// Starts a cluster without nodes; also returns its leader.
async fn start() -> Result<(Cluster, String)> {
    let cluster = Cluster::isolated(Options::simulated(0)).await?;
    let leader = until_some("there is a leader", || async { cluster.leader().await.ok() }).await;
    Ok((cluster, leader))
}

/// Starts traffic through a client that fails over, and through one that stays with a master.
async fn traffic(cluster: &Cluster, master: Option<&str>) -> Result<Traffic> {
    let mut clients = vec![("any master".to_owned(), cluster.client()?)];
    if let Some(master) = master {
        clients.push((master.to_owned(), cluster.client_of(master)?));
    }
    let traffic = Traffic::in_namespace("traffic", clients, INTERVAL).await?;
    until_writes_continue(&traffic).await;
    Ok(traffic)
}

async fn until_writes_continue(traffic: &Traffic) {
    let wanted = traffic.acknowledged() + ENOUGH;
    until("writes continue", || async { traffic.acknowledged() >= wanted }).await;
}

/// Writes continue during a fault of the leader, which afterwards has all of them.
async fn survives(kind: FaultKind) -> Result<()> {
    let (mut cluster, leader) = start().await?;
    let traffic = traffic(&cluster, Some(&leader)).await?;
    let (fault, _) = cluster.inject(kind, &leader).await?;
    until_writes_continue(&traffic).await;
    fault.heal().await?;
    traffic.verify(WAIT_TIMEOUT).await?;
    cluster.stop().await
}

#[tokio::test]
async fn writes_continue_after_the_leader_is_killed() -> Result<()> {
    require!(DEV);
    survives(FaultKind::Kill).await
}

#[tokio::test]
async fn partitioned_leader_catches_up_after_the_partition() -> Result<()> {
    require!(Root);
    survives(FaultKind::Cut).await
}

#[tokio::test]
async fn writes_survive_a_kill_of_all_masters() -> Result<()> {
    require!(DEV);
    let (mut cluster, _) = start().await?;
    let traffic = traffic(&cluster, None).await?;
    // A drill's fault never costs the quorum.
    for action in ["kill", "start"] {
        for master in cluster.masters() {
            cluster.host(action, &master).await?;
        }
    }
    until_writes_continue(&traffic).await;
    traffic.verify(WAIT_TIMEOUT).await?;
    cluster.stop().await
}

#[tokio::test]
async fn graceful_stop_of_the_leader_fails_no_request() -> Result<()> {
    require!(DEV);
    let (mut cluster, leader) = start().await?;
    // Unlike the traffic, it sends requests without a break.
    let writer = Writer::start(cluster.client()?, "stop");
    let traffic = traffic(&cluster, None).await?;
    cluster.host("stop", &leader).await?;
    let stopped = Instant::now();
    until("writes continue", || async { writer.so_far().count_after(stopped) >= ENOUGH }).await;
    let (writes, lost) = writer.finish().await?;
    assert_eq!((writes.errors, lost), (vec![], vec![]), "failed requests and lost writes");
    traffic.verify(WAIT_TIMEOUT).await?;
    cluster.stop().await
}
