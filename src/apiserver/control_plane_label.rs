//! Gives the Node of a master kubeadm's label for the role. Admission forbids the node itself to set it.

use client::{Client, Patch};
use k8s_openapi::api::core::v1::Node;
use serde_json::json;
use std::{path::PathBuf, time::Duration};
use stdx::FailureLog;

use crate::watched::Watched;

const LABEL: &str = "node-role.kubernetes.io/control-plane";
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Labels the Node with the master's name whenever it lacks the label. Without the kubeconfig of an agent on this
/// machine, that Node is another machine's.
pub(super) async fn keep(client: Client, name: String, agent_kubeconfig: PathBuf) {
    let node = Watched::<Node>::new(&client, "", &name);
    let mut failures = FailureLog::new(format!("labelling of Node {name}"));
    loop {
        let lacks_label =
            |node: &Node| node.metadata.labels.as_ref().is_none_or(|all| !all.contains_key(LABEL));
        if node.get().await.as_deref().is_some_and(lacks_label) && agent_kubeconfig.exists() {
            let patch = Patch::Merge(json!({"metadata": {"labels": {LABEL: ""}}}));
            failures.record(&client.patch::<Node>("", &name, patch).await);
            tokio::time::sleep(RETRY_DELAY).await;
        } else {
            node.changed().await;
        }
    }
}
