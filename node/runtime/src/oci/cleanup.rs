//! Removes everything that a node has created on this machine, except images: containers, shims,
//! mounts, namespaces, cgroups.
//!
//! Sandboxes are removed in the regular way first. Then leftovers of crashes are found through
//! cgroups and the mount table.

use crate::error::Doing;
use crate::{Config, Error, Result, Runtime, Sandbox, cgroup, mounts};
use futures::StreamExt;
use std::sync::Arc;
use std::time::Duration;

/// Number of sandboxes that are removed concurrently.
const CONCURRENT_REMOVALS: usize = 4;
/// Maximum number of attempts to remove the node's cgroup, whose killed processes take time to
/// exit.
const MAX_CGROUP_REMOVAL_ATTEMPTS: u32 = 40;
const CGROUP_REMOVAL_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Stops all containers of the node that `config` describes, and removes everything that the `oci`
/// driver has created, except images. Idempotent. No agent of the node may be running.
pub async fn cleanup(config: Config) -> Result<()> {
    if !nix::unistd::geteuid().is_root() {
        // Containers exist only if the node ran as root.
        return Ok(());
    }
    if config.data_dir.join("containers").exists() {
        match super::open(config.clone()) {
            Ok(runtime) => {
                let sandboxes = runtime.list_pod_sandboxes().await?;
                let removals = futures::stream::iter(sandboxes);
                let remove = |sandbox: Sandbox| remove_sandbox(runtime.clone(), sandbox);
                removals.for_each_concurrent(CONCURRENT_REMOVALS, remove).await;
            }
            Err(error) => {
                let error = stdx::chain(&error);
                tracing::debug!(error, "failed to open the runtime; removing only its leftovers");
            }
        }
    }
    let cgroups = cgroup::Hierarchy::detect();
    let cgroups = cgroups.map_err(|source| Error::Io { doing: "find cgroups".into(), source })?;
    let shims = super::sandbox::shims_cgroup(&config);
    for _ in 0..MAX_CGROUP_REMOVAL_ATTEMPTS {
        cgroups.remove(&config.cgroup_parent);
        cgroups.remove(&shims);
        if !cgroups.exists(&config.cgroup_parent) && !cgroups.exists(&shims) {
            break;
        }
        tokio::time::sleep(CGROUP_REMOVAL_RETRY_DELAY).await;
    }
    if let Some((parent, _)) = config.cgroup_parent.rsplit_once('/') {
        // Other nodes on this machine may have groups there.
        cgroups.remove_empty(parent);
    }
    let containers = config.data_dir.join("containers");
    for dir in [containers, config.data_dir.join("sandboxes"), config.state_dir] {
        let emptied = mounts::unmount_below(&dir).and_then(|()| mounts::remove_contents(&dir));
        emptied.doing(|| format!("remove {}", dir.display()))?;
        // Fails for a disk that the administrator has mounted there.
        let _ = std::fs::remove_dir(&dir);
    }
    Ok(())
}

async fn remove_sandbox(runtime: Arc<dyn Runtime>, sandbox: Sandbox) {
    if let Err(error) = runtime.remove_pod_sandbox(&sandbox.id).await {
        let (pod, error) = (&sandbox.config.name, stdx::chain(&error));
        tracing::warn!(sandbox = sandbox.id, pod, error, "failed to remove a sandbox");
    }
}
