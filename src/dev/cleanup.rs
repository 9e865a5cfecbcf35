//! Cleanup of a node or dev cluster: containers, mounts, loop devices, cgroups and processes that outlive their parents.

use anyhow::{Context, Result};
use runtime::mounts;
use std::path::Path;

use super::hosts::Hosts;
use super::layout::{Cluster, Dir};
use super::{engines, processes};
use crate::node;

/// Removes containers, mounts, cgroups, namespaces and processes of this cluster. Data is kept.
pub(super) async fn clean(
    dir: &Dir,
    cluster: Option<&Cluster>,
    hosts: Option<&Hosts>,
) -> Result<()> {
    processes::kill_stale(dir)?;
    let Some(cluster) = cluster else { return Ok(()) };
    if !cluster.simulated() {
        for host in cluster.nodes() {
            let config = node::runtime_config(
                &host.name,
                &dir.host(&host.name).join("data"),
                &dir.run_dir(),
                &format!("{}/{}", dir.cgroup(), host.name),
            );
            if let Some(engine) = engines::of(dir, cluster, host) {
                engine
                    .remove()
                    .await
                    .with_context(|| format!("cleaning up the engine of {}", host.name))?;
            }
            // Also kills the containers of an engine, by their cgroup.
            let cleaned = runtime::oci::cleanup(config).await;
            cleaned.with_context(|| format!("cleaning up the containers of {}", host.name))?;
            // Other mounts in the host's directory are disks of the user.
            unmount(&dir.host(&host.name).join("data/agent/pods"))?;
            let kubelet = dir.host(&host.name).join("kubelet");
            unmount(&kubelet)?;
            if mounts::at(&kubelet)?.is_some() {
                mounts::unmount(&kubelet).context("unmounting the directory of CSI drivers")?;
            }
        }
        detach_loop_devices(dir.path())?;
    }
    if let Some(hosts) = hosts {
        hosts.remove().await?;
        remove_empty_cgroups(&dir.cgroup());
        let _ = mounts::remove_tree(&dir.run_dir());
    }
    let _ = std::fs::remove_file(dir.file("state.json"));
    Ok(())
}

/// Unmounts everything below a directory, such as volumes of Pods.
pub(crate) fn unmount(dir: &Path) -> Result<()> {
    mounts::unmount_below(dir).with_context(|| format!("unmounting volumes in {}", dir.display()))
}

/// Detaches loop devices whose files are below a directory: block volumes of Pods.
pub(crate) fn detach_loop_devices(dir: &Path) -> Result<()> {
    for device in std::fs::read_dir("/sys/block").into_iter().flatten().flatten() {
        let Ok(file) = std::fs::read_to_string(device.path().join("loop/backing_file")) else {
            continue;
        };
        if Path::new(file.trim_end()).starts_with(dir) {
            let device = Path::new("/dev").join(device.file_name());
            let done = std::process::Command::new("losetup").arg("--detach").arg(&device).status();
            let done = done.context("running losetup")?;
            anyhow::ensure!(done.success(), "detaching {}", device.display());
        }
    }
    Ok(())
}

/// Removes the cluster's empty cgroups in every hierarchy.
pub(crate) fn remove_empty_cgroups(cgroup: &str) {
    let Ok(hierarchies) = std::fs::read_dir("/sys/fs/cgroup") else { return };
    let name = cgroup.trim_start_matches('/');
    for hierarchy in hierarchies.flatten() {
        let path = hierarchy.path().join(name);
        if let Ok(children) = std::fs::read_dir(&path) {
            for child in children.flatten() {
                let _ = std::fs::remove_dir(child.path());
            }
        }
        let _ = std::fs::remove_dir(path);
    }
    let _ = std::fs::remove_dir(format!("/sys/fs/cgroup/{name}"));
}
