//! Life cycle of sandboxes.

use super::connection::{CALL_TIMEOUT, document, pid};
use super::inventory::Inventory;
use super::{containers, requests};
use crate::{Error, NamespaceMode, Result, Sandbox, SandboxConfig};
use cri::pb;
use nix::sys::statfs::{NSFS_MAGIC, statfs};
use std::path::PathBuf;
use std::time::Duration;

pub(super) async fn run(inventory: &Inventory, config: SandboxConfig) -> Result<Sandbox> {
    let (engine, info) = (&inventory.engine, inventory.engine.info().await?);
    let request = pb::RunPodSandboxRequest {
        config: Some(requests::sandbox(&config, &info, inventory.owner())?),
        runtime_handler: config.handler.clone(),
    };
    inventory.save_socket()?;
    let _creating = inventory.creation.read().await;
    let create = async {
        info.cgroups.apply(&config, &config.resources).await?;
        // The engine may have to pull its pause image.
        let created = engine
            .call_within(2 * CALL_TIMEOUT, engine.client.runtime().run_pod_sandbox(request))
            .await?;
        let sandbox = inspect(inventory, created.id, config.clone()).await?;
        inventory.sandboxes.put(&sandbox.id, sandbox.clone())?;
        Ok(sandbox)
    };
    let created: Result<Sandbox> = create.await;
    if created.is_err() {
        remove_unused_cgroup(inventory, &config).await?;
    }
    created
}

async fn inspect(inventory: &Inventory, id: String, config: SandboxConfig) -> Result<Sandbox> {
    let (engine, request) =
        (&inventory.engine, pb::InspectRequest { id: id.clone(), verbose: true });
    let response = engine.call(engine.client.runtime().pod_sandbox_status(request)).await?;
    let (info, status) = (document(&response.info, "info"), response.status.unwrap_or_default());
    let mut namespaces =
        info["runtimeSpec"]["linux"]["namespaces"].as_array().into_iter().flatten();
    let pinned =
        namespaces.find(|one| one["type"] == "network").and_then(|one| one["path"].as_str());
    // The engine may have its own mount namespace, and CRI-O may have no pause process.
    let pinned =
        pinned.filter(|path| statfs(*path).is_ok_and(|fs| fs.filesystem_type() == NSFS_MAGIC));
    let netns = pinned.map(str::to_owned).or(pid(&info).map(|pid| format!("/proc/{pid}/ns/net")));
    let ips = status.network.iter().flat_map(|network| {
        std::iter::once(&network.ip).chain(network.additional_ips.iter().map(|other| &other.ip))
    });
    Ok(Sandbox {
        id,
        netns: netns.filter(|_| config.network == NamespaceMode::Pod).map(PathBuf::from),
        ips: ips.filter_map(|ip| ip.parse().ok()).collect(),
        ready: status.state() == pb::PodSandboxState::Ready,
        created_at: status.created_at,
        config,
    })
}

/// The current network namespace of a sandbox; `None` for the node's.
pub(super) async fn netns(inventory: &Inventory, id: &str) -> Result<Option<PathBuf>> {
    let Sandbox { id, config, .. } = inventory.sandbox(id)?;
    let Sandbox { id, config, netns, ready, .. } = inspect(inventory, id, config).await?;
    if !ready || (config.network == NamespaceMode::Pod && netns.is_none()) {
        return Err(Error::Invalid(format!("sandbox {id} has no network namespace")));
    }
    Ok(netns)
}

fn containers_of(inventory: &Inventory, id: &str) -> Vec<String> {
    inventory.containers.select(|one| (one.sandbox == id).then(|| one.id.clone()))
}

pub(super) async fn stop(inventory: &Inventory, id: &str) -> Result<()> {
    if inventory.sandbox(id).is_err() {
        return Ok(());
    }
    inventory.stop_sandbox(id).await?;
    for container in containers_of(inventory, id) {
        containers::stop(inventory, &container, None, Duration::ZERO).await?;
    }
    Ok(())
}

pub(super) async fn remove(inventory: &Inventory, id: &str) -> Result<()> {
    let Ok(sandbox) = inventory.sandbox(id) else { return Ok(()) };
    inventory.delete_sandbox(id).await?;
    containers_of(inventory, id).iter().try_for_each(|id| inventory.containers.remove(id))?;
    inventory.sandboxes.remove(id)?;
    remove_unused_cgroup(inventory, &sandbox.config).await
}

pub(super) async fn remove_all(inventory: &Inventory) -> Result<()> {
    let info = inventory.engine.refresh().await?;
    for sandbox in inventory.sandboxes.all() {
        remove(inventory, &sandbox.id).await?;
    }
    for id in inventory.sandbox_states().await?.into_keys() {
        inventory.delete_sandbox(&id).await?;
    }
    info.cgroups.remove_all().await;
    Ok(())
}

/// Removes a Pod's cgroup unless the Pod has a sandbox.
async fn remove_unused_cgroup(inventory: &Inventory, pod: &SandboxConfig) -> Result<()> {
    let info = inventory.engine.info().await?;
    if inventory.sandboxes.select(|one| (one.config.uid == pod.uid).then_some(())).is_empty() {
        info.cgroups.remove(pod).await;
    }
    Ok(())
}
