//! Locks and elections.

use std::time::Duration;

use proto::{
    etcdserverpb::{LeaseRevokeRequest, lease_client::LeaseClient},
    v3electionpb::{
        CampaignRequest, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest, ResignRequest,
        election_client::ElectionClient,
    },
    v3lockpb::{LockRequest, LockResponse, UnlockRequest, lock_client::LockClient},
};
use tokio::task::JoinHandle;
use tonic::{Code, Status, Streaming, transport::Channel};

use super::cluster::{Cluster, keys, until};

const FIRST: i64 = 0x11;
const SECOND: i64 = 0x22;

/// A member with two leases.
async fn cluster() -> (Cluster, Channel) {
    let cluster = Cluster::start(1).await;
    let leader = cluster.leader().await;
    for lease in [FIRST, SECOND] {
        cluster.handle(leader).lease_grant(60, lease).await.unwrap();
    }
    let channel = cluster.connect(leader).await;
    (cluster, channel)
}

async fn lock(channel: &Channel, lease: i64) -> Result<LockResponse, Status> {
    let request = LockRequest { name: "l".into(), lease };
    Ok(LockClient::new(channel.clone()).lock(request).await?.into_inner())
}

/// Requests a lock that another client holds; returns once the request is queued.
async fn queue_up(cluster: &Cluster, channel: &Channel) -> JoinHandle<LockResponse> {
    let channel = channel.clone();
    let waiting = tokio::spawn(async move { lock(&channel, SECOND).await.unwrap() });
    wait_for_queue(cluster, 2).await;
    waiting
}

async fn wait_for_queue(cluster: &Cluster, length: usize) {
    let has_length = async || keys(cluster.handle(0)).await.len() == length;
    until("the queue has the length", has_length).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_passes_to_the_next_client_after_unlock() {
    let (cluster, channel) = cluster().await;
    let held = lock(&channel, FIRST).await.unwrap();
    assert_eq!(held.key, "l/11");
    let again = lock(&channel, FIRST).await.unwrap();
    assert_eq!(again.key, held.key, "its holder may request it again");
    let next = queue_up(&cluster, &channel).await;
    let unlock = UnlockRequest { key: held.key };
    let unlocked = LockClient::new(channel).unlock(unlock).await.unwrap().into_inner();
    let next = next.await.unwrap();
    assert_eq!(next.key, "l/22");
    assert!(next.header.unwrap().revision >= unlocked.header.unwrap().revision);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_passes_to_the_next_client_when_its_lease_is_revoked() {
    let (cluster, channel) = cluster().await;
    lock(&channel, FIRST).await.unwrap();
    let next = queue_up(&cluster, &channel).await;
    LeaseClient::new(channel).lease_revoke(LeaseRevokeRequest { id: FIRST }).await.unwrap();
    assert_eq!(next.await.unwrap().key, "l/22");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_lock_request_leaves_the_queue() {
    let (cluster, channel) = cluster().await;
    lock(&channel, FIRST).await.unwrap();
    queue_up(&cluster, &channel).await.abort();
    wait_for_queue(&cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_with_an_unknown_lease_fails() {
    let (_cluster, channel) = cluster().await;
    let status = lock(&channel, 12345).await.unwrap_err();
    let seen = (status.code(), status.message());
    assert_eq!(seen, (Code::Unknown, "etcdserver: requested lease not found"));
}

async fn campaign(channel: &Channel, lease: i64, value: &'static str) -> LeaderKey {
    let request = CampaignRequest { name: "e".into(), lease, value: value.into() };
    let mut client = ElectionClient::new(channel.clone());
    client.campaign(request).await.unwrap().into_inner().leader.unwrap()
}

async fn next_value(observed: &mut Streaming<LeaderResponse>) -> bytes::Bytes {
    let next = tokio::time::timeout(Duration::from_secs(20), observed.message()).await;
    next.expect("no response").unwrap().unwrap().kv.unwrap().value
}

#[tokio::test(flavor = "multi_thread")]
async fn observers_see_campaigns_proclamations_and_successors() {
    let (_cluster, channel) = cluster().await;
    let mut client = ElectionClient::new(channel.clone());
    let request = LeaderRequest { name: "e".into() };
    let mut observed = client.observe(request.clone()).await.unwrap().into_inner();
    let first = campaign(&channel, FIRST, "one").await;
    assert_eq!((&first.key[..], first.lease), (&b"e/11"[..], FIRST));
    assert_eq!(next_value(&mut observed).await, "one");
    let rival = channel.clone();
    let next = tokio::spawn(async move { campaign(&rival, SECOND, "two").await });
    let proclaim = ProclaimRequest { leader: Some(first.clone()), value: "uno".into() };
    client.proclaim(proclaim).await.unwrap();
    assert_eq!(next_value(&mut observed).await, "uno");
    client.resign(ResignRequest { leader: Some(first) }).await.unwrap();
    next.await.unwrap();
    assert_eq!(next_value(&mut observed).await, "two");
    let leader = client.leader(request).await.unwrap().into_inner();
    assert_eq!(leader.kv.unwrap().value, "two");
}

#[tokio::test(flavor = "multi_thread")]
async fn election_requests_without_leadership_fail() {
    let (_cluster, channel) = cluster().await;
    let mut client = ElectionClient::new(channel.clone());
    let status = client.leader(LeaderRequest { name: "e".into() }).await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unknown, "election: no leader"));
    let leader = campaign(&channel, FIRST, "one").await;
    client.resign(ResignRequest { leader: Some(leader.clone()) }).await.unwrap();
    let proclaim = ProclaimRequest { leader: Some(leader), value: "uno".into() };
    let status = client.proclaim(proclaim).await.unwrap_err();
    assert_eq!(status.message(), "election: not leader");
    let status = client.resign(ResignRequest::default()).await.unwrap_err();
    assert_eq!(status.message(), "\"leader\" field must be provided");
}
