//! Sandboxes and containers that the runtime has for one Pod.

use runtime::{Container, ContainerState, Runtime, Sandbox};
use std::time::Duration;

/// Grace period for sandboxes without a label for it.
const DEFAULT_GRACE_SECONDS: u64 = 30;

/// Exit code that is reported for a container whose own one is unknown.
pub(crate) const UNKNOWN_EXIT_CODE: i32 = 137;

#[derive(Clone, Debug, Default)]
pub(crate) struct RuntimePod {
    /// The newest sandbox.
    pub(crate) sandbox: Option<Sandbox>,
    pub(crate) old_sandboxes: Vec<Sandbox>,
    /// Containers of all sandboxes, oldest first.
    pub(crate) containers: Vec<Container>,
    /// The current round; see [`super::restart_all`].
    pub(crate) round: u32,
}

impl RuntimePod {
    /// Sorts the sandboxes and containers that the runtime has listed for one Pod.
    pub(crate) fn new(mut sandboxes: Vec<Sandbox>, mut containers: Vec<Container>) -> Self {
        sandboxes.sort_by_key(|sandbox| (sandbox.config.attempt, sandbox.created_at));
        containers.sort_by_key(|container| (container.config.attempt, container.created_at));
        let round = containers.iter().map(round).max().unwrap_or(0);
        Self { sandbox: sandboxes.pop(), round, old_sandboxes: sandboxes, containers }
    }

    /// The newest sandbox and those before it.
    pub(crate) fn sandboxes(&self) -> impl Iterator<Item = &Sandbox> {
        self.sandbox.iter().chain(&self.old_sandboxes)
    }

    /// Whether the newest sandbox is ready for containers.
    pub(crate) fn is_sandbox_ready(&self) -> bool {
        self.sandbox.as_ref().is_some_and(|sandbox| sandbox.ready)
    }

    /// Instances of a container, newest first.
    pub(crate) fn instances<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Container> {
        self.containers.iter().rev().filter(move |container| container.config.name == name)
    }

    /// The newest instance of a container.
    pub(crate) fn latest(&self, name: &str) -> Option<&Container> {
        self.containers.iter().rev().find(|container| container.config.name == name)
    }

    /// The newest instance of a container, if it is in the newest sandbox and of the current round.
    pub(crate) fn current(&self, name: &str) -> Option<&Container> {
        let sandbox = self.sandbox.as_ref()?;
        self.latest(name)
            .filter(|container| container.sandbox == sandbox.id && !self.is_outdated(container))
    }

    /// Whether a container is of an earlier round.
    pub(crate) fn is_outdated(&self, container: &Container) -> bool {
        round(container) < self.round
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &Container> {
        self.containers.iter().filter(|container| is_running(container))
    }

    /// Stops the containers of a Pod whose spec is unknown, with the grace period of its sandbox.
    pub(crate) async fn stop_containers(&self, runtime: &dyn Runtime) -> runtime::Result<()> {
        let grace =
            self.sandboxes().find_map(|one| one.config.labels.get(crate::labels::POD_GRACE));
        let grace = grace.and_then(|text| text.parse().ok()).unwrap_or(DEFAULT_GRACE_SECONDS);
        let stops = self
            .running()
            .map(|one| runtime.stop_container(&one.id, None, Duration::from_secs(grace)));
        for stopped in futures::future::join_all(stops).await {
            stopped?;
        }
        Ok(())
    }

    /// Updates the state of all containers that have not exited. Containers that the runtime does
    /// not know are removed.
    pub(crate) async fn refresh(&mut self, runtime: &dyn Runtime) {
        let mut refreshed = Vec::with_capacity(self.containers.len());
        for container in self.containers.drain(..) {
            if exit_code(&container).is_some() {
                refreshed.push(container);
                continue;
            }
            match runtime.inspect_container(&container.id).await {
                Ok(found) => refreshed.push(found),
                Err(error) if error.is_not_found() => {}
                Err(error) => {
                    let (name, error) = (&container.config.name, stdx::chain(&error));
                    tracing::warn!(container = name, error, "container not inspected");
                    refreshed.push(container);
                }
            }
        }
        self.containers = refreshed;
        if let Some(sandbox) = &mut self.sandbox {
            sandbox.ready &= !runtime.has_sandbox_ended(&sandbox.id);
        }
    }
}

fn round(container: &Container) -> u32 {
    container
        .config
        .labels
        .get(crate::labels::ROUND)
        .and_then(|text| text.parse().ok())
        .unwrap_or(0)
}

pub(crate) fn is_running(container: &Container) -> bool {
    container.state == ContainerState::Running
}

/// Exit code of a container; `None` before it has exited.
pub(crate) fn exit_code(container: &Container) -> Option<i32> {
    match &container.state {
        ContainerState::Exited(exit) => Some(exit.code),
        ContainerState::Unknown => Some(UNKNOWN_EXIT_CODE),
        ContainerState::Created | ContainerState::Running => None,
    }
}

/// Whether a container was stopped because the node could not renew its Lease.
pub(crate) fn was_fenced(container: &Container) -> bool {
    matches!(&container.state, ContainerState::Exited(exit) if exit.lease_lost)
}
