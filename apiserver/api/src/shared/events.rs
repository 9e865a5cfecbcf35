//! Events of the core group and of `events.k8s.io`. An Event of the core group without `eventTime` is hardly validated.

use serde_json::Value;

use crate::{
    fields::{get, has, integer, is_zero, text},
    go_text, meta,
    status::{Errors, Path},
    table::row::Row,
};

/// Bytes of most strings.
const MAX_TEXT: usize = 128;

/// Bytes of the note.
const MAX_NOTE: usize = 1024;

/// The namespace must be that of the referenced object.
pub(crate) fn validate_create(object: &Value, errors: &mut Errors) {
    validate_common(object, errors);
    if text(object, "apiVersion") == "events.k8s.io/v1" {
        events_api_fields(object, errors);
    }
}

/// Validates what applies to both groups and to updates.
fn validate_common(object: &Value, errors: &mut Errors) {
    let is_events_api = text(object, "apiVersion") == "events.k8s.io/v1";
    let reference = if is_events_api { "regarding" } else { "involvedObject" };
    if has(object, "eventTime") {
        let namespace = text(get(object, "metadata"), "namespace");
        let referenced = text(get(object, reference), "namespace");
        if referenced.is_empty() && !matches!(namespace, "default" | "kube-system") {
            let path = Path::new("involvedObject");
            errors.invalid(&path.child("namespace"), referenced, "does not match event.namespace");
        }
        description(object, is_events_api, errors);
        return;
    }
    reference_namespace(object, reference, errors);
}

fn reference_namespace(object: &Value, reference: &str, errors: &mut Errors) {
    let reference = get(object, reference);
    let namespace = text(get(object, "metadata"), "namespace");
    let referenced = text(reference, "namespace");
    let path = Path::new("involvedObject");
    let path = path.child("namespace");
    if referenced.is_empty() {
        if !matches!(namespace, "" | "default") {
            errors.invalid(&path, referenced, "does not match event.namespace");
        }
    } else if referenced != namespace {
        errors.invalid(&path, referenced, "does not match event.namespace");
    }
}

fn description(object: &Value, is_events_api: bool, errors: &mut Errors) {
    let reporter = if is_events_api { "reportingController" } else { "reportingComponent" };
    let controller = text(object, reporter);
    if controller.is_empty() {
        errors.required(&Path::new(reporter), "");
    }
    errors.invalid_each(&Path::new(reporter), controller, meta::qualified_name(controller));
    for key in ["reportingInstance", "action", "reason"] {
        let value = text(object, key);
        if value.is_empty() {
            errors.required(&Path::new(key), "");
        }
        if value.len() > MAX_TEXT {
            let why = format!("can have at most {MAX_TEXT} characters");
            errors.invalid(&Path::new(key), "", &why);
        }
    }
    let note = text(object, if is_events_api { "note" } else { "message" });
    if note.len() > MAX_NOTE {
        errors.invalid(
            &Path::new("message"),
            "",
            &format!("can have at most {MAX_NOTE} characters"),
        );
    }
}

fn series(object: &Value, errors: &mut Errors) {
    let series = get(object, "series");
    if series.is_null() {
        return;
    }
    let path = Path::new("series");
    if integer(series, "count").unwrap_or(0) < 2 {
        errors.invalid(&path.child("count"), "", "should be at least 2");
    }
    if !has(series, "lastObservedTime") {
        errors.required(&path.child("lastObservedTime"), "");
    }
}

/// Validates fields of `events.k8s.io`: some are required, those of the core group must be empty.
fn events_api_fields(object: &Value, errors: &mut Errors) {
    let kind = text(object, "type");
    series(object, errors);
    if !has(object, "eventTime") {
        errors.required(&Path::new("eventTime"), "");
    }
    if !matches!(kind, "Normal" | "Warning") {
        errors.invalid(&Path::new("type"), "", &format!("has invalid value: {kind}"));
    }
    for key in [
        "deprecatedFirstTimestamp",
        "deprecatedLastTimestamp",
        "deprecatedCount",
        "deprecatedSource",
    ] {
        let value = get(object, key);
        let set = !value.is_null()
            && value.as_i64() != Some(0)
            && value.as_object().is_none_or(|map| !map.is_empty());
        if set {
            let name = key.trim_start_matches("deprecated");
            let (first, rest) = name.split_at(1);
            let shown = format!("{}{rest}", first.to_lowercase());
            errors.invalid(&Path::new(&shown), "", "needs to be unset");
        }
    }
}

