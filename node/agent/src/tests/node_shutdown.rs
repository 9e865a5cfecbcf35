//! Graceful node shutdown with a mock of logind; `tests/clients/vm.py` has the real one.

use super::*;
use crate::GracefulShutdown;
use crate::node_shutdown::inhibitor::{Inhibitor, Lock};
use std::time::Duration;
use tokio::sync::{Mutex, watch};

#[derive(Debug, Default)]
struct Machine {
    is_shutting_down: watch::Sender<bool>,
    lock: Arc<Mutex<()>>,
}

#[async_trait::async_trait]
impl Inhibitor for Machine {
    async fn announced(&self, _: Duration) -> Lock {
        let lock = self.lock.clone().lock_owned().await;
        self.is_shutting_down.subscribe().wait_for(|is| *is).await.unwrap();
        Box::new(lock)
    }

    async fn cancelled(&self) {
        self.is_shutting_down.subscribe().wait_for(|is| !*is).await.unwrap();
    }
}

impl Machine {
    /// Announces a shutdown, and waits until the agent lets it continue.
    async fn shut_down(&self) {
        stdx::wait::until("the agent has the lock", || async { self.lock.try_lock().is_err() })
            .await;
        self.is_shutting_down.send_replace(true);
        stdx::wait::until("the lock is free", || async { self.lock.try_lock().is_ok() }).await;
    }
}

/// A node with the running Pods `slow`, whose preStop hook outlasts the shutdown, `critical` and
/// `static-n1`.
async fn start(manifests: &Dir) -> (Node, Arc<Machine>) {
    let pod = json!({"metadata": {"name": "static"}, "spec": long_running()});
    std::fs::write(manifests.path().join("pod.json"), pod.to_string()).unwrap();
    let machine = Arc::new(Machine::default());
    let node = Node::start_with("shutdown", |config| {
        let periods = GracefulShutdown::new(Duration::from_secs(6), Duration::from_secs(2));
        config.graceful_shutdown = Some(GracefulShutdown { inhibitor: machine.clone(), ..periods });
        config.manifests = Some(manifests.path().to_owned());
    });
    let (mut slow, mut critical) = (long_running(), long_running());
    slow["containers"][0]["lifecycle"] = json!({"preStop": {"sleep": {"seconds": 3600}}});
    slow["terminationGracePeriodSeconds"] = 3600.into();
    slow["priority"] = (-1).into();
    critical["priority"] = 2_000_001_000.into();
    node.create_pod("slow", slow);
    node.create_pod("critical", critical);
    for name in ["slow", "critical", "static-n1"] {
        node.until_ready(name).await;
    }
    (node, machine)
}

async fn until_node_is_ready(node: &Node, expected: bool) {
    let is_ready = |api: &Api| Some(is_true(&api.get("nodes", "", "n1")?["status"], "Ready"));
    node.api.until(|api| (is_ready(api)? == expected).then_some(())).await;
}

#[tokio::test(start_paused = true)]
async fn pods_fail_in_order_of_priority_before_the_lock_is_released() {
    let manifests = Dir::new("manifests");
    let (node, machine) = start(&manifests).await;
    machine.shut_down().await;
    assert!(node.until_running(|_| true).await.is_empty());
    let versions = ["slow", "critical"].map(|name| {
        let pod = node.api.get("pods", "default", name).unwrap();
        let status = &pod["status"];
        assert_eq!((&status["phase"], &status["reason"]), (&json!("Failed"), &json!("Terminated")));
        assert!(is_true(status, "DisruptionTarget"), "{status}");
        pod["metadata"]["resourceVersion"].as_str().unwrap().parse::<u64>().unwrap()
    });
    assert!(versions.is_sorted(), "{versions:?}");
    until_node_is_ready(&node, false).await;
    node.create_pod("late", long_running());
    assert_eq!(node.until_phase("late", "Failed").await["reason"], "NodeShutdown");
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_restarts_static_pods_and_the_next_shutdown_is_graceful() {
    let manifests = Dir::new("manifests");
    let (node, machine) = start(&manifests).await;
    machine.shut_down().await;
    machine.is_shutting_down.send_replace(false);
    until_node_is_ready(&node, true).await;
    node.create_pod("new", long_running());
    node.until_running(|all| all.len() == 2).await;
    assert!(node.until_ready("static-n1").await["reason"].is_null());
    machine.shut_down().await;
    assert!(node.until_running(|_| true).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_spares_later_groups() {
    let manifests = Dir::new("manifests");
    let (node, machine) = start(&manifests).await;
    machine.is_shutting_down.send_replace(true);
    node.until("slow", |status| is_true(status, "DisruptionTarget").then_some(())).await;
    machine.is_shutting_down.send_replace(false);
    node.until_phase("slow", "Failed").await;
    tokio::time::sleep(stdx::wait::WAIT_TIMEOUT).await;
    assert_eq!(node.until_running(|_| true).await.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn pods_stop_without_masters_and_run_again_after_the_boot() {
    for knows_specs in [true, false] {
        let manifests = Dir::new("manifests");
        let (mut node, machine) = start(&manifests).await;
        node.api.set_unreachable(true);
        if !knows_specs {
            node.stop_agent().await;
            node.start_agent();
        }
        machine.shut_down().await;
        assert!(node.until_running(|_| true).await.is_empty());
        node.stop_agent().await;
        machine.is_shutting_down.send_replace(false);
        node.api.set_unreachable(false);
        node.start_agent();
        node.until_running(|all| all.len() == 3).await;
    }
}
