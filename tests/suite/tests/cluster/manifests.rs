//! The masters' directories of manifests.

use anyhow::Result;
use harness::{Cluster, Options};
use requirements::require;
use serde_json::{Value, json};
use std::path::PathBuf;
use suite::DEV;
use suite::wait::{until, until_some};

use crate::CLUSTER;

fn file(cluster: &Cluster, master: &str, name: &str) -> PathBuf {
    cluster.dir().join(master).join("data/server/manifests").join(name)
}

async fn get(cluster: &Cluster, path: &str) -> Value {
    let client = cluster.client().expect("a client");
    client.request(http::Method::GET, path, None).await.unwrap_or_default()
}

/// Waits until a file has a status; returns its record.
async fn until_status(cluster: &Cluster, file: &str, status: &str) -> Value {
    let path = format!(
        "/api/v1/namespaces/kube-system/configmaps?labelSelector=manifests.trireme.dev/status%3D{status}"
    );
    until_some(&format!("{file} is {status}"), || async {
        let list = get(cluster, &path).await;
        list["items"]
            .as_array()?
            .iter()
            .map(|one| one["data"].clone())
            .find(|data| data["file"] == file)
    })
    .await
}

async fn until_event(cluster: &Cluster, text: &str) {
    until(text, || async {
        get(cluster, "/api/v1/namespaces/kube-system/events").await.to_string().contains(text)
    })
    .await;
}

fn settings(namespace: &str, data: Value) -> String {
    let metadata = json!({"name": "settings", "namespace": namespace, "resourceVersion": "1"});
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}).to_string()
}

#[tokio::test]
async fn files_are_applied_in_a_working_order_and_delete_nothing() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    let at = |name| file(&cluster, "master-1", name);
    let reversed = "\u{feff}
{apiVersion: manifests.test/v1, kind: Oar, metadata: {name: left, namespace: oars}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: oars.manifests.test}
spec:
  group: manifests.test
  scope: Namespaced
  names: {kind: Oar, plural: oars}
  versions: [{name: v1, served: yes, storage: yes, schema: {openAPIV3Schema: {type: object}}}]
---
{apiVersion: v1, kind: Namespace, metadata: {name: oars}}";
    let utf16: Vec<u8> =
        reversed.replace('\n', "\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(at("oars.yaml"), utf16)?;
    std::fs::write(at("early.json"), settings("manifests", json!({"a": "1", "b": "1"})))?;
    std::fs::write(at("broken.yaml"), "a: b\nc: d: e")?;
    until_status(&cluster, "oars.yaml", "Applied").await;
    assert!(
        until_status(&cluster, "broken.yaml", "Failed").await["error"]
            .to_string()
            .contains("line 2")
    );
    until_event(&cluster, "early.json: line 1: ConfigMap settings: namespaces").await;

    std::fs::remove_file(at("oars.yaml"))?;
    cluster.namespace("manifests").await?;
    until_status(&cluster, "early.json", "Applied").await;
    std::fs::write(at("early.json"), settings("manifests", json!({"a": "2"})))?;
    until("the change is applied", || async {
        get(&cluster, "/api/v1/namespaces/manifests/configmaps/settings").await["data"]
            == json!({"a": "2"})
    })
    .await;
    assert_eq!(
        get(&cluster, "/apis/manifests.test/v1/namespaces/oars/oars/left").await["kind"],
        "Oar"
    );
    cluster.release().await
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn masters_with_different_copies_keep_the_last_change() -> Result<()> {
        require!(DEV);
        let mut cluster = Cluster::isolated(Options::simulated(1)).await?;
        let current =
            async || get(&cluster, "/api/v1/namespaces/default/configmaps/settings").await;
        for master in ["master-1", "master-2"] {
            std::fs::write(
                file(&cluster, master, "a.json"),
                settings("", json!({"from": master})),
            )?;
            until("the copy is applied", || async { current().await["data"]["from"] == master })
                .await;
        }
        let applied = until_some("the object is read", || async {
            Some(current().await).filter(Value::is_object)
        })
        .await;
        let old = std::fs::File::create(file(&cluster, "master-3", "a.json"))?;
        std::fs::write(file(&cluster, "master-3", "a.json"), settings("", json!({})))?;
        old.set_modified(std::time::UNIX_EPOCH)?;
        drop(old);
        until_event(&cluster, "a.json on master-3 is not applied: master-2 has a later copy").await;

        cluster.host("kill", "master-1").await?;
        std::fs::write(file(&cluster, "master-1", "z.yaml"), "")?;
        cluster.host("start", "master-1").await?;
        until_status(&cluster, "z.yaml", "Applied").await;
        until("the object has not been written again", || async { current().await == applied })
            .await;
        cluster.stop().await
    }
}
