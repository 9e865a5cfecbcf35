//! StatefulSets.

use std::borrow::Cow;

use serde_json::{Value, json};

use crate::{
    fields::{
        self, ensure_object, get, integer, list, list_mut, object_mut, set_if_null, set_if_zero,
        text,
    },
    go_text,
    kinds::definition::KindDef,
    meta::dns1123_label,
    shared::{
        int_or_percent, label_selector, metadata, pod_template, volume_claim,
        workload::{self, REVISION_HISTORY_LIMIT},
    },
    status::{Errors, Path},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("apps"),
    kind: Cow::Borrowed("StatefulSet"),
    update_checks_name: false,
    name_rule: metadata::label,
    defaults,
    validate_create,
    validate_update,
    warnings,
    cells,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    claim_templates(spec, &Path::new("spec"), errors);
    let service = text(spec, "serviceName");
    if !service.is_empty() {
        errors.invalid_each(
            &Path::new("spec").child("serviceName"),
            service,
            dns1123_label(service),
        );
    }
    validate_spec(spec, errors);
}

/// Validates a spec, except for its claim templates, which can't change.
fn validate_spec(spec: &Value, errors: &mut Errors) {
    let path = Path::new("spec");
    let policy = text(spec, "podManagementPolicy");
    match policy {
        "" => errors.required(&path.child("podManagementPolicy"), ""),
        "OrderedReady" | "Parallel" => {}
        other => {
            let why = "must be 'OrderedReady' or 'Parallel'";
            errors.invalid(&path.child("podManagementPolicy"), other, why);
        }
    }
    update_strategy(get(spec, "updateStrategy"), &path.child("updateStrategy"), errors);
    retention(get(spec, "persistentVolumeClaimRetentionPolicy"), &path, errors);
    errors.not_negative(&path.child("replicas"), integer(spec, "replicas"));
    errors.not_negative(&path.child("minReadySeconds"), integer(spec, "minReadySeconds"));
    let ordinals = path.child("ordinals");
    errors.not_negative(&ordinals.child("start"), integer(get(spec, "ordinals"), "start"));

    workload::validate_selector(spec, &path, "statefulset", errors);
    if workload::has_readable_selector(spec) {
        workload::validate_template(&with_claims(spec), &path, "StatefulSet", errors);
    } else {
        workload::reject_selector(spec, &path, "", errors);
        let template = get(spec, "template");
        workload::validate_long_running(template, &path.child("template"), "StatefulSet", errors);
    }
}

/// The spec as the controller completes it: claims replace volumes of their names, and it sets the Pods' host names.
fn with_claims(spec: &Value) -> Value {
    let mut out = spec.clone();
    let mut names = std::collections::HashSet::new();
    let claims =
        list(spec, "volumeClaimTemplates").iter().map(|claim| text(claim, "/metadata/name"));
    let mut volumes: Vec<Value> = claims
        .filter(|name| names.insert(*name))
        .map(|name| json!({"name": name, "persistentVolumeClaim": {"claimName": name}}))
        .collect();
    let own = list(spec, "/template/spec/volumes").iter();
    volumes.extend(own.filter(|volume| !names.contains(text(volume, "name"))).cloned());
    fields::set(&mut out, "/template/spec/volumes", volumes);
    fields::remove(&mut out, "/template/spec/hostname");
    fields::remove(&mut out, "/template/spec/subdomain");
    out
}

fn update_strategy(strategy: &Value, path: &Path<'_>, errors: &mut Errors) {
    let rolling = get(strategy, "rollingUpdate");
    let under = path.child("rollingUpdate");
    let fields = [("Partition", "partition"), ("MaxUnavailable", "maxUnavailable")];
    match text(strategy, "type") {
        "" => errors.required(path, ""),
        "OnDelete" => {
            if !rolling.is_null() {
                let why = "only allowed for updateStrategy 'RollingUpdate'";
                errors.invalid_raw(&under, workload::shown_rolling_update(rolling, &fields), why);
            }
        }
        "RollingUpdate" => {
            errors.not_negative(&under.child("partition"), integer(rolling, "partition"));
            let max_unavailable = get(rolling, "maxUnavailable");
            let at = under.child("maxUnavailable");
            if !max_unavailable.is_null() {
                int_or_percent::validate(max_unavailable, &at, errors);
                if int_or_percent::number(max_unavailable) == 0 {
                    errors.invalid(&at, max_unavailable.clone(), "cannot be 0");
                }
                int_or_percent::validate_at_most_100_percent(max_unavailable, &at, errors);
            }
        }
        other => {
            let shown = format!(
                "{{\"Type\":{},\"RollingUpdate\":{}}}",
                Value::from(other),
                workload::shown_rolling_update(rolling, &fields)
            );
            errors.invalid_raw(path, shown, "must be 'RollingUpdate' or 'OnDelete'");
        }
    }
}

