//! The kubelet's metrics endpoints of a node.

use anyhow::{Context, Result};
use harness::Cluster;
use http::Method;
use requirements::require;
use serde_json::{Value, json};
use suite::namespace::{Namespace, shell, with};
use suite::wait::until_some;
use suite::{KUBECTL, SLEEP};

use crate::CLUSTER;

const MIB: u64 = 1 << 20;
const NODE: &str = "/api/v1/nodes/node-1";

#[tokio::test(flavor = "multi_thread")]
async fn a_node_reports_memory_disk_and_network_usage_of_its_pods() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("usage").await?;
    let script = "dd if=/dev/zero of=/memory/file bs=1M count=32; \
                  dd if=/dev/zero of=/disk/file bs=1M count=8";
    let mounts = json!([{"name": "memory", "mountPath": "/memory"},
        {"name": "disk", "mountPath": "/disk"}]);
    let container = with(shell(&format!("{script}; {SLEEP}")), json!({"volumeMounts": mounts}));
    let volumes = json!([{"name": "memory", "emptyDir": {"medium": "Memory"}},
        {"name": "disk", "emptyDir": {}}]);
    let spec = json!({"containers": [container], "volumes": volumes,
        "nodeSelector": {"kubernetes.io/hostname": "node-1"}});
    ns.pod("files", spec).await?;
    ns.until_ready("files").await;
    let path = format!("{NODE}/proxy/stats/summary");
    let reported = until_some("the Pod's usage is reported", || async {
        let summary = ns.client.request(Method::GET, &path, None).await.ok()?;
        let mut pods = summary["pods"].as_array()?.iter();
        let pod = pods.find(|pod| pod["podRef"]["namespace"] == "usage")?;
        let at_least = |value: &Value, mib: u64| value.as_u64().is_some_and(|it| it >= mib * MIB);
        let is_measured = at_least(&pod["memory"]["workingSetBytes"], 32)
            && at_least(&pod["ephemeral-storage"]["usedBytes"], 8);
        is_measured.then(|| pod.clone())
    });
    let reported = reported.await;
    assert!(reported["network"]["rxBytes"].is_u64(), "{reported}");
    let container = &reported["containers"][0];
    assert_eq!(container["name"], "c");
    assert!(container["cpu"]["usageCoreNanoSeconds"].as_u64() > Some(0), "{container}");
    cluster.release().await
}

/// Reads a path of a node's agent with the token of a ServiceAccount. Verifies the agent's certificate with the cluster's
/// CA.
async fn read(cluster: &Cluster, ns: &Namespace, account: &str, path: &str) -> Result<String> {
    let token = ns.kubectl.stdout(&["create", "token", account]).await?;
    let node = ns.client.request(Method::GET, NODE, None).await?;
    let address = node["status"]["addresses"][0]["address"].as_str().context("an address")?;
    let port = &node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"];
    let server = format!("--server=https://{address}:{port}");
    let ca = format!("--certificate-authority={}", cluster.dir().join("pki/ca.crt").display());
    let token = format!("--token={}", token.trim());
    let get = ["--kubeconfig=/dev/null", &server, &ca, &token, "get", "--raw", path];
    cluster.kubectl().stdout(&get).await
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_open_the_metrics_of_a_node_if_rbac_allows() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("monitoring").await?;
    for account in ["other", "prometheus"] {
        ns.post("v1/serviceaccounts", json!({"metadata": {"name": account}})).await?;
    }
    let role = ["create", "clusterrole", "node-metrics", "--verb=get", "--resource=nodes/metrics"];
    cluster.kubectl().stdout(&role).await?;
    let account = "--serviceaccount=monitoring:prometheus";
    let binding = ["create", "clusterrolebinding", "node-metrics", "--clusterrole=node-metrics"];
    cluster.kubectl().stdout(&[&binding[..], &[account]].concat()).await?;
    let metrics = read(&cluster, &ns, "prometheus", "/metrics/resource").await?;
    assert!(metrics.contains("\nnode_cpu_usage_seconds_total "), "{metrics}");
    for (account, path) in [("other", "/metrics/resource"), ("prometheus", "/stats/summary")] {
        let denied = read(&cluster, &ns, account, path).await.expect_err("forbidden").to_string();
        assert!(denied.contains("orbidden"), "{denied}");
    }
    cluster.release().await
}
