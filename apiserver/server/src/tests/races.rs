//! Writes that conflict with other writers or lose the store's response.

pub(super) mod bursts;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use serde_json::json;
use std::sync::Arc;
use tokio::sync::{broadcast, watch};

use super::{Rig, end_session, pod};
use crate::document;
use crate::storage::memory::Memory;
use crate::storage::{Compare, Error, Got, Outcome, Page, Range, Storage, Txn, Watch, keys};

/// Replacement of the storage's transaction.
type Hook = fn(Arc<Memory>, Txn) -> BoxFuture<'static, Result<Outcome, Error>>;

/// In-memory storage that passes transactions to a hook.
struct Hooked {
    memory: Arc<Memory>,
    hook: Hook,
}

#[async_trait]
impl Storage for Hooked {
    async fn barrier(&self) -> Result<i64, Error> {
        self.memory.barrier().await
    }
    fn revision(&self) -> i64 {
        self.memory.revision()
    }
    async fn get_local(&self, key: &Bytes) -> Result<Got, Error> {
        self.memory.get_local(key).await
    }
    async fn range(&self, range: Range) -> Result<Page, Error> {
        self.memory.range(range).await
    }
    async fn txn(&self, txn: Txn) -> Result<Outcome, Error> {
        (self.hook)(self.memory.clone(), txn).await
    }
    async fn watch(&self, start: Bytes, end: Bytes, from: i64) -> Result<Box<dyn Watch>, Error> {
        self.memory.watch(start, end, from).await
    }
    async fn lease(&self, seconds: i64) -> Result<i64, Error> {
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
        self.memory.member()
    }
    fn peer_down(&self) -> Option<broadcast::Receiver<u64>> {
        self.memory.peer_down()
    }
}

async fn rig(hook: Hook) -> Rig {
    let memory = Memory::new();
    let rig = Rig::start_on(Arc::new(Hooked { memory: memory.clone(), hook }), memory).await;
    let accounts = "POST /api/v1/namespaces/default/serviceaccounts";
    rig.admin(accounts, Some(json!({"metadata": {"name": "default"}}))).await;
    rig
}

/// Key of an object of the core group.
fn key(plural: &str, name: &str) -> Bytes {
    keys::object(&keys::folder("", plural), "default", name)
}

/// The node agent deletes Pod `p` as soon as its deletion timestamp is set.
fn node_removes_pod_first(
    memory: Arc<Memory>,
    txn: Txn,
) -> BoxFuture<'static, Result<Outcome, Error>> {
    Box::pin(async move {
        let key = key("pods", "p");
        let marks = txn.puts.iter().any(|(written, value, _)| {
            *written == key && String::from_utf8_lossy(value).contains("deletionTimestamp")
        });
        let outcome = memory.txn(txn).await;
        if marks {
            memory.txn(Txn { deletes: vec![key], ..Txn::default() }).await?;
        }
        outcome
    })
}

#[tokio::test]
async fn deletion_succeeds_when_the_node_agent_removes_the_pod_first() {
    let rig = rig(node_removes_pod_first).await;
    let pods = "/api/v1/namespaces/default/pods";
    let mut running = pod("p");
    running["spec"]["nodeName"] = json!("n");
    let (code, made) = rig.admin(&format!("POST {pods}"), Some(running.clone())).await;
    assert_eq!(code, 201, "{made}");
    let now = Some(json!({"gracePeriodSeconds": 0}));
    let (code, gone) = rig.admin(&format!("DELETE {pods}/p"), now).await;
    assert_eq!((code, &gone["metadata"]["uid"]), (200, &made["metadata"]["uid"]), "{gone}");

    let (code, made) = rig.admin(&format!("POST {pods}"), Some(running)).await;
    assert_eq!(code, 201, "{made}");
    let eviction = json!({"metadata": {"name": "p"}, "deleteOptions": {"gracePeriodSeconds": 0}});
    let (code, gone) = rig.admin(&format!("POST {pods}/p/eviction"), Some(eviction)).await;
    assert_eq!(code, 201, "{gone}");
}

/// Another client creates ConfigMap `c` just before this one.
fn another_client_creates_first(
    memory: Arc<Memory>,
    txn: Txn,
) -> BoxFuture<'static, Result<Outcome, Error>> {
    Box::pin(async move {
        let new = Compare::Revision(key("configmaps", "c"), 0);
        if let Some((key, value, _)) = txn.puts.first().filter(|_| txn.compares.contains(&new)) {
            let mut object = document::decode(value, 0).expect("an object");
            object["data"] = json!({"theirs": "1"});
            let object = document::encode(&object);
            memory.txn(Txn { puts: vec![(key.clone(), object, 0)], ..Txn::default() }).await?;
        }
        memory.txn(txn).await
    })
}

