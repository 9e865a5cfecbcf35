//! Nodes.

use std::{borrow::Cow, collections::HashSet};

use serde_json::Value;

use crate::{
    codec::{self, ContentType, Error},
    fields::{entries, entry, get, list, object_mut, text, texts},
    kinds::definition::KindDef,
    meta,
    shared::{addresses, resource_list, singular_field, taints::EFFECTS},
    status::{Errors, FieldError, Path},
    table::row::{NONE, Row, UNKNOWN},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed(""),
    kind: Cow::Borrowed("Node"),
    defaults,
    validate_create: |node, errors| {
        validate(node, errors);
        if let Some(bytes) =
            get(node, "/status/nodeInfo/swap/capacity").as_i64().filter(|bytes| *bytes <= 0)
        {
            errors.invalid(
                &Path::new("metadata.nodeSwapStatus.capacity"),
                bytes,
                "must be greater than zero",
            );
        }
    },
    validate_update,
    warnings,
    cells,
    ..KindDef::DEFAULT
};

/// Prefix of labels with the roles of a Node.
const ROLE_LABEL_PREFIX: &str = "node-role.kubernetes.io/";

fn validate(object: &Value, errors: &mut Errors) {
    avoided(object, errors);
    taints(object, errors);
    ranges(object, errors);
    declared_features(object, errors);
    let path = Path::new("status");
    for key in ["capacity", "allocatable"] {
        let under = path.child(key);
        for (name, value) in entries(get(object, "status"), key) {
            resource_list::validate_quantity(name, value, &under.child(name), errors);
        }
    }
}

/// Validates a deprecated annotation, which must be JSON.
fn avoided(object: &Value, errors: &mut Errors) {
    let key = "scheduler.alpha.kubernetes.io/preferAvoidPods";
    let text = entry(get(object, "/metadata/annotations"), key).as_str();
    if let Some(text) = text
        && let Err(Error::Syntax(why)) = codec::parse(text.as_bytes(), ContentType::Json)
    {
        let metadata = Path::new("metadata");
        let path = metadata.child("annotations");
        errors.invalid(&path.child("AvoidPods"), key, &why);
    }
}

fn taints(object: &Value, errors: &mut Errors) {
    let metadata = Path::new("metadata");
    let path = metadata.child("taints");
    let mut seen = HashSet::new();
    for (at, taint) in list(get(object, "spec"), "taints").iter().enumerate() {
        let path = path.index(at);
        let (key, value, effect) =
            (text(taint, "key"), text(taint, "value"), text(taint, "effect"));
        errors.invalid_each(&path.child("key"), key, meta::qualified_name(key));
        errors.invalid_joined(&path.child("value"), value, &meta::label_value(value), ";");
        match effect {
            "" => errors.required(&path.child("effect"), ""),
            effect => errors.one_of(&path.child("effect"), effect, &EFFECTS),
        }
        if !seen.insert((key, effect)) {
            let shown = format!(
                "{{\"Key\":{},\"Value\":{},\"Effect\":{},\"TimeAdded\":{}}}",
                Value::from(key),
                Value::from(value),
                Value::from(effect),
                get(taint, "timeAdded")
            );
            let error = FieldError::duplicate_raw(&path.to_string(), shown);
            errors.push(error.because("taints must be unique by key and effect pair"));
        }
    }
}

fn ranges(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    let path = path.child("podCIDRs");
    let mut families = Vec::new();
    for (at, range) in texts(spec, "podCIDRs").into_iter().enumerate() {
        addresses::validate_cidr(range, &path.index(at), errors);
        families.push(range.contains(':'));
    }
    let invalid = texts(spec, "podCIDRs")
        .into_iter()
        .enumerate()
        .find(|(_, range)| !addresses::is_cidr(range));
    if let Some((at, range)) = invalid.filter(|_| families.len() > 1) {
        let why = format!(
            "invalid PodCIDRs. failed to check with dual stack with error:invalid CIDR[{at}]: \
             <nil> (invalid CIDR address: {range})"
        );
        errors.push(FieldError::internal(&path.to_string(), &why));
    }
    let two = families.len() == 2 && invalid.is_none() && families[0] != families[1];
    if families.len() > 1 && !two {
        let why = "may specify no more than one CIDR for each IP family";
        errors.invalid(&path, get(spec, "podCIDRs").clone(), why);
    }
}

/// The ranges of Pod addresses are immutable once they are set.
fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    validate(new, errors);
    let mut seen = HashSet::new();
    // Nodes can be created with duplicates.
    for (at, address) in list(new, "/status/addresses").iter().enumerate() {
        if !seen.insert(address) {
            errors.duplicate_raw(
                &Path::new("status.addresses").index(at),
                crate::go_text::shown("io.k8s.api.core.v1.NodeAddress", address),
            );
        }
    }
    let (now, before) = (get(new, "spec"), get(old, "spec"));
    let path = Path::new("spec");
    if !list(before, "podCIDRs").is_empty() && get(now, "podCIDRs") != get(before, "podCIDRs") {
        let why = "node updates may not change podCIDR except from \"\" to valid";
        errors.forbidden(&path.child("podCIDRs"), why);
    }
    if !text(before, "providerID").is_empty()
        && text(now, "providerID") != text(before, "providerID")
    {
        let verb = if text(now, "providerID").is_empty() { "cleared" } else { "modified" };
        errors.invalid(
            &path.child("providerID"),
            Value::Null,
            &format!("field cannot be {verb} once set"),
        );
    }
    if text(now, "externalID") != text(before, "externalID") {
        errors.forbidden(&path.child("externalID"), "may not be updated");
    }
}

