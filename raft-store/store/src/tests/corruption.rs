//! Members whose data differs from that of the others.

use std::time::Duration;

use prost::Message as _;
use proto::{
    etcdserverpb::{AlarmMember, AlarmType},
    mvccpb::KeyValue,
};

use super::cluster::{Cluster, alarms, hash_kv, put_key, range, wait_until};
use crate::{
    Error, Handle,
    state::{Rev, batch::Batch},
};

async fn count(handle: &Handle) -> Result<i64, Error> {
    handle.range(range("\0", "\0")).await.map(|response| response.count)
}

/// Changes a value on the disk without the state's knowledge, as a bad disk would.
fn tamper(handle: &Handle) {
    let state = handle.inner.state();
    let value = KeyValue { key: "k0".into(), value: "other".into(), ..KeyValue::default() };
    let mut batch = Batch::default();
    batch.put_version(Rev { main: 2, sub: 0 }, false, value.encode_to_vec().into());
    state.disk.write(batch).unwrap();
    state.disk.flush().unwrap();
}

/// Puts five keys, the first at revision 2; returns a follower that has them.
async fn put_keys(cluster: &Cluster) -> usize {
    let leader = cluster.leader().await;
    for at in 0..5 {
        put_key(cluster.handle(leader), format!("k{at}")).await.unwrap();
    }
    let follower = cluster.follower().await;
    cluster.handle(follower).barrier().await.unwrap();
    follower
}

#[tokio::test(flavor = "multi_thread")]
async fn a_diverged_member_is_fenced_for_good_and_the_majority_serves_on() {
    let mut cluster = Cluster::start(3).await;
    let diverged = put_keys(&cluster).await;
    let handle = cluster.handle(cluster.leader().await).clone();
    cluster.handle(diverged).inner.state().skip_revision();
    put_key(&handle, "after").await.unwrap();
    let is_fenced = || cluster.handle(diverged).inner.machine.is_fenced();
    wait_until("the member is fenced", is_fenced).await;
    assert_eq!(count(cluster.handle(diverged)).await, Err(Error::Corrupt));
    assert_eq!(put_key(cluster.handle(diverged), "x").await, Err(Error::Corrupt));
    put_key(&handle, "later").await.unwrap();
    assert_eq!(count(&handle).await, Ok(7));
    assert_eq!(alarms(&handle), []);
    cluster.restart(diverged).await;
    assert_eq!(count(cluster.handle(diverged)).await, Err(Error::Corrupt));
}

#[tokio::test(flavor = "multi_thread")]
async fn digests_agree_after_a_restart_and_a_snapshot() {
    let mut cluster = Cluster::with(3, |config| config.keep_entries = 20).await;
    let behind = put_keys(&cluster).await;
    let leader = cluster.leader().await;
    cluster.kill(behind).await;
    for at in 0..60 {
        put_key(cluster.handle(leader), format!("l{at}")).await.unwrap();
    }
    for at in cluster.running() {
        cluster.handle(at).consensus().compact_log().await.unwrap();
    }
    cluster.start_member(behind).await;
    let last = cluster.handle(leader).revision();
    let handle = cluster.handle(behind);
    wait_until("the snapshot is installed", || handle.revision() == last).await;
    for at in 0..3 {
        put_key(cluster.handle(at), "end").await.unwrap();
    }
    let digest = |at: usize| cluster.handle(at).inner.state().digest.lock().newest().unwrap();
    wait_until("digests are equal", || digest(0) == digest(1) && digest(1) == digest(2)).await;
    for at in 0..3 {
        assert_eq!(count(cluster.handle(at)).await, Ok(66));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_periodic_check_finds_changed_data_on_a_disk_and_stops_the_cluster() {
    let every = Some(Duration::from_millis(100));
    let cluster = Cluster::with(3, |config| config.corrupt_check_time = every).await;
    let corrupt = cluster.handle(put_keys(&cluster).await);
    tamper(corrupt);
    let handle = cluster.handle(cluster.leader().await);
    let raised = [AlarmMember { member_id: corrupt.id(), alarm: AlarmType::Corrupt.into() }];
    wait_until("the CORRUPT alarm is raised", || alarms(handle) == raised).await;
    assert_eq!(put_key(handle, "x").await, Err(Error::Corrupt));
    assert_eq!(count(handle).await, Err(Error::Corrupt));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_initial_check_keeps_a_member_with_other_data_from_starting() {
    let mut cluster = Cluster::start(3).await;
    let corrupt = put_keys(&cluster).await;
    let before = hash_kv(cluster.handle(corrupt), 0);
    tamper(cluster.handle(corrupt));
    assert_ne!(hash_kv(cluster.handle(corrupt), 0), before);
    let id = cluster.handle(corrupt).id();
    cluster.kill(corrupt).await;
    cluster.configure(corrupt, |config| config.initial_corrupt_check = true);
    let error = cluster.try_start(corrupt).await.unwrap_err();
    assert_eq!(error.to_string(), format!("{id:x} found data inconsistency with peers"));
}
