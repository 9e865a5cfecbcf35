//! Custom resources whose versions a webhook converts.

mod schemas;

use api::fields;

use super::access::Remote;
use super::*;

/// Serves Widgets, whose `spec.size` of v1 is `spec.count` in v2. The label `field`, if they have it, has that name.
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
            if let Some(label) = object.pointer_mut("/metadata/labels/field") {
                *label = to.trim_start_matches("/spec/").into();
            }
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
        json!({"name": name, "served": true, "storage": name == "v1",
            "selectableFields": [{"jsonPath": format!(".spec.{field}")}], "schema": {"openAPIV3Schema":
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

const V1: &str = "/apis/example.com/v1/widgets";
const V2: &str = "/apis/example.com/v2/widgets";
const DEFINITION: &str =
    "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.example.com";

async fn change_definition(rig: &Rig, change: impl FnOnce(&mut Value)) {
    let (_, mut definition) = rig.admin(&format!("GET {DEFINITION}"), None).await;
    change(&mut definition["spec"]["versions"]);
    let (code, changed) = rig.admin(&format!("PUT {DEFINITION}"), Some(definition)).await;
    assert_eq!(code, 200, "{changed}");
}

async fn store_as(rig: &Rig, version: &str) {
    change_definition(rig, |versions| {
        for one in versions.as_array_mut().unwrap() {
            one["storage"] = (one["name"] == version).into();
        }
    })
    .await;
}

/// Widget `w` as it is in the store.
async fn stored(rig: &Rig) -> Value {
    let key = storage::keys::object(&storage::keys::folder("example.com", "widgets"), "", "w");
    let item = rig.storage.get_local(&key).await.unwrap().item.unwrap();
    crate::document::decode(&item.value, item.revision).unwrap()
}

/// Names of a list's items, concatenated.
fn names(list: &Value) -> String {
    assert!(list["items"].is_array(), "{list}");
    fields::list(list, "/items").iter().map(|item| fields::text(item, "/metadata/name")).collect()
}

/// Body of a successful GET.
async fn body_of(
    rig: &Rig,
    path: &str,
    accept: &str,
) -> impl http_body::Body<Data = Bytes, Error: std::fmt::Debug> + Unpin + use<> {
    let request = Request::get(path).header("accept", accept).body(Bytes::new()).unwrap();
    let response = rig.server.local("admin", &["system:masters"]).send(request).await.unwrap();
    assert_eq!(response.status(), 200, "{path}");
    response.into_body()
}

#[tokio::test]
async fn a_write_without_changes_moves_an_object_to_the_storage_version_once() {
    let (rig, _remote) = start().await;
    for (method, version) in [("PATCH", "v1"), ("PATCH", "v2"), ("PUT", "v1"), ("PUT", "v2")] {
        let path = format!("/apis/example.com/{version}/widgets/w");
        let rewrite = async || match method {
            "PATCH" => patch(&rig, MERGE, "migration", version, json!({})).await.1,
            _ => {
                let (_, widget) = rig.admin(&format!("GET {path}"), None).await;
                rig.admin(&format!("PUT {path}"), Some(widget)).await.1
            }
        };
        for (storage, spec) in [("v2", json!({"count": 1})), ("v1", json!({"size": 1}))] {
            store_as(&rig, storage).await;
            let widget = rewrite().await;
            assert_eq!(stored(&rig).await["spec"], spec, "{method} {version}: {widget}");
            assert_eq!(widget["metadata"]["generation"], 1);
            assert_eq!(rewrite().await, widget, "{method} {version}");
        }
    }
}

#[tokio::test]
async fn a_lagging_replica_moves_an_object_to_the_latest_storage_version() {
    let (ahead, _remote) = start().await;
    let (behind, _) = lagging::behind(&ahead).await;
    behind.until(&format!("GET {V1}"), |code, _| code == 200).await;
    store_as(&ahead, "v2").await;
    assert_eq!(patch(&behind, MERGE, "migration", "v1", json!({})).await.0, 200);
    assert_eq!(stored(&ahead).await["spec"], json!({"count": 1}));
}

#[tokio::test]
async fn selectors_see_objects_in_the_requested_version() {
    let (rig, _remote) = start().await;
    for (name, size) in [("a", 1), ("b", 2)] {
        let widget = json!({"apiVersion": "example.com/v1", "kind": "Widget",
            "metadata": {"name": name, "labels": {"field": "size"}}, "spec": {"size": size}});
        rig.create(V1, widget).await;
    }
    let list = async |query: &str| rig.admin(&format!("GET {V2}?{query}"), None).await.1;
    assert_eq!(names(&list("fieldSelector=spec.count!=1").await), "b");
    assert_eq!(names(&list("labelSelector=field=count").await), "ab");
    assert_eq!(names(&list("labelSelector=field!=count").await), "w");
    let paged = "fieldSelector=spec.count=1&limit=1";
    let first = list(paged).await;
    let token = fields::text(&first, "/metadata/continue");
    let second = list(&format!("{paged}&continue={token}")).await;
    assert_eq!([names(&first), names(&second)], ["a", "w"]);
    let (_, deleted) = rig.admin(&format!("DELETE {V2}?fieldSelector=spec.count!=1"), None).await;
    assert_eq!(deleted["items"][0]["spec"], json!({"count": 2}));
    assert_eq!(names(&list("").await), "aw");
}