/// Only the series of an Event with `eventTime` can change.
pub(crate) fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    validate_common(new, errors);
    if text(new, "apiVersion") != "events.k8s.io/v1" {
        return;
    }
    if get(new, "series") != get(old, "series") {
        series(new, errors);
    }
    for (key, shown) in [
        ("regarding", "involvedObject"),
        ("reason", "reason"),
        ("note", "message"),
        ("deprecatedSource", "source"),
        ("deprecatedFirstTimestamp", "firstTimestamp"),
        ("deprecatedLastTimestamp", "lastTimestamp"),
        ("deprecatedCount", "count"),
        ("type", "type"),
        ("eventTime", "eventTime"),
        ("action", "action"),
        ("related", "related"),
        ("reportingController", "reportingController"),
        ("reportingInstance", "reportingInstance"),
    ] {
        let (now, before) = (get(new, key), get(old, key));
        if now == before || is_zero(now) && is_zero(before) {
            continue;
        }
        let path = Path::new(shown);
        let kind = match key {
            "regarding" | "related" => "io.k8s.api.core.v1.ObjectReference",
            "deprecatedSource" => "io.k8s.api.core.v1.EventSource",
            "deprecatedFirstTimestamp" | "deprecatedLastTimestamp" | "eventTime" => "",
            "deprecatedCount" => {
                errors.invalid(&path, now.as_i64().unwrap_or(0), "field is immutable");
                continue;
            }
            _ => {
                errors.invalid(&path, now.as_str().unwrap_or_default(), "field is immutable");
                continue;
            }
        };
        if kind.is_empty() || now.is_null() && key == "related" {
            errors.invalid(&path, now.clone(), "field is immutable");
        } else {
            errors.invalid_raw(&path, go_text::shown(kind, now), "field is immutable");
        }
    }
}

pub(crate) fn cells(row: &Row<'_>) -> Vec<Value> {
    let either = |old: &str, new: &str| match row.text(old) {
        "" => row.text(new).to_owned(),
        text => text.to_owned(),
    };
    let first = match either("/firstTimestamp", "/deprecatedFirstTimestamp") {
        moment if moment.is_empty() => row.since("/eventTime"),
        moment => row.since_text(&moment),
    };
    let mut last = match either("/lastTimestamp", "/deprecatedLastTimestamp") {
        moment if moment.is_empty() => first.clone(),
        moment => row.since_text(&moment),
    };
    let mut count = row.int("/count").max(row.int("/deprecatedCount")).max(1);
    if row.get("/series").is_some() {
        last = row.since("/series/lastObservedTime");
        count = row.int("/series/count");
    }
    let reference =
        |key: &str| either(&format!("/involvedObject/{key}"), &format!("/regarding/{key}"));
    let kind = reference("kind").to_lowercase();
    let target = match reference("name") {
        name if name.is_empty() => kind,
        name => format!("{kind}/{name}"),
    };
    vec![
        last.into(),
        row.text("/type").into(),
        row.text("/reason").into(),
        target.into(),
        reference("fieldPath").into(),
        source(row).into(),
        either("/message", "/note").trim().into(),
        first.into(),
        count.into(),
        row.name(),
    ]
}

/// The component and host that reported an Event.
fn source(row: &Row<'_>) -> String {
    let first = |paths: [&str; 4]| {
        let mut texts = paths.into_iter().map(|path| row.text(path));
        texts.find(|text| !text.is_empty()).unwrap_or_default()
    };
    let component = first([
        "/source/component",
        "/deprecatedSource/component",
        "/reportingComponent",
        "/reportingController",
    ]);
    let instance = first([
        "/source/host",
        "/deprecatedSource/host",
        "/reportingInstance",
        "/reportingInstance",
    ]);
    if instance.is_empty() { component.to_owned() } else { format!("{component}, {instance}") }
}
