//! Differences of gVisor's `runsc`, which gives each container a kernel of its own.
//!
//! The containers use the sockets of the pod's network namespace (`--network=host`), so that they reach each other and
//! port forwarding reaches them. They share no other namespace.

use crate::{ContainerConfig, Error, NamespaceMode, Result, SandboxConfig};
use serde_json::{Value, json};

fn unsupported(field: &str) -> Result<()> {
    Err(Error::Unsupported(format!("{field} is not supported with runsc")))
}

/// Refuses settings that runsc would ignore.
pub(super) fn check(sandbox: &SandboxConfig) -> Result<()> {
    let fields = [
        ("shareProcessNamespace", sandbox.share_processes),
        ("hostPID", sandbox.pid == NamespaceMode::Node),
        ("hostIPC", sandbox.ipc == NamespaceMode::Node),
    ];
    fields.iter().filter(|(_, is_set)| *is_set).try_for_each(|(field, _)| unsupported(field))
}

/// Adapts a finished spec.
pub(super) fn apply(
    spec: &mut Value,
    sandbox: &SandboxConfig,
    config: &ContainerConfig,
) -> Result<()> {
    if config.pid_target.is_some() {
        return unsupported("targetContainerName");
    }
    // On cgroup version 1, this limit would keep the driver from raising that of memory.
    if let Some(Value::Object(memory)) = spec.pointer_mut("/linux/resources/memory")
        && std::path::Path::new("/sys/fs/cgroup/memory").exists()
    {
        memory.remove("swap");
        memory.insert("swappiness".into(), json!(0));
    }
    spec["hostname"] = match sandbox.hostname.as_str() {
        "" => json!(nix::unistd::gethostname().unwrap_or_default().to_string_lossy()),
        name => json!(name),
    };
    Ok(())
}
