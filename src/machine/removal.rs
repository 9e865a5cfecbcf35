//! Removal of the services, containers, network and files of this machine.

use anyhow::{Context, Result};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::files::{self, CONFIG_DIR, LOG_DIR, NODE_DIR, RUN_DIR};
use super::service::Service;
use super::{static_pods, store_files};
use crate::dev::cleanup;
use crate::node::container_runtime::RuntimeFlags;
use crate::{node, terminal};

/// The kubelet's label of a sandbox with its Pod's grace period in seconds.
const GRACE_LABEL: &str = "io.kubernetes.pod.terminationGracePeriod";
/// Default of `terminationGracePeriodSeconds`.
const DEFAULT_GRACE: Duration = Duration::from_secs(30);
/// Directory in which CSI drivers mount volumes. Only the drivers can release those.
const CSI_MOUNTS: &str = "/var/lib/kubelet/pods";

/// Data that `trireme uninstall` can keep.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Keep {
    Volumes,
    Images,
    Store,
    Logs,
}

impl Keep {
    pub(super) fn paths(self) -> Vec<PathBuf> {
        let node = Path::new(NODE_DIR);
        match self {
            Self::Volumes => vec![node.join("volumes")],
            Self::Images => vec![node.join("images"), runtime::Config::new("", node).images()],
            Self::Store => store_files::all(&files::state()),
            Self::Logs => vec![LOG_DIR.into(), node.join("logs")],
        }
    }
}

fn runtime_config() -> Result<runtime::Config> {
    Ok(node::runtime_config(
        &files::own_name()?,
        Path::new(NODE_DIR),
        Path::new(RUN_DIR),
        node::CGROUP,
    ))
}

/// Stops the agent, and then each container with its stop signal and its Pod's grace period.
pub(super) async fn stop_node() -> Result<()> {
    Service::Node.disable().await.context("stopping the Node service")?;
    // A broken runtime must not prevent its own removal.
    if let Err(error) = stop_containers().await {
        terminal::note(format!("  ! containers get no grace period: {error:#}"));
    }
    Ok(())
}

async fn stop_containers() -> Result<()> {
    let flags = RuntimeFlags::recorded(Path::new(NODE_DIR))?;
    let Some(runtime) = flags.open_if_used(runtime_config()?)? else { return Ok(()) };
    let (sandboxes, containers) =
        (runtime.list_pod_sandboxes().await?, runtime.list_containers().await?);
    // A master needs its own vote to leave the store. Its Pods stop with the Server service.
    let of_master = sandboxes
        .iter()
        .filter(|one| static_pods::is_of_master(&one.config.namespace, &one.config.name));
    let of_master: Vec<&String> = of_master.map(|sandbox| &sandbox.id).collect();
    let stops = containers.iter().filter(|container| !of_master.contains(&&container.sandbox)).map(
        |container| {
            let sandbox = sandboxes.iter().find(|sandbox| sandbox.id == container.sandbox);
            let grace =
                sandbox.and_then(|sandbox| sandbox.config.labels.get(GRACE_LABEL)?.parse().ok());
            runtime.stop_container(
                &container.id,
                None,
                grace.map_or(DEFAULT_GRACE, Duration::from_secs),
            )
        },
    );
    Ok(futures::future::join_all(stops).await.into_iter().collect::<Result<(), _>>()?)
}

/// Removes what the node has created in an engine, which keeps running.
async fn clear_engine(kept: &[PathBuf]) -> Result<()> {
    let flags = RuntimeFlags::recorded(Path::new(NODE_DIR))?;
    let config = runtime::Config { endpoint: flags.endpoint, ..runtime_config()? };
    let keep_images = kept.iter().any(|path| config.images().starts_with(path));
    match flags.runtime.as_str() {
        "cri" => runtime::cri::cleanup(config).await?,
        "docker" => runtime::docker::cleanup(config, keep_images).await?,
        _ => {}
    }
    Ok(())
}

/// Has CNI plugins release the addresses and rules of all Pods. They may have been uninstalled first.
async fn disconnect_from_cni() {
    let plugins = network::plugins::Plugins::new(&Path::new(NODE_DIR).join("agent/network"), None);
    let deletions = plugins.uids().into_iter().map(async |uid| plugins.delete(&uid).await);
    if let Some(error) =
        futures::future::join_all(deletions).await.into_iter().find_map(Result::err)
    {
        terminal::note(format!(
            "  ! CNI plugins keep addresses or rules of Pods: {}",
            stdx::chain(&error)
        ));
    }
}

