//! Jobs.

mod status;

use std::borrow::Cow;

use jiff::Timestamp;
use serde_json::Value;

use crate::{
    fields::{self, entry, get, integer, is_empty, object_mut, set_if_null, text},
    kinds::definition::KindDef,
    meta,
    shared::{job_policies, job_spec, label_selector, pod_template, workload},
    status::{Errors, Path},
    table::row::{Row, human_duration},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("batch"),
    kind: Cow::Borrowed("Job"),
    update_checks_name: false,
    defaults,
    validate_create,
    validate_update,
    warnings: workload::name_and_template_warnings,
    cells,
    ..KindDef::DEFAULT
};

/// Label with the Job's uid.
const UID_LABEL: &str = "batch.kubernetes.io/controller-uid";

/// Label with the Job's name.
const NAME_LABEL: &str = "batch.kubernetes.io/job-name";

fn validate_create(object: &Value, errors: &mut Errors) {
    generated_selector(object, errors);
    let path = Path::new("spec");
    job_spec::validate(get(object, "spec"), &path, errors);
    selector(object, &path, errors);
    last_host_name(object, errors);
}

/// Pods of indexed Jobs have host names with the Job's name and their index.
fn last_host_name(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let count = integer(spec, "completions").unwrap_or(0);
    if text(spec, "completionMode") != "Indexed" || count <= 0 {
        return;
    }
    let name = text(get(object, "metadata"), "name");
    let last = format!("{name}-{}", count - 1);
    if !meta::dns1123_label(&last).is_empty() {
        let why = format!("will not able to create pod with invalid DNS label: {last}");
        let path = Path::new("metadata");
        errors.invalid(&path.child("name"), name, &why);
    }
}

/// Validates the selector and labels that the server generated.
fn generated_selector(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let manual = get(spec, "manualSelector") == &Value::Bool(true);
    let selector = get(spec, "selector");
    if manual || selector.is_null() {
        return;
    }
    let name = text(get(object, "metadata"), "name");
    let uid = text(get(object, "metadata"), "uid");
    let labels = get(spec, "/template/metadata/labels");
    let path = Path::new("spec");
    let template = path.child("template");
    let metadata = template.child("metadata");
    let under = metadata.child("labels");
    for (key, expected) in
        [("controller-uid", uid), ("job-name", name), (UID_LABEL, uid), (NAME_LABEL, name)]
    {
        if entry(labels, key).as_str() != Some(expected) {
            errors.invalid(&under.key(key), labels.clone(), &format!("must be '{expected}'"));
        }
    }
    let generated = serde_json::json!({"controller-uid": uid, "job-name": name, UID_LABEL: uid, NAME_LABEL: name});
    if crate::selector::Labels::from_selector(selector)
        .is_ok_and(|one| !one.matches_value(Some(&generated)))
    {
        let shown = label_selector::shown(selector);
        errors.invalid_raw(&path.child("selector"), shown, "`selector` not auto-generated");
    }
}

fn selector(object: &Value, path: &Path<'_>, errors: &mut Errors) {
    let spec = get(object, "spec");
    if get(spec, "selector").is_null() {
        errors.required(&path.child("selector"), "");
    }
    let selector = path.child("selector");
    label_selector::validate(get(spec, "selector"), &selector, errors);
    workload::validate_template_labels(
        spec,
        get(spec, "template"),
        &path.child("template"),
        errors,
    );
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    let (now, before) = (get(new, "spec"), get(old, "spec"));
    if now != before {
        let path = Path::new("spec");
        job_spec::validate(now, &path, errors);
        selector(new, &path, errors);
        immutable_fields(now, old, &path, errors);
        last_host_name(new, errors);
    }
    status::validate(new, old, errors);
}

fn immutable_fields(now: &Value, job: &Value, path: &Path<'_>, errors: &mut Errors) {
    let before = get(job, "spec");
    let (completions, old) = (integer(now, "completions"), integer(before, "completions"));
    if completions != old && (completions.is_some() || now["completionMode"] != "Indexed") {
        let is_elastic =
            text(now, "completionMode") == "Indexed" && completions == integer(now, "parallelism");
        if !is_elastic {
            let value = get(now, "completions").clone();
            let why = if text(now, "completionMode") == "Indexed" {
                "can only be modified in tandem with spec.parallelism"
            } else {
                "field is immutable"
            };
            errors.invalid(&path.child("completions"), value, why);
        }
    }
    if get(now, "selector") != get(before, "selector") {
        let shown = label_selector::shown(get(now, "selector"));
        errors.invalid_raw(&path.child("selector"), shown, "field is immutable");
    }
    template_unchanged(now, job, path, errors);
    for (key, kind) in [
        ("completionMode", ""),
        ("podFailurePolicy", "io.k8s.api.batch.v1.PodFailurePolicy"),
        ("backoffLimitPerIndex", ""),
        ("managedBy", ""),
        ("successPolicy", "io.k8s.api.batch.v1.SuccessPolicy"),
    ] {
        errors.immutable_struct(&path.child(key), kind, get(now, key), get(before, key));
    }
}

