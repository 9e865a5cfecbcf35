//! Admission webhooks, each a real HTTPS server on loopback.

use base64::prelude::{BASE64_STANDARD, Engine};
use stdx::wait::until;

use super::access::Remote;
use super::*;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// Webhook whose path is its behaviour.
async fn remote() -> Remote {
    Remote::start(|path, review| {
        let request = &review["request"];
        let mut response = json!({"uid": request["uid"], "allowed": path != "/deny"});
        response["warnings"] = json!(["careful"]);
        if let Some(letter) = path.strip_prefix("/append/") {
            let calls = format!("{}{letter}", api::fields::text(request, "/object/data/calls"));
            let patch = json!([{"op": "add", "path": "/data", "value": {"calls": calls}}]);
            response["patch"] = BASE64_STANDARD.encode(patch.to_string()).into();
            response["patchType"] = "JSONPatch".into();
        }
        let version = &review["apiVersion"];
        if version == "admission.k8s.io/v1beta1" {
            return (200, json!({"response": {"allowed": true, "patch": response["patch"]}}));
        }
        let code = if path == "/fail" { 500 } else { 200 };
        (code, json!({"apiVersion": version, "kind": "AdmissionReview", "response": response}))
    })
    .await
}

/// Registers a webhook for the ConfigMaps of `default`, with changed settings, and waits until it takes effect.
async fn register(rig: &Rig, kind: &str, client: Value, settings: Value) {
    let webhooks = &rig.server.state.admission.webhooks;
    let count = || webhooks.mutating.load().len() + webhooks.validating.load().len();
    let before = count();
    let webhook = json!({"name": "test.example.com", "clientConfig": client, "sideEffects": "None",
        "admissionReviewVersions": ["v1"], "timeoutSeconds": 30,
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "default"}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["*"],
            "resources": ["configmaps", "pods/exec"]}]});
    let webhook = api::patch::merge::apply(&webhook, &settings);
    let path = format!("/apis/admissionregistration.k8s.io/v1/{kind}webhookconfigurations");
    rig.create(&path, json!({"metadata": {"name": format!("c{before}")}, "webhooks": [webhook]}))
        .await;
    until("the webhook is compiled", || async { count() > before }).await;
}

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name, "labels": {"name": name}}})
}

#[tokio::test]
async fn a_webhook_gets_the_first_review_version_that_it_lists() {
    let (rig, remote) = (Rig::start().await, remote().await);
    let settings = json!({"admissionReviewVersions": ["v9", "v1beta1", "v1"]});
    register(&rig, "mutating", remote.client_config("/append/a"), settings).await;
    assert_eq!(rig.create(MAPS, named("a")).await["data"]["calls"], "a");
    assert_eq!(remote.requests.lock()[0]["apiVersion"], "admission.k8s.io/v1beta1");
}

#[tokio::test]
async fn a_webhook_is_reinvoked_after_a_change_by_another_of_the_same_name() {
    let (rig, remote) = (Rig::start().await, remote().await);
    register(
        &rig,
        "mutating",
        remote.client_config("/append/a"),
        json!({"reinvocationPolicy": "IfNeeded"}),
    )
    .await;
    register(&rig, "mutating", remote.client_config("/append/b"), json!({})).await;
    assert_eq!(rig.create(MAPS, named("a")).await["data"]["calls"], "aba");
}

#[tokio::test]
async fn selectors_and_match_conditions_exclude_objects() {
    let (rig, remote) = (Rig::start().await, remote().await);
    let settings = json!({
        "objectSelector": {"matchExpressions": [{"key": "name", "operator": "NotIn", "values": ["a"]}]},
        "matchConditions": [{"name": "c", "expression": "object.metadata.name != 'b'"}]});
    register(&rig, "validating", remote.client_config("/deny"), settings).await;
    rig.create(MAPS, named("a")).await;
    rig.create(MAPS, named("b")).await;
    rig.create("/api/v1/namespaces/kube-public/configmaps", named("c")).await;
    assert_eq!(rig.admin(&format!("POST {MAPS}"), Some(named("c"))).await.0, 400);
}

#[tokio::test]
async fn the_failure_policy_decides_about_errors_and_timeouts() {
    let (rig, remote) = (Rig::start().await, remote().await);
    register(&rig, "validating", remote.client_config("/fail"), json!({"failurePolicy": "Ignore"}))
        .await;
    rig.create(MAPS, named("a")).await;
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let mut client = remote.client_config("");
    client["url"] = format!("https://{}/", silent.local_addr().expect("an address")).into();
    register(&rig, "validating", client, json!({"timeoutSeconds": 1})).await;
    let (code, status) = rig.admin(&format!("POST {MAPS}"), Some(named("b"))).await;
    assert_eq!(code, 500);
    assert!(status.to_string().contains("context deadline exceeded"), "{status}");
}

