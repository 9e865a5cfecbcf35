//! ResourceSlices.

mod capacity;

use std::{borrow::Cow, collections::BTreeSet};

use serde_json::Value;

use crate::{
    fields::{entries, flag, get, has, integer, list, list_mut, object_mut, set_if_null, text},
    go_text,
    kinds::definition::KindDef,
    meta::{self, now_rfc3339},
    shared::{devices, node_selector},
    status::{Errors, Path},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("resource.k8s.io"),
    kind: Cow::Borrowed("ResourceSlice"),
    update_checks_name: false,
    defaults,
    validate_create: |slice, errors| validate(slice, &Value::Null, errors),
    validate_update,
    warnings,
    cells,
    ..KindDef::DEFAULT
};

/// Devices in a slice. Half of them are allowed if one has taints or consumes counters.
const MAX_DEVICES: usize = 128;

/// Sets of counters that a device can consume.
const MAX_CONSUMPTIONS: usize = 2;

/// Sets of counters in a slice.
const MAX_COUNTER_SETS: usize = 8;

/// Counters in a set.
const MAX_COUNTERS: usize = 32;

/// Attributes and capacities of a device.
const MAX_ATTRIBUTES: usize = 32;

const MAX_TAINTS: usize = 16;

/// Validates a slice; `old` is null for a new one.
fn validate(object: &Value, old: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    devices::validate_driver(text(spec, "driver"), &path.child("driver"), errors);
    let pool = get(spec, "pool");
    let under = path.child("pool");
    devices::validate_pool_name(text(pool, "name"), &under.child("name"), errors);
    let count = integer(pool, "resourceSliceCount").unwrap_or(0);
    if count <= 0 {
        errors.invalid(&under.child("resourceSliceCount"), count, "must be greater than zero");
    }
    let generation = integer(pool, "generation").unwrap_or(0);
    if generation < 0 {
        let why = "must be greater than or equal to zero";
        errors.invalid(&under.child("generation"), generation, why);
    }
    placement(spec, &path, errors);
    let under = path.child("devices");
    let mut seen = BTreeSet::new();
    let all = list(spec, "devices");
    if has(spec, "devices") && has(spec, "sharedCounters") {
        errors.invalid(&path, "", "only one of `sharedCounters` or `devices` is allowed");
    }
    let shared = list(spec, "sharedCounters");
    let at = path.child("sharedCounters");
    if shared.len() > MAX_COUNTER_SETS {
        errors.too_many(&at, shared.len(), MAX_COUNTER_SETS);
    } else {
        counter_sets(shared, "name", &at, errors);
    }
    let any = |key: &str| all.iter().any(|device| !list(device, key).is_empty());
    let most = if any("taints") || any("consumesCounters") { MAX_DEVICES / 2 } else { MAX_DEVICES };
    let per_device = flag(spec, "perDeviceNodeSelection");
    limited(all, most, &under, errors, |device, path, errors| {
        let before = list(old, "/spec/devices").iter().find(|old| old["name"] == device["name"]);
        validate_device(device, before, per_device, path, errors);
        if !seen.insert(text(device, "name")) {
            errors.duplicate(path, text(device, "name"));
        }
    });
}

/// Validates the items of a list. If there are too many, only declarative validation sees them.
fn limited<'v>(
    items: &'v [Value],
    limit: usize,
    path: &Path<'_>,
    errors: &mut Errors,
    mut check: impl FnMut(&'v Value, &Path<'_>, &mut Errors),
) {
    let mut all = |errors: &mut Errors| {
        for (at, item) in items.iter().enumerate() {
            check(item, &path.index(at), errors);
        }
    };
    if items.len() > limit {
        errors.too_many(path, items.len(), limit);
        errors.only_declarative(all);
    } else {
        all(errors);
    }
}

fn validate_device(
    device: &Value,
    old: Option<&Value>,
    per_device: bool,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let name = text(device, "name");
    errors.invalid_each(&path.child("name"), name, meta::dns1123_label(name));
    let count = entries(device, "attributes").count() + entries(device, "capacity").count();
    if count > MAX_ATTRIBUTES {
        errors.invalid(
            path,
            count,
            &format!(
                "the total number of attributes and capacities must not exceed {MAX_ATTRIBUTES}"
            ),
        );
    }
    for (name, value) in entries(device, "attributes") {
        attribute(name, value, &path.child("attributes"), errors);
    }
    if old.is_none_or(|old| old["capacity"] != device["capacity"]) {
        capacity::validate(device, path, errors);
    }
    limited(
        list(device, "taints"),
        MAX_TAINTS,
        &path.child("taints"),
        errors,
        devices::validate_taint,
    );
    errors.declarative(|errors| counters(device, path, errors));
    device_nodes(device, per_device, path, errors);
    devices::validate_binding_conditions(device, path, errors);
}

