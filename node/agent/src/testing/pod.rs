//! A Pod with the runtime's and the worker's state, as the input of [`crate::pod::plan`] and
//! [`crate::pod::status`].

use crate::pod::plan::View;
use crate::pod::runtime_pod::RuntimePod;
use crate::pod::worker_state::{Termination, TerminationCause, WorkerState};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use runtime::{Container, ContainerConfig, ContainerState, Exit, Sandbox, SandboxConfig};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

/// Wall-clock time of the fixture, in seconds since 1970.
pub(crate) const TIMESTAMP: i64 = 1000;

pub(crate) struct PodFixture {
    pub(crate) pod: Pod,
    pub(crate) runtime_pod: RuntimePod,
    pub(crate) state: WorkerState,
    pub(crate) now: Instant,
}

impl PodFixture {
    /// A Pod with this spec, and nothing in the runtime.
    pub(crate) fn new(spec: Value) -> Self {
        let metadata = json!({"name": "p", "namespace": "n", "uid": "u", "generation": 2});
        Self {
            pod: serde_json::from_value(json!({"metadata": metadata, "spec": spec})).unwrap(),
            runtime_pod: RuntimePod::default(),
            state: WorkerState { started_at: timestamp(), ..WorkerState::default() },
            now: Instant::now(),
        }
    }

    /// Adds a sandbox `s` that is ready, and an address.
    pub(crate) fn with_sandbox(mut self) -> Self {
        let config = SandboxConfig { uid: "u".into(), ..SandboxConfig::default() };
        let sandbox = Sandbox {
            id: "s".into(),
            config,
            netns: None,
            ips: Vec::new(),
            ready: true,
            created_at: 1,
        };
        self.runtime_pod.sandbox = Some(sandbox);
        self.state.ips = vec!["10.244.1.2".parse().unwrap()];
        self
    }

    /// Adds a container to the sandbox. Its id is `name-attempt`.
    pub(crate) fn with(mut self, name: &str, attempt: u32, state: ContainerState) -> Self {
        let id = format!("{name}-{attempt}");
        if matches!(state, ContainerState::Exited(_)) {
            self.state.exited_at.insert(id.clone(), self.now);
        }
        self.runtime_pod.containers.push(Container {
            id,
            sandbox: "s".into(),
            config: ContainerConfig { name: name.into(), attempt, ..ContainerConfig::default() },
            image: "i:latest".into(),
            image_id: "sha256:1".into(),
            state,
            pid: None,
            created_at: 1,
            started_at: 1,
            user: (0, 0, Vec::new()),
        });
        self
    }

    /// Terminates the Pod with this much time left.
    pub(crate) fn terminating(mut self, cause: TerminationCause, grace: Duration) -> Self {
        self.state.termination = Some(Termination { cause, deadline: self.now + grace });
        self
    }

    pub(crate) fn view(&self) -> View<'_> {
        View {
            pod: &self.pod,
            runtime_pod: &self.runtime_pod,
            state: &self.state,
            now: self.now,
            timestamp: timestamp(),
        }
    }
}

fn timestamp() -> Timestamp {
    Timestamp::from_second(TIMESTAMP).unwrap()
}

/// State of a container that has just exited.
pub(crate) fn exited(code: i32) -> ContainerState {
    ContainerState::Exited(Exit {
        code,
        oom_killed: code == 137,
        finished_at: TIMESTAMP * 1_000_000_000,
        ..Exit::default()
    })
}

/// Spec with one container `a`.
pub(crate) fn one_container(restart_policy: &str) -> Value {
    json!({"restartPolicy": restart_policy, "containers": [{"name": "a", "image": "i"}]})
}
