//! `trireme history` and `trireme restore`.

use anyhow::Result;
use harness::Cluster;
use requirements::require;
use serde_json::{Value, json};
use suite::KUBECTL;
use suite::namespace::Namespace;
use suite::wait::until;

use crate::CLUSTER;

async fn kubectl(ns: &Namespace, line: &str) -> Result<String> {
    ns.kubectl.stdout(&line.split(' ').collect::<Vec<_>>()).await
}

async fn trireme(cluster: &Cluster, line: &str) -> Result<String> {
    cluster.trireme(&line.split(' ').collect::<Vec<_>>()).await
}

/// A time at which all writes so far are known to the masters' samples.
async fn mark(ns: &Namespace) -> Result<jiff::Timestamp> {
    let list: Value = serde_json::from_str(&ns.client.text(&ns.path("v1/configmaps")).await?)?;
    let revision: i64 = list["metadata"]["resourceVersion"].as_str().unwrap_or_default().parse()?;
    until("the revision is sampled", || async {
        let body =
            ns.client.request(http::Method::GET, "/revisions", None).await.unwrap_or_default();
        let is_past =
            |sample: &Value| sample[1].as_i64() < Some(jiff::Timestamp::now().as_millisecond());
        body["samples"]
            .as_array()
            .into_iter()
            .flatten()
            .any(|sample| sample[0].as_i64() >= Some(revision) && is_past(sample))
    })
    .await;
    Ok(jiff::Timestamp::now())
}

#[tokio::test]
async fn changed_and_deleted_objects_come_back_and_newer_ones_stay() -> Result<()> {
    require!(suite::DEV, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("history").await?;
    let map = |name: &str| json!({"metadata": {"name": name}, "data": {"color": "blue"}});
    ns.post("v1/configmaps", map("changed")).await?;
    ns.post("v1/configmaps", map("deleted")).await?;
    let restore = format!("restore -n history --at {}", mark(&ns).await?);
    kubectl(&ns, r#"patch cm changed -p {"data":{"color":"red"}}"#).await?;
    ns.delete("v1/configmaps", "deleted").await?;
    ns.post("v1/configmaps", map("newer")).await?;
    let colors = || kubectl(&ns, "get cm -o jsonpath={..data.color}");

    let planned = trireme(&cluster, &format!("{restore} --dry-run")).await?;
    assert!(
        planned.contains("1 to create, 1 to update") && planned.contains("contents of volumes"),
        "{planned}"
    );
    assert_eq!(colors().await?, "red blue");
    trireme(&cluster, &format!("{restore} --yes")).await?;
    assert_eq!(colors().await?, "blue blue blue");
    let history = trireme(&cluster, "history cm/changed -n history").await?;
    for change in [
        "kubectl-patch\n    data.color: \"blue\" -> \"red\"",
        "trireme-restore\n    data.color: \"red\" -> \"blue\"",
    ] {
        assert!(history.contains(change), "{history}");
    }
    cluster.release().await
}

mod slow {
    use super::*;

    const SHOP: &str = "
{apiVersion: v1, kind: PersistentVolume, metadata: {name: disk}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /none}}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {storageClassName: '', accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: 30080}]}}
---
{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: carts.example.com},
 spec: {group: example.com, scope: Namespaced, names: {plural: carts, kind: Cart}, versions: [{name: v1, served: true,
   storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}";
    const CART: &str =
        "---\n{apiVersion: example.com/v1, kind: Cart, metadata: {name: first}, spec: {items: 3}}";

    async fn wait_until_bound(ns: &Namespace) -> Result<String> {
        kubectl(ns, "wait pvc/data --for=jsonpath={.status.phase}=Bound --timeout=60s").await
    }

    async fn deployment_uid(ns: &Namespace) -> Result<String> {
        kubectl(ns, "get deployment web -o jsonpath={.metadata.uid}").await
    }

    async fn create_shop(cluster: &Cluster) -> Result<Namespace> {
        let ns = Namespace::create(cluster, "shop").await?;
        ns.kubectl.pipe(&["apply", "-f", "-"], format!("---{SHOP}").as_bytes()).await?;
        for line in [
            "create deployment web --image=web",
            "create job batch --image=web",
            "run bare --image=web",
            "create quota all --hard=pods=9",
        ] {
            kubectl(&ns, line).await?;
        }
        until("the custom resource is created", || async {
            ns.kubectl.pipe(&["apply", "-f", "-"], CART.as_bytes()).await.is_ok()
        })
        .await;
        let uid = deployment_uid(&ns).await?;
        let owner = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "controller": true, "uid": uid});
        let secret = json!({"metadata": {"name": "password", "ownerReferences": [owner]}, "data": {"key": "c2VjcmV0"}});
        ns.post("v1/secrets", secret).await?;
        wait_until_bound(&ns).await?;
        Ok(ns)
    }

    async fn assert_shop_works(ns: &Namespace) -> Result<()> {
        wait_until_bound(ns).await?;
        kubectl(ns, "rollout status deployment/web --timeout=60s").await?;
        kubectl(ns, "get job/batch pod/bare quota/all service/web").await?;
        assert_eq!(kubectl(ns, "get cart first -o jsonpath={.spec.items}").await?, "3");
        let secret = kubectl(
            ns,
            "get secret password -o jsonpath={.data.key}{.metadata.ownerReferences[0].uid}",
        )
        .await?;
        assert_eq!(secret, format!("c2VjcmV0{}", deployment_uid(ns).await?));
        Ok(())
    }

    #[tokio::test]
    async fn a_deleted_namespace_comes_back_from_history_and_from_an_encrypted_store_in_a_backup()
    -> Result<()> {
        require!(suite::DEV, KUBECTL, Oracle("etcdctl"));
        let keys = tempfile::NamedTempFile::new()?;
        std::fs::write(&keys, crate::backups::ENCRYPTION)?;
        let mut options = harness::Options::simulated(1).with_upstream_profile();
        options
            .flags
            .push(format!("--server-flag=--encryption-provider-config={}", keys.path().display()));
        let mut cluster = Cluster::start(options).await?;
        let ns = create_shop(&cluster).await?;
        trireme(&cluster, "backup create").await?;
        let restore = format!("restore -n shop --at {}", mark(&ns).await?);
        kubectl(&ns, "delete namespace shop").await?;
        let restored = trireme(&cluster, &restore).await?;
        assert!(restored.contains("from the store's revision"), "{restored}");
        assert_shop_works(&ns).await?;

        kubectl(&ns, "delete namespace shop").await?;
        let take_port = "create service nodeport other -n default --tcp=80 --node-port=30080";
        let revision =
            kubectl(&ns, &format!("{take_port} -o jsonpath={{.metadata.resourceVersion}}")).await?;
        let (env, oracles) = (trireme(&cluster, "env").await?, requirements::oracles());
        let compact = format!("{env}\n{}/etcdctl compact --physical {revision}", oracles.display());
        assert!(
            tokio::process::Command::new("sh").args(["-c", &compact]).status().await?.success()
        );
        let history = trireme(&cluster, "history deploy/web -n shop").await?;
        assert!(history.contains("    status: ") && !history.contains("    status."), "{history}");
        assert!(history.contains("kubectl-create (backup of "), "{history}");
        let restored = trireme(&cluster, &restore).await?;
        assert!(
            restored.contains("in the backup of") && restored.contains("node port is taken"),
            "{restored}"
        );
        assert_shop_works(&ns).await?;
        let again = trireme(&cluster, &format!("{restore} --yes")).await?;
        assert!(again.contains("Restored: 0 created"), "{again}");
        cluster.stop().await
    }
}
