//! Requests to a replica that lags behind the one through which a client has just written.

mod admission;
mod failed_reads;

use async_trait::async_trait;
use tokio::sync::watch;

use super::*;
use crate::storage::{Batch, Error, Got, Outcome, Page, Range, Watch, keys};

/// Replica of an in-memory store that applies writes only for a barrier or a write of its own.
pub(super) struct Lagging {
    memory: Arc<Memory>,
    applied: watch::Sender<i64>,
    /// Whether leases are granted; otherwise their requests wait.
    grants_leases: watch::Sender<bool>,
    /// Barriers fail, as without a quorum.
    is_isolated: watch::Sender<bool>,
    /// Core resource whose reads fail.
    unreadable: watch::Sender<Option<&'static str>>,
}

#[async_trait]
impl Storage for Lagging {
    async fn barrier(&self) -> Result<i64, Error> {
        if *self.is_isolated.borrow() {
            return Err(Error::Unavailable("etcdserver: no leader".to_owned()));
        }
        self.applied.send_replace(self.memory.revision());
        Ok(self.revision())
    }
    fn revision(&self) -> i64 {
        *self.applied.borrow()
    }
    async fn get_local(&self, key: &Bytes) -> Result<Got, Error> {
        let is_of = |plural| key.starts_with(&keys::prefix(&keys::folder("", plural), None));
        if self.unreadable.borrow().is_some_and(is_of) {
            return Err(Error::Other("input/output error".to_owned()));
        }
        let range = Range { start: key.clone(), end: keys::after(key), ..Range::default() };
        Ok(Got { item: self.range(range).await?.items.pop(), revision: self.revision() })
    }
    async fn range(&self, range: Range) -> Result<Page, Error> {
        let revision = if range.revision == 0 { self.revision() } else { range.revision };
        Ok(Page { revision, ..self.memory.range(Range { revision, ..range }).await? })
    }
    async fn txn(&self, txn: Txn) -> Result<Outcome, Error> {
        let outcome = self.memory.txn(txn).await;
        self.barrier().await?;
        outcome
    }
    async fn watch(&self, start: Bytes, end: Bytes, from: i64) -> Result<Box<dyn Watch>, Error> {
        let watch = self.memory.watch(start, end, from).await?;
        Ok(Box::new(LaggingWatch { watch, applied: self.applied.subscribe(), held: None }))
    }
    async fn lease(&self, seconds: i64) -> Result<i64, Error> {
        self.grants_leases.subscribe().wait_for(|grants| *grants).await.expect("a sender");
        self.memory.lease(seconds).await
    }
    async fn lease_keep_alive(&self, id: i64) -> Result<(), Error> {
        self.memory.lease_keep_alive(id).await
    }
    async fn lease_revoke(&self, id: i64) -> Result<(), Error> {
        self.memory.lease_revoke(id).await
    }
    fn leading(&self) -> watch::Receiver<bool> {
        self.memory.leading()
    }
    fn member(&self) -> u64 {
        2
    }
}

/// Watch that holds a batch back until the replica has applied it.
struct LaggingWatch {
    watch: Box<dyn Watch>,
    applied: watch::Receiver<i64>,
    held: Option<Batch>,
}