/// Removes everything except the paths to keep and the file systems that the administrator has mounted.
pub(super) async fn clear(mut kept: Vec<PathBuf>) -> Result<()> {
    stop_node().await?;
    Service::Server.disable().await.context("stopping the Server service")?;
    [Service::Node, Service::Server].into_iter().try_for_each(Service::remove_unit)?;
    Box::pin(disconnect_from_cni()).await;
    Box::pin(clear_engine(&kept)).await.context("removing the containers from the engine")?;
    runtime::oci::cleanup(runtime_config()?).await.context("removing the containers")?;
    // The kernel names mounts and the files of loop devices without symbolic links.
    if let Ok(pods) = Path::new(NODE_DIR).join("agent").canonicalize() {
        for pod in std::fs::read_dir(pods.join("pods")).into_iter().flatten().flatten() {
            let root = stdx::file::parent(Path::new(CSI_MOUNTS));
            agent::unmount_exposed_volumes(root, &pod.file_name().to_string_lossy())?;
        }
        cleanup::unmount(&pods)?;
    }
    if let Ok(volumes) = Path::new(NODE_DIR).join("volumes").canonicalize() {
        cleanup::detach_loop_devices(&volumes)?;
    }
    cleanup::remove_empty_cgroups(node::CGROUP);
    network::clear().await.context("removing the Pod network")?;
    crate::api_address::rules::remove()
        .context("removing the nftables rules of the virtual address")?;
    policy::cleanup().context("removing the nftables rules of network policies")?;
    [proxy::TABLE, static_pods::PROXY_TABLE]
        .into_iter()
        .try_for_each(proxy::cleanup)
        .context("removing the nftables rules of Services")?;
    kept.retain(|path| path.symlink_metadata().is_ok());
    let logs = Path::new(NODE_DIR).join("logs");
    if !kept.iter().any(|kept| logs.starts_with(kept) || kept.starts_with(&logs)) {
        agent::remove_pod_logs(&logs).context("removing the logs of Pods")?;
    }
    note_data_elsewhere()?;
    // The configuration goes last: after an interruption it still says what to keep.
    for dir in [&files::state(), Path::new(LOG_DIR), Path::new(RUN_DIR), Path::new(CONFIG_DIR)] {
        let Ok(real) = dir.canonicalize() else { continue };
        for point in runtime::mounts::at_and_below(&real)?
            .into_iter()
            .map(|point| point.path)
            .filter(|point| *point != real)
        {
            terminal::note(format!(
                "  ! {} is a mounted file system: it stays, with its files",
                point.display()
            ));
            kept.push(dir.join(point.strip_prefix(&real)?));
        }
        remove(dir, &kept).with_context(|| format!("removing {}", dir.display()))?;
    }
    Ok(())
}

/// Names the data that stays because it is outside this program's directories.
fn note_data_elsewhere() -> Result<()> {
    let dirs = [vec![files::state(), NODE_DIR.into()], Keep::Volumes.paths(), Keep::Store.paths()];
    for link in dirs.concat() {
        if let Ok(target) = link.read_link() {
            terminal::note(format!(
                "  ! {} is a link: the files in {} stay",
                link.display(),
                target.display()
            ));
        }
    }
    if !runtime::mounts::at_and_below(Path::new(CSI_MOUNTS))?.is_empty() {
        terminal::note(format!("  ! volumes of CSI drivers stay mounted below {CSI_MOUNTS}"));
    }
    Ok(())
}

/// Removes a directory recursively, except the paths to keep. Follows no symbolic link.
fn remove(path: &Path, kept: &[PathBuf]) -> std::io::Result<()> {
    if kept.iter().any(|kept| kept == path) {
        return Ok(());
    }
    let is_dir = path.symlink_metadata().is_ok_and(|found| found.is_dir());
    if kept.iter().any(|kept| kept.starts_with(path)) {
        return match is_dir {
            true => std::fs::read_dir(path)?.try_for_each(|entry| remove(&entry?.path(), kept)),
            false => Ok(()),
        };
    }
    if is_dir {
        runtime::mounts::remove_contents(path)?;
    }
    let removed = if is_dir { std::fs::remove_dir(path) } else { std::fs::remove_file(path) };
    match removed {
        // The top directory may be a mount point of the administrator.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ResourceBusy) => {
            Ok(())
        }
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_to_keep_are_not_removed() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = |name: &str| dir.path().join(name);
        for name in ["node/volumes/a", "node/images/b", "store/c"] {
            files::write(&file(name), b"").expect("written");
        }
        remove(dir.path(), &[file("node/volumes")]).expect("removed");
        assert!(file("node/volumes/a").exists());
        assert!(!file("node/images").exists() && !file("store").exists());
        remove(dir.path(), &[]).expect("removed");
        assert!(!dir.path().exists());
        remove(dir.path(), &[]).expect("it is gone already");
    }
}
