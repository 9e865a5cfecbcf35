//! PodGroups.

use std::borrow::Cow;

use serde_json::{Value, json};

use crate::{
    fields::{ensure_object, get, has, list, set_if_null, text},
    kinds::definition::{KindDef, StatusMetadata},
    meta,
    shared::{
        conditions,
        pod_group_spec::{self, immutable, required_name},
    },
    status::{Errors, Path},
    table::row::{NONE, Row},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("scheduling.k8s.io"),
    kind: Cow::Borrowed("PodGroup"),
    update_checks_name: false,
    status_metadata: StatusMetadata::None,
    defaults,
    validate_create: |new, errors| validate(new, None, errors),
    validate_update: |new, old, errors| validate(new, Some(old), errors),
    validate_status,
    cells,
    ..KindDef::DEFAULT
};

fn defaults(object: &mut Value) {
    if let Some(spec) = ensure_object(object, "spec") {
        set_if_null(spec, "disruptionMode", json!({"single": {}}));
    }
}

fn validate(new: &Value, old: Option<&Value>, errors: &mut Errors) {
    let (new, old, path) = (get(new, "spec"), old.map(|old| get(old, "spec")), Path::new("spec"));
    errors.declarative(|errors| {
        if let Some(reference) = immutable("workloadRef", new, old, &path, errors) {
            let path = path.child("workloadRef");
            required_name(reference, "workloadName", meta::long_name, &path, errors);
            required_name(reference, "templateName", meta::short_name, &path, errors);
        }
        pod_group_spec::validate(new, old, &path, errors);
    });
}

fn validate_status(new: &Value, _: &Value, errors: &mut Errors) {
    conditions::validate(list(new, "/status/conditions"), &Path::new("status.conditions"), errors);
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let all = row.list("/status/conditions");
    let condition = |kind: &str| all.iter().find(|one| text(one, "type") == kind);
    let status = match (condition("DisruptionTarget"), condition("PodGroupInitiallyScheduled")) {
        (Some(disruption), _) => text(disruption, "reason"),
        (None, Some(scheduled)) if text(scheduled, "status") == "True" => "Scheduled",
        (None, Some(_)) => "Unschedulable",
        (None, None) => "Pending",
    };
    let policy = if has(row.object, "/spec/schedulingPolicy/gang") { "Gang" } else { "Basic" };
    let workload = row.text_or("/spec/workloadRef/workloadName", NONE);
    vec![row.name(), policy.into(), workload.into(), status.into(), row.age()]
}