#[tokio::test]
async fn a_review_has_the_options_of_its_operation() {
    let (rig, remote) = (Rig::start().await, remote().await);
    rig.create(MAPS, named("a")).await;
    register(&rig, "validating", remote.client_config("/allow"), json!({})).await;
    let merge = [("content-type", "application/merge-patch+json")];
    rig.send_with(
        "admin",
        &["system:masters"],
        &format!("PATCH {MAPS}/a?dryRun=All"),
        Some(json!({})),
        &merge,
    )
    .await;
    rig.admin(&format!("DELETE {MAPS}/a"), Some(json!({"gracePeriodSeconds": 0}))).await;
    let reviews = remote.requests.lock();
    assert_eq!(reviews[0]["request"]["dryRun"], true);
    assert_eq!(reviews[0]["request"]["options"]["kind"], "UpdateOptions");
    assert_eq!(reviews[1]["request"]["options"]["gracePeriodSeconds"], 0);
}

#[tokio::test]
async fn warnings_of_a_webhook_reach_the_client() {
    let (rig, remote) = (Rig::start().await, remote().await);
    register(&rig, "validating", remote.client_config("/allow"), json!({})).await;
    let request = Request::post(MAPS).body(named("a").to_string().into()).expect("a request");
    let response = rig.server.local("admin", &["system:masters"]).send(request).await;
    assert_eq!(response.expect("a response").headers()["warning"], "299 - \"careful\"");
}

#[tokio::test]
async fn a_webhook_rejects_a_connection_to_a_pod() {
    let (rig, remote) = (Rig::start().await, remote().await);
    rig.create("/api/v1/namespaces/default/serviceaccounts", named("default")).await;
    rig.create("/api/v1/namespaces/default/pods", pod("p")).await;
    register(&rig, "validating", remote.client_config("/deny"), json!({})).await;
    let (_, status) =
        rig.admin("POST /api/v1/namespaces/default/pods/p/exec?command=ls&stdout=true", None).await;
    assert!(status.to_string().contains("denied the request"), "{status}");
    let request = &remote.requests.lock()[0]["request"];
    assert_eq!(request["operation"], "CONNECT");
    assert_eq!(request["object"]["command"], json!(["ls"]));
}

#[tokio::test]
async fn a_webhook_without_rules_is_never_called() {
    let (rig, remote) = (Rig::start().await, remote().await);
    register(&rig, "validating", remote.client_config("/deny"), json!({"rules": []})).await;
    rig.create(MAPS, named("a")).await;
    assert!(remote.requests.lock().is_empty());
}

#[tokio::test]
async fn a_broken_webhook_does_not_keep_a_node_from_showing_that_it_is_alive() {
    let (rig, remote) = (Rig::start().await, remote().await);
    rig.create("/api/v1/nodes", named("n")).await;
    let all = json!({"namespaceSelector": null, "rules": [{"apiGroups": ["*"], "apiVersions": ["*"],
        "operations": ["*"], "resources": ["*/*"]}]});
    for kind in ["mutating", "validating"] {
        register(&rig, kind, remote.client_config("/fail"), all.clone()).await;
    }
    let node = ("system:node:n", "system:nodes");
    let controller = ("system:kube-controller-manager", "system:masters");
    let admin = ("admin", "system:masters");
    let leases = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
    let created = rig.send(node.0, &[node.1], &format!("POST {leases}"), Some(named("n"))).await;
    assert_eq!(created.0, 201, "{}", created.1);
    let (lease, status) = (format!("{leases}/n"), "/api/v1/nodes/n/status");
    let ready = json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}});
    for ((user, group), path, patch, expected) in [
        (node, lease.as_str(), json!({"spec": {"holderIdentity": "n"}}), 200),
        (admin, lease.as_str(), json!({"spec": {"holderIdentity": "x"}}), 500),
        (node, status, ready, 200),
        (node, status, json!({"status": {"capacity": {"cpu": "9"}}}), 500),
        (admin, "/api/v1/nodes/n", json!({"spec": {"taints": null}}), 500),
        (controller, "/api/v1/nodes/n", json!({"spec": {"taints": null}}), 200),
        (controller, "/api/v1/nodes/n", json!({"spec": {"unschedulable": true}}), 500),
    ] {
        let merge = [("content-type", "application/merge-patch+json")];
        let what = format!("PATCH {path}");
        let (code, body) = rig.send_with(user, &[group], &what, Some(patch.clone()), &merge).await;
        assert_eq!(code, expected, "{user} {patch}: {body}");
    }
}