#[tokio::test]
async fn apply_updates_an_object_that_was_created_concurrently() {
    let rig = rig(another_client_creates_first).await;
    let path = "/api/v1/namespaces/default/configmaps/c?fieldManager=m&force=true";
    let apply = [("content-type", "application/apply-patch+yaml")];
    let config = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"},
        "data": {"ours": "1"}});
    let what = format!("PATCH {path}");
    let (code, applied) =
        rig.send_with("admin", &["system:masters"], &what, Some(config), &apply).await;
    assert_eq!((code, &applied["data"]), (200, &json!({"ours": "1", "theirs": "1"})), "{applied}");
}

/// ConfigMaps are stored, but the response is lost.
fn response_is_lost(memory: Arc<Memory>, txn: Txn) -> BoxFuture<'static, Result<Outcome, Error>> {
    Box::pin(async move {
        let folder = keys::prefix(&keys::folder("", "configmaps"), Some("default"));
        let lost = txn.puts.iter().any(|(key, _, _)| key.starts_with(&folder));
        let outcome = memory.txn(txn).await;
        if lost { Err(Error::Timeout("etcdserver: request timed out".to_owned())) } else { outcome }
    })
}

#[tokio::test]
async fn a_write_of_unknown_outcome_has_no_retry_after() {
    let rig = rig(response_is_lost).await;
    let object = json!({"metadata": {"generateName": "c-"}});
    let path = "/api/v1/namespaces/default/configmaps";
    let (code, response) = rig.admin(&format!("POST {path}"), Some(object)).await;
    assert_eq!((code, response.pointer("/details/retryAfterSeconds")), (500, None), "{response}");
    assert_eq!(response["message"], "etcdserver: request timed out");
    let (_, list) = rig.admin(&format!("GET {path}"), None).await;
    assert_eq!(list["items"].as_array().map(Vec::len), Some(1), "{list}");
}

/// The store loses its leader after the deletion timestamp of Pod `p` is set.
fn leader_is_lost(memory: Arc<Memory>, txn: Txn) -> BoxFuture<'static, Result<Outcome, Error>> {
    Box::pin(async move {
        let key = key("pods", "p");
        if txn.deletes.contains(&key) {
            return Err(Error::Unavailable("etcdserver: no leader".to_owned()));
        }
        memory.txn(txn).await
    })
}

#[tokio::test]
async fn retry_after_is_sent_only_if_nothing_was_changed() {
    let rig = rig(leader_is_lost).await;
    let pods = "/api/v1/namespaces/default/pods";
    let mut running = pod("p");
    running["spec"]["nodeName"] = json!("n");
    let (code, made) = rig.admin(&format!("POST {pods}"), Some(running)).await;
    assert_eq!(code, 201, "{made}");
    let now = || Some(json!({"gracePeriodSeconds": 0}));
    let (code, response) = rig.admin(&format!("DELETE {pods}/p"), now()).await;
    assert_eq!((code, response.get("details")), (500, None), "the Pod is marked: {response}");
    let (code, response) = rig.admin(&format!("DELETE {pods}/p"), now()).await;
    let seconds = response.pointer("/details/retryAfterSeconds");
    assert_eq!((code, seconds), (503, Some(&json!(1))), "nothing was changed: {response}");
}

/// The store has no leader when a Lease's holder is first cleared.
fn leader_is_missing_once(
    memory: Arc<Memory>,
    txn: Txn,
) -> BoxFuture<'static, Result<Outcome, Error>> {
    Box::pin(async move {
        let lease = keys::object(
            &keys::folder("coordination.k8s.io", "leases"),
            "kube-system",
            "scheduler",
        );
        let empties =
            |value: &Bytes| String::from_utf8_lossy(value).contains("holderIdentity\":\"\"");
        let tried = Bytes::from_static(b"/tried");
        if txn.puts.iter().any(|(key, value, _)| *key == lease && empties(value))
            && memory.get_local(&tried).await?.item.is_none()
        {
            let puts = vec![(tried, Bytes::new(), 0)];
            memory.txn(Txn { puts, ..Txn::default() }).await?;
            return Err(Error::Unavailable("etcdserver: no leader".to_owned()));
        }
        memory.txn(txn).await
    })
}

