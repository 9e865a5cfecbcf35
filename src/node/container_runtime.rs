//! The choice of a node's container runtime: its flags, and their record in the node's root directory, by which `image`,
//! `doctor` and `uninstall` find the engine.

use anyhow::{Context, Result, bail};
use runtime::{ContainerState, Runtime};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Name of the record in the root directory.
const RECORD: &str = "runtime.json";

/// Flags of `node`, `init` and `join` that select the container runtime.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, clap::Args)]
pub(crate) struct RuntimeFlags {
    /// Container runtime: oci (runc or another OCI runtime), cri (such as containerd), docker, or simulated for Pods
    /// without containers.
    #[arg(long, visible_alias = "container-runtime", default_value = "oci", value_name = "NAME", value_parser = driver)]
    pub runtime: String,
    /// Socket of the engine, as unix:///PATH [default: /run/containerd/containerd.sock for cri, /var/run/docker.sock
    /// for docker].
    #[arg(long = "container-runtime-endpoint", value_name = "URL", value_parser = socket)]
    pub endpoint: Option<PathBuf>,
}

impl Default for RuntimeFlags {
    fn default() -> Self {
        Self { runtime: "oci".into(), endpoint: None }
    }
}

/// Checks the name of a driver.
pub(crate) fn driver(name: &str) -> Result<String> {
    let names: Vec<_> = runtime::DRIVERS.iter().map(|row| row.name).collect();
    if !names.contains(&name) {
        bail!("unknown runtime {name:?}: use one of {}", names.join(", "));
    }
    Ok(name.to_owned())
}

/// Whether a driver runs its containers by a daemon.
pub(crate) fn has_engine(driver: &str) -> bool {
    matches!(driver, "cri" | "docker")
}

fn socket(endpoint: &str) -> Result<PathBuf> {
    let path = Path::new(endpoint.strip_prefix("unix://").unwrap_or(endpoint));
    if !path.is_absolute() {
        bail!(
            "must be a Unix socket with an absolute path, such as unix:///run/containerd/containerd.sock"
        );
    }
    Ok(path.to_owned())
}

impl RuntimeFlags {
    /// The flags with which the node of a root directory was started last.
    pub(crate) fn recorded(root: &Path) -> Result<Self> {
        let path = root.join(RECORD);
        let reading = || format!("reading {}", path.display());
        match stdx::file::read_text(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Self::default()),
            text => serde_json::from_str(&text.with_context(reading)?).with_context(reading),
        }
    }

    /// Records the flags. Refuses to leave a runtime that still runs containers: each Pod would run twice.
    pub(super) async fn record(&self, root: &Path, config: runtime::Config) -> Result<()> {
        self.check()?;
        let earlier = Self::recorded(root)?;
        if earlier == *self {
            return Ok(());
        }
        if earlier.runtime != self.runtime && earlier.runs_containers(config).await {
            bail!(
                "containers of this node still run on runtime {}: to change to {}, drain the node and reboot it",
                earlier.runtime,
                self.runtime
            );
        }
        let path = root.join(RECORD);
        stdx::file::replace(&path, &serde_json::to_vec(self)?, 0o600)
            .with_context(|| format!("writing {}", path.display()))
    }

    async fn runs_containers(&self, config: runtime::Config) -> bool {
        let Ok(Some(runtime)) = self.open_if_used(config) else { return false };
        let containers = runtime.list_containers().await.unwrap_or_default();
        for container in containers.iter().filter(|one| one.state == ContainerState::Running) {
            // Records outlive a reboot.
            let sandboxes = runtime.list_pod_sandboxes().await.unwrap_or_default();
            if sandboxes.iter().any(|sandbox| sandbox.id == container.sandbox && sandbox.ready) {
                return true;
            }
        }
        false
    }

    pub(crate) fn has_engine(&self) -> bool {
        has_engine(&self.runtime)
    }

    /// Rejects an endpoint that would have no effect.
    pub(crate) fn check(&self) -> Result<()> {
        if self.endpoint.is_some() && !self.has_engine() {
            bail!("--container-runtime-endpoint needs --runtime cri or --runtime docker");
        }
        Ok(())
    }

    pub(crate) fn open(&self, config: runtime::Config) -> Result<Arc<dyn Runtime>> {
        Ok(runtime::open(
            &self.runtime,
            runtime::Config { endpoint: self.endpoint.clone(), ..config },
        )?)
    }

    /// Opens the driver unless it can't have containers.
    pub(crate) fn open_if_used(&self, config: runtime::Config) -> Result<Option<Arc<dyn Runtime>>> {
        let is_used = self.has_engine() || config.data_dir.join("containers").exists();
        is_used.then(|| self.open(config)).transpose()
    }

    /// Keys of the node's config file. The defaults have none, so that earlier releases can read the file.
    pub(crate) fn config_file(&self) -> Map<String, Value> {
        let mut keys = Map::new();
        if *self != Self::default() {
            keys.insert("runtime".into(), json!(self.runtime));
        }
        if let Some(socket) = &self.endpoint {
            keys.insert(
                "container-runtime-endpoint".into(),
                json!(format!("unix://{}", socket.display())),
            );
        }
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_unix_socket_of_an_engine() {
        assert_eq!(socket("unix:///a/b.sock").unwrap(), socket("/a/b.sock").unwrap());
        for invalid in ["tcp://127.0.0.1:2375", "unix://b.sock", ""] {
            assert!(socket(invalid).is_err(), "{invalid}");
        }
        let flags = RuntimeFlags { endpoint: Some("/a".into()), ..RuntimeFlags::default() };
        assert!(flags.check().unwrap_err().to_string().contains("needs --runtime cri"));
    }

    #[tokio::test]
    async fn the_choice_is_kept_in_the_root_directory_and_the_config_file() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        assert_eq!(RuntimeFlags::recorded(root).unwrap().config_file(), Map::new());
        let flags = RuntimeFlags { runtime: "docker".into(), endpoint: Some(root.join("sock")) };
        flags.record(root, runtime::Config::new("n", root)).await.unwrap();
        let endpoint = format!("unix://{}/sock", root.display());
        assert_eq!(
            Value::from(RuntimeFlags::recorded(root).unwrap().config_file()),
            json!({"runtime": "docker", "container-runtime-endpoint": endpoint})
        );
    }
}