/// Allocatable resources default to the capacity. The first range of Pod addresses is repeated in its own field.
fn defaults(object: &mut Value) {
    if let Some(spec) = object_mut(object, "spec") {
        singular_field::sync(spec, "podCIDR", "podCIDRs", None);
    }
    let Some(status) = object_mut(object, "status") else { return };
    if status.get("allocatable").is_none_or(Value::is_null)
        && let Some(capacity) = status.get("capacity").cloned().filter(Value::is_object)
    {
        status["allocatable"] = capacity;
    }
}

fn warnings(new: &Value, _old: Option<&Value>) -> Vec<String> {
    let mut out = Vec::new();
    if !text(new, "/spec/externalID").is_empty() {
        let what = "this field is deprecated, and is unused by Kubernetes";
        out.push(format!("spec.externalID: {what}"));
    }
    for (index, range) in list(new, "/spec/podCIDRs").iter().enumerate() {
        let path = format!("spec.podCIDRs[{index}]");
        out.extend(addresses::cidr_warning(&path, range.as_str().unwrap_or_default()));
    }
    out
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let info = |key: &str| Value::from(row.text_or(&format!("/status/nodeInfo/{key}"), UNKNOWN));
    vec![
        row.name(),
        status(row).into(),
        roles(row).into(),
        row.age(),
        row.text("/status/nodeInfo/kubeletVersion").into(),
        address(row, "InternalIP").into(),
        address(row, "ExternalIP").into(),
        info("osImage"),
        kernel(row).into(),
        info("containerRuntimeVersion"),
    ]
}

/// The kernel version, with the architecture if it is known.
fn kernel(row: &Row<'_>) -> String {
    let version = row.text_or("/status/nodeInfo/kernelVersion", UNKNOWN);
    match row.text("/status/nodeInfo/architecture") {
        "" => version.to_owned(),
        architecture => format!("{version} ({architecture})"),
    }
}

fn status(row: &Row<'_>) -> String {
    let ready = match row.condition("Ready") {
        Some("True") => "Ready",
        Some(_) => "NotReady",
        None => "Unknown",
    };
    let cordoned = if row.flag("/spec/unschedulable") { ",SchedulingDisabled" } else { "" };
    format!("{ready}{cordoned}")
}

fn roles(row: &Row<'_>) -> String {
    let labels = row.map("/metadata/labels").into_iter().flatten();
    let role = |(key, value): (&'_ String, &'_ Value)| match key.strip_prefix(ROLE_LABEL_PREFIX) {
        Some(role) if !role.is_empty() => Some(role.to_owned()),
        None if key == "kubernetes.io/role" => value.as_str().map(str::to_owned),
        _ => None,
    };
    let mut roles: Vec<String> = labels.filter_map(role).filter(|role| !role.is_empty()).collect();
    roles.sort();
    roles.dedup();
    if roles.is_empty() { NONE.to_owned() } else { roles.join(",") }
}

fn address<'a>(row: &Row<'a>, kind: &str) -> &'a str {
    let mut addresses = row.list("/status/addresses").iter();
    let address = addresses.find(|address| text(address, "type") == kind);
    address.map_or(NONE, |address| text(address, "address"))
}

fn declared_features(object: &Value, errors: &mut Errors) {
    let (all, path) =
        (texts(object, "/status/declaredFeatures"), Path::new("status.declaredFeatures"));
    let is_word = |part: &str| {
        part.starts_with(|c: char| c.is_ascii_alphabetic())
            && part.chars().all(|c| c.is_ascii_alphanumeric())
    };
    for (at, name) in all.iter().copied().enumerate() {
        let path = path.index(at);
        let mut invalid =
            |why| errors.invalid(&path, name, &format!("invalid feature name {name:?}: {why}"));
        if name.len() > 253 {
            invalid("must be no more than 253 characters");
        } else if !name.starts_with(|c: char| c.is_ascii_uppercase())
            || !name.split('/').all(is_word)
        {
            invalid(
                "must start with an UpperCamelCase segment, with subsequent segments separated by \
                 '/' (e.g., MyFeature or MyFeature/mySubFeature), and contain only alphanumeric \
                 characters and slashes",
            );
        }
        match all[..at].last() {
            Some(before) if *before == name => errors.duplicate(&path, name),
            Some(before) if *before > name => {
                errors.invalid(&path, name, "list must be sorted alphabetically")
            }
            _ => {}
        }
    }
}
