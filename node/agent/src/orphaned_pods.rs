//! Sandboxes and files that an earlier agent has left: those of existing Pods are taken over by
//! their workers, the others are removed.

use crate::ctx::Ctx;
use crate::error::Result;
use crate::node::runtime_health::when_present;
use crate::pod::manager::PodManager;
use crate::pod::runtime_pod::RuntimePod;
use crate::volume;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stdx::backoff::Backoff;

const CNI_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// Lists all sandboxes and containers of the runtime by the uid of their Pod.
pub(crate) async fn list(runtime: &dyn runtime::Runtime) -> Result<HashMap<String, RuntimePod>> {
    let mut sandboxes: HashMap<String, Vec<_>> = HashMap::new();
    let mut uids = HashMap::new();
    for sandbox in when_present(runtime, || runtime.list_pod_sandboxes()).await? {
        uids.insert(sandbox.id.clone(), sandbox.config.uid.clone());
        sandboxes.entry(sandbox.config.uid.clone()).or_default().push(sandbox);
    }
    let mut containers: HashMap<String, Vec<_>> = HashMap::new();
    for container in when_present(runtime, || runtime.list_containers()).await? {
        if let Some(uid) = uids.get(&container.sandbox) {
            containers.entry(uid.clone()).or_default().push(container);
        }
    }
    let pods = sandboxes.into_iter().map(|(uid, sandboxes)| {
        let containers = containers.remove(&uid).unwrap_or_default();
        (uid, RuntimePod::new(sandboxes, containers))
    });
    Ok(pods.collect())
}

/// Removes everything that the node has of Pods without a worker.
pub(crate) async fn remove(ctx: Arc<Ctx>, pods: &PodManager, keep: impl Fn(&str) -> bool) {
    // Pods may start at any time, so directories are listed before Pods, and both before any wait.
    let mut leftovers = if ctx.config.create_files { directories(&ctx) } else { Vec::new() };
    let mut logs = ctx.config.logs().recorded();
    let (orphans, mut uids) = (pods.take_unclaimed(keep), &pods.uids() | &pods.unclaimed_uids());
    logs.retain(|(_, uid)| !uids.contains(uid));
    // An orphan keeps its address and volumes until its containers have stopped.
    uids.extend(orphans.keys().cloned());
    leftovers.retain(|uid| !uids.contains(uid));
    if let Some(network) = &ctx.network
        && let Err(error) = network.reclaim(&uids).await
    {
        tracing::warn!(error = stdx::chain(&error), "addresses of orphaned pods not released");
    }
    let mut tasks = tokio::task::JoinSet::new();
    for (uid, runtime_pod) in orphans {
        tracing::info!(uid, "removing orphaned pod");
        let ctx = ctx.clone();
        tasks.spawn(async move {
            if let Err(error) = remove_one(&ctx, &uid, &runtime_pod).await {
                tracing::warn!(uid, error = error.text(), "orphaned pod not removed");
            }
        });
    }
    for uid in leftovers {
        if let Err(error) = volume::remove(&ctx, &uid).await {
            tracing::warn!(uid, error = error.text(), "volumes of orphaned pod not removed");
        }
    }
    while tasks.join_next().await.is_some() {}
    // The manifest of a static Pod may have come back, and an orphan may have failed to stop.
    let Ok(left) = list(&*ctx.runtime).await else { return };
    for (name, uid) in logs {
        if pods.get(&uid).is_none()
            && !left.contains_key(&uid)
            && let Err(error) = ctx.config.logs().remove(&name)
        {
            tracing::warn!(uid, %error, "logs of orphaned pod not removed");
        }
    }
}

async fn remove_one(ctx: &Ctx, uid: &str, runtime_pod: &RuntimePod) -> Result<()> {
    let runtime = &*ctx.runtime;
    when_present(runtime, || runtime_pod.stop_containers(runtime)).await?;
    for sandbox in runtime_pod.sandboxes() {
        when_present(runtime, || runtime.remove_pod_sandbox(&sandbox.id)).await?;
    }
    if let Some(network) = &ctx.network {
        network.teardown_pod(uid).await?;
        // The plugins need the namespace in `disconnect`.
        if ctx.cni.address(uid).is_none() {
            crate::pod::networking::remove_netns(&ctx.config.netns_dir.join(uid)).await?;
        }
    }
    if let Some(policies) = &ctx.policies {
        policies.remove(uid);
    }
    if ctx.config.create_files {
        volume::remove(ctx, uid).await?;
    }
    Ok(())
}

/// Has CNI plugins disconnect the Pods without worker and sandbox. It retries, because after a reboot the plugins may
/// depend on a Pod that has yet to start.
pub(crate) async fn disconnect(ctx: &Ctx, pods: &PodManager) {
    let mut failures = stdx::FailureLog::new("disconnection of orphaned pods");
    let (mut uids, mut backoff) = (ctx.cni.uids(), CNI_BACKOFF);
    while let Some(uid) = uids.pop() {
        if pods.get(&uid).is_some() {
            continue;
        }
        let result = disconnect_one(ctx, pods, &uid).await;
        failures.record(&result);
        if result.is_err() {
            uids.insert(0, uid);
            backoff.sleep().await;
        }
    }
}

async fn disconnect_one(ctx: &Ctx, pods: &PodManager, uid: &str) -> Result<()> {
    if list(&*ctx.runtime).await?.contains_key(uid) || pods.get(uid).is_some() {
        return Ok(());
    }
    ctx.cni.delete(uid).await?;
    crate::pod::networking::remove_netns(&ctx.config.netns_dir.join(uid)).await
}

/// Uids of the Pods that have a directory.
fn directories(ctx: &Ctx) -> Vec<String> {
    let entries = std::fs::read_dir(ctx.config.data_dir.join("pods")).into_iter().flatten();
    entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}
