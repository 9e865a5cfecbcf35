//! The node's sandboxes and containers with their last known states.
//!
//! A state changes only when the engine says so about that id; a failed call changes nothing. containerd 1.6 has no
//! stream of events, so the engine is polled, as by the kubelet's PLEG.

use super::connection::{Connection, STATUS_TIMEOUT, document, pid, present};
use crate::engine::records::Records;
use crate::{Config, Container, ContainerState, Error, Event, Exit, Result, Sandbox};
use cri::pb;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, RwLock, broadcast};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// First interval after the start of a container: many init containers exit at once.
const SHORTEST_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Directory of the driver's files.
pub(super) fn directory(config: &Config) -> PathBuf {
    config.data_dir.join("cri")
}

fn endpoints(config: &Config) -> Result<Records<PathBuf>> {
    Records::open(&directory(config).join("endpoint"))
}

/// Socket of the engine that has run the last sandbox.
pub(super) fn last_socket(config: &Config) -> Option<PathBuf> {
    endpoints(config).ok()?.get("last")
}

pub(super) struct Inventory {
    pub(super) engine: Arc<Connection>,
    pub(super) config: Config,
    pub(super) sandboxes: Records<Sandbox>,
    pub(super) containers: Records<Container>,
    /// Shared from a call that creates something until its record is written.
    pub(super) creation: RwLock<()>,
    pub(super) events: broadcast::Sender<Event>,
    started: Notify,
}

impl Inventory {
    pub(super) fn open(engine: Arc<Connection>, config: Config) -> Result<Self> {
        let dir = directory(&config);
        Ok(Self {
            engine,
            config,
            sandboxes: Records::open(&dir.join("sandboxes"))?,
            containers: Records::open(&dir.join("containers"))?,
            creation: RwLock::default(),
            events: broadcast::Sender::new(crate::EVENT_CHANNEL_CAPACITY),
            started: Notify::new(),
        })
    }

    /// Stores the value of [`last_socket`].
    pub(super) fn save_socket(&self) -> Result<()> {
        if last_socket(&self.config).as_ref() == Some(&self.engine.socket) {
            return Ok(());
        }
        endpoints(&self.config)?.put("last", self.engine.socket.clone())
    }

    /// Labels of everything that this node creates. A second agent with the same host name has another directory.
    pub(super) fn owner(&self) -> BTreeMap<String, String> {
        let dir = self.config.data_dir.to_string_lossy().into_owned();
        [
            ("trireme.dev/node".into(), self.config.node.clone()),
            ("trireme.dev/data-dir".into(), dir),
        ]
        .into()
    }

    pub(super) fn sandbox(&self, id: &str) -> Result<Sandbox> {
        self.sandboxes.get(id).ok_or_else(|| Error::NotFound(format!("sandbox {id}")))
    }

    pub(super) fn container(&self, id: &str) -> Result<Container> {
        self.containers.get(id).ok_or_else(|| Error::NotFound(format!("container {id}")))
    }

    /// The engine's states of the node's sandboxes, by id.
    pub(super) async fn sandbox_states(&self) -> Result<BTreeMap<String, pb::PodSandboxState>> {
        let filter = Some(pb::PodSandboxFilter { label_selector: self.owner() });
        let (engine, request) = (&self.engine, pb::ListPodSandboxRequest { filter });
        let listed = engine.call(engine.client.runtime().list_pod_sandbox(request)).await?;
        Ok(listed.items.iter().map(|one| (one.id.clone(), one.state())).collect())
    }

    async fn container_states(&self) -> Result<BTreeMap<String, pb::ContainerState>> {
        let filter = Some(pb::ContainerFilter { label_selector: self.owner() });
        let (engine, request) = (&self.engine, pb::ListContainersRequest { filter });
        let listed = engine.call(engine.client.runtime().list_containers(request)).await?;
        Ok(listed.containers.iter().map(|one| (one.id.clone(), one.state())).collect())
    }

    async fn is_ready(&self, id: &str, listed: Option<&pb::PodSandboxState>) -> Result<bool> {
        if listed == Some(&pb::PodSandboxState::Ready) {
            return Ok(true);
        }
        // The list may be older than the sandbox.
        let (engine, request) =
            (&self.engine, pb::InspectRequest { id: id.into(), verbose: false });
        let found =
            present(engine.call(engine.client.runtime().pod_sandbox_status(request)).await)?;
        Ok(found
            .and_then(|found| found.status)
            .is_some_and(|one| one.state() == pb::PodSandboxState::Ready))
    }

