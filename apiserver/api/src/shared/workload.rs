//! Workloads: objects with a Pod template and a selector for its Pods (Deployment, ReplicaSet, DaemonSet, StatefulSet,
//! ReplicationController, Job).

use serde_json::Value;

use crate::{
    fields::{ensure_object, get, has, integer, is_empty, list, text},
    meta,
    selector::Labels,
    shared::{label_selector, pod_template},
    status::{Errors, Path},
    table::row::Row,
};

pub(crate) const REVISION_HISTORY_LIMIT: i64 = 10;

/// Validates the selector, which must not be empty and must match the labels of the template.
pub(crate) fn validate_selector(spec: &Value, path: &Path<'_>, kind: &str, errors: &mut Errors) {
    let selector = get(spec, "selector");
    let at = path.child("selector");
    if selector.is_null() {
        errors.required(&at, "");
        return;
    }
    label_selector::validate(selector, &at, errors);
    let empty = list(selector, "matchExpressions").is_empty()
        && get(selector, "matchLabels").as_object().is_none_or(serde_json::Map::is_empty);
    if empty {
        let why = format!("empty selector is invalid for {kind}");
        errors.invalid_raw(&at, label_selector::shown(selector), &why);
    }
}

/// Checks that the selector matches the labels of the template.
pub(crate) fn validate_template_labels(
    spec: &Value,
    template: &Value,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let labels = get(template, "/metadata/labels");
    let selected = Labels::from_selector(get(spec, "selector"));
    let Ok(selector) = selected else { return };
    if selector.is_empty() || selector.matches_value(Some(labels)) {
        return;
    }
    let metadata = path.child("metadata");
    let why = "`selector` does not match template `labels`";
    errors.invalid(&metadata.child("labels"), labels.clone(), why);
}

/// Whether the selector is missing or can be parsed.
pub(crate) fn has_readable_selector(spec: &Value) -> bool {
    Labels::from_selector(get(spec, "selector")).is_ok()
}

/// Reports a selector that can't be parsed.
pub(crate) fn reject_selector(spec: &Value, path: &Path<'_>, why: &str, errors: &mut Errors) {
    let shown = label_selector::shown(get(spec, "selector"));
    errors.invalid_raw(&path.child("selector"), shown, why);
}

/// Validates the template of a ReplicaSet or a Deployment, provided that its selector can be parsed.
pub(crate) fn validate_replica_template(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    if has_readable_selector(spec) {
        validate_template(spec, path, "ReplicaSet", errors);
    } else {
        reject_selector(spec, path, "invalid label selector", errors);
    }
}

/// Validates the template of a workload. Messages name it by `kind`.
pub(crate) fn validate_template(spec: &Value, path: &Path<'_>, kind: &str, errors: &mut Errors) {
    let template = get(spec, "template");
    let under = path.child("template");
    validate_template_labels(spec, template, &under, errors);
    pod_template::validate(template, &under, errors);
    validate_long_running(template, &under, kind, errors);
}

/// Validates a template whose Pods are always restarted.
pub(crate) fn validate_long_running(
    template: &Value,
    path: &Path<'_>,
    kind: &str,
    errors: &mut Errors,
) {
    let spec = get(template, "spec");
    let path = path.child("spec");
    let policy = text(spec, "restartPolicy");
    if policy != "Always" && !policy.is_empty() {
        errors.not_supported(&path.child("restartPolicy"), policy, &["Always"]);
    }
    if has(spec, "activeDeadlineSeconds") {
        let why = format!("activeDeadlineSeconds in {kind} is not Supported");
        errors.forbidden(&path.child("activeDeadlineSeconds"), &why);
    }
}

/// Checks that the selector is unchanged.
pub(crate) fn validate_selector_unchanged(new: &Value, old: &Value, errors: &mut Errors) {
    let (now, before) = (get(new, "/spec/selector"), get(old, "/spec/selector"));
    if now != before {
        let path = Path::new("spec");
        let shown = label_selector::shown(now);
        errors.invalid_raw(&path.child("selector"), shown, "field is immutable");
    }
}

