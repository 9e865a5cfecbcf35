//! Members that join, leave, move and fail while the cluster works.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use tokio::task::JoinHandle;

use super::cluster::{Cluster, free_port, hash_kv, is_retryable, keys, put_key, until, wait_until};
use crate::{Error, Handle, Role};

/// Writes until told to stop; the task returns the number of acknowledged writes.
fn spawn_writer(handle: Handle) -> (Arc<AtomicBool>, JoinHandle<usize>) {
    let is_stopped = Arc::new(AtomicBool::new(false));
    let flag = is_stopped.clone();
    let writer = tokio::spawn(async move {
        let mut acknowledged = 0;
        while !flag.load(Ordering::Acquire) {
            match put_key(&handle, format!("w{acknowledged}")).await {
                Ok(_) => acknowledged += 1,
                Err(error) => assert!(is_retryable(&error), "{error}"),
            }
        }
        acknowledged
    });
    (is_stopped, writer)
}

async fn wait_for_vote(handle: &Handle) {
    wait_until("the member is a voter", || handle.status().role == Role::Follower).await;
}

/// Waits until all members have published their names.
async fn wait_for_names(handle: &Handle) {
    until("all members have names", async || {
        let members = handle.member_list(false).await.unwrap();
        members.iter().all(|member| !member.name.is_empty())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_join_with_all_keys_and_are_removed() {
    let mut cluster = Cluster::start(1).await;
    put_key(cluster.handle(0), "k").await.unwrap();
    let second = cluster.join().await;
    let third = cluster.join().await;
    for at in [second, third] {
        wait_for_vote(cluster.handle(at)).await;
    }
    assert_eq!(keys(cluster.handle(third)).await, ["k"]);
    let handle = cluster.handle(0);
    wait_for_names(handle).await;
    let id = cluster.handle(second).id();
    handle.member_remove(id).await.unwrap();
    assert_eq!(handle.member_list(true).await.unwrap().len(), 2);
    assert_eq!(handle.member_remove(id).await, Err(Error::MemberNotFound));
    put_key(cluster.handle(third), "l").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_is_promoted_only_once_it_is_in_sync() {
    let mut cluster = Cluster::start(1).await;
    let handle = cluster.handle(cluster.leader().await).clone();
    for at in 0..1500 {
        put_key(&handle, format!("k{at}")).await.unwrap();
    }
    let at = cluster.prepare_join();
    let urls = cluster.configs()[at].peer_urls.clone();
    let learner = handle.member_add(urls, true).await.unwrap();
    assert!(learner.is_learner);
    assert_eq!(handle.member_promote(learner.id).await, Err(Error::LearnerNotReady));
    // A learner doesn't count towards the quorum.
    put_key(&handle, "alone").await.unwrap();
    cluster.start_member(at).await;
    let joined = cluster.handle(at);
    wait_until("the learner has caught up", || joined.revision() == handle.revision()).await;
    while let Err(error) = handle.member_promote(learner.id).await {
        assert_eq!(error, Error::LearnerNotReady);
        tokio::task::yield_now().await;
    }
    wait_for_vote(joined).await;
    put_key(joined, "together").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_membership_requests_fail_as_in_etcd() {
    let cluster = Cluster::start(1).await;
    let handle = cluster.handle(cluster.leader().await);
    let url = |port: u16| vec![format!("http://127.0.0.1:{port}")];
    let learner = handle.member_add(url(1), true).await.unwrap().id;
    assert_eq!(handle.member_promote(handle.id()).await, Err(Error::MemberNotLearner));
    assert_eq!(handle.member_promote(1).await, Err(Error::MemberNotFound));
    let invalid = vec!["invalid".to_owned()];
    assert_eq!(handle.member_add(invalid.clone(), true).await, Err(Error::MemberBadUrls));
    assert_eq!(handle.member_update(1, invalid.clone()).await, Err(Error::MemberNotFound));
    assert_eq!(handle.member_update(learner, invalid).await, Err(Error::MemberBadUrls));
    assert_eq!(handle.member_add(url(1), false).await, Err(Error::PeerUrlExists));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_learners_is_limited() {
    let cluster = Cluster::with(1, |config| config.max_learners = 2).await;
    let handle = cluster.handle(cluster.leader().await);
    let add = |port: u16| handle.member_add(vec![format!("http://127.0.0.1:{port}")], true);
    assert!(add(1).await.unwrap().is_learner && add(2).await.unwrap().is_learner);
    assert_eq!(add(3).await, Err(Error::TooManyLearners));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_member_is_replaced_while_writes_run() {
    let mut cluster = Cluster::with(3, |config| config.keep_entries = 20).await;
    let handle = cluster.handle(cluster.leader().await).clone();
    let (is_stopped, writer) = spawn_writer(handle.clone());
    wait_until("writes are applied", || handle.revision() > 50).await;
    let failed = cluster.follower().await;
    let id = cluster.handle(failed).id();
    cluster.kill(failed).await;
    handle.member_remove(id).await.unwrap();
    handle.consensus().compact_log().await.unwrap();
    let at = cluster.join().await;
    let joined = cluster.handle(at);
    wait_for_vote(joined).await;
    is_stopped.store(true, Ordering::Release);
    let acknowledged = writer.await.unwrap();
    assert!(keys(joined).await.len() >= acknowledged);
    assert_eq!(hash_kv(joined, 0), hash_kv(&handle, 0));
    assert_eq!(handle.member_list(true).await.unwrap().len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_cannot_return() {
    let mut cluster = Cluster::start(3).await;
    let handle = cluster.handle(cluster.leader().await).clone();
    let removed = cluster.follower().await;
    let id = cluster.handle(removed).id();
    cluster.kill(removed).await;
    handle.member_remove(id).await.unwrap();
    cluster.start_member(removed).await;
    let error = cluster.handle(removed).closed().await.unwrap_err();
    let text = "the member has been permanently removed from the cluster";
    assert_eq!(error.to_string(), text);
}

#[tokio::test(flavor = "multi_thread")]
async fn strict_reconfig_check_keeps_a_majority_of_started_members() {
    let mut cluster = Cluster::with(1, |config| config.strict_reconfig_check = true).await;
    let handle = cluster.handle(cluster.leader().await).clone();
    wait_for_names(&handle).await;
    assert_eq!(handle.member_remove(handle.id()).await, Err(Error::NotEnoughStarted));
    let second = cluster.join().await;
    wait_for_vote(cluster.handle(second)).await;
    wait_for_names(&handle).await;
    let id = cluster.handle(second).id();
    until("the members have been connected long enough", async || {
        match handle.member_remove(id).await {
            Err(error) => {
                assert_eq!(error, Error::Unhealthy);
                false
            }
            Ok(()) => true,
        }
    })
    .await;
    assert_eq!(handle.member_list(true).await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn strict_reconfig_check_allows_to_remove_the_failed_member_only() {
    let mut cluster = Cluster::with(3, |config| config.strict_reconfig_check = true).await;
    let handle = cluster.handle(cluster.leader().await).clone();
    let failed = cluster.follower().await;
    let id = cluster.handle(failed).id();
    wait_for_names(&handle).await;
    let ids: Vec<u64> = (0..3).map(|at| cluster.handle(at).id()).collect();
    let is_connected =
        |other: &u64| *other == handle.id() || handle.consensus().connected_for(*other).is_some();
    wait_until("all members are connected", || ids.iter().all(is_connected)).await;
    cluster.kill(failed).await;
    wait_until("the failure is detected", || !is_connected(&id)).await;
    let healthy = ids.iter().find(|other| **other != id && **other != handle.id()).unwrap();
    assert_eq!(handle.member_remove(*healthy).await, Err(Error::Unhealthy));
    let urls = vec!["http://127.0.0.1:9".to_owned()];
    assert_eq!(handle.member_add(urls, false).await, Err(Error::Unhealthy));
    handle.member_remove(id).await.unwrap();
    assert_eq!(handle.member_list(true).await.unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_joins_with_another_cluster_token() {
    let mut cluster = Cluster::with(1, |config| config.token = "first".to_owned()).await;
    let handle = cluster.handle(cluster.leader().await).clone();
    let at = cluster.prepare_join();
    assert_ne!(cluster.configs()[at].token, "first");
    let urls = cluster.configs()[at].peer_urls.clone();
    let added = handle.member_add(urls, false).await.unwrap();
    assert_ne!(added.id, cluster.configs()[at].id());
    cluster.start_member(at).await;
    let joined = cluster.handle(at);
    assert_eq!(joined.id(), added.id);
    wait_for_vote(joined).await;
    put_key(joined, "together").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_keeps_its_id_when_its_peer_url_changes() {
    let mut cluster = Cluster::start(3).await;
    let handle = cluster.handle(cluster.leader().await).clone();
    let moved = cluster.follower().await;
    let id = cluster.handle(moved).id();
    let (old, port) = (cluster.configs()[moved].peer_urls.clone(), free_port());
    let new = vec![format!("http://127.0.0.1:{port}")];
    handle.member_update(id, new.clone()).await.unwrap();
    cluster.kill(moved).await;
    cluster.configure(moved, |config| {
        config.listen_peer = SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into();
        config.peer_urls.clone_from(&new);
        let members = config.initial.iter_mut();
        members.filter(|(_, urls)| *urls == old).for_each(|(_, urls)| urls.clone_from(&new));
    });
    cluster.start_member(moved).await;
    assert_eq!(cluster.handle(moved).id(), id);
    put_key(cluster.handle(moved), "k").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_refuses_the_data_directory_of_another() {
    let mut cluster = Cluster::start(2).await;
    put_key(cluster.handle(1), "k").await.unwrap();
    cluster.kill(1).await;
    let other = cluster.configs().swap_remove(0);
    cluster.configure(1, |config| {
        config.peer_urls.clone_from(&other.peer_urls);
        config.name.clone_from(&other.name);
    });
    let error = cluster.try_start(1).await.unwrap_err().to_string();
    assert!(error.contains("holds the data of member"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_listens_on_several_peer_addresses() {
    let free = || SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
    let second: Vec<_> = (0..3).map(|_| free()).collect();
    // The members know only the second address of each other.
    let urls = |at: usize| vec![format!("http://{}", second[at])];
    let cluster = Cluster::with(3, |config| {
        let at: usize = config.name[1..].parse().unwrap();
        config.listen_peer_also = vec![second[at].into()];
        config.peer_urls = urls(at);
        config.initial = (0..3).map(|at| (format!("m{at}"), urls(at))).collect();
    })
    .await;
    put_key(cluster.handle(cluster.leader().await), "k").await.unwrap();
    let is_everywhere = || (0..3).all(|at| cluster.handle(at).revision() == 2);
    wait_until("all members have the key", is_everywhere).await;
}
