//! Tests of the indexes, on the in-memory storage.

use std::sync::Arc;

use super::attribute::ValueFinder;
use super::task::MAX_QUEUED_BATCHES;
use super::*;
use crate::storage::memory::Memory;
use crate::storage::{Batch, Storage, Txn};

const FOLDER: &str = "/registry/pods";

fn app(value: &str) -> [Term; 1] {
    [Term { attribute: Attribute::Label("app".into()), value: value.into() }]
}

fn all() -> (Bytes, Bytes) {
    let prefix = keys::prefix(FOLDER, None);
    let end = keys::prefix_end(&prefix);
    (prefix, end)
}

/// Storage with an index of the label `app`.
fn indexed() -> (Arc<Memory>, SelectorIndexes) {
    let storage = Memory::new();
    let indexes = SelectorIndexes::new(storage.clone(), Shutdown::new());
    indexes.scanned(FOLDER, &app("any"), MIN_SCANNED_OBJECTS);
    (storage, indexes)
}

/// Writes an object with this value of the label, or deletes it.
async fn write(storage: &Memory, name: &str, app: Option<&str>) -> i64 {
    let key = keys::object(FOLDER, "", name);
    let mut txn = Txn::default();
    match app {
        Some(app) => txn.puts.push((key, format!(r#"{{"labels":{{"app":"{app}"}}}}"#).into(), 0)),
        None => txn.deletes.push(key),
    }
    storage.txn(txn).await.unwrap();
    storage.revision()
}

async fn names(indexes: &SelectorIndexes, value: &str) -> Option<Vec<String>> {
    let (start, end) = all();
    let found = indexes.candidates(FOLDER, &app(value), (&start, &end)).await?;
    Some(found.keys.iter().map(|key| String::from_utf8_lossy(&key[start.len()..]).into()).collect())
}

/// Revisions of the events of a watch, up to the one at `last`.
async fn revisions_until(watch: &mut dyn Watch, last: i64) -> Vec<i64> {
    let mut revisions = Vec::new();
    while revisions.last() != Some(&last) {
        let Some(Batch::Events { events, .. }) = watch.next().await else { panic!("it ended") };
        revisions.extend(events.iter().map(|event| event.revision));
    }
    revisions
}

#[test]
fn values_are_found_in_labels_and_not_in_texts() {
    let object = serde_json::json!({
        "annotations": {"app": "x", "applied": r#"{"labels":{"app":"quoted"}}"#},
        "labels": {"app": "web", "my-app": "other"},
        "template": {"labels": {"app": "inner"}},
        "spec": {"nodeName": "n1", "nominatedNodeName": "n2"},
    })
    .to_string();
    let values = |attribute| ValueFinder::new(&attribute).values(object.as_bytes()).join(&b',');
    assert_eq!(values(Attribute::Label("app".into())), b"inner,web");
    assert_eq!(values(Attribute::Field("spec.nodeName")), b"n1");
}

#[tokio::test]
async fn a_label_gets_an_index_only_after_a_long_scan() {
    let indexes = SelectorIndexes::new(Memory::new(), Shutdown::new());
    indexes.scanned(FOLDER, &app("web"), MIN_SCANNED_OBJECTS - 1);
    assert_eq!(names(&indexes, "web").await, None);
    indexes.scanned(FOLDER, &app("web"), MIN_SCANNED_OBJECTS);
    assert_eq!(names(&indexes, "web").await, Some(Vec::new()));
}

#[tokio::test]
async fn candidates_follow_changes_of_the_value() {
    let (storage, indexes) = indexed();
    for name in ["a", "b", "c"] {
        write(&storage, name, Some("web")).await;
    }
    assert_eq!(names(&indexes, "web").await.unwrap(), ["a", "b", "c"]);
    write(&storage, "a", Some("db")).await;
    write(&storage, "b", None).await;
    assert_eq!(names(&indexes, "web").await.unwrap(), ["c"]);
    assert_eq!(names(&indexes, "db").await.unwrap(), ["a"]);
}

#[tokio::test]
async fn a_watch_gets_its_history_and_then_only_events_of_its_value() {
    let (storage, indexes) = indexed();
    let first = write(&storage, "a", Some("web")).await;
    let mut watch = indexes.watch(FOLDER, &app("web"), all(), first).await.unwrap();
    names(&indexes, "web").await.unwrap();
    assert_eq!(revisions_until(&mut *watch, first).await, [first]);
    write(&storage, "other", Some("db")).await;
    let joined = write(&storage, "other", Some("web")).await;
    let left = write(&storage, "a", Some("db")).await;
    write(&storage, "a", None).await;
    let deleted = write(&storage, "other", None).await;
    names(&indexes, "web").await.unwrap();
    assert_eq!(watch.progress(), None, "events are pending");
    assert_eq!(revisions_until(&mut *watch, deleted).await, [joined, left, deleted]);
    let unrelated = write(&storage, "b", Some("db")).await;
    names(&indexes, "web").await.unwrap();
    assert_eq!(watch.progress(), Some(unrelated));
}

#[tokio::test]
async fn a_watch_that_falls_behind_loses_no_event() {
    let (storage, indexes) = indexed();
    let first = write(&storage, "a", Some("web")).await;
    names(&indexes, "web").await.unwrap();
    let mut watch = indexes.watch(FOLDER, &app("web"), all(), first + 1).await.unwrap();
    let mut written = Vec::new();
    for _ in 0..MAX_QUEUED_BATCHES + 10 {
        written.push(write(&storage, "a", Some("web")).await);
        names(&indexes, "web").await.unwrap();
    }
    assert_eq!(revisions_until(&mut *watch, storage.revision()).await, written);
}

#[tokio::test(start_paused = true)]
async fn an_index_ends_when_it_is_not_used() {
    let (_storage, indexes) = indexed();
    let watch = indexes.watch(FOLDER, &app("web"), all(), 1).await.unwrap();
    let hour = std::time::Duration::from_secs(3600);
    tokio::time::sleep(hour).await;
    assert!(names(&indexes, "web").await.is_some(), "a watch uses it");
    drop(watch);
    tokio::time::sleep(hour).await;
    assert_eq!(names(&indexes, "web").await, None);
}
