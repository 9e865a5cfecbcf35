//! Defaults, nulls and encodings of custom objects, and changes of their schema.

use super::*;

const PROPERTIES: &str = "/0/schema/openAPIV3Schema/properties";

#[tokio::test]
async fn field_selectors_see_defaults_that_were_added_later() {
    let (rig, _remote) = start().await;
    change_definition(&rig, |versions| {
        versions[0]["selectableFields"] = json!([{"jsonPath": ".spec.note"}]);
        let properties = versions.pointer_mut(PROPERTIES).unwrap();
        properties["spec"]["properties"]["note"]["default"] = "keep".into();
    })
    .await;
    let delete = format!("DELETE {V1}?fieldSelector=spec.note!=keep");
    assert_eq!(names(&rig.admin(&delete, None).await.1), "");
    patch(&rig, MERGE, "migration", "v1", json!({})).await;
    assert_eq!(stored(&rig).await["spec"]["note"], "keep");
}

#[tokio::test]
async fn a_missing_status_gets_its_default() {
    let (rig, _remote) = start().await;
    change_definition(&rig, |versions| {
        versions[0]["subresources"] = json!({"status": {}});
        versions.pointer_mut(PROPERTIES).unwrap()["status"] = json!({"type": "object",
            "default": {}, "properties": {"phase": {"type": "string", "default": "Pending"}}});
    })
    .await;
    let widget = json!({"apiVersion": "example.com/v1", "kind": "Widget",
        "metadata": {"name": "a"}, "status": {"phase": "Ignored"}});
    let made = rig.create(V1, widget).await;
    assert_eq!(made["status"], json!({"phase": "Pending"}));
    assert_eq!(rig.admin(&format!("GET {V1}/a"), None).await.1, made);
    assert_eq!(rig.admin(&format!("GET {V1}"), None).await.1["items"][0], made);
}

#[tokio::test]
async fn apply_rejects_a_null_that_is_not_nullable() {
    let (rig, _remote) = start().await;
    let (code, status) = patch(&rig, APPLY, "one", "v1", json!({"size": null})).await;
    let text = "Widget.example.com \"w\" is invalid: spec.size: Invalid value: \"null\": spec.size in \
                body must be of type integer: \"null\"";
    assert_eq!((code, fields::text(&status, "/message")), (422, text));
}

#[tokio::test]
async fn a_watch_ends_when_its_definition_changes() {
    let (rig, _remote) = start().await;
    let path = format!("{V1}?watch=1&resourceVersion={}", rig.storage.revision());
    let mut watch = body_of(&rig, &path, "application/json").await;
    store_as(&rig, "v2").await;
    patch(&rig, MERGE, "two", "v2", json!({"count": 2})).await;
    let ended = async { while watch.frame().await.is_some() {} };
    tokio::time::timeout(Duration::from_secs(60), ended).await.expect("the watch ends");
    let mut resumed = body_of(&rig, &path, "application/json").await;
    let event = resumed.frame().await.unwrap().unwrap().into_data().unwrap();
    assert_eq!(serde_json::from_slice::<Value>(&event).unwrap()["object"]["spec"]["size"], 2);
}

#[tokio::test]
async fn metadata_is_served_as_protobuf() {
    const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
    let (rig, _remote) = start().await;
    let widget = stored(&rig).await;
    let one = "PartialObjectMetadata";
    for (rest, kind) in [("/w", one), ("", "PartialObjectMetadataList"), ("?watch=1", one)] {
        let accept = format!("{PROTOBUF};as={kind};g=meta.k8s.io;v=v1");
        let mut body = body_of(&rig, &format!("{V2}{rest}"), &accept).await;
        let bytes = body.frame().await.unwrap().unwrap().into_data().unwrap();
        let envelope = &bytes[memchr::memmem::find(&bytes, b"k8s\0").unwrap()..];
        let meta = api::codec::peek(envelope, api::codec::ContentType::Protobuf).unwrap();
        assert_eq!(meta.kind, kind);
        assert!(String::from_utf8_lossy(envelope).contains(fields::text(&widget, "/metadata/uid")));
    }
    let (get, whole) = (format!("GET {V2}/w"), [("accept", PROTOBUF)]);
    assert_eq!(rig.send_with("admin", &["system:masters"], &get, None, &whole).await.0, 406);
}
