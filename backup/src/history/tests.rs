//! Descriptions of versions, and plans of restores.

use jiff::Timestamp;
use serde_json::{Value, json};

use super::plan::{Action, Gap, Present, name_of, plan};
use super::{Operation, Timeline, Version, describe};

fn second(number: i64) -> Timestamp {
    Timestamp::from_second(number).unwrap()
}

fn object(kind: &str, mut fields: Value) -> Value {
    (fields["apiVersion"], fields["kind"]) = ("v1".into(), kind.into());
    fields["metadata"]["name"] = "a".into();
    fields
}

fn written(kind: &str, value: &str, manager: &str, time: i64) -> Value {
    let write = json!({"manager": manager, "time": second(time).to_string(), "fieldsV1": {"f:data": {"f:key": {}}}});
    object(
        kind,
        json!({"metadata": {"uid": "u", "managedFields": [write]}, "data": {"key": value}}),
    )
}

fn present(objects: &[Value]) -> Present {
    Present {
        revision: 1,
        objects: objects.iter().map(|one| (name_of(one), one.clone())).collect(),
    }
}

#[test]
fn a_time_never_selects_a_later_revision() {
    // The last sample is of a master that lags.
    let timeline =
        Timeline(vec![(10, second(1)), (20, second(2)), (30, second(4)), (15, second(3))]);
    assert_eq!(timeline.at(second(0)), None);
    assert_eq!(timeline.at(second(3)), Some((20, second(2))));
    assert_eq!(
        [5, 11, 31].map(|revision| timeline.time_of(revision)),
        [None, Some(second(2)), None]
    );
}

#[test]
fn versions_name_their_writers_and_hide_secrets() {
    let objects = [("pw1", "helm"), ("pw2", "edit"), ("pw3", "edit")]
        .map(|(value, by)| Some(written("Secret", value, by, 1)));
    let versions: Vec<_> = objects
        .into_iter()
        .chain([None])
        .zip(5..)
        .map(|(object, revision)| Version { revision, object, backup: None })
        .collect();
    let entries = describe(versions.clone(), 5, &Timeline::default(), false);
    let operations: Vec<_> = entries.iter().map(|entry| entry.operation).collect();
    assert_eq!(
        operations,
        [Operation::Oldest, Operation::Updated, Operation::Updated, Operation::Deleted]
    );
    assert_eq!(
        entries.iter().map(|entry| entry.writers.concat()).collect::<Vec<_>>(),
        ["helm", "edit", "edit", ""]
    );
    assert_eq!(entries[1].differences[0].path, "data.key");
    assert!(!json!(entries).to_string().contains("pw"));
    assert_eq!(describe(versions, 1, &Timeline::default(), true)[2].differences[0].new, "pw3");
}

#[test]
fn an_old_backup_does_not_undo_writes_from_before_the_time() {
    let past = [written("ConfigMap", "old", "m", 10)];
    let action = |written_at: i64, gap| {
        let mut now = written("ConfigMap", "new", "m", written_at);
        now["metadata"]["resourceVersion"] = written_at.to_string().into();
        plan(&past, &present(&[now]), Some(gap))[0].action
    };
    for (wanted_time, wanted_revision) in [(Some(second(40)), None), (None, Some(40))] {
        let gap = Gap { backup_time: second(20), wanted_time, wanted_revision };
        assert_eq!([action(30, gap), action(50, gap)], [Action::Skip, Action::Update]);
    }
}

#[test]
fn a_pod_keeps_its_node_only_if_its_author_chose_it() {
    let node = |field: &str| {
        let metadata = json!({"managedFields": [{"fieldsV1": {"f:spec": {field: {}}}}]});
        let pod = object("Pod", json!({"metadata": metadata, "spec": {"nodeName": "n"}}));
        plan(&[pod], &present(&[]), None)[0].object["spec"]["nodeName"].clone()
    };
    assert_eq!(["f:nodeName", "f:containers"].map(node), [json!("n"), Value::Null]);
}

#[test]
fn the_addresses_of_earlier_masters_do_not_come_back() {
    let mut endpoints = object("Endpoints", json!({"metadata": {"namespace": "default"}}));
    assert_eq!(plan(&[endpoints.clone()], &present(&[]), None).len(), 1);
    endpoints["metadata"]["name"] = "kubernetes".into();
    assert!(plan(&[endpoints], &present(&[]), None).is_empty());
}

#[test]
fn finished_work_does_not_run_again() {
    let action = |phase| {
        plan(&[object("Pod", json!({"status": {"phase": phase}}))], &present(&[]), None)[0].action
    };
    assert_eq!(["Succeeded", "Running"].map(action), [Action::Skip, Action::Create]);
}

#[test]
fn replicas_stay_with_their_autoscaler() {
    let scaled =
        |replicas| object("ReplicationController", json!({"spec": {"replicas": replicas}}));
    let autoscaler = object(
        "HorizontalPodAutoscaler",
        json!({"spec": {"scaleTargetRef": {"kind": "ReplicationController", "name": "a"}}}),
    );
    let steps = |now| plan(&[scaled(2)], &present(&[scaled(now), autoscaler.clone()]), None).len();
    assert_eq!([9, 0].map(steps), [0, 1]);
}

#[test]
fn a_claim_gets_only_its_own_retained_volume() {
    let claim = [object("PersistentVolumeClaim", json!({"spec": {"volumeName": "a"}}))];
    for (policy, owner, is_kept) in
        [("Retain", "a", true), ("Retain", "b", false), ("Delete", "a", false)]
    {
        let volume = object(
            "PersistentVolume",
            json!({"spec": {"persistentVolumeReclaimPolicy": policy, "claimRef": {"name": owner, "uid": "u"}}}),
        );
        let steps = plan(&claim, &present(&[volume]), None);
        assert_eq!(steps[0].object["spec"]["volumeName"] == "a", is_kept, "{policy} {owner}");
    }
}
