//! A lagging replica admits and rejects writes by the latest objects.

use super::*;
use crate::tests::access::Remote;
use crate::tests::races::bursts::set_quota;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

fn map(locked: &str) -> Value {
    json!({"metadata": {"name": "c"}, "data": {"locked": locked}})
}

#[tokio::test]
async fn a_webhook_decides_a_deletion_by_the_latest_object() {
    let (ahead, behind, _) = replicas().await;
    let remote = Remote::start(|_, review| {
        let allowed = review["request"]["oldObject"]["data"]["locked"] == "no";
        (200, json!({"response": {"allowed": allowed}}))
    })
    .await;
    let webhook = json!({"name": "lock.example.com", "clientConfig": remote.client_config("/"),
        "sideEffects": "None", "admissionReviewVersions": ["v1beta1"], "rules": [{"apiGroups": [""],
            "apiVersions": ["v1"], "operations": ["DELETE"], "resources": ["configmaps"]}]});
    let path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    behind.create(path, json!({"metadata": {"name": "lock"}, "webhooks": [webhook]})).await;
    until("the webhook is compiled", || async { behind.server.has_user_admission() }).await;
    behind.create(MAPS, map("no")).await;
    for (locked, expected) in [("yes", 400), ("no", 200)] {
        assert_eq!(ahead.admin(&format!("PUT {MAPS}/c"), Some(map(locked))).await.0, 200);
        assert_eq!(behind.admin(&format!("DELETE {MAPS}/c"), None).await.0, expected);
    }
}

#[tokio::test]
async fn a_dry_run_knows_whether_the_name_is_taken() {
    let (ahead, behind, _) = replicas().await;
    let create = format!("POST {MAPS}?dryRun=All");
    ahead.create(MAPS, map("no")).await;
    assert_eq!(behind.admin(&create, Some(map("no"))).await.0, 409);
    ahead.admin(&format!("DELETE {MAPS}/c"), None).await;
    assert_eq!(behind.admin(&create, Some(map("no"))).await.0, 201);
}

#[tokio::test]
async fn a_raised_quota_holds() {
    let (ahead, behind, _) = replicas().await;
    set_quota(&behind, 0).await;
    set_quota(&ahead, 1).await;
    behind.create(MAPS, map("no")).await;
}

#[tokio::test]
async fn released_addresses_and_node_ports_are_free() {
    let (ahead, behind, _) = replicas().await;
    let services = "/api/v1/namespaces/default/services";
    for (name, ip, port) in [("address", "10.96.0.77", 0), ("port", "", 30_077)] {
        let kind = if port == 0 { "ClusterIP" } else { "NodePort" };
        let service = json!({"metadata": {"name": name},
            "spec": {"type": kind, "clusterIP": ip, "ports": [{"port": 80, "nodePort": port}]}});
        behind.create(services, service.clone()).await;
        ahead.admin(&format!("DELETE {services}/{name}"), None).await;
        behind.create(services, service).await;
    }
}
