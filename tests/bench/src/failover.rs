//! Outages after masters are killed or partitioned under load: time until the next write, until another scheduler and
//! another controller manager take over, and until a new Deployment's Pod is bound.

use anyhow::{Context, Result};
use client::Client;
use drill::Traffic;
use drill::target::{FaultKind, Target};
use harness::{Cluster, Options, WAIT_TIMEOUT, Writer, until};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Pod;
use std::time::{Duration, Instant};

use crate::figures;

/// Number of leader kills.
const KILLS: usize = 20;
/// Number of leader partitions for each address that the client uses.
const CUTS: usize = 20;
/// Time between the end of a partition and the next one. TCP connections resume up to two seconds after the end, and
/// two failures at once would be another measurement.
const RECOVERY_DELAY: Duration = Duration::from_secs(3);
/// Acknowledged writes required before and after a failure.
const ENOUGH: usize = 50;
/// Interval of the writes for a drill's checks; long, so that they don't disturb the measurement.
const TRAFFIC_INTERVAL: Duration = Duration::from_millis(100);
/// Leases of components with leader election.
const ELECTED: [&str; 2] = ["kube-scheduler", "kube-controller-manager"];

/// Measured times.
#[derive(Default)]
struct Times {
    killed: Vec<Duration>,
    cut_beside_master: Vec<Duration>,
    cut_behind_front: Vec<Duration>,
    bound: Vec<Duration>,
    takeovers: [Vec<Duration>; 2],
}

/// Runs the benchmark and prints its figures.
pub(crate) async fn run() -> Result<()> {
    let mut cluster = Cluster::start(Options::simulated(2)).await?;
    let clients = vec![("any master".to_owned(), cluster.client()?)];
    let traffic = Traffic::in_namespace("traffic", clients, TRAFFIC_INTERVAL).await?;
    let mut times = Times::default();
    for round in 0..KILLS {
        kill(&cluster, round, &mut times).await?;
    }
    for round in 0..CUTS {
        let (_, master) = leader_and_other(&cluster).await?;
        times.cut_beside_master.push(cut(&cluster, &format!("cut-{round}"), master).await?);
        let front = cluster.client_of_front()?;
        times.cut_behind_front.push(cut(&cluster, &format!("front-{round}"), front).await?);
    }
    traffic.verify(WAIT_TIMEOUT).await?;
    let writes = "leader process killed -> next acknowledged write";
    figures::print(writes, &mut times.killed, "60 ms, p99 250 ms");
    let goal = "250 ms, never more than 500 ms";
    let writes = "leader host cut off -> next write at another master";
    figures::print(writes, &mut times.cut_beside_master, goal);
    let writes = "leader host cut off -> next write at the common address";
    figures::print(writes, &mut times.cut_behind_front, goal);
    let bound = "leader killed -> Pod of a Deployment made then is bound";
    figures::print(bound, &mut times.bound, "1000 ms (the real stack: 16-19 s)");
    for (name, all) in ELECTED.iter().zip(&mut times.takeovers) {
        let what = format!("{name} killed with its master -> next holder");
        figures::print(&what, all, "700 ms, p99 1500 ms");
    }
    cluster.stop().await
}

/// Kills the leader's process.
async fn kill(cluster: &Cluster, round: usize, times: &mut Times) -> Result<()> {
    let (leader, observer) = leader_and_other(cluster).await?;
    let writer = writing(&observer, &format!("kill-{round}")).await?;
    let mut before = Vec::new();
    for name in ELECTED {
        before.push(holder(&observer, name).await);
    }
    let (fault, moment) = cluster.inject(FaultKind::Kill, &leader).await?;
    let deployed = tokio::spawn(deploy(observer.clone(), format!("kill-{round}")));
    for (at, name) in ELECTED.iter().enumerate() {
        let old = before[at].clone();
        if !old.as_ref().is_some_and(|old| old.starts_with(&leader)) {
            continue;
        }
        until("another holder has the Lease", || async {
            let now = holder(&observer, name).await;
            now.is_some() && now != old
        })
        .await;
        times.takeovers[at].push(moment.elapsed());
    }
    deployed.await??;
    times.bound.push(moment.elapsed());
    times.killed.push(outage(writer, moment).await?);
    fault.heal().await?;
    serves(cluster, &leader).await
}