fn placement(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let set = |key: &str| match get(spec, key) {
        Value::Null => false,
        Value::Bool(flag) => *flag,
        Value::String(text) => !text.is_empty(),
        _ => true,
    };
    let keys = ["nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection"];
    let chosen: Vec<String> =
        keys.iter().filter(|key| set(key)).map(|key| format!("`{key}`")).collect();
    let why = "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is \
               required";
    match chosen.len() {
        0 => errors.required(path, why),
        1 => {}
        _ => {
            let shown = format!("{{{}}}", chosen.join(", "));
            errors.invalid(path, shown, &format!("{why}, but multiple fields are set"));
        }
    }
    match get(spec, "nodeName").as_str() {
        None => {}
        Some("") => {
            let why = "must be either unset or set to a non-empty string";
            errors.invalid(&path.child("nodeName"), "", why);
        }
        Some(name) => {
            errors.invalid_each(&path.child("nodeName"), name, meta::dns1123_subdomain(name));
        }
    }
    for key in ["allNodes", "perDeviceNodeSelection"] {
        if get(spec, key).as_bool() == Some(false) {
            errors.invalid(&path.child(key), false, "must be either unset or set to true");
        }
    }
    let selector = get(spec, "nodeSelector");
    if !selector.is_null() {
        let path = path.child("nodeSelector");
        node_selector::validate(selector, &path, errors);
        if list(selector, "nodeSelectorTerms").len() != 1 {
            let kind = "io.k8s.api.core.v1.NodeSelectorTerm";
            let shown = go_text::shown_list(kind, list(selector, "nodeSelectorTerms"));
            let why = "must have exactly one node selector term";
            errors.invalid_raw(&path.child("nodeSelectorTerms"), shown, why);
        }
    }
}

fn attribute(name: &str, value: &Value, path: &Path<'_>, errors: &mut Errors) {
    devices::validate_qualified_name(name, path, errors);
    let shown = shortened(name);
    let at = path.key(&shown);
    let kinds = ["int", "bool", "string", "version", "ints", "bools", "strings", "versions"];
    // The last types are known, but disabled upstream.
    let on = &kinds[..4];
    let set: Vec<&str> = on.iter().copied().filter(|kind| has(value, kind)).collect();
    let all = "`int`, `bool`, `string`, `version`, `ints`, `bools`, `strings`, `versions`";
    if set.len() != 1 && shown != name {
        // Upstream has two checks, and drops this one only if both name the same field.
        let value = if set.is_empty() {
            "\"\"".to_owned()
        } else {
            go_text::shown("io.k8s.api.resource.v1.DeviceAttribute", value)
        };
        errors.invalid_raw(&at, value, "exactly one value must be specified");
    }
    errors.declarative(|errors| {
        let at = path.key(name);
        match set.as_slice() {
            [] => errors.invalid(&at, "", &format!("must specify one of: {all}")),
            [_] => {}
            many => {
                let shown = format!("{{{}}}", many.join(", "));
                errors.invalid(&at, shown, &format!("must specify exactly one of: {all}"));
            }
        }
    });
    let version = get(value, "version").as_str();
    if let Some(version) = version.filter(|version| !is_version(version)) {
        let why = "must be a string compatible with semver.org spec 2.0.0";
        errors.invalid(&at.child("version"), version, why);
    }
    for key in ["string", "version"] {
        if text(value, key).len() > 64 {
            errors.too_long(&at.child(key), 64);
        }
    }
}

/// A key as errors show it: one that is too long loses its middle.
fn shortened(key: &str) -> String {
    /// A domain, a slash and an identifier.
    const MAX_KEY: usize = 63 + 1 + 32;
    let dots = "...";
    let rest = MAX_KEY - dots.len();
    match (key.get(..rest.div_ceil(2)), key.get(key.len().saturating_sub(rest / 2)..)) {
        (Some(start), Some(end)) if key.len() > MAX_KEY => format!("{start}{dots}{end}"),
        _ => key.to_owned(),
    }
}