#[async_trait]
impl Watch for LaggingWatch {
    async fn next(&mut self) -> Option<Batch> {
        if self.held.is_none() {
            self.held = self.watch.next().await;
        }
        if let Some(Batch::Events { revision, .. }) = self.held {
            self.applied.wait_for(|applied| *applied >= revision).await.ok()?;
            // Like a read of history, which starts again when it is cancelled.
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        self.held.take()
    }
}

/// Starts a server and a lagging one, which has no session yet.
async fn replicas() -> (Rig, Rig, Arc<Lagging>) {
    let ahead = Rig::start().await;
    ahead.create(ACCOUNTS, json!({"metadata": {"name": "default"}})).await;
    let (behind, lagging) = behind(&ahead).await;
    (ahead, behind, lagging)
}

/// Starts a replica that lags behind a server.
pub(super) async fn behind(ahead: &Rig) -> (Rig, Arc<Lagging>) {
    let memory = ahead.storage.clone();
    let applied = watch::Sender::new(memory.revision());
    let lagging = Arc::new(Lagging {
        memory,
        applied,
        grants_leases: watch::Sender::new(false),
        is_isolated: watch::Sender::new(false),
        unreadable: watch::Sender::new(None),
    });
    let same_key = |config: &mut Config| {
        config.signing_key.clone_from(&ahead.server.config.signing_key);
    };
    let behind = Rig::configured(lagging.clone(), ahead.storage.clone(), same_key).await;
    (behind, lagging)
}

const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";
const PODS: &str = "/api/v1/namespaces/default/pods";
const SECRET: &str = "GET /api/v1/namespaces/default/secrets/key";

/// A Pod that refers to the Secret `key`.
fn pod_with_secret(name: &str) -> Value {
    let mut pod = pod(name);
    pod["spec"]["imagePullSecrets"] = json!([{"name": "key"}]);
    pod
}

/// Sends a node's request; returns the status code.
async fn as_node(rig: &Rig, node: &str, what: &str) -> u16 {
    rig.send(&format!("system:node:{node}"), &["system:nodes"], what, None).await.0
}

#[tokio::test]
async fn a_new_bootstrap_token_authenticates_on_a_lagging_replica() {
    let (ahead, behind, _) = replicas().await;
    let token = credentials::token(&ahead, 3600).await;
    let user = credentials::who(&behind, None, Some(&token)).await;
    assert_eq!(user.as_deref(), Some("system:bootstrap:abcdef"));
}

#[tokio::test]
async fn the_token_of_a_new_service_account_authenticates_on_a_lagging_replica() {
    let (ahead, behind, _) = replicas().await;
    ahead.create(ACCOUNTS, json!({"metadata": {"name": "new"}})).await;
    let issued = ahead.create(&format!("{ACCOUNTS}/new/token"), json!({"spec": {}})).await;
    let user = credentials::who(&behind, None, issued["status"]["token"].as_str()).await;
    assert_eq!(user.as_deref(), Some("system:serviceaccount:default:new"));
}

#[tokio::test]
async fn a_new_role_binding_holds_on_a_lagging_replica() {
    let (ahead, behind, _) = replicas().await;
    let list = format!("GET {PODS}");
    assert_eq!(behind.send("alice", &[], &list, None).await.0, 403);
    let binding = json!({"metadata": {"name": "alice"}, "subjects": [{"kind": "User", "name": "alice"}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"}});
    ahead
        .create("/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings", binding)
        .await;
    assert_eq!(behind.send("alice", &[], &list, None).await.0, 200);
}

#[tokio::test]
async fn a_node_reads_the_secret_of_its_new_pod_on_a_lagging_replica() {
    let (ahead, behind, _) = replicas().await;
    ahead.create("/api/v1/namespaces/default/secrets", json!({"metadata": {"name": "key"}})).await;
    let mut pod = pod_with_secret("p");
    pod["spec"]["nodeName"] = json!("own");
    ahead.create(PODS, pod).await;
    assert_eq!(as_node(&behind, "own", SECRET).await, 200);
    assert_eq!(as_node(&behind, "other", SECRET).await, 403);
    ahead.admin(&format!("DELETE {PODS}/p?gracePeriodSeconds=0"), None).await;
    until("the node has lost the permission", || async {
        as_node(&behind, "own", SECRET).await == 403
    })
    .await;
}

#[tokio::test]
async fn a_label_node_name_relates_no_node_to_a_pod() {
    let (ahead, behind, _) = replicas().await;
    ahead.create("/api/v1/namespaces/default/secrets", json!({"metadata": {"name": "key"}})).await;
    for (name, node) in [("unbound", ""), ("bound", "own")] {
        let mut pod = pod_with_secret(name);
        pod["metadata"]["labels"] = json!({"nodeName": "labelled"});
        pod["spec"]["nodeName"] = json!(node);
        ahead.create(PODS, pod).await;
        assert_eq!(as_node(&behind, "labelled", SECRET).await, 403, "{name}");
        assert_eq!(
            as_node(&behind, "labelled", &format!("GET {PODS}/{name}")).await,
            403,
            "{name}"
        );
    }
    assert_eq!(as_node(&behind, "own", SECRET).await, 200);
    assert_eq!(as_node(&behind, "own", &format!("GET {PODS}/bound")).await, 200);
}

#[tokio::test]
async fn a_patch_that_changes_nothing_on_a_lagging_replica_is_not_lost() {
    let (ahead, behind, _) = replicas().await;
    let maps = "/api/v1/namespaces/default/configmaps";
    behind.create(maps, json!({"metadata": {"name": "c"}, "data": {"on": "no"}})).await;
    let merge = [("content-type", "application/merge-patch+json")];
    for (rig, value) in [(&ahead, "yes"), (&behind, "no")] {
        let (what, patch) = (format!("PATCH {maps}/c"), json!({"data": {"on": value}}));
        let (code, map) =
            rig.send_with("admin", &["system:masters"], &what, Some(patch), &merge).await;
        assert_eq!(code, 200, "{map}");
    }
    assert_eq!(ahead.admin(&format!("GET {maps}/c"), None).await.1["data"]["on"], "no");
}

#[tokio::test]
async fn a_lagging_replica_checks_preconditions_against_the_latest_object() {
    let (ahead, behind, _) = replicas().await;
    let account = format!("{ACCOUNTS}/a");
    behind.create(ACCOUNTS, json!({"metadata": {"name": "a"}})).await;
    ahead.admin(&format!("DELETE {account}"), None).await;
    let again = ahead.create(ACCOUNTS, json!({"metadata": {"name": "a"}})).await;
    let options = json!({"preconditions": {"uid": again["metadata"]["uid"]}});
    let (code, deleted) = behind.admin(&format!("DELETE {account}"), Some(options)).await;
    assert_eq!(code, 200, "{deleted}");
}

#[tokio::test]
async fn a_node_reports_the_status_of_a_pod_that_is_unbound_on_a_lagging_replica() {
    let (ahead, behind, _) = replicas().await;
    behind.create(PODS, pod("p")).await;
    let binding = json!({"metadata": {"name": "p"}, "target": {"name": "own"}});
    ahead.create(&format!("{PODS}/p/binding"), binding).await;
    let (what, status) =
        (format!("PATCH {PODS}/p/status"), json!({"status": {"phase": "Running"}}));
    let merge = [("content-type", "application/merge-patch+json")];
    let (code, pod) =
        behind.send_with("system:node:own", &["system:nodes"], &what, Some(status), &merge).await;
    assert_eq!(code, 200, "{pod}");
}

#[tokio::test]
async fn a_pod_that_is_unbound_on_a_lagging_replica_keeps_its_grace_period() {
    let (ahead, behind, _) = replicas().await;
    behind.create(PODS, pod("p")).await;
    let binding = json!({"metadata": {"name": "p"}, "target": {"name": "own"}});
    ahead.create(&format!("{PODS}/p/binding"), binding).await;
    behind.admin(&format!("DELETE {PODS}/p"), None).await;
    let (_, pod) = ahead.admin(&format!("GET {PODS}/p"), None).await;
    assert_eq!(pod["metadata"]["deletionGracePeriodSeconds"], 30, "{pod}");
}

#[tokio::test]
async fn a_lease_taken_before_the_first_session_is_bound_to_it() {
    let (ahead, behind, lagging) = replicas().await;
    tokio::time::pause();
    let lease = json!({"metadata": {"name": "scheduler"}, "spec": {"holderIdentity": "m2_x"}});
    let create = "POST /apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
    let bound = [("trireme-session", "true")];
    let take = behind.send_with("kube", &["system:masters"], create, Some(lease), &bound);
    let ((code, taken), ()) = tokio::join!(take, async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        lagging.grants_leases.send_replace(true);
    });
    assert_eq!(code, 201, "{taken}");
    let binding = Bytes::from_static(b"/trireme/sessions/2/kube-system/scheduler");
    assert!(ahead.storage.get_local(&binding).await.expect("a store").item.is_some());
}
