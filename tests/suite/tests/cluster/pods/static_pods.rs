//! Static Pods: manifests in a directory of the node.

use anyhow::Result;
use requirements::require;
use serde_json::{Value, json};
use suite::namespace::{container_status, is_ready, shell};
use suite::wait::until;
use suite::{KUBECTL, SLEEP};

use crate::CLUSTER;

#[tokio::test(flavor = "multi_thread")]
async fn mirror_pod_is_recreated_and_goes_with_its_manifest() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("static").await?;
    let file = cluster.dir().join("node-1/data/manifests/fixed.yaml");
    let manifest = json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "fixed", "namespace": "static"},
        "spec": {"terminationGracePeriodSeconds": 0, "containers": [shell(SLEEP)]}});
    std::fs::write(&file, manifest.to_string())?;
    let pod = ns.until_ready("fixed-node-1").await;
    let id = container_status(&pod, "c")["containerID"].clone();
    let uid = pod["metadata"]["uid"].clone();
    ns.delete("v1/pods", "fixed-node-1").await?;
    let recreated = |pod: &Value| pod["metadata"]["uid"] != uid && is_ready(pod);
    let pod = ns.until("fixed-node-1", "is recreated", recreated).await;
    assert_eq!(container_status(&pod, "c")["containerID"], id, "its container keeps running");
    std::fs::remove_file(file)?;
    until("the mirror Pod is gone", || async { ns.get_pod("fixed-node-1").await.is_err() }).await;
    cluster.release().await
}
