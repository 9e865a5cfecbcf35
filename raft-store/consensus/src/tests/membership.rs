//! Members that are added, promoted and removed.

use futures::FutureExt;
use openraft::{ChangeMembers, async_runtime::watch::WatchReceiver};
use stdx::wait::until;

use super::cluster::{Cluster, wait_until};
use crate::{
    Error, Handle, Initial, Member, Role,
    past_members::PastMembers,
    removed_members::RemovedMembers,
    types::{LogId, Membership, StoredMembership},
};

/// Promotes a learner once the leader knows that it has caught up.
async fn promote(handle: &Handle, id: u64) {
    until("the learner is in sync", || async {
        let Err(error) = handle.promote(id).await else { return true };
        assert!(error.to_string().contains("in sync"), "{error}");
        false
    })
    .await;
}

/// Adds a learner that has not started yet.
async fn add_learner(cluster: &mut Cluster) -> (usize, Member) {
    let leader = cluster.leader().await;
    let at = cluster.prepare_member();
    let member = Member { learner: true, ..cluster.member(at) };
    cluster.handle(leader).add_learner(member.clone()).await.unwrap();
    (at, member)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_gets_the_log_and_can_be_promoted() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.propose(leader, "before").await.unwrap();
    let (new, _) = add_learner(&mut cluster).await;
    cluster.start_member(new, Initial::Existing).await;
    cluster.wait_caught_up().await;
    assert_eq!(cluster.handle(new).status().role, Role::Learner);
    let follower = cluster.others(leader)[0];
    promote(cluster.handle(follower), cluster.id(new)).await;
    let handle = cluster.handle(new).clone();
    wait_until("the learner is a voter", || handle.status().role == Role::Follower).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn learners_are_promoted_at_the_same_time() {
    let mut cluster = Cluster::start(1).await;
    let mut ids = Vec::new();
    for _ in 0..4 {
        let (new, member) = add_learner(&mut cluster).await;
        cluster.start_member(new, Initial::Existing).await;
        ids.push(member.id);
    }
    cluster.wait_caught_up().await;
    let leader = cluster.handle(0);
    futures::future::join_all(ids.iter().map(|id| promote(leader, *id))).await;
    wait_until("all are voters", || leader.status().members.iter().all(|one| !one.learner)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_was_alone_sends_heartbeats_to_a_new_member() {
    let mut cluster = Cluster::start(1).await;
    let (new, member) = add_learner(&mut cluster).await;
    cluster.start_member(new, Initial::Existing).await;
    promote(cluster.handle(0), member.id).await;
    cluster.wait_caught_up().await;
    let metrics = cluster.handle(0).components.replica.raft.metrics();
    let acknowledged = || metrics.borrow_watched().last_quorum_acked;
    // More than the last commit can cause.
    for _ in 0..5 {
        let before = acknowledged();
        wait_until("a heartbeat is answered", || acknowledged() != before).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_member_becomes_a_voter_once_it_has_caught_up() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let new = cluster.prepare_member();
    cluster.handle(leader).add_learner(cluster.member(new)).await.unwrap();
    cluster.start_member(new, Initial::Existing).await;
    let handle = cluster.handle(new).clone();
    wait_until("the new member is a voter", || handle.status().role == Role::Follower).await;
    assert_eq!(handle.cluster_id(), cluster.handle(leader).cluster_id());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_cannot_be_added_twice() {
    let mut cluster = Cluster::start(1).await;
    let (_, member) = add_learner(&mut cluster).await;
    let rejected = cluster.handle(0).add_learner(member).await.unwrap_err();
    assert!(matches!(rejected, Error::Membership(_)), "{rejected}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_member_cannot_be_promoted() {
    let cluster = Cluster::start(1).await;
    cluster.leader().await;
    let rejected = cluster.handle(0).promote(1).await.unwrap_err();
    assert!(matches!(rejected, Error::Membership(_)), "{rejected}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_that_lags_cannot_be_promoted() {
    let mut cluster = Cluster::start(1).await;
    let (new, _) = add_learner(&mut cluster).await;
    let rejected = cluster.handle(0).promote(cluster.id(new)).await.unwrap_err();
    let text = "can only promote a learner member which is in sync with leader";
    assert_eq!(rejected.to_string(), text);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_does_not_count_for_a_majority() {
    let mut cluster = Cluster::start(1).await;
    // It never starts.
    add_learner(&mut cluster).await;
    cluster.propose(0, "value").await.unwrap();
    cluster.handle(0).read_index().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_leader_is_replaced() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = cluster.others(leader)[0];
    cluster.handle(follower).remove(cluster.id(leader)).await.unwrap();
    cluster.kill(leader).await;
    let leader = cluster.leader().await;
    cluster.propose_until_done(leader, "after").await;
    assert_eq!(cluster.handle(leader).status().members.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_member_stops_when_it_is_removed() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let removed = cluster.others(leader)[0];
    cluster.handle(leader).remove(cluster.id(removed)).await.unwrap();
    let ended = cluster.ended(removed).await;
    assert!(matches!(ended, Err(Error::Removed)), "{ended:?}");
    cluster.kill(removed).await;
    cluster.propose_until_done(leader, "after").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_down_when_it_was_removed_stops_when_it_returns() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let removed = cluster.others(leader)[0];
    cluster.kill(removed).await;
    cluster.handle(leader).remove(cluster.id(removed)).await.unwrap();
    cluster.restart(removed).await;
    let ended = cluster.ended(removed).await;
    assert!(matches!(ended, Err(Error::Removed)), "{ended:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_catches_up_learns_of_every_removal() {
    let mut cluster = Cluster::start(3).await;
    cluster.propose_until_done(0, "first").await;
    cluster.wait_values(&["first"]).await;
    cluster.stop(2).await;
    cluster.propose_until_done(0, "before").await;
    let (_, learner) = add_learner(&mut cluster).await;
    cluster.handle(0).remove(learner.id).await.unwrap();
    cluster.restart(2).await;
    let removed = &cluster.handle(2).components.removed;
    wait_until("the learner is rejected", || removed.check(learner.id).is_err()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_completes_an_abandoned_change_of_voters() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.propose(leader, "before").await.unwrap();
    let removed = cluster.id(cluster.others(leader)[0]);
    let replica = &cluster.handle(leader).components.replica;
    let change = ChangeMembers::RemoveVoters([removed].into());
    // One poll submits the joint membership.
    drop(replica.raft.change_membership(change, false).now_or_never());
    wait_until("the member is removed", || replica.membership().get_node(&removed).is_none()).await;
    assert_eq!(replica.membership().get_joint_config().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_ignores_removals_from_before_its_addition() {
    let cluster = Cluster::start(1).await;
    let (log, identity) =
        (&cluster.handle(0).components.log, &cluster.handle(0).components.identity);
    let past = PastMembers::new(identity.id());
    let removed = RemovedMembers::load(log.clone(), identity.clone(), past).unwrap();
    let own = cluster.id(0);
    for (index, ids) in (10..).zip([&[1, 2][..], &[1], &[1, own], &[own]]) {
        let voters = vec![ids.iter().copied().collect()];
        let at = Some(LogId::new_term_index(1, index));
        let membership = StoredMembership::new(at, Membership::new_with_defaults(voters, []));
        removed.past.record(&membership);
        removed.follow(&membership);
    }
    assert!(removed.check(2).is_ok());
    assert!(removed.check(1).is_err());
}