    /// Lists the sandboxes with their current states. Writes no record.
    pub(super) async fn list_sandboxes(&self) -> Result<Vec<Sandbox>> {
        let (states, mut all) = (self.sandbox_states().await?, self.sandboxes.all());
        for sandbox in &mut all {
            sandbox.ready =
                sandbox.ready && self.is_ready(&sandbox.id, states.get(&sandbox.id)).await?;
        }
        Ok(all)
    }

    /// Lists the containers with their current states. Writes no record.
    pub(super) async fn list_containers(&self) -> Result<Vec<Container>> {
        let (states, mut all) = (self.container_states().await?, self.containers.all());
        for container in &mut all {
            if is_outdated(container, &states) {
                self.observe(container).await?;
            }
        }
        Ok(all)
    }

    /// Sets the fields of a container that the engine knows.
    async fn observe(&self, container: &mut Container) -> Result<()> {
        // Process and user don't change after the start.
        let verbose = container.state == ContainerState::Created;
        let request = pb::InspectRequest { id: container.id.clone(), verbose };
        let mut client = self.engine.client.runtime();
        let response =
            self.engine.call_within(STATUS_TIMEOUT, client.container_status(request)).await;
        let Some(response) = present(response)? else {
            (container.state, container.pid) = (ContainerState::Unknown, None);
            return Ok(());
        };
        let (info, status) =
            (document(&response.info, "info"), response.status.unwrap_or_default());
        if let Some(user) = user(&info["runtimeSpec"]["process"]["user"]) {
            container.user = user;
        }
        container.started_at = status.started_at.max(0);
        (container.state, container.pid) = match status.state() {
            pb::ContainerState::Running => (ContainerState::Running, container.pid.or(pid(&info))),
            pb::ContainerState::Exited => (ContainerState::Exited(exit(status)), None),
            pb::ContainerState::Created | pb::ContainerState::Unknown => return Ok(()),
        };
        Ok(())
    }

    /// Asks the engine for the state of a container, unless it has ended.
    pub(super) async fn refresh(&self, id: &str) -> Result<Container> {
        let mut seen = self.container(id)?;
        let before = seen.state.clone();
        if !has_ended(&seen) {
            self.observe(&mut seen).await?;
        }
        if seen.state != before {
            self.record(&seen);
        }
        self.container(id)
    }

    /// Stores and announces a new state, unless a concurrent call has seen it or a later one.
    pub(super) fn record(&self, seen: &Container) {
        let written = self.containers.update(&seen.id, |known| {
            if has_ended(known) || known.state == seen.state {
                return;
            }
            let (id, sandbox) = (seen.id.clone(), seen.sandbox.clone());
            // Sending fails without subscribers.
            if known.state == ContainerState::Created && seen.started_at > 0 {
                let _ =
                    self.events.send(Event::Started { id: id.clone(), sandbox: sandbox.clone() });
                self.started.notify_one();
            }
            if has_ended(seen) {
                let exit = if let ContainerState::Exited(exit) = &seen.state {
                    exit.clone()
                } else {
                    killed()
                };
                let _ = self.events.send(Event::Exited { id, sandbox, exit });
            }
            (known.state, known.user) = (seen.state.clone(), seen.user.clone());
            (known.pid, known.started_at) = (seen.pid, seen.started_at);
        });
        log_unwritten(written);
    }

    /// Kills the containers of a sandbox and disconnects it.
    pub(super) async fn stop_sandbox(&self, id: &str) -> Result<()> {
        let (engine, request) = (&self.engine, pb::Id { id: id.into() });
        present(engine.call(engine.client.runtime().stop_pod_sandbox(request)).await)?;
        log_unwritten(self.sandboxes.update(id, |sandbox| sandbox.ready = false));
        Ok(())
    }

    /// Stops a sandbox and deletes it from the engine, with its containers.
    pub(super) async fn delete_sandbox(&self, id: &str) -> Result<()> {
        self.stop_sandbox(id).await?;
        let (engine, request) = (&self.engine, pb::Id { id: id.into() });
        present(engine.call(engine.client.runtime().remove_pod_sandbox(request)).await).map(drop)
    }

