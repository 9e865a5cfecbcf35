//! Members that lose their data, and clusters that lose their majority.

use super::cluster::{Cluster, keys, put_key, until, wait_until};
use crate::{Initial, Role};

const WIPED: &str = "has already been bootstrapped";
const REMOVED: &str = "permanently removed";

/// Waits until all running members vote, are connected to each other, and have the same entries.
async fn wait_healthy(cluster: &Cluster) {
    let members: Vec<_> = cluster.running().into_iter().map(|at| cluster.handle(at)).collect();
    for member in &members {
        wait_until("the member votes", || member.status().role != Role::Learner).await;
        for other in members.iter().filter(|other| other.id() != member.id()) {
            let is_connected = || member.consensus().connected_for(other.id()).is_some();
            wait_until("the members are connected", is_connected).await;
        }
    }
    for member in members {
        until("the member writes", async || put_key(member, "healthy").await.is_ok()).await;
    }
}

async fn healthy(size: usize) -> Cluster {
    let cluster = Cluster::start(size).await;
    wait_healthy(&cluster).await;
    cluster
}

async fn wipe(cluster: &mut Cluster, at: usize, state: Initial) {
    cluster.kill(at).await;
    cluster.configure(at, |config| {
        config.data_dir.as_mut_os_string().push("-empty");
        config.state = state;
    });
}

async fn kill_all(cluster: &mut Cluster) {
    for at in cluster.running() {
        cluster.kill(at).await;
    }
}

async fn start_forced(cluster: &mut Cluster, at: usize, is_forced: bool) -> usize {
    cluster.configure(at, |config| config.force_new_cluster = is_forced);
    cluster.restart(at).await;
    let members = || cluster.handle(at).status().members.len();
    wait_until("the membership is loaded", || members() > 0).await;
    members()
}

async fn assert_exits(cluster: &mut Cluster, at: usize, message: &str) {
    let error = match cluster.try_start(at).await {
        Ok(()) => {
            let member = cluster.handle(at);
            wait_until("the member exits", || member.inner.shutdown.is_triggered()).await;
            member.closed().await.unwrap_err()
        }
        Err(error) => error,
    };
    assert!(error.to_string().contains(message), "{error}");
    cluster.kill(at).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_member_exits_and_is_replaced_at_its_address_with_a_new_id() {
    let mut cluster = healthy(3).await;
    let (leader, at) = (cluster.handle(cluster.leader().await).clone(), cluster.follower().await);
    let old = cluster.handle(at).id();
    wipe(&mut cluster, at, Initial::New).await;
    assert_exits(&mut cluster, at, &format!("etcdctl member remove {old:x}")).await;
    leader.member_remove(old).await.unwrap();
    let added = leader.member_add(cluster.configs()[at].peer_urls.clone(), false).await.unwrap();
    assert_ne!(added.id, old);
    cluster.configure(at, |config| config.state = Initial::Existing);
    cluster.start_member(at).await;
    wait_healthy(&cluster).await;
    cluster.restart(at).await;
    assert_eq!(cluster.handle(at).id(), added.id);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_member_does_not_elect_one_that_lacks_a_write() {
    let mut cluster = healthy(3).await;
    cluster.kill(2).await;
    until("the key is written", async || put_key(cluster.handle(0), "k").await.is_ok()).await;
    kill_all(&mut cluster).await;
    cluster.start_member(2).await;
    for state in [Initial::New, Initial::Existing] {
        wipe(&mut cluster, 1, state).await;
        assert_exits(&mut cluster, 1, WIPED).await;
    }
    cluster.start_member(0).await;
    wait_healthy(&cluster).await;
    assert_eq!(keys(cluster.handle(2)).await, ["healthy", "k"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_founder_exits_and_stays_down_without_its_peers() {
    let mut cluster = Cluster::start(1).await;
    let second = cluster.join().await;
    wait_healthy(&cluster).await;
    wipe(&mut cluster, 0, Initial::New).await;
    assert_exits(&mut cluster, 0, WIPED).await;
    cluster.kill(second).await;
    assert_exits(&mut cluster, 0, WIPED).await;
    wipe(&mut cluster, 0, Initial::Existing).await;
    assert_exits(&mut cluster, 0, "needs the other members in --initial-cluster").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_members_of_a_recovered_cluster_exit_and_stay_down_without_the_survivor() {
    let mut cluster = healthy(3).await;
    kill_all(&mut cluster).await;
    assert_eq!(start_forced(&mut cluster, 0, true).await, 1);
    assert_exits(&mut cluster, 1, REMOVED).await;
    wait_healthy(&cluster).await;
    cluster.kill(0).await;
    assert_exits(&mut cluster, 1, REMOVED).await;
    // Its data can still be recovered.
    assert_eq!(start_forced(&mut cluster, 1, true).await, 1);
    assert_eq!(keys(cluster.handle(1)).await, ["healthy"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn force_new_cluster_acts_again_only_after_a_start_without_it() {
    let mut cluster = healthy(2).await;
    kill_all(&mut cluster).await;
    assert_eq!(start_forced(&mut cluster, 0, true).await, 1);
    cluster.join().await;
    wait_healthy(&cluster).await;
    kill_all(&mut cluster).await;
    assert_eq!(start_forced(&mut cluster, 0, true).await, 2);
    assert_eq!(start_forced(&mut cluster, 0, false).await, 2);
    assert_eq!(start_forced(&mut cluster, 0, true).await, 1);
    wait_healthy(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn force_new_cluster_is_refused_while_the_cluster_can_work() {
    // The others of three have a leader; the other of two waits for this member.
    for size in [3, 2] {
        let mut cluster = healthy(size).await;
        assert_eq!(start_forced(&mut cluster, 0, true).await, size);
        wait_healthy(&cluster).await;
    }
}
