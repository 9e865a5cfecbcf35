//! Leases of a whole cluster. Renewals and deadlines have tests in virtual time in `lease/`.

use std::time::Duration;

use proto::etcdserverpb::{LeaseKeepAliveRequest, PutRequest, lease_client::LeaseClient};

use super::{
    cluster::{Cluster, keys, put, wait_until},
    watch::watch_all,
};
use crate::{Error, Handle, WatchBatch};

async fn put_with_lease(handle: &Handle, lease: i64) {
    handle.put(PutRequest { lease, ..put("session", "v") }).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_lease_is_gone_and_its_keys_are_deleted() {
    let cluster = Cluster::start(3).await;
    let handle = cluster.handle(cluster.follower().await);
    let lease = handle.lease_grant(1, 0).await.unwrap();
    assert_eq!(lease.ttl, 2, "the shortest TTL");
    put_with_lease(handle, lease.id).await;
    let left = handle.lease_time_to_live(lease.id, true).await.unwrap();
    assert_eq!((left.granted_ttl, left.keys), (2, vec!["session".into()]));
    let mut watcher = watch_all(handle, 0);
    let Some(WatchBatch::Events { events, .. }) = watcher.next().await else { panic!() };
    assert!(events[0].deleted);
    assert_eq!(handle.lease_keep_alive(lease.id).await, Err(Error::LeaseNotFound));
    assert_eq!(handle.lease_time_to_live(lease.id, false).await.unwrap().ttl, -1);
    assert!(handle.lease_leases().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_survives_a_crash_of_the_leader_and_expires_under_the_next_one() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let handle = cluster.handle(cluster.follower().await).clone();
    handle.lease_grant(2, 42).await.unwrap();
    put_with_lease(&handle, 42).await;
    cluster.kill(leader).await;
    assert_eq!(handle.lease_keep_alive(42).await.unwrap(), 2);
    assert_eq!(keys(&handle).await, ["session"]);
    wait_until("the lease has expired", || handle.lease_leases().is_empty()).await;
    assert_eq!(keys(&handle).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checkpointed_ttl_survives_a_crash_of_the_leader() {
    let every = Some(Duration::from_millis(50));
    let mut cluster = Cluster::with(3, |config| config.lease_checkpoints = every).await;
    let leader = cluster.leader().await;
    cluster.handle(leader).lease_grant(1000, 7).await.unwrap();
    let follower = cluster.handle(cluster.follower().await).clone();
    // Only the leader serves TTLs, so the follower's state tells when a checkpoint has arrived.
    let checkpoint = || follower.inner.state().leases.read().get(7)?.remaining;
    wait_until("a checkpoint is applied", || checkpoint().is_some_and(|ttl| ttl <= 998)).await;
    cluster.kill(leader).await;
    let left = follower.lease_time_to_live(7, false).await.unwrap();
    assert!(left.ttl <= 998, "{left:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_keep_alive_stream_returns_ttl_zero_for_an_unknown_lease() {
    let cluster = Cluster::start(1).await;
    let leader = cluster.leader().await;
    cluster.handle(leader).lease_grant(60, 7).await.unwrap();
    let mut client = LeaseClient::new(cluster.connect(leader).await);
    let ids = futures::stream::iter([7, 12345].map(|id| LeaseKeepAliveRequest { id }));
    let mut responses = client.lease_keep_alive(ids).await.unwrap().into_inner();
    assert_eq!(responses.message().await.unwrap().unwrap().ttl, 60);
    assert_eq!(responses.message().await.unwrap().unwrap().ttl, 0);
}