    pub(super) async fn delete_container(&self, id: &str) -> Result<()> {
        let (engine, request) = (&self.engine, pb::Id { id: id.into() });
        present(engine.call(engine.client.runtime().remove_container(request)).await).map(drop)
    }

    /// Follows the engine until the future is dropped.
    pub(super) async fn follow(&self) {
        let mut failures = stdx::FailureLog::new("listing of the engine's containers");
        let mut interval = POLL_INTERVAL;
        loop {
            failures.record(&self.poll_sandboxes().await.and(self.poll_containers().await));
            if tokio::time::timeout(interval, self.started.notified()).await.is_ok() {
                interval = SHORTEST_POLL_INTERVAL;
                tokio::time::sleep(interval).await;
            }
            interval = (interval * 2).min(POLL_INTERVAL);
        }
    }

    async fn poll_sandboxes(&self) -> Result<()> {
        let (states, mut result) = (self.sandbox_states().await?, Ok(()));
        for id in self.sandboxes.select(|one| one.ready.then(|| one.id.clone())) {
            // The pause process has died. The exits of the containers tell the agent.
            if !self.is_ready(&id, states.get(&id)).await? {
                result = result.and(self.stop_sandbox(&id).await);
            }
        }
        for id in self.unrecorded(states.into_keys(), |id| self.sandboxes.exists(id)) {
            result = result.and(self.delete_sandbox(&id).await);
        }
        result
    }

    async fn poll_containers(&self) -> Result<()> {
        let (states, mut result) = (self.container_states().await?, Ok(()));
        let outdated =
            self.containers.select(|one| is_outdated(one, &states).then(|| one.id.clone()));
        for id in outdated {
            // It may still run, so it is killed before it is replaced, as in the kubelet's `computePodActions`.
            if states.get(&id) == Some(&pb::ContainerState::Unknown) {
                let request = pb::StopContainerRequest { container_id: id.clone(), timeout: 0 };
                let stopped =
                    self.engine.call(self.engine.client.runtime().stop_container(request)).await;
                result = result.and(stopped.map(drop));
            }
            result = result.and(present(self.refresh(&id).await).map(drop));
        }
        for id in self.unrecorded(states.into_keys(), |id| self.containers.exists(id)) {
            result = result.and(self.delete_container(&id).await);
        }
        result
    }

    /// Ids of things that the node has created without getting the response. They hold names that the retry needs.
    fn unrecorded(
        &self,
        listed: impl Iterator<Item = String>,
        has: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        let Ok(_no_creation) = self.creation.try_write() else { return Vec::new() };
        listed.filter(|id| !has(id)).collect()
    }
}

/// A full disk must not keep Pods from stopping. After a restart, the engine has the state.
fn log_unwritten(written: Result<()>) {
    if let Err(error) = written {
        tracing::warn!(error = stdx::chain(&error), "state of a pod not saved");
    }
}

pub(super) fn has_ended(container: &Container) -> bool {
    matches!(container.state, ContainerState::Exited(_) | ContainerState::Unknown)
}

fn is_outdated(container: &Container, states: &BTreeMap<String, pb::ContainerState>) -> bool {
    let known = match container.state {
        ContainerState::Created => pb::ContainerState::Created,
        ContainerState::Running => pb::ContainerState::Running,
        ContainerState::Exited(_) | ContainerState::Unknown => return false,
    };
    states.get(&container.id) != Some(&known)
}

/// The exit of a container for which the engine has none.
pub(super) fn killed() -> Exit {
    Exit {
        code: 128 + nix::libc::SIGKILL,
        finished_at: crate::shim::now_nanos(),
        ..Exit::default()
    }
}

fn exit(status: pb::ContainerStatus) -> Exit {
    Exit {
        code: status.exit_code,
        oom_killed: status.reason == "OOMKilled",
        finished_at: status.finished_at,
        message: if status.started_at > 0 { String::new() } else { status.message },
        ..Exit::default()
    }
}

/// Parses `process.user` of an OCI spec.
fn user(user: &serde_json::Value) -> Option<(u32, u32, Vec<u32>)> {
    let id = |value: &serde_json::Value| u32::try_from(value.as_u64()?).ok();
    let groups = user["additionalGids"].as_array().into_iter().flatten().filter_map(id);
    Some((id(&user["uid"])?, id(&user["gid"])?, groups.collect()))
}
