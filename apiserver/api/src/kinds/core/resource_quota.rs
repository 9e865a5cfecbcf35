//! ResourceQuotas.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{entries, get, list, text, texts},
    kinds::definition::KindDef,
    quantity::Quantity,
    shared::resource_list,
    status::{Errors, Path},
    table::row::{Row, plain},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed(""),
    kind: Cow::Borrowed("ResourceQuota"),
    update_checks_name: false,
    validate_create,
    validate_update,
    warnings,
    cells,
    ..KindDef::DEFAULT
};

const SCOPES: [&str; 7] = [
    "Terminating",
    "NotTerminating",
    "BestEffort",
    "NotBestEffort",
    "PriorityClass",
    "CrossNamespacePodAffinity",
    "VolumeAttributesClass",
];

/// Scopes that can't have values.
const SCOPES_WITHOUT_VALUES: [&str; 5] =
    ["Terminating", "NotTerminating", "BestEffort", "NotBestEffort", "CrossNamespacePodAffinity"];

/// Resources without a domain that can be limited.
const RESOURCES: [&str; 18] = [
    "cpu",
    "memory",
    "ephemeral-storage",
    "requests.cpu",
    "requests.memory",
    "requests.storage",
    "requests.ephemeral-storage",
    "limits.cpu",
    "limits.memory",
    "limits.ephemeral-storage",
    "pods",
    "resourcequotas",
    "services",
    "replicationcontrollers",
    "secrets",
    "persistentvolumeclaims",
    "configmaps",
    "services.nodeports",
];

fn resource_name_errors(name: &str) -> Vec<String> {
    let mut out = resource_list::name_errors(name);
    let known = RESOURCES.contains(&name)
        || name == "services.loadbalancers"
        || name.starts_with("hugepages-")
        || name.starts_with("requests.hugepages-");
    if !name.contains('/') && !known {
        out.push("must be a standard resource for quota".to_owned());
    }
    out
}

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    hard(spec, "hard", &path, errors);
    scopes(spec, &path, errors);
    selector(spec, &path, errors);
    let status = Path::new("status");
    for key in ["hard", "used"] {
        hard(get(object, "status"), key, &status, errors);
    }
}

fn hard(holder: &Value, key: &str, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child(key);
    for (name, value) in entries(holder, key) {
        let path = path.key(name);
        errors.invalid_each(&path, name, resource_name_errors(name));
        resource_list::validate_quantity(name, value, &path, errors);
    }
}

fn is_applicable(scope: &str, resource: &str) -> bool {
    match scope {
        "BestEffort" => resource == "pods",
        "Terminating"
        | "NotTerminating"
        | "NotBestEffort"
        | "PriorityClass"
        | "CrossNamespacePodAffinity" => {
            matches!(
                resource,
                "pods"
                    | "cpu"
                    | "memory"
                    | "requests.cpu"
                    | "requests.memory"
                    | "limits.cpu"
                    | "limits.memory"
            )
        }
        "VolumeAttributesClass" => {
            matches!(resource, "requests.storage" | "persistentvolumeclaims")
        }
        _ => true,
    }
}

fn conflict(scopes: &[&str]) -> bool {
    let has = |name: &str| scopes.contains(&name);
    has("BestEffort") && has("NotBestEffort") || has("Terminating") && has("NotTerminating")
}

fn scopes(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let all: Vec<&str> = texts(spec, "scopes");
    if all.is_empty() {
        return;
    }
    let path = path.child("scopes");
    let shown = || get(spec, "scopes").clone();
    for scope in &all {
        if !SCOPES.contains(scope) {
            errors.invalid(&path, shown(), "unsupported scope");
        }
        let resources = entries(spec, "hard");
        let standard = |name: &str| resource_name_errors(name).is_empty() && !name.contains('/');
        let mut resources = resources.filter(|(name, _)| standard(name));
        if resources.any(|(name, _)| !is_applicable(scope, name)) {
            errors.invalid(&path, shown(), "unsupported scope applied to resource");
        }
    }
    if conflict(&all) {
        errors.invalid(&path, shown(), "conflicting scopes");
    }
}

