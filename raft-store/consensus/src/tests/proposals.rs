//! Proposals, reads and calls of the leader.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;

use super::cluster::{Cluster, wait_until};
use crate::Role;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_forwards_proposals_to_the_leader() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = cluster.others(leader)[0];
    cluster.propose(follower, "one").await.unwrap();
    cluster.propose(leader, "two").await.unwrap();
    cluster.wait_values(&["one", "two"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_proposals_of_all_members_are_applied_once_each() {
    let cluster = Cluster::start(3).await;
    cluster.leader().await;
    let (clients, rounds, cluster) = (7, 20, &cluster);
    // The clients end one after the other, so that some groups are held in vain.
    let values = |client: usize| (0..rounds + client).map(move |round| format!("{client}/{round}"));
    join_all((0..clients).map(|client| async move {
        for value in values(client) {
            cluster.propose_until_done(client % 3, &value).await;
        }
    }))
    .await;
    cluster.wait_caught_up().await;
    let mut expected: Vec<String> = (0..clients).flat_map(values).collect();
    let mut applied = cluster.values(0);
    expected.sort();
    applied.sort();
    assert_eq!(applied, expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_know_their_roles_and_their_cluster() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = cluster.others(leader)[0];
    let status = cluster.handle(leader).status();
    assert_eq!(status.role, Role::Leader);
    assert_eq!(status.members.len(), 3);
    assert!(status.members.iter().all(|member| !member.learner));
    // It may not have heard from the leader yet.
    wait_until("it follows", || cluster.handle(follower).status().role == Role::Follower).await;
    assert_eq!(cluster.handle(leader).cluster_id(), cluster.handle(follower).cluster_id());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_on_a_follower_sees_acknowledged_proposals() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = cluster.others(leader)[1];
    for round in 0..20 {
        let value = format!("value {round}");
        cluster.propose(leader, &value).await.unwrap();
        let handle = cluster.handle(follower);
        let index = handle.read_index().await.unwrap();
        handle.wait_applied(index).await.unwrap();
        assert!(cluster.values(follower).contains(&value));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_no_proposal_is_acknowledged() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    for follower in cluster.others(leader) {
        cluster.kill(follower).await;
    }
    let proposals = &cluster.handle(leader).components.proposals;
    let outcome = proposals.propose(Bytes::from("x"), Duration::from_millis(700)).await;
    assert!(outcome.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_reaches_the_leader_from_every_member() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    for member in 0..3 {
        let response = cluster.handle(member).call_leader(Bytes::from("id")).await.unwrap();
        assert_eq!(response, format!("id: {:x}", cluster.id(leader)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_one_keeps_its_log_across_a_restart() {
    let mut cluster = Cluster::start(1).await;
    cluster.leader().await;
    cluster.propose(0, "one").await.unwrap();
    cluster.kill(0).await;
    cluster.restart(0).await;
    cluster.leader().await;
    cluster.propose(0, "two").await.unwrap();
    cluster.wait_values(&["one", "two"]).await;
}