/// Partitions the leader's host, without closing any connection; returns the outage of a client.
async fn cut(cluster: &Cluster, label: &str, client: Client) -> Result<Duration> {
    let leader = cluster.leader().await?;
    let writer = writing(&client, label).await?;
    let (fault, moment) = cluster.inject(FaultKind::Cut, &leader).await?;
    // The rules take effect a little after `moment`, and the writes in between must not end the measurement.
    let in_effect = Instant::now();
    until("writes continue", || async { writer.so_far().count_after(in_effect) >= ENOUGH }).await;
    let outage = outage(writer, moment).await;
    fault.heal().await?;
    serves(cluster, &leader).await?;
    tokio::time::sleep(RECOVERY_DELAY).await;
    outage
}

/// Name of the leader, and a client of another master.
async fn leader_and_other(cluster: &Cluster) -> Result<(String, Client)> {
    let leader = cluster.leader().await?;
    let other = cluster.masters().into_iter().find(|name| *name != leader).context("another")?;
    Ok((leader, cluster.client_of(&other)?))
}

/// Starts a writer and waits for [`ENOUGH`] writes.
async fn writing(client: &Client, label: &str) -> Result<Writer> {
    let writer = Writer::start(client.clone(), label);
    until("writes are under way", || async { writer.so_far().acknowledged.len() >= ENOUGH }).await;
    Ok(writer)
}

/// Longest time without an acknowledged write after a moment; fails if an acknowledged write is lost.
async fn outage(writer: Writer, moment: Instant) -> Result<Duration> {
    until("writes continue", || async { writer.so_far().count_after(moment) >= ENOUGH }).await;
    let (writes, lost) = writer.finish().await?;
    anyhow::ensure!(lost.is_empty(), "acknowledged writes are lost: {lost:?}");
    Ok(writes.outage_after(moment))
}

/// Waits until a master serves linearizable reads.
async fn serves(cluster: &Cluster, master: &str) -> Result<()> {
    let client = cluster.client_of(master)?;
    until("the master serves again", || async { holder(&client, ELECTED[0]).await.is_some() })
        .await;
    until("there is a leader", || async { cluster.leader().await.is_ok() }).await;
    Ok(())
}

/// Creates a Deployment with one replica and waits until its Pod is bound.
async fn deploy(client: Client, name: String) -> Result<()> {
    let deployment: Deployment = serde_json::from_value(serde_json::json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"selector": {"matchLabels": {"bench": name}}, "template": {
            "metadata": {"labels": {"bench": name}},
            "spec": {"containers": [{"name": "c", "image": "trireme.local/demo:1"}]}}},
    }))?;
    until("the Deployment is made", || async {
        match client.create(&deployment).await {
            Ok(_) => true,
            Err(error) => error.is_already_exists(),
        }
    })
    .await;
    let options = client::ListOptions::labels(format!("bench={name}"));
    until("its Pod has a node", || async {
        let pods = client.list::<Pod>("default", &options).await;
        let bound = |pod: &Pod| pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_some());
        pods.is_ok_and(|pods| pods.items.iter().any(bound))
    })
    .await;
    Ok(client.delete::<Deployment>("default", &name, &client::DeleteOptions::default()).await?)
}

/// Holder of a component's Lease.
async fn holder(client: &Client, name: &str) -> Option<String> {
    let lease = client.get::<Lease>("kube-system", name).await.ok()?;
    lease.spec?.holder_identity.filter(|holder| !holder.is_empty())
}