fn selector(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let rules = list(get(spec, "scopeSelector"), "matchExpressions");
    let under = path.child("scopeSelector");
    let path = under.child("matchExpressions");
    let mut scopes = Vec::new();
    for rule in rules {
        let (scope, operator) = (text(rule, "scopeName"), text(rule, "operator"));
        if !SCOPES.contains(&scope) {
            errors.invalid(&path.child("scopeName"), scope, "unsupported scope");
        }
        let standard = |name: &str| resource_name_errors(name).is_empty() && !name.contains('/');
        for (name, _) in entries(spec, "hard").filter(|(name, _)| standard(name)) {
            if !is_applicable(scope, name) {
                let why = "unsupported scope applied to resource";
                let shown = crate::go_text::shown(
                    "io.k8s.api.core.v1.ScopeSelector",
                    get(spec, "scopeSelector"),
                );
                errors.invalid_raw(&path, shown, why);
            }
        }
        if SCOPES_WITHOUT_VALUES.contains(&scope) && operator != "Exists" {
            let why = "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, \
                       ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, \
                       ResourceQuotaScopeNotBestEffort or \
                       ResourceQuotaScopeCrossNamespacePodAffinity";
            errors.invalid(&path.child("operator"), operator, why);
        }
        let values = list(rule, "values");
        match operator {
            "In" | "NotIn" if values.is_empty() => {
                let why = "must be at least one value when `operator` is 'In' or 'NotIn' for scope \
                           selector";
                errors.required(&path.child("values"), why);
            }
            "Exists" | "DoesNotExist" if !values.is_empty() => {
                let why = "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope \
                           selector";
                errors.invalid(&path.child("values"), get(rule, "values").clone(), why);
            }
            "In" | "NotIn" | "Exists" | "DoesNotExist" => {}
            other => {
                errors.invalid(&path.child("operator"), other, "not a valid selector operator");
            }
        }
        scopes.push(scope);
    }
    if conflict(&scopes) {
        errors.invalid(&path, get(spec, "scopes").clone(), "conflicting scopes");
    }
}

/// The scopes are immutable.
fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    validate_create(new, errors);
    let (now, before) = (get(new, "spec"), get(old, "spec"));
    let sorted = |spec: &Value| {
        let mut all: Vec<String> = texts(spec, "scopes").into_iter().map(str::to_owned).collect();
        all.sort();
        all.dedup();
        all
    };
    if sorted(now) != sorted(before) {
        let path = Path::new("spec");
        errors.invalid(&path.child("scopes"), get(now, "scopes").clone(), "field is immutable");
    }
}

/// Limits are in their own column.
/// Warns about requests above the limits.
fn warnings(new: &Value, old: Option<&Value>) -> Vec<String> {
    if old.is_some() {
        return Vec::new();
    }
    let hard = get(get(new, "spec"), "hard");
    let amount = |name: &str| hard.get(name)?.as_str()?.parse::<Quantity>().ok();
    let check = |name: &str| {
        let (mut request, limit) = (format!("requests.{name}"), format!("limits.{name}"));
        if matches!(name, "cpu" | "memory") && hard.get(&request).is_none() {
            name.clone_into(&mut request);
        }
        let (requested, limited) = (amount(&request)?, amount(&limit)?);
        (requested > limited).then(|| {
            format!("ResourceQuota {request} ({requested}) should be less than {limit} ({limited})")
        })
    };
    ["cpu", "memory", "storage", "ephemeral-storage"].into_iter().filter_map(check).collect()
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let (mut requests, mut limits) = (Vec::new(), Vec::new());
    for (name, hard) in row.map("/status/hard").into_iter().flatten() {
        let used = row.map("/status/used").and_then(|used| used.get(name));
        let used = used.map_or_else(|| "0".to_owned(), plain);
        let text = format!("{name}: {used}/{}", plain(hard));
        if name.starts_with("limits.") { limits.push(text) } else { requests.push(text) }
    }
    vec![row.name(), requests.join(", ").into(), limits.join(", ").into(), row.age()]
}
