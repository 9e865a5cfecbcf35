//! Sandboxes: a pause container each, whose namespaces the Pod's containers join.
//!
//! The engine can't put a container into a given network namespace, only into that of another container's process. So
//! the pause process enters the Pod's namespace itself, and then gives up its privileges. Namespace and address thus
//! outlive the pause container, which is started again if the engine has stopped it.

use super::api::running_pid;
use super::monitor::warn_unless_saved;
use super::{Node, SandboxRecord, containers, node_image, spec};
use crate::engine::records::found;
use crate::error::Doing;
use crate::shim::now_nanos;
use crate::{Error, NamespaceMode, Result, Sandbox, SandboxConfig, oci};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

const PAUSE_START_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

pub(super) async fn run(node: &Node, config: SandboxConfig) -> Result<Sandbox> {
    let api = node.engine.api().await?;
    if !config.handler.is_empty() && !api.runtimes.contains(&config.handler) {
        return Err(Error::no_handler(&config.handler));
    }
    let image = node_image::prepare(node).await?;
    let body = spec::pause(&node.config, &config, &api.cgroups.name(&config), image)?;
    let id = node.engine.create(&["POD", &config.name, &config.namespace], body).await?;
    let sandbox = Sandbox {
        id: id.clone(),
        config,
        netns: None,
        ips: Vec::new(),
        ready: false,
        created_at: now_nanos(),
    };
    let started = async {
        node.sandboxes.put(
            &id,
            SandboxRecord { sandbox: sandbox.clone(), image_id: image.record.image.id.clone() },
        )?;
        api.cgroups.apply(&sandbox.config, &sandbox.config.resources).await?;
        start(node, &sandbox).await
    };
    let started = started.await;
    if started.is_err()
        && let Err(error) = node.engine.remove(&id).await.and(remove(node, &id).await)
    {
        tracing::warn!(sandbox = id, error = stdx::chain(&error), "incomplete sandbox not removed");
    }
    started
}

/// Starts the pause container unless it runs, and waits until it is in the Pod's network.
async fn start(node: &Node, Sandbox { id, config, .. }: &Sandbox) -> Result<Sandbox> {
    node.engine.start(id).await?;
    let own = pause_netns(node, id).await?.ok_or_else(pause_exited)?;
    let netns = (config.network == NamespaceMode::Pod)
        .then(|| config.netns.clone().unwrap_or_else(|| own.clone()));
    if let Some(netns) = netns.clone() {
        let entered = tokio::time::timeout(PAUSE_START_TIMEOUT, until_entered(&own, &netns)).await;
        entered.map_err(|_| Error::Timeout("the start of the pause container"))??;
        let mut sysctls = config.sysctls.clone();
        sysctls.retain(|name, _| spec::is_network_sysctl(name));
        oci::set_network_sysctls(netns, sysctls).await?;
    }
    let marker = node.ready_marker(id);
    stdx::file::create_private_dir(stdx::file::parent(&marker))
        .and_then(|()| fs::write(&marker, ""))
        .doing(|| format!("create {}", marker.display()))?;
    node.sandboxes.update(id, |SandboxRecord { sandbox, .. }| {
        (sandbox.netns, sandbox.ready) = (netns, true)
    })?;
    node.sandbox(id)
}

/// Network namespace of the pause process, if it runs.
async fn pause_netns(node: &Node, id: &str) -> Result<Option<PathBuf>> {
    let pid = node.engine.state(id).await?.as_ref().and_then(running_pid);
    Ok(pid.map(|pid| format!("/proc/{pid}/ns/net").into()))
}

fn pause_exited() -> Error {
    Error::Oci { operation: "start", message: "the pause container has exited".into() }
}

async fn until_entered(own: &Path, netns: &Path) -> Result<()> {
    let wanted = fs::metadata(netns).doing(|| format!("open {}", netns.display()))?.ino();
    while fs::metadata(own).map_err(|_| pause_exited())?.ino() != wanted {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

pub(super) fn ready(node: &Node, id: &str) -> Result<Sandbox> {
    let ready = Some(node.sandbox(id)?).filter(|sandbox| sandbox.ready);
    ready.ok_or_else(|| Error::Invalid(format!("sandbox {id} is not ready")))
}

/// Prepares a sandbox for another container.
pub(super) async fn ensure_running(node: &Node, id: &str) -> Result<Sandbox> {
    let sandbox = ready(node, id)?;
    if pause_netns(node, id).await?.is_some() {
        return Ok(sandbox);
    }
    // They would keep the earlier IPC namespace.
    kill_containers(node, id).await?;
    let started = start(node, &sandbox).await;
    if started.is_err() {
        // For example after `docker container prune`. The agent creates another sandbox.
        stop(node, id).await?;
    }
    started
}

async fn kill_containers(node: &Node, id: &str) -> Result<()> {
    for container in node.containers_of(id) {
        containers::stop(node, &container, None, Duration::ZERO).await?;
    }
    Ok(())
}

pub(super) async fn stop(node: &Node, id: &str) -> Result<()> {
    if node.sandboxes.get(id).is_none() {
        return Ok(());
    }
    kill_containers(node, id).await?;
    node.engine.remove(id).await?;
    let marker = node.ready_marker(id);
    found(fs::remove_file(&marker)).doing(|| format!("remove {}", marker.display()))?;
    warn_unless_saved(id, node.sandboxes.update(id, |record| record.sandbox.ready = false));
    Ok(())
}

/// Deletes a sandbox, and the Pod's cgroup with its last one.
pub(super) async fn remove(node: &Node, id: &str) -> Result<()> {
    let Ok(Sandbox { config, .. }) = node.sandbox(id) else { return Ok(()) };
    stop(node, id).await?;
    for container in node.containers_of(id) {
        containers::remove(node, &container).await?;
    }
    let is_sibling = |other: &Sandbox| other.config.uid == config.uid && other.id != id;
    if node.sandboxes.select(|record| is_sibling(&record.sandbox).then_some(())).is_empty() {
        node.engine.api().await?.cgroups.remove(&config).await;
    }
    node.sandboxes.remove(id)
}
