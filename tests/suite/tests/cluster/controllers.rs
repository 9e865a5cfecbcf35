//! Controllers whose work depends on the API server's storage, authentication or roles.

use anyhow::Result;
use base64::{Engine, engine::general_purpose::STANDARD};
use client::{Client, Patch};
use http::Method;
use requirements::require;
use serde_json::{Value, json};
use suite::DEV;
use suite::wait::until_some;

use crate::CLUSTER;

async fn until(client: &Client, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
    until_some(&format!("{path} is as expected"), || async {
        client.request(Method::GET, path, None).await.ok().filter(&holds)
    })
    .await
}

fn is(object: &Value, kind: &str) -> bool {
    let mut all = api::fields::list(object, "/status/conditions").iter();
    all.any(|one| one["type"] == kind && one["status"] == "True")
}

#[tokio::test]
async fn a_migration_stores_objects_in_the_new_version() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    let client = cluster.client_of_front()?;
    let versions = |stored: &str| {
        ["v1", "v2"].map(|name| {
            json!({"name": name, "served": true, "storage": name == stored,
            "schema": {"openAPIV3Schema": {"type": "object"}}})
        })
    };
    let (all, name) =
        ("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "birds.migrate.test");
    let body = json!({"metadata": {"name": name}, "spec": {"group": "migrate.test", "scope": "Cluster",
        "names": {"plural": "birds", "kind": "Bird"}, "versions": versions("v1")}});
    client.request(Method::POST, all, Some(&body)).await?;
    let (definition, birds) = (format!("{all}/{name}"), "/apis/migrate.test/v1/birds");
    until(&client, birds, |_| true).await;
    let body = json!({"apiVersion": "migrate.test/v1", "kind": "Bird", "metadata": {"name": "b"}});
    let before = client.request(Method::POST, birds, Some(&body)).await?;
    client
        .patch_path(&definition, &Patch::Merge(json!({"spec": {"versions": versions("v2")}})))
        .await?;
    let all = "/apis/storagemigration.k8s.io/v1/storageversionmigrations";
    for (group, name) in [("rbac.authorization.k8s.io", "roles"), ("migrate.test", "birds")] {
        let body = json!({"metadata": {"name": name}, "spec": {"resource": {"group": group, "resource": name}}});
        client.request(Method::POST, all, Some(&body)).await?;
        let ended = until(&client, &format!("{all}/{name}"), |one| {
            is(one, "Succeeded") || is(one, "Failed")
        })
        .await;
        assert!(is(&ended, "Succeeded") && !is(&ended, "Running"), "{ended}");
    }
    let after = client.request(Method::GET, &format!("{birds}/b"), None).await?;
    assert_ne!(after["metadata"]["resourceVersion"], before["metadata"]["resourceVersion"]);
    let found = client.request(Method::GET, &definition, None).await?;
    assert_eq!(found["status"]["storedVersions"], json!(["v2"]));
    cluster.release().await
}

#[tokio::test]
async fn the_authority_of_the_api_server_is_a_trust_bundle() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    let client = cluster.client_of_front()?;
    let path = "/apis/certificates.k8s.io/v1/clustertrustbundles\
        ?fieldSelector=spec.signerName%3Dkubernetes.io/kube-apiserver-serving";
    let list = until(&client, path, |list| list["items"][0].is_object()).await;
    let root =
        until(&client, "/api/v1/namespaces/default/configmaps/kube-root-ca.crt", |_| true).await;
    assert_eq!(list["items"][0]["spec"]["trustBundle"], root["data"]["ca.crt"]);
    cluster.release().await
}

#[tokio::test]
async fn the_use_of_a_token_secret_is_recorded_even_if_it_is_marked_invalid() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("token-tracking").await?;
    let meta =
        json!({"name": "t", "annotations": {"kubernetes.io/service-account.name": "default"}});
    ns.post("v1/secrets", json!({"metadata": meta, "type": "kubernetes.io/service-account-token"}))
        .await?;
    let (path, used) = (ns.path("v1/secrets") + "/t", "kubernetes.io/legacy-token-last-used");
    let secret = until(&ns.client, &path, |secret| secret["data"]["token"].is_string()).await;
    let token = String::from_utf8(STANDARD.decode(api::fields::text(&secret, "/data/token"))?)?;
    let (reviews, body) =
        ("/apis/authentication.k8s.io/v1/tokenreviews", json!({"spec": {"token": token}}));
    for invalid in [Some("2020-01-01"), None] {
        let labels = json!({used: null, "kubernetes.io/legacy-token-invalid-since": invalid});
        ns.client.patch_path(&path, &Patch::Merge(json!({"metadata": {"labels": labels}}))).await?;
        let review = ns.client.request(Method::POST, reviews, Some(&body)).await?;
        assert_eq!(review["status"]["authenticated"] == true, invalid.is_none(), "{review}");
        until(&ns.client, &path, |secret| secret["metadata"]["labels"][used].is_string()).await;
    }
    cluster.release().await
}
