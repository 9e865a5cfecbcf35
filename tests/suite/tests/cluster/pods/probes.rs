//! Readiness, liveness and startup probes.

use anyhow::Result;
use requirements::require;
use serde_json::{Value, json};
use suite::namespace::{Namespace, container_status, is_ready, shell, with};
use suite::wait::until;
use suite::{KUBECTL, SLEEP};

use crate::CLUSTER;

/// Serves `/www` on port 8080 from a process that can be killed without ending the container.
const SERVER: &str = "httpd -p 8080 -h /www; exec sleep 1000";

/// Probes every second and allows slow responses: many containers start at once on a busy machine.
pub(crate) fn lenient(probe: Value) -> Value {
    with(probe, json!({"periodSeconds": 1, "timeoutSeconds": 30}))
}

/// A probe whose first failure counts.
pub(crate) fn strict(probe: Value) -> Value {
    with(lenient(probe), json!({"failureThreshold": 1}))
}

/// The probe as a startup probe, with a minute to succeed.
fn startup(probe: &Value) -> Value {
    with(probe.clone(), json!({"failureThreshold": 60}))
}

/// Number of endpoints of the Service `web` that are ready, or not.
async fn endpoints(ns: &Namespace, ready: bool) -> usize {
    let slices = ns.path("discovery.k8s.io/v1/endpointslices");
    let path = format!("{slices}?labelSelector=kubernetes.io%2Fservice-name%3Dweb");
    let slices = ns.client.request(http::Method::GET, &path, None).await.unwrap_or_default();
    let all = slices["items"].as_array().cloned().unwrap_or_default();
    let all = all.iter().filter_map(|slice| slice["endpoints"].as_array()).flatten();
    all.filter(|endpoint| (endpoint["conditions"]["ready"] == true) == ready).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn readiness_probe_decides_about_endpoints() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("readiness").await?;
    let probe = strict(json!({"httpGet": {"path": "/ready", "port": 8080}}));
    let container = with(shell(SERVER), json!({"readinessProbe": probe}));
    ns.pod("web", json!({"containers": [container]})).await?;
    let service = json!({"metadata": {"name": "web"},
        "spec": {"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": 8080}]}});
    ns.post("v1/services", service).await?;
    let message = "Readiness probe failed: HTTP probe failed with statuscode: 404";
    ns.until_event("web", "Unhealthy", message).await;
    until("its endpoint is not ready", || async { endpoints(&ns, false).await == 1 }).await;
    ns.exec("web", "touch /www/ready").await?;
    ns.until_ready("web").await;
    until("its endpoint is ready", || async { endpoints(&ns, true).await == 1 }).await;
    ns.exec("web", "rm /www/ready").await?;
    ns.until("web", "is not ready", |pod| !is_ready(pod)).await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_liveness_probe_restarts_the_container() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("liveness").await?;
    let tcp = strict(json!({"tcpSocket": {"port": 8080}}));
    let probes = json!({"livenessProbe": tcp, "startupProbe": startup(&tcp)});
    ns.pod("tcp", json!({"containers": [with(shell(SERVER), probes)]})).await?;
    let exec = strict(json!({"exec": {"command": ["sh", "-c", "! test -f /tmp/dead"]}}));
    let container = with(shell(SLEEP), json!({"livenessProbe": exec}));
    ns.pod("exec", json!({"containers": [container]})).await?;
    for (pod, failure) in [("tcp", "killall httpd"), ("exec", "touch /tmp/dead")] {
        ns.until_ready(pod).await;
        ns.exec(pod, failure).await?;
    }
    let restarted = |pod: &Value| container_status(pod, "c")["restartCount"] == 1;
    for pod in ["tcp", "exec"] {
        ns.until(pod, "was restarted", restarted).await;
    }
    ns.until_event("tcp", "Unhealthy", "Liveness probe failed: dial tcp").await;
    let message = "Container c failed liveness probe, will be restarted";
    ns.until_event("tcp", "Killing", message).await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn liveness_probe_waits_for_the_startup_probe() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("startup").await?;
    let probe = strict(json!({"exec": {"command": ["test", "-f", "/tmp/up"]}}));
    let probes = json!({"startupProbe": startup(&probe), "livenessProbe": probe});
    let container = with(shell(&format!("sleep 4; touch /tmp/up; {SLEEP}")), probes);
    ns.pod("slow", json!({"containers": [container]})).await?;
    let pod = ns.until_ready("slow").await;
    assert_eq!(container_status(&pod, "c")["restartCount"], 0);
    cluster.release().await
}
