//! An agent with the simulated runtime and an in-memory API server, in virtual time.

mod admission;
mod engine;
mod logs;
mod node;
mod node_shutdown;
mod pods;
mod resize;
mod restarts;
mod self_fencing;
mod storage;
mod without_masters;

use crate::testing::Dir;
use crate::testing::api::Api;
use crate::{Config, Links, run};
use runtime::simulated::Simulated;
use serde_json::{Value, json};
use std::sync::Arc;
use stdx::Shutdown;
use tokio::task::JoinHandle;

/// A node `n1` and its API server.
struct Node {
    api: Api,
    runtime: Simulated,
    config: Config,
    shutdown: Shutdown,
    agent: Option<JoinHandle<crate::Result<()>>>,
    _dir: Dir,
}

impl Node {
    /// Starts an agent on a node with a pod CIDR.
    fn start(name: &str) -> Self {
        Self::start_with(name, |_| {})
    }

    /// Starts an agent with changed settings.
    fn start_with(name: &str, change: impl FnOnce(&mut Config)) -> Self {
        let dir = Dir::new(name);
        let api = Api::new();
        api.put("nodes", json!({"metadata": {"name": "n1"}, "spec": {"podCIDR": "10.244.1.0/24"}}));
        let mut config = Config::new("n1", "10.0.0.1".parse().unwrap(), dir.path());
        config.create_files = false;
        // The machine's disk may be nearly full.
        config.resources.eviction.hard = Some([].into());
        change(&mut config);
        let runtime = Simulated::new(runtime::Config::new("n1", dir.path()));
        let shutdown = Shutdown::new();
        let mut node = Self { api, runtime, config, shutdown, agent: None, _dir: dir };
        node.start_agent();
        node
    }

    fn start_agent(&mut self) {
        self.shutdown = Shutdown::new();
        let (client, runtime) = (self.api.client(), Arc::new(self.runtime.clone()));
        let agent =
            run(self.config.clone(), client, Links::default(), runtime, self.shutdown.clone());
        self.agent = Some(tokio::spawn(agent));
    }

    /// Stops the agent; its Pods keep running.
    async fn stop_agent(&mut self) {
        self.shutdown.trigger();
        self.agent.take().unwrap().await.unwrap().unwrap();
    }

    /// Creates a Pod that is bound to the node.
    fn create_pod(&self, name: &str, mut spec: Value) {
        spec["nodeName"] = "n1".into();
        let meta = json!({"name": name, "namespace": "default", "generation": 1});
        self.api
            .put("pods", json!({"metadata": meta, "spec": spec, "status": {"phase": "Pending"}}));
    }

    /// Waits until a condition on a Pod's status returns a value.
    async fn until<T>(&self, pod: &str, condition: impl Fn(&Value) -> Option<T>) -> T {
        self.api
            .until(|api| api.get("pods", "default", pod).and_then(|pod| condition(&pod["status"])))
            .await
    }

    /// Waits until a condition holds for the running containers; returns them.
    async fn until_running(
        &self,
        condition: impl Fn(&[runtime::Container]) -> bool,
    ) -> Vec<runtime::Container> {
        let running = || async {
            let mut all = runtime::Containers::list_containers(&self.runtime).await.unwrap();
            all.retain(crate::pod::runtime_pod::is_running);
            all
        };
        stdx::wait::until("the containers run", || async { condition(&running().await) }).await;
        running().await
    }

    async fn until_phase(&self, pod: &str, phase: &str) -> Value {
        self.until(pod, |status| (status["phase"] == phase).then(|| status.clone())).await
    }

    async fn until_ready(&self, pod: &str) -> Value {
        self.until(pod, |status| is_true(status, "Ready").then(|| status.clone())).await
    }

    async fn until_deleted(&self, pod: &str) {
        self.api.until(|api| api.get("pods", "default", pod).is_none().then_some(())).await;
    }

    /// Waits for an event about a Pod; returns its message.
    async fn until_event(&self, pod: &str, reason: &str) -> String {
        let message = |api: &Api| {
            let events = api.list("events");
            let event = events.iter().find(|event| {
                event["involvedObject"]["name"] == pod && event["reason"] == reason
            })?;
            event["message"].as_str().map(str::to_owned)
        };
        self.api.until(message).await
    }
}

/// Spec with one container that runs until it is stopped.
fn long_running() -> Value {
    json!({"containers": [{"name": "a", "image": "web"}]})
}

/// Spec with one container that exits with a code after a moment.
fn exiting(restart_policy: &str, code: i32) -> Value {
    let env = json!([
        {"name": "TRIREME_RUN_FOR", "value": "20ms"},
        {"name": "TRIREME_EXIT_CODE", "value": code.to_string()},
    ]);
    let container = json!({"name": "a", "image": "web", "env": env});
    json!({"restartPolicy": restart_policy, "containers": [container]})
}

fn is_true(status: &Value, condition: &str) -> bool {
    let mut all = status["conditions"].as_array().into_iter().flatten();
    all.any(|one| one["type"] == condition && one["status"] == "True")
}
