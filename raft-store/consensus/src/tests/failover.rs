//! Leaders that are killed, shut down or asked to transfer leadership.

use std::{collections::BTreeSet, time::Duration};

use tokio::time::Instant;

use super::cluster::{Cluster, propose_until_done, wait_until};
use crate::{Error, member_id};

/// Asserts that a member has applied each proposal once, and all acknowledged ones.
fn assert_complete<'a>(values: &[String], acknowledged: impl IntoIterator<Item = &'a String>) {
    let unique: BTreeSet<&String> = values.iter().collect();
    assert_eq!(unique.len(), values.len(), "a proposal was applied twice");
    let lost: Vec<_> = acknowledged.into_iter().filter(|value| !unique.contains(value)).collect();
    assert!(lost.is_empty(), "lost: {lost:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_leader_is_replaced_without_loss() {
    let mut cluster = Cluster::start(3).await;
    let mut acknowledged = Vec::new();
    let mut outages = Vec::new();
    for round in 0..6 {
        let leader = cluster.leader().await;
        let survivor = cluster.others(leader)[round % 2];
        for write in 0..5 {
            let value = format!("{round}.{write}");
            cluster.propose(survivor, &value).await.unwrap();
            acknowledged.push(value);
        }
        let started = Instant::now();
        cluster.kill(leader).await;
        let value = format!("{round}.after");
        cluster.propose_until_done(survivor, &value).await;
        acknowledged.push(value);
        outages.push(started.elapsed());
        cluster.restart(leader).await;
        cluster.wait_caught_up().await;
    }
    outages.sort();
    let (median, worst) = (outages[outages.len() / 2], outages[outages.len() - 1]);
    println!("failover after the leader's death: median {median:?}, worst {worst:?}");
    (0..3).for_each(|member| assert_complete(&cluster.values(member), &acknowledged));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_has_no_leader_while_the_majority_is_gone() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (survivor, other) = (cluster.others(leader)[0], cluster.others(leader)[1]);
    let has_leader =
        |cluster: &Cluster| cluster.handle(survivor).has_leader(Duration::from_millis(500));
    cluster.propose_until_done(survivor, "a").await;
    cluster.kill(other).await;
    cluster.kill(leader).await;
    wait_until("the leader is missed", || !has_leader(&cluster)).await;
    cluster.kill(survivor).await;
    cluster.restart(survivor).await;
    wait_until("the leader is missed after a restart", || !has_leader(&cluster)).await;
    cluster.restart(other).await;
    wait_until("there is a leader again", || has_leader(&cluster)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_death_of_a_member_is_reported() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (id, survivor) = (cluster.id(leader), cluster.others(leader)[0]);
    cluster.wait_connected().await;
    let mut deaths = cluster.handle(survivor).peer_down();
    cluster.kill(leader).await;
    wait_until("a death is reported", || !deaths.is_empty()).await;
    assert_eq!(deaths.recv().await.unwrap(), id);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposals_continue_while_leaders_are_killed() {
    let mut cluster = Cluster::start(3).await;
    cluster.leader().await;
    let writers: Vec<_> = (0..3).map(|member| cluster.spawn_writer(member)).collect();
    for round in 0..3 {
        let leader = cluster.leader().await;
        cluster.kill(leader).await;
        let survivor = cluster.others(leader)[0];
        cluster.propose_until_done(survivor, &format!("after {round}")).await;
        cluster.restart(leader).await;
        cluster.wait_caught_up().await;
    }
    cluster.stop_writers();
    let mut acknowledged = Vec::new();
    for writer in writers {
        acknowledged.extend(writer.await.unwrap());
    }
    cluster.wait_caught_up().await;
    assert!(!acknowledged.is_empty());
    assert_complete(&cluster.values(0), &acknowledged);
    (1..3).for_each(|member| assert_eq!(cluster.values(member), cluster.values(0)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_orderly_shutdown_of_the_leader_fails_no_proposal() {
    let mut cluster = Cluster::start(3).await;
    for round in 0..3 {
        let leader = cluster.leader().await;
        let survivor = cluster.others(leader)[0];
        let (handle, machine) =
            (cluster.handle(survivor).clone(), cluster.machine(survivor).clone());
        let writing = tokio::spawn(async move {
            let mut slowest = Duration::ZERO;
            for write in 0..100 {
                let started = Instant::now();
                let value = format!("{round}.{write}");
                propose_until_done(&handle, &machine, &value).await.unwrap();
                slowest = slowest.max(started.elapsed());
            }
            slowest
        });
        cluster.propose(survivor, &format!("{round}.started")).await.unwrap();
        cluster.stop(leader).await;
        println!("slowest proposal across an orderly shutdown: {:?}", writing.await.unwrap());
        cluster.restart(leader).await;
        cluster.wait_caught_up().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_members_restart_with_all_entries() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let mut values: Vec<String> = (0..50).map(|write| format!("value {write}")).collect();
    for value in &values {
        cluster.propose(leader, value).await.unwrap();
    }
    for member in 0..3 {
        cluster.kill(member).await;
    }
    for member in 0..3 {
        cluster.restart(member).await;
    }
    let leader = cluster.leader().await;
    cluster.propose(leader, "last").await.unwrap();
    values.push("last".to_owned());
    let values: Vec<&str> = values.iter().map(String::as_str).collect();
    cluster.wait_values(&values).await;
}

/// Entries that the leader has sent may be missing on its own disk after a crash. In a new term,
/// only members that have them can be elected; in the old term, it would put other entries in their
/// places.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_leader_does_not_lead_on_in_its_old_term() {
    let mut cluster = Cluster::start(3).await;
    cluster.propose(cluster.leader().await, "before").await.unwrap();
    for round in 0..3 {
        let leader = cluster.leader().await;
        let term = cluster.handle(leader).status().term;
        // The leader first, so that it is the first to run again.
        let order = [vec![leader], cluster.others(leader)].concat();
        for at in &order {
            cluster.kill(*at).await;
        }
        for at in order {
            cluster.restart(at).await;
        }
        let next = cluster.leader().await;
        assert!(cluster.handle(next).status().term > term, "round {round}");
        cluster.propose_until_done(next, "after").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_transferred_on_request() {
    let cluster = Cluster::start(3).await;
    let mut transferred = 0;
    for round in 0..10 {
        let leader = cluster.leader().await;
        let next = cluster.others(leader)[0];
        match cluster.handle(leader).transfer_leader(cluster.id(next)).await {
            Ok(()) => {
                assert_eq!(cluster.handle(leader).status().leader, Some(cluster.id(next)));
                transferred += 1;
            }
            // The third member was elected meanwhile.
            Err(error) => assert!(matches!(error, Error::Timeout), "{error}"),
        }
        cluster.propose_until_done(leader, &format!("after {round}")).await;
    }
    assert!(transferred > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_leader_transfers_leadership_and_only_to_voters() {
    let cluster = Cluster::start(3).await;
    // A member that follows no leader yet may still campaign.
    cluster.propose_until_done(0, "first").await;
    cluster.wait_caught_up().await;
    let leader = cluster.leader().await;
    let follower = cluster.others(leader)[0];
    let to = cluster.id(follower);
    assert!(cluster.handle(follower).transfer_leader(to).await.is_err());
    let unknown = member_id(&["http://nowhere:1".to_owned()], "x");
    assert!(cluster.handle(leader).transfer_leader(unknown).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_to_a_dead_member_leaves_the_leader_in_place() {
    let mut cluster = Cluster::start(3).await;
    let dead = cluster.id(2);
    cluster.kill(2).await;
    cluster.propose_until_done(0, "first").await;
    let leader = cluster.handle(cluster.leader().await);
    wait_until("the connection is broken", || leader.connected_for(dead).is_none()).await;
    let term = leader.status().term;
    assert!(leader.transfer_leader(dead).await.is_err());
    cluster.propose_until_done(0, "second").await;
    assert_eq!(leader.status().term, term);
}