/// Formats a rolling update with the field names of upstream's internal Go type.
pub(crate) fn shown_rolling_update(rolling: &Value, fields: &[(&str, &str)]) -> String {
    if rolling.is_null() {
        return "null".to_owned();
    }
    let parts = fields.iter().map(|(go, json)| format!("\"{go}\":{}", get(rolling, json)));
    format!("{{{}}}", parts.collect::<Vec<_>>().join(","))
}

/// Checks that counters of a status are not negative.
pub(crate) fn validate_counts(status: &Value, keys: &[&str], path: &Path<'_>, errors: &mut Errors) {
    for key in keys {
        errors.not_negative(&path.child(key), integer(status, key));
    }
}

pub(crate) fn validate_at_most(
    status: &Value,
    key: &str,
    max: i64,
    why: &str,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let number = integer(status, key).unwrap_or(0);
    if number > max {
        errors.invalid(&path.child(key), number, why);
    }
}

pub(crate) fn validate_collision_count(
    now: &Value,
    before: &Value,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    if let Some(old) = integer(before, "collisionCount") {
        let new = integer(now, "collisionCount").unwrap_or(0);
        if new < old {
            errors.invalid(&path.child("collisionCount"), new, "cannot be decremented");
        }
    }
}

/// Validates the status of a ReplicaSet or ReplicationController.
pub(crate) fn validate_replica_status(new: &Value, old: &Value, errors: &mut Errors) {
    let now = get(new, "status");
    if now == get(old, "status") {
        return;
    }
    let path = Path::new("status");
    validate_counts(
        now,
        &[
            "replicas",
            "fullyLabeledReplicas",
            "readyReplicas",
            "availableReplicas",
            "terminatingReplicas",
            "observedGeneration",
        ],
        &path,
        errors,
    );
    let whole = integer(now, "replicas").unwrap_or(0);
    for key in ["fullyLabeledReplicas", "readyReplicas", "availableReplicas"] {
        validate_at_most(now, key, whole, "cannot be greater than status.replicas", &path, errors);
    }
    let ready = integer(now, "readyReplicas").unwrap_or(0);
    let why = "cannot be greater than readyReplicas";
    validate_at_most(now, "availableReplicas", ready, why, &path, errors);
}

/// Sets the labels of an object that has none.
pub(crate) fn set_labels(object: &mut Value, labels: Value) {
    if let Some(metadata) = ensure_object(object, "metadata")
        && is_empty(metadata, "labels")
    {
        metadata["labels"] = labels;
    }
}

/// Warns about the template of a new object, or of one whose spec has changed.
pub(crate) fn warnings(new: &Value, old: Option<&Value>) -> Vec<String> {
    let mut out = Vec::new();
    if old.is_none_or(|old| old.get("spec") != new.get("spec")) {
        pod_template::warnings(get(new, "/spec/template"), "spec.template", &mut out);
    }
    out
}

/// Warns about the name of a new object that becomes part of host names.
pub(crate) fn name_warning(new: &Value, old: Option<&Value>) -> Option<String> {
    let messages = meta::dns1123_label(text(new, "/metadata/name"));
    (old.is_none() && !messages.is_empty()).then(|| {
        format!(
            "metadata.name: this is used in Pod names and hostnames, which can result in surprising \
             behavior; a DNS label is recommended: [{}]",
            messages.join(" ")
        )
    })
}

/// Warns about the name and the template of an object that names its Pods after itself.
pub(crate) fn name_and_template_warnings(new: &Value, old: Option<&Value>) -> Vec<String> {
    name_warning(new, old).into_iter().chain(warnings(new, old)).collect()
}

pub(crate) fn replica_cells(row: &Row<'_>, selector: String) -> Vec<Value> {
    let [names, images] = row.containers("/spec/template/spec");
    vec![
        row.name(),
        row.int("/spec/replicas").into(),
        row.int("/status/replicas").into(),
        row.int("/status/readyReplicas").into(),
        row.age(),
        names,
        images,
        selector.into(),
    ]
}

pub(crate) fn ready_cell(row: &Row<'_>) -> String {
    format!("{}/{}", row.int("/status/readyReplicas"), row.int("/spec/replicas"))
}
