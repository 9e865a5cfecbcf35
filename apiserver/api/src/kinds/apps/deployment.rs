//! Deployments.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{ensure_object, get, integer, object_mut, set_if_null, set_if_zero, text},
    kinds::definition::KindDef,
    shared::{
        int_or_percent, pod_template,
        workload::{self, REVISION_HISTORY_LIMIT},
    },
    status::{Errors, Path},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("apps"),
    kind: Cow::Borrowed("Deployment"),
    update_checks_name: false,
    defaults,
    validate_create,
    validate_update,
    warnings: workload::name_and_template_warnings,
    cells,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    errors.not_negative(&path.child("replicas"), integer(spec, "replicas"));
    workload::validate_selector(spec, &path, "deployment", errors);
    workload::validate_replica_template(spec, &path, errors);
    strategy(get(spec, "strategy"), &path.child("strategy"), errors);
    let ready = integer(spec, "minReadySeconds");
    errors.not_negative(&path.child("minReadySeconds"), ready);
    errors.not_negative(&path.child("revisionHistoryLimit"), integer(spec, "revisionHistoryLimit"));
    if let Some(deadline) = integer(spec, "progressDeadlineSeconds") {
        let at = path.child("progressDeadlineSeconds");
        errors.not_negative(&at, Some(deadline));
        if deadline <= ready.unwrap_or(0) {
            errors.invalid(&at, deadline, "must be greater than minReadySeconds");
        }
    }
}

fn strategy(strategy: &Value, path: &Path<'_>, errors: &mut Errors) {
    let rolling = get(strategy, "rollingUpdate");
    let under = path.child("rollingUpdate");
    match text(strategy, "type") {
        "Recreate" => {
            if !rolling.is_null() {
                let why = "may not be specified when strategy `type` is 'Recreate'";
                errors.forbidden(&under, why);
            }
        }
        "RollingUpdate" => {
            if rolling.is_null() {
                let why = "this should be defaulted and never be nil";
                errors.required(&under, why);
            } else {
                rolling_update(rolling, &under, errors);
            }
        }
        other => {
            let known = ["Recreate", "RollingUpdate"];
            let shown = format!(
                "{{\"Type\":{},\"RollingUpdate\":{}}}",
                Value::from(other),
                workload::shown_rolling_update(
                    rolling,
                    &[("MaxUnavailable", "maxUnavailable"), ("MaxSurge", "maxSurge")]
                )
            );
            errors.not_supported_raw(path, shown, &known);
        }
    }
}

fn rolling_update(rolling: &Value, path: &Path<'_>, errors: &mut Errors) {
    let (unavailable, surge) = (get(rolling, "maxUnavailable"), get(rolling, "maxSurge"));
    int_or_percent::validate(unavailable, &path.child("maxUnavailable"), errors);
    int_or_percent::validate(surge, &path.child("maxSurge"), errors);
    if int_or_percent::number(unavailable) == 0 && int_or_percent::number(surge) == 0 {
        let why = "may not be 0 when `maxSurge` is 0";
        errors.invalid(&path.child("maxUnavailable"), unavailable.clone(), why);
    }
    int_or_percent::validate_at_most_100_percent(
        unavailable,
        &path.child("maxUnavailable"),
        errors,
    );
}

/// The server's strategy checks that the selector is unchanged.
fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    if get(new, "spec") != get(old, "spec") {
        validate_create(new, errors);
        workload::validate_selector_unchanged(new, old, errors);
    }
    status(new, old, errors);
}

fn status(new: &Value, old: &Value, errors: &mut Errors) {
    let (now, before) = (get(new, "status"), get(old, "status"));
    if now == before {
        return;
    }
    let path = Path::new("status");
    workload::validate_counts(
        now,
        &[
            "observedGeneration",
            "replicas",
            "updatedReplicas",
            "terminatingReplicas",
            "readyReplicas",
            "availableReplicas",
            "unavailableReplicas",
            "collisionCount",
        ],
        &path,
        errors,
    );
    let whole = integer(now, "replicas").unwrap_or(0);
    for key in ["updatedReplicas", "readyReplicas", "availableReplicas"] {
        workload::validate_at_most(
            now,
            key,
            whole,
            "cannot be greater than status.replicas",
            &path,
            errors,
        );
    }
    let ready = integer(now, "readyReplicas").unwrap_or(0);
    let why = "cannot be greater than readyReplicas";
    workload::validate_at_most(now, "availableReplicas", ready, why, &path, errors);
    workload::validate_collision_count(now, before, &path, errors);
}

fn defaults(object: &mut Value) {
    let Some(spec) = object_mut(object, "spec") else { return };
    set_if_null(spec, "replicas", 1);
    if let Some(strategy) = ensure_object(spec, "strategy") {
        set_if_zero(strategy, "type", "RollingUpdate");
        if text(strategy, "type") == "RollingUpdate"
            && let Some(rolling) = ensure_object(strategy, "rollingUpdate")
        {
            set_if_null(rolling, "maxUnavailable", "25%");
            set_if_null(rolling, "maxSurge", "25%");
        }
    }
    set_if_null(spec, "revisionHistoryLimit", REVISION_HISTORY_LIMIT);
    set_if_null(spec, "progressDeadlineSeconds", 600);
    pod_template::set_defaults(spec, "template");
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let [names, images] = row.containers("/spec/template/spec");
    vec![
        row.name(),
        workload::ready_cell(row).into(),
        row.int("/status/updatedReplicas").into(),
        row.int("/status/availableReplicas").into(),
        row.age(),
        names,
        images,
        row.selector("/spec/selector").into(),
    ]
}
