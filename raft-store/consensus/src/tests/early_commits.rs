//! Proposals of followers that are committed before the leader knows it.

use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, future::join_all};
use proto::peer::{ForwardRequest, forward_request::Request};
use tokio::time::sleep;
use tokio_stream::StreamExt;

use super::cluster::{Cluster, wait_until};
use crate::{early_commit::Announcement, types::LogId};

/// A cluster whose members have applied one entry; returns it with its leader and the followers.
async fn settled(size: usize) -> (Cluster, usize, Vec<usize>) {
    let cluster = Cluster::start(size).await;
    cluster.wait_connected().await;
    cluster.propose_until_done(cluster.leader().await, "one").await;
    cluster.wait_values(&["one"]).await;
    // A member applies entries before it has synced them, and gets no others while the leader waits for its first response.
    let logs: Vec<_> = (0..size).map(|at| &cluster.handle(at).components.log).collect();
    wait_until("all logs are durable", || {
        logs.iter().all(|log| *log.durable().borrow() == log.last())
    })
    .await;
    let leader = cluster.leader().await;
    let followers = cluster.others(leader);
    (cluster, leader, followers)
}

fn announced(cluster: &Cluster, leader: usize) -> Option<LogId> {
    cluster.handle(leader).components.early_commits.announced()
}

/// Delays the disks of members, so that the leader's fsync is the first.
fn slow_down(cluster: &Cluster, members: &[usize]) {
    members.iter().for_each(|at| cluster.faults(*at).delay_writes(Duration::from_millis(150)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_waits_for_announced_entries() {
    let (cluster, leader, followers) = settled(3).await;
    slow_down(&cluster, &followers);
    let (writer, reader) = (cluster.handle(followers[0]), cluster.handle(followers[1]));
    let mut announcements = writer.components.peers.announcements();
    let reading = async {
        announcements.changed().await.unwrap();
        let Announcement { leader: sender, durable } = announcements.borrow().unwrap();
        assert_eq!(sender, cluster.id(leader));
        assert!(reader.read_index().await.unwrap() >= durable.index);
    };
    // Announcements never cease, and each is further from its commit than a confirmation may take.
    let writing = join_all((0..10).map(|at| async move {
        sleep(at * Duration::from_millis(15)).await;
        while writer.propose(Bytes::from("more")).await.is_ok() {}
    }));
    tokio::select! {
        () = reading => {}
        _ = writing => panic!("proposals have failed"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_applies_an_announced_entry_without_its_leader() {
    let (mut cluster, leader, followers) = settled(3).await;
    let (follower, other) = (followers[0], followers[1]);
    cluster.kill(other).await;
    cluster.faults(follower).fill_disk(true);
    let handle = cluster.handle(follower).clone();
    let (log, peers) = (handle.components.log.clone(), handle.components.peers.clone());
    let before = log.last();
    let (proposing, _abort) =
        async move { handle.propose(Bytes::from("two")).await }.remote_handle();
    tokio::spawn(proposing);
    let announced = || peers.announcements().borrow().map(|one| one.durable);
    let has_both = || announced() == log.last() && log.last() > before;
    wait_until("the follower has the announced entry", has_both).await;
    cluster.kill(leader).await;
    assert_eq!(cluster.values(follower), ["one"], "the entry is on one disk only");
    cluster.faults(follower).fill_disk(false);
    wait_until("the entry is applied", || cluster.values(follower) == ["one", "two"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_announced_among_five_voters() {
    let (cluster, leader, followers) = settled(5).await;
    slow_down(&cluster, &followers);
    cluster.propose(followers[0], "two").await.unwrap();
    assert_eq!(announced(&cluster, leader), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_version_proposes_over_grpc_and_gets_no_announcement() {
    let (cluster, leader, followers) = settled(3).await;
    let before = announced(&cluster, leader);
    slow_down(&cluster, &followers);
    let link = cluster.handle(followers[0]).components.peers.links.get(cluster.id(leader)).unwrap();
    let (term, request) = (cluster.handle(leader).status().term, Request::Propose("two".into()));
    let request = ForwardRequest { id: 1, term, request: Some(request), commits_early: false };
    let mut responses = link.forward_by_grpc(tokio_stream::once(request)).await.unwrap();
    assert_eq!(responses.next().await.unwrap().unwrap().id, 1);
    assert_eq!(announced(&cluster, leader), before);
    cluster.wait_values(&["one", "two"]).await;
}
