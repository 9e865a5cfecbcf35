//! Mounts in the OCI spec.

use crate::{ContainerConfig, Mount, NamespaceMode, Sandbox};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Mounts: kernel file systems, then those of the pod, sorted by depth.
pub(super) fn all(config: &ContainerConfig, sandbox: &Sandbox, namespaces: &Path) -> Vec<Value> {
    let access = if config.security.privileged { "rw" } else { "ro" };
    let plain = |target: &str, kind: &str, options: &[&str]| json!({"destination": target, "type": kind, "source": kind, "options": options});
    let mut mounts = vec![
        plain("/proc", "proc", &["nosuid", "noexec", "nodev"]),
        plain("/dev", "tmpfs", &["nosuid", "strictatime", "mode=755", "size=65536k"]),
        plain(
            "/dev/pts",
            "devpts",
            &["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"],
        ),
        plain("/dev/mqueue", "mqueue", &["nosuid", "noexec", "nodev"]),
        plain("/sys", "sysfs", &["nosuid", "noexec", "nodev", access]),
        plain("/sys/fs/cgroup", "cgroup", &["nosuid", "noexec", "nodev", "relatime", access]),
    ];
    let shm = match sandbox.config.ipc {
        NamespaceMode::Pod => namespaces.join("shm"),
        NamespaceMode::Node => PathBuf::from("/dev/shm"),
    };
    mounts.push(json!({
        "destination": "/dev/shm", "type": "bind", "source": shm,
        "options": ["rbind", "nosuid", "nodev", "noexec", "rw"],
    }));
    let mut wanted: Vec<&Mount> = config.mounts.iter().collect();
    wanted.sort_by_key(|mount| mount.target.components().count());
    for mount in wanted {
        // A mount of the pod replaces the default mount at the same path.
        mounts.retain(|other| other["destination"] != json!(mount.target));
        mounts.push(mount_object(mount));
    }
    mounts
}

/// A mount of the pod in the OCI format.
fn mount_object(mount: &Mount) -> Value {
    let access = if mount.read_only { "ro" } else { "rw" };
    let mut options: Vec<&str> = mount.options.iter().map(String::as_str).collect();
    options.push(access);
    match &mount.source {
        None => json!({
            "destination": mount.target, "type": "tmpfs", "source": "tmpfs", "options": options,
        }),
        Some(source) => {
            options.push("rbind");
            options.push(match mount.propagation.as_str() {
                "HostToContainer" => "rslave",
                "Bidirectional" => "rshared",
                _ => "rprivate",
            });
            json!({
                "destination": mount.target, "type": "bind", "source": source, "options": options,
            })
        }
    }
}