#[tokio::test]
async fn releasing_a_lease_is_retried_without_a_store_leader() {
    let rig = rig(leader_is_missing_once).await;
    end_session(&rig).await;
    let tried = rig.storage.get_local(&Bytes::from_static(b"/tried")).await.expect("a store");
    assert!(tried.item.is_some(), "the first attempt failed");
}

#[tokio::test]
async fn a_create_whose_generated_name_is_taken_is_admitted_again_with_another() {
    // Another client takes the first name.
    let rig = rig(|memory, txn| {
        Box::pin(async move {
            let start = Bytes::from("/registry/pods/");
            let is_pod = txn.puts.iter().any(|(key, ..)| key.starts_with(&start));
            let pods = Range { end: keys::prefix_end(&start), start, ..Range::default() };
            if is_pod && memory.range(pods).await?.items.is_empty() {
                memory.txn(txn.clone()).await?;
            }
            memory.txn(txn).await
        })
    })
    .await;
    let namespace = "/api/v1/namespaces/default";
    let account = json!({"metadata": {"name": "default"}});
    rig.admin(&format!("POST {namespace}/serviceaccounts"), Some(account)).await;
    let mut sent = pod("");
    sent["metadata"]["generateName"] = "web-".into();
    let made = rig.create(&format!("{namespace}/pods"), sent).await;
    let (_, all) = rig.admin(&format!("GET {namespace}/pods"), None).await;
    let [one, other] = crate::fields::list(&all, "items") else { panic!("two Pods: {all}") };
    assert_eq!(one["metadata"]["managedFields"], other["metadata"]["managedFields"]);
    assert!(made["metadata"]["managedFields"].is_array(), "{made}");
    assert_eq!(crate::fields::list(&made, "/spec/volumes").len(), 1, "one token volume");
}

#[tokio::test]
async fn a_patch_of_unknown_outcome_is_not_applied_again() {
    let rig = rig(response_is_lost).await;
    let maps = "/api/v1/namespaces/default/configmaps";
    let map = json!({"metadata": {"name": "c", "finalizers": ["a.b/c"]}});
    rig.admin(&format!("POST {maps}"), Some(map)).await;
    let patch = json!([{"op": "add", "path": "/metadata/finalizers/-", "value": "a.b/d"}]);
    let (what, media) =
        (format!("PATCH {maps}/c"), [("content-type", "application/json-patch+json")]);
    assert_eq!(
        rig.send_with("admin", &["system:masters"], &what, Some(patch), &media).await.0,
        500
    );
    let (_, map) = rig.admin(&format!("GET {maps}/c"), None).await;
    assert_eq!(map["metadata"]["finalizers"], json!(["a.b/c", "a.b/d"]));
}

#[tokio::test]
async fn a_request_that_has_waited_for_a_leader_has_no_retry_after() {
    let rig = rig(|memory, txn| {
        Box::pin(async move {
            if !txn.deletes.contains(&key("serviceaccounts", "default")) {
                return memory.txn(txn).await;
            }
            tokio::time::sleep(std::time::Duration::from_secs(5)).await;
            Err(Error::Unavailable("etcdserver: no leader".to_owned()))
        })
    })
    .await;
    tokio::time::pause();
    let delete = "DELETE /api/v1/namespaces/default/serviceaccounts/default";
    let (code, status) = rig.admin(delete, None).await;
    assert_eq!((code, status.get("details")), (503, None));
    assert_eq!(status["message"], "etcdserver: no leader");
}

#[tokio::test]
async fn a_protobuf_list_tells_objects_of_one_revision_and_checksum_apart() {
    let rig = Rig::start().await;
    // Both have the same CRC-32C.
    let names = ["hlazoodnyxks", "puyjnstgxpdl"];
    let puts = names.map(|name| {
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}});
        (key("configmaps", name), document::encode(&map), 0)
    });
    rig.storage.txn(Txn { puts: puts.into(), ..Txn::default() }).await.unwrap();
    let get = "GET /api/v1/namespaces/default/configmaps";
    let protobuf = [("accept", "application/vnd.kubernetes.protobuf")];
    for _ in 0..2 {
        let (_, list) = rig.send_with("admin", &["system:masters"], get, None, &protobuf).await;
        assert_eq!(names.map(|name| list.as_str().unwrap().matches(name).count()), [1, 1]);
    }
}
