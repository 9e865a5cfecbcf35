//! Custom resources whose versions a webhook converts.

use api::fields;

use super::access::Remote;
use super::*;

/// Serves Widgets, whose `spec.size` of v1 is `spec.count` in v2.
async fn start() -> (Rig, Remote) {
    let remote = Remote::start(|_, review| {
        let wanted = &review["request"]["desiredAPIVersion"];
        let (from, to) = if wanted == "example.com/v2" {
            ("/spec/size", "/spec/count")
        } else {
            ("/spec/count", "/spec/size")
        };
        let mut objects = fields::list(review, "/request/objects").to_vec();
        for object in &mut objects {
            object["apiVersion"] = wanted.clone();
            if let Some(value) = fields::remove(object, from) {
                fields::set(object, to, value);
            }
        }
        let response = json!({"uid": review["request"]["uid"], "result": {"status": "Success"},
            "convertedObjects": objects});
        (200, json!({"response": response}))
    })
    .await;
    let version = |name: &str, field: &str| {
        let properties = json!({field: {"type": "integer"}, "note": {"type": "string"}});
        json!({"name": name, "served": true, "storage": name == "v1", "schema": {"openAPIV3Schema":
            {"type": "object", "properties": {"spec": {"type": "object", "properties": properties}}}}})
    };
    let definition = json!({"metadata": {"name": "widgets.example.com"}, "spec": {
        "group": "example.com", "scope": "Cluster", "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [version("v1", "size"), version("v2", "count")],
        "conversion": {"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"],
            "clientConfig": remote.client_config("/")}}}});
    let rig = Rig::start().await;
    rig.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition).await;
    rig.until("GET /apis/example.com/v2/widgets", |code, _| code == 200).await;
    assert_eq!(patch(&rig, APPLY, "one", "v1", json!({"size": 1})).await.0, 201);
    (rig, remote)
}

const APPLY: &str = "application/apply-patch+yaml";
const MERGE: &str = "application/merge-patch+json";

async fn patch(rig: &Rig, media: &str, manager: &str, version: &str, spec: Value) -> (u16, Value) {
    let body = json!({"apiVersion": format!("example.com/{version}"), "kind": "Widget",
        "metadata": {"name": "w"}, "spec": spec});
    let what = format!("PATCH /apis/example.com/{version}/widgets/w?fieldManager={manager}");
    rig.send_with("admin", &["system:masters"], &what, Some(body), &[("content-type", media)]).await
}

#[tokio::test]
async fn a_renamed_field_keeps_its_owner() {
    let (rig, _remote) = start().await;
    let (_, widget) = patch(&rig, MERGE, "two", "v2", json!({"note": "n"})).await;
    assert_eq!(widget["spec"], json!({"count": 1, "note": "n"}));
    let (_, status) = patch(&rig, APPLY, "two", "v2", json!({"count": 2})).await;
    assert_eq!(
        status["message"],
        "Apply failed with 1 conflict: conflict with \"one\": .spec.size"
    );
}

#[tokio::test]
async fn an_update_takes_a_renamed_field_from_its_owner() {
    let (rig, _remote) = start().await;
    let (_, widget) = patch(&rig, MERGE, "two", "v2", json!({"count": 2})).await;
    let managers: Vec<&str> = fields::list(&widget, "/metadata/managedFields")
        .iter()
        .map(|entry| fields::text(entry, "manager"))
        .collect();
    assert_eq!(managers, ["two"]);
}

#[tokio::test]
async fn apply_removes_a_renamed_field_with_its_last_owner() {
    let (rig, _remote) = start().await;
    patch(&rig, APPLY, "two", "v2", json!({"count": 1})).await;
    let (_, widget) = patch(&rig, APPLY, "one", "v1", json!({"note": "n"})).await;
    assert_eq!(widget["spec"], json!({"size": 1, "note": "n"}));
    let (_, widget) = patch(&rig, APPLY, "two", "v1", json!({"note": "n"})).await;
    assert_eq!(widget["spec"], json!({"note": "n"}));
}