/// Validates the nodes of a device in a slice with `perDeviceNodeSelection`.
fn device_nodes(device: &Value, per_device: bool, path: &Path<'_>, errors: &mut Errors) {
    let keys = ["nodeName", "nodeSelector", "allNodes"];
    let chosen: Vec<String> = keys
        .iter()
        .filter(|key| has(device, key) && device[**key] != false && device[**key] != "")
        .map(|key| format!("`{key}`"))
        .collect();
    if !per_device {
        if keys.iter().any(|key| has(device, key)) {
            let why = "`nodeName`, `nodeSelector` and `allNodes` can only be set if \
                       `perDeviceNodeSelection` is set to true in the ResourceSlice spec";
            errors.invalid(path, Value::Null, why);
        }
        return;
    }
    if device["nodeName"] == "" {
        errors.invalid(&path.child("nodeName"), "", "must not be empty");
    } else if let Some(name) = get(device, "nodeName").as_str() {
        errors.invalid_each(&path.child("nodeName"), name, meta::dns1123_subdomain(name));
    }
    if has(device, "nodeSelector") {
        node_selector::validate(get(device, "nodeSelector"), &path.child("nodeSelector"), errors);
    }
    let none = get(device, "allNodes").as_bool() == Some(false);
    if none {
        errors.invalid(&path.child("allNodes"), false, "must be either unset or set to true");
    }
    let why = "exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required when \
               `perDeviceNodeSelection` is set to true in the ResourceSlice spec";
    match chosen.len() {
        0 => errors.required(path, why),
        1 => {}
        _ => errors.invalid(path, format!("{{{}}}", chosen.join(", ")), why),
    }
}

fn counters(device: &Value, path: &Path<'_>, errors: &mut Errors) {
    let under = path.child("consumesCounters");
    let all = list(device, "consumesCounters");
    if all.len() > MAX_CONSUMPTIONS {
        errors.too_many(&under, all.len(), MAX_CONSUMPTIONS);
        return;
    }
    counter_sets(all, "counterSet", &under, errors);
}

/// Validates sets of counters, whose names are in the field `key`.
fn counter_sets(sets: &[Value], key: &str, path: &Path<'_>, errors: &mut Errors) {
    let mut seen = BTreeSet::new();
    for (at, one) in sets.iter().enumerate() {
        let path = path.index(at);
        let name = text(one, key);
        match name {
            "" => errors.required(&path.child(key), ""),
            name => errors.invalid_each(&path.child(key), name, meta::short_name(name)),
        }
        let mut count = 0;
        let under = path.child("counters");
        for (name, _) in entries(one, "counters") {
            count += 1;
            errors.invalid_each(&under, name, meta::short_name(name));
        }
        match count {
            0 => errors.required(&under, ""),
            count if count > MAX_COUNTERS => errors.too_many(&under, count, MAX_COUNTERS),
            _ => {}
        }
        if !seen.insert(name) {
            let kind = if key == "name" { "CounterSet" } else { "DeviceCounterConsumption" };
            errors.duplicate_raw(
                &path,
                crate::status::ordered_as(&format!("io.k8s.api.resource.v1.{kind}"), one),
            );
        }
    }
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    validate(new, old, errors);
    let (now, before) = (get(new, "spec"), get(old, "spec"));
    let path = Path::new("spec");
    for key in ["driver", "nodeName"] {
        errors.immutable(&path.child(key), get(now, key), get(before, key));
    }
    let pool = path.child("pool");
    let name = |spec: &Value| get(get(spec, "pool"), "name").clone();
    errors.immutable(&pool.child("name"), &name(now), &name(before));
}

/// Whether a text is a semantic version: three numbers, optionally with a pre-release and a build.
fn is_version(text: &str) -> bool {
    let core = text.split('+').next().unwrap_or_default();
    let core = core.split('-').next().unwrap_or_default();
    let numbers: Vec<&str> = core.split('.').collect();
    let number = |part: &&str| {
        !part.is_empty()
            && part.bytes().all(|b| b.is_ascii_digit())
            && (part.len() == 1 || !part.starts_with('0'))
    };
    numbers.len() == 3 && numbers.iter().all(number)
}

/// Sets the time at which taints were added.
fn defaults(object: &mut Value) {
    let Some(spec) = object_mut(object, "spec") else { return };
    for device in list_mut(spec, "devices") {
        for taint in list_mut(device, "taints") {
            set_if_null(taint, "timeAdded", now_rfc3339());
        }
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    vec![
        row.name(),
        row.text("/spec/nodeName").into(),
        row.text("/spec/driver").into(),
        row.text("/spec/pool/name").into(),
        row.age(),
    ]
}

fn warnings(slice: &Value, _old: Option<&Value>) -> Vec<String> {
    let driver = text(slice, "/spec/driver");
    let warning = || {
        format!(
            "spec.driver: driver names should be lowercase; {driver:?} contains uppercase characters"
        )
    };
    Vec::from_iter(driver.contains(char::is_uppercase).then(warning))
}
