//! Loss of masters under load: no acknowledged write is lost, and watches see each write once and in order.

use anyhow::{Context, Result};
use client::watch::{Event, Start};
use client::{Client, ListOptions, Selection};
use drill::target::{FaultKind, Target};
use harness::{Cluster, Options, Writer};
use k8s_openapi::api::core::v1::ConfigMap;
use parking_lot::Mutex;
use requirements::require;
use std::sync::Arc;
use std::time::Instant;
use suite::DEV;
use suite::wait::until;
use tokio::task::JoinHandle;

/// Acknowledged writes that show that the cluster works.
const ENOUGH: usize = 20;

/// A watch with reconnections, and the names of added objects in the order of their events.
struct Watcher {
    seen: Arc<Mutex<Vec<String>>>,
    task: JoinHandle<Result<()>>,
}

impl Watcher {
    /// Watches a writer's objects from now on. After a broken connection, the watch resumes at the last revision; it
    /// never starts with a list, which would be sorted by name.
    async fn start(client: Client, label: &str) -> Result<Self> {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let sink = seen.clone();
        let labels = format!("writer={label}");
        let now = client.list::<ConfigMap>("default", &ListOptions::labels(&labels)).await?;
        let mut start = Start::After(now.revision().to_owned());
        let task = tokio::spawn(async move {
            let selection =
                Selection { namespace: "default".into(), labels, ..Selection::default() };
            loop {
                let Ok(mut watch) = client.watch::<ConfigMap>(&selection, &start).await else {
                    tokio::time::sleep(std::time::Duration::from_millis(20)).await;
                    continue;
                };
                while let Some(Ok(event)) = watch.next().await {
                    match event {
                        Event::Added(object) => {
                            let revision = object.metadata.resource_version.clone();
                            start = Start::After(revision.context("a revision")?);
                            sink.lock().push(object.metadata.name.unwrap_or_default());
                        }
                        Event::Bookmark { revision, .. } => start = Start::After(revision),
                        Event::Modified(_) | Event::Deleted(_) => {}
                    }
                }
            }
        });
        Ok(Self { seen, task })
    }

    /// Waits for the events of all acknowledged writes; fails if one came twice or out of order.
    async fn finish(self, acknowledged: &[(String, Instant)]) -> Result<()> {
        let last = acknowledged.last().context("no writes")?.0.clone();
        until("the watch has the last write", || {
            let there = self.seen.lock().contains(&last);
            async move { there }
        })
        .await;
        self.task.abort();
        let seen = self.seen.lock().clone();
        let wanted: Vec<&str> = acknowledged.iter().map(|(name, _)| &**name).collect();
        let seen: Vec<&str> =
            seen.iter().map(|name| &**name).filter(|n| wanted.contains(n)).collect();
        assert_eq!(seen, wanted, "the watch saw each write once and in order");
        Ok(())
    }
}

/// Starts a cluster without nodes, with a writer and a watcher.
async fn under_load(label: &str) -> Result<(Cluster, Writer, Watcher)> {
    let cluster = Cluster::isolated(Options { nodes: 0, ..Options::simulated(0) }).await?;
    let watcher = Watcher::start(cluster.client()?, label).await?;
    let writer = Writer::start(cluster.client()?, label);
    until("writes are acknowledged", || async { writer.so_far().acknowledged.len() >= ENOUGH })
        .await;
    Ok((cluster, writer, watcher))
}

/// Waits for [`ENOUGH`] acknowledged writes after a moment.
async fn until_writes_continue(writer: &Writer, moment: Instant) {
    until("writes continue", || async { writer.so_far().count_after(moment) >= ENOUGH }).await;
}

/// Stops the load and checks that no acknowledged write is lost or missing in the watch.
async fn check(writer: Writer, watcher: Watcher) -> Result<()> {
    let (writes, lost) = writer.finish().await?;
    assert_eq!(lost, Vec::<String>::new(), "lost writes");
    watcher.finish(&writes.acknowledged).await
}

#[tokio::test]
async fn writes_continue_after_the_leader_is_killed() -> Result<()> {
    require!(DEV);
    let (mut cluster, writer, watcher) = under_load("kill").await?;
    let leader = cluster.leader().await?;
    let (fault, _) = cluster.inject(FaultKind::Kill, &leader).await?;
    let moment = Instant::now();
    until_writes_continue(&writer, moment).await;
    fault.heal().await?;
    let member = cluster.client_of(&leader)?;
    let (name, _) = writer.so_far().acknowledged.last().cloned().context("a write")?;
    until("the restarted member has caught up", || async {
        member.get::<ConfigMap>("default", &name).await.is_ok()
    })
    .await;
    check(writer, watcher).await?;
    cluster.stop().await
}

#[tokio::test]
async fn writes_survive_a_kill_of_all_masters() -> Result<()> {
    require!(DEV);
    let (mut cluster, writer, watcher) = under_load("all").await?;
    let masters = cluster.masters();
    for master in &masters {
        cluster.host("kill", master).await?;
    }
    let moment = Instant::now();
    for master in &masters {
        cluster.host("start", master).await?;
    }
    until_writes_continue(&writer, moment).await;
    check(writer, watcher).await?;
    cluster.stop().await
}

#[tokio::test]
async fn partitioned_leader_catches_up_after_the_partition() -> Result<()> {
    require!(Root);
    let (mut cluster, writer, watcher) = under_load("cut").await?;
    let leader = cluster.leader().await?;
    let (fault, _) = cluster.inject(FaultKind::Cut, &leader).await?;
    let moment = Instant::now();
    until_writes_continue(&writer, moment).await;
    fault.heal().await?;
    let member = cluster.client_of(&leader)?;
    let (name, _) = writer.so_far().acknowledged.last().cloned().context("a write")?;
    until("the partitioned member has caught up", || async {
        member.get::<ConfigMap>("default", &name).await.is_ok()
    })
    .await;
    check(writer, watcher).await?;
    cluster.stop().await
}

#[tokio::test]
async fn graceful_stop_of_the_leader_fails_no_request() -> Result<()> {
    require!(DEV);
    let (mut cluster, writer, watcher) = under_load("stop").await?;
    let leader = cluster.leader().await?;
    let moment = Instant::now();
    cluster.host("stop", &leader).await?;
    until_writes_continue(&writer, moment).await;
    assert_eq!(writer.so_far().errors, vec![], "no request failed");
    check(writer, watcher).await?;
    cluster.stop().await
}
