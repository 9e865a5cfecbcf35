//! Gives the Node of a master kubeadm's label for the role. Admission forbids the node itself to set it.
//!
//! Masters of version 0.1.0 lack the label, so they run the Pods of DaemonSets that avoid it. An upgrade must not remove
//! these: such a Node is left to the administrator.

use client::{Client, Error, ListOptions, Patch};
use controllers::daemon_may_stay;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{Node, Pod};
use serde_json::json;
use std::{path::PathBuf, time::Duration};
use stdx::FailureLog;

use crate::machine::static_pods;
use crate::watched::Watched;

const LABEL: &str = "node-role.kubernetes.io/control-plane";
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Labels the Node with the master's name whenever it lacks the label. Without the kubeconfig of an agent on this
/// machine, that Node is another machine's.
pub(super) async fn keep(client: Client, name: String, agent_kubeconfig: PathBuf) {
    let watched = Watched::<Node>::new(&client, "", &name);
    let mut failures = FailureLog::new(format!("labelling of Node {name}"));
    let mut spared_uid = None;
    loop {
        let unlabelled = watched.get().await.filter(|node| {
            node.metadata.labels.as_ref().is_none_or(|all| !all.contains_key(LABEL))
                && node.metadata.uid != spared_uid
                && agent_kubeconfig.exists()
        });
        let Some(node) = unlabelled else {
            watched.changed().await;
            continue;
        };
        match displaced_pod(&client, &name, &node).await {
            Ok(None) => {
                let patch = Patch::Merge(json!({"metadata": {"labels": {LABEL: ""}}}));
                failures.record(&client.patch::<Node>("", &name, patch).await);
            }
            Ok(Some(pod)) => {
                tracing::warn!(
                    namespace = pod.metadata.namespace,
                    pod = pod.metadata.name,
                    "node not labelled, because a DaemonSet would remove this pod; \
                     to accept that: kubectl label node {name} {LABEL}="
                );
                spared_uid.clone_from(&node.metadata.uid);
            }
            Err(error) => failures.failed(stdx::chain(&error)),
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// A Pod that the node has started, and that its DaemonSet would delete because of the label.
async fn displaced_pod(client: &Client, name: &str, node: &Node) -> Result<Option<Pod>, Error> {
    // Such a master is never an upgraded one, and its agent may have started Pods before this API server.
    if static_pods::is_enabled() {
        return Ok(None);
    }
    let mut labelled = node.clone();
    labelled.metadata.labels.get_or_insert_default().insert(LABEL.into(), String::new());
    let mut avoiding = client.list::<DaemonSet>("", &ListOptions::default()).await?.items;
    avoiding.retain(|set| daemon_may_stay(set, node) && !daemon_may_stay(set, &labelled));
    let is_avoiding =
        |uid: &str| avoiding.iter().any(|set| set.metadata.uid.as_deref() == Some(uid));
    let on_node =
        ListOptions { field_selector: format!("spec.nodeName={name}"), ..ListOptions::default() };
    Ok(client.list::<Pod>("", &on_node).await?.items.into_iter().find(|pod| {
        pod.status.as_ref().is_some_and(|status| status.start_time.is_some())
            && pod.metadata.owner_references.iter().flatten().any(|owner| is_avoiding(&owner.uid))
    }))
}