fn retention(policy: &Value, path: &Path<'_>, errors: &mut Errors) {
    if policy.is_null() {
        return;
    }
    let path = path.child("persistentVolumeClaimRetentionPolicy");
    for key in ["whenDeleted", "whenScaled"] {
        errors.one_of(&path.child(key), text(policy, key), &["Retain", "Delete"]);
    }
}

fn claim_templates(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("volumeClaimTemplates");
    for (at, claim) in list(spec, "volumeClaimTemplates").iter().enumerate() {
        let path = path.index(at);
        volume_claim::validate_spec(get(claim, "spec"), &path.child("spec"), errors);
    }
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    let (now, before) = (get(new, "spec"), get(old, "spec"));
    if now != before {
        validate_spec(now, errors);
        immutable(now, before, errors);
    }
    status(new, old, errors);
}

/// Only fields about scaling, updates and retention can change.
fn immutable(now: &Value, before: &Value, errors: &mut Errors) {
    const IMMUTABLE: &str = "field is immutable";
    let path = Path::new("spec");
    if get(now, "selector") != get(before, "selector") {
        let shown = label_selector::shown(get(now, "selector"));
        errors.invalid_raw(&path.child("selector"), shown, IMMUTABLE);
    }
    let templates = list(now, "volumeClaimTemplates");
    if templates != list(before, "volumeClaimTemplates") {
        let kind = "io.k8s.api.core.v1.PersistentVolumeClaim";
        let shown = go_text::shown_list(kind, templates);
        errors.invalid_raw(&path.child("volumeClaimTemplates"), shown, IMMUTABLE);
    }
    for key in ["serviceName", "podManagementPolicy"] {
        if text(now, key) != text(before, key) {
            errors.invalid(&path.child(key), text(now, key), IMMUTABLE);
        }
    }
}

fn status(new: &Value, old: &Value, errors: &mut Errors) {
    let (now, before) = (get(new, "status"), get(old, "status"));
    if now == before {
        return;
    }
    let path = Path::new("status");
    let keys = [
        "replicas",
        "readyReplicas",
        "currentReplicas",
        "updatedReplicas",
        "availableReplicas",
        "observedGeneration",
        "collisionCount",
    ];
    workload::validate_counts(now, &keys, &path, errors);
    let whole = integer(now, "replicas").unwrap_or(0);
    for key in ["readyReplicas", "currentReplicas", "updatedReplicas", "availableReplicas"] {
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
    let why = "cannot be greater than status.readyReplicas";
    workload::validate_at_most(now, "availableReplicas", ready, why, &path, errors);
    workload::validate_collision_count(now, before, &path, errors);
}

fn defaults(object: &mut Value) {
    let Some(spec) = object_mut(object, "spec") else { return };
    set_if_zero(spec, "podManagementPolicy", "OrderedReady");
    if let Some(strategy) = ensure_object(spec, "updateStrategy") {
        if text(strategy, "type").is_empty() {
            set_if_zero(strategy, "type", "RollingUpdate");
            ensure_object(strategy, "rollingUpdate");
        }
        if text(strategy, "type") == "RollingUpdate"
            && let Some(rolling) = object_mut(strategy, "rollingUpdate")
        {
            set_if_null(rolling, "partition", 0);
            set_if_null(rolling, "maxUnavailable", 1);
        }
    }
    set_if_null(spec, "persistentVolumeClaimRetentionPolicy", json!({}));
    if let Some(policy) = object_mut(spec, "persistentVolumeClaimRetentionPolicy") {
        set_if_zero(policy, "whenDeleted", "Retain");
        set_if_zero(policy, "whenScaled", "Retain");
    }
    set_if_null(spec, "replicas", 1);
    set_if_null(spec, "revisionHistoryLimit", REVISION_HISTORY_LIMIT);
    for claim in list_mut(spec, "volumeClaimTemplates") {
        fields::set(claim, "apiVersion", "v1");
        fields::set(claim, "kind", "PersistentVolumeClaim");
        volume_claim::set_defaults(claim);
    }
    pod_template::set_defaults(spec, "template");
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let [names, images] = row.containers("/spec/template/spec");
    vec![row.name(), workload::ready_cell(row).into(), row.age(), names, images]
}

fn warnings(new: &Value, old: Option<&Value>) -> Vec<String> {
    let mut out = workload::warnings(new, old);
    let spec = if old.is_some() { ".Spec" } else { "" };
    for (at, claim) in list(new, "/spec/volumeClaimTemplates").iter().enumerate() {
        volume_claim::spec_warnings(
            &claim["spec"],
            format_args!("spec.volumeClaimTemplates[{at}]{spec}"),
            &mut out,
        );
    }
    if integer(new, "/spec/revisionHistoryLimit").is_some_and(|limit| limit < 0) {
        let text = "spec.revisionHistoryLimit: a negative value retains all historical revisions; a \
                    value >= 0 is recommended";
        out.push(text.to_owned());
    }
    out
}