/// Checks the template: only scheduling and resources of a suspended Job without Pods can change.
fn template_unchanged(now: &Value, job: &Value, path: &Path<'_>, errors: &mut Errors) {
    let before = get(job, "spec");
    let path = path.child("template");
    let has_stopped = integer(job, "/status/active").unwrap_or(0) == 0
        && (!fields::has(job, "/status/startTime") || status::has_condition(job, "Suspended"));
    if before["suspend"] != true || !has_stopped {
        return errors.immutable_struct(
            &path,
            "io.k8s.api.core.v1.PodTemplateSpec",
            &now["template"],
            &before["template"],
        );
    }
    let (spec, mut old) = (get(now, "/template/spec"), get(before, "/template/spec").clone());
    for pointer in ["/nodeSelector", "/affinity/nodeAffinity", "/tolerations", "/schedulingGates"] {
        fields::copy(&mut old, spec, pointer);
    }
    if is_empty(&old, "affinity") && is_empty(spec, "affinity") {
        fields::copy(&mut old, spec, "affinity");
    }
    for key in ["containers", "initContainers"] {
        for (old, new) in fields::list_mut(&mut old, key).iter_mut().zip(fields::list(spec, key)) {
            fields::copy(old, new, "resources");
        }
    }
    errors.immutable_struct(&path.child("spec"), "io.k8s.api.core.v1.PodSpec", spec, &old);
}

fn defaults(object: &mut Value) {
    if !is_empty(object, "/spec/template/metadata/labels") {
        let labels = get(object, "/spec/template/metadata/labels").clone();
        workload::set_labels(object, labels);
    }
    let Some(spec) = object_mut(object, "spec") else { return };
    let missing = |spec: &Value, key: &str| spec.get(key).is_none_or(Value::is_null);
    if missing(spec, "completions") && missing(spec, "parallelism") {
        set_if_null(spec, "completions", 1);
    }
    set_if_null(spec, "parallelism", 1);
    let per_index = !missing(spec, "backoffLimitPerIndex");
    set_if_null(spec, "backoffLimit", if per_index { i64::from(i32::MAX) } else { 6 });
    set_if_null(spec, "completionMode", "NonIndexed");
    set_if_null(spec, "suspend", false);
    job_policies::set_defaults(spec);
    let has_policy = object_mut(spec, "podFailurePolicy").is_some();
    let replacement = if has_policy { "Failed" } else { "TerminatingOrFailed" };
    set_if_null(spec, "podReplacementPolicy", replacement);
    set_if_null(spec, "manualSelector", false);
    pod_template::set_defaults(spec, "template");
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let [names, images] = row.containers("/spec/template/spec");
    vec![
        row.name(),
        status_cell(row).into(),
        completions_cell(row).into(),
        duration_cell(row).into(),
        row.age(),
        names,
        images,
        row.selector_or_none("/spec/selector").into(),
    ]
}

fn status_cell(row: &Row<'_>) -> &'static str {
    let is = |condition| row.is_true(condition);
    match () {
        () if is("Complete") => "Complete",
        () if is("Failed") => "Failed",
        () if row.is_deleted() => "Terminating",
        () if is("Suspended") => "Suspended",
        () if is("FailureTarget") => "FailureTarget",
        () if is("SuccessCriteriaMet") => "SuccessCriteriaMet",
        () => "Running",
    }
}

fn completions_cell(row: &Row<'_>) -> String {
    let succeeded = row.int("/status/succeeded");
    match (row.get("/spec/completions"), row.int("/spec/parallelism")) {
        (Some(completions), _) => format!("{succeeded}/{completions}"),
        (None, 2..) => format!("{succeeded}/1 of {}", row.int("/spec/parallelism")),
        (None, _) => format!("{succeeded}/1"),
    }
}

fn duration_cell(row: &Row<'_>) -> String {
    let moment = |path: &str| row.text(path).parse::<Timestamp>().ok();
    let Some(start) = moment("/status/startTime") else { return String::new() };
    let end = moment("/status/completionTime").unwrap_or(row.now);
    human_duration(end.duration_since(start).as_secs())
}
