//! Disks that fail or are slow.

use std::time::Duration;

use super::cluster::{Cluster, wait_until};
use crate::Error;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_disk_fails_ends_with_the_reason() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let survivor = cluster.others(leader)[0];
    cluster.propose(survivor, "before").await.unwrap();
    cluster.faults(leader).fail_writes();
    cluster.propose_until_done(survivor, "after").await;
    let reason = cluster.ended(leader).await.unwrap_err();
    assert!(matches!(&reason, Error::Fatal(text) if text.contains("injected fault")), "{reason}");
    cluster.kill(leader).await;
    cluster.propose_until_done(survivor, "later").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_moves_away_from_a_slow_disk() {
    let cluster = Cluster::start(3).await;
    let slow = cluster.leader().await;
    let other = cluster.others(slow)[0];
    // Members know their fsync latency only while they write.
    let writers: Vec<_> = (0..3).map(|member| cluster.spawn_writer(member)).collect();
    let handle = cluster.handle(other).clone();
    wait_until("a follower's latency is known", || handle.components.log.fsync_p99().is_some())
        .await;
    cluster.faults(slow).delay_writes(Duration::from_millis(400));
    let id = cluster.id(slow);
    let has_moved = || handle.status().leader.is_some_and(|leader| leader != id);
    wait_until("leadership has moved", has_moved).await;
    cluster.faults(slow).delay_writes(Duration::ZERO);
    cluster.stop_writers();
    for writer in writers {
        writer.await.unwrap();
    }
}
