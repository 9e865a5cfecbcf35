//! Defaults are compared with the objects that upstream stored for recorded requests, except for fields that admission
//! or the kinds' strategies set.

use serde_json::{Map, Value};

use super::*;
use crate::{codec, testdata::writes};

/// Paths of fields that are not defaults.
const IGNORED_PATHS: &[&str] = &[
    "metadata",
    "status",
    "kind",
    "apiVersion",
    // admission
    "spec.priority",
    "spec.preemptionPolicy",
    "spec.tolerations",
    "spec.serviceAccount",
    "spec.serviceAccountName",
    "spec.volumes",
    "spec.storageClassName",
    "spec.ingressClassName",
    "spec.overhead",
    "spec.nodeSelector",
    // strategies
    "spec.clusterIP",
    "spec.clusterIPs",
    "spec.ipFamilies",
    "spec.ipFamilyPolicy",
    "spec.healthCheckNodePort",
    "spec.finalizers",
    "spec.taints",
    "spec.selector",
    "stringData",
    "data",
    "secrets",
    "spec.dataSource",
    "spec.dataSourceRef",
    "spec.template.metadata.labels",
    "spec.groups",
    "spec.username",
    "spec.uid",
    "spec.extra",
    // disabled features
    "spec.partitionTypeAttribute",
    "spec.skipNodeOperations",
    "spec.imagePullSecrets",
];
/// Names of fields that admission, strategies or disabled features set.
const IGNORED_NAMES: &[&str] = &[
    "volumeMounts",
    "nodePort",
    "deprecatedTopology",
    "nodeAllocatableResources",
    "lifecycle",
    "labelSelector",
];

/// Finds the paths that differ between two values.
fn differences(path: &str, got: &Value, want: &Value, out: &mut Vec<String>) {
    let last = path.rsplit('.').next().unwrap_or_default();
    if IGNORED_PATHS.contains(&path) || IGNORED_NAMES.contains(&last) {
        return;
    }
    match (got, want) {
        (Value::Object(a), Value::Object(b)) => {
            let keys: std::collections::BTreeSet<&String> = a.keys().chain(b.keys()).collect();
            for key in keys {
                let under = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                match (a.get(key), b.get(key)) {
                    (Some(a), Some(b)) => differences(&under, a, b, out),
                    _ if IGNORED_PATHS.contains(&under.as_str())
                        || IGNORED_NAMES.contains(&key.as_str()) => {}
                    (Some(a), None) => out.push(format!("{under}: {a} is unexpected")),
                    (None, Some(b)) => out.push(format!("{under}: {b} is missing")),
                    (None, None) => {}
                }
            }
        }
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
            for (at, (a, b)) in a.iter().zip(b).enumerate() {
                differences(&format!("{path}[{at}]"), a, b, out);
            }
        }
        _ if want.as_str().is_some_and(|text| text.starts_with('<')) => {}
        _ if got != want => out.push(format!("{path}: {got} is not {want}")),
        _ => {}
    }
}

#[test]
fn defaults_are_those_of_upstream() {
    let mut problems = Vec::new();
    let mut seen = 0;
    for row in writes().into_iter().filter(|row| row.op == "create") {
        let Some(stored) = row.stored else { continue };
        // Admission policies change the objects of these cases.
        if row.case.starts_with("access/")
            || row.case.contains("/map-")
            || row.case.contains("apparmor")
        {
            continue;
        }
        let gvk = Gvk { group: &row.group, version: &row.version, kind: &row.kind };
        let ty = registry().kind(gvk.group, gvk.version, gvk.kind).expect("a known kind");
        let mut got = codec::canonicalize(ty, row.new).expect("a valid object");
        if !got.is_object() {
            got = Value::Object(Map::new());
        }
        got["apiVersion"] = gvk.api_version().into();
        apply(gvk, &mut got);
        if row.kind == "Pod" {
            super::pod_level_resources(&mut got);
        }
        let once = got.clone();
        apply(gvk, &mut got);
        assert_eq!(got, once, "{}: applying twice changes it", row.case);
        let mut found = Vec::new();
        differences("", &got, &stored, &mut found);
        seen += 1;
        problems.extend(found.into_iter().map(|text| format!("{} {}: {text}", row.case, row.kind)));
    }
    assert!(seen > 400, "{seen} recorded creates");
    let few = problems.iter().take(120).cloned().collect::<Vec<_>>().join("\n");
    assert!(problems.is_empty(), "{} problems of {seen}:\n{few}", problems.len());
}
