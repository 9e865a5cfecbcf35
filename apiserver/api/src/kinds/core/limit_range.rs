//! LimitRanges.

use std::{borrow::Cow, collections::BTreeSet};

use serde_json::Value;

use crate::{
    fields::{ensure_object, entries, entry, get, list, list_mut, object_mut, set_if_null, text},
    kinds::definition::KindDef,
    meta,
    quantity::Quantity,
    shared::resource_list,
    status::{Errors, Path},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed(""),
    kind: Cow::Borrowed("LimitRange"),
    defaults,
    validate_create,
    validate_update: |new, _, errors| validate_create(new, errors),
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let path = Path::new("spec");
    let path = path.child("limits");
    let mut seen = BTreeSet::new();
    for (at, item) in list(get(object, "spec"), "limits").iter().enumerate() {
        let path = path.index(at);
        let kind = text(item, "type");
        let at_kind = path.child("type");
        errors.invalid_each(&at_kind, kind, limit_type(kind));
        if !seen.insert(kind) {
            errors.duplicate(&at_kind, kind);
        }
        self::item(item, kind, &path, errors);
    }
}

fn limit_type(kind: &str) -> Vec<String> {
    let messages = meta::qualified_name(kind);
    if !messages.is_empty() {
        return messages;
    }
    let is_standard = matches!(kind, "Pod" | "Container" | "PersistentVolumeClaim");
    if !kind.contains('/') && !is_standard {
        return vec!["must be a standard limit type or fully qualified".to_owned()];
    }
    Vec::new()
}

fn resource(name: &str, kind: &str) -> Vec<String> {
    match kind {
        "Pod" | "Container" => resource_list::container_name_errors(name),
        _ => resource_list::name_errors(name),
    }
}

fn item(item: &Value, kind: &str, path: &Path<'_>, errors: &mut Errors) {
    let mut keys: BTreeSet<&str> = BTreeSet::new();
    for key in ["max", "min"] {
        let under = path.child(key);
        for (name, _) in entries(item, key) {
            errors.invalid_each(&under.key(name), name, resource(name, kind));
            keys.insert(name);
        }
    }
    let defaults = ["default", "defaultRequest"];
    for key in defaults {
        let under = path.child(key);
        if kind == "Pod" {
            if entries(item, key).next().is_some() {
                let why = "may not be specified when `type` is 'Pod'";
                errors.forbidden(&under, why);
            }
            continue;
        }
        for (name, _) in entries(item, key) {
            errors.invalid_each(&under.key(name), name, resource(name, kind));
            keys.insert(name);
        }
    }
    if kind == "PersistentVolumeClaim" {
        let has = |key: &str| get(get(item, key), "storage").is_string();
        if !has("min") && !has("max") {
            let why =
                "either minimum or maximum storage value is required, but neither was provided";
            errors.required(&path.child("limits"), why);
        }
    }
    let under = path.child("maxLimitRequestRatio");
    for (name, _) in entries(item, "maxLimitRequestRatio") {
        errors.invalid_each(&under.key(name), name, resource(name, kind));
        keys.insert(name);
    }
    for name in keys {
        validate_order(item, kind, name, path, errors);
    }
}

fn validate_order(item: &Value, kind: &str, name: &str, path: &Path<'_>, errors: &mut Errors) {
    let amount = |key: &str| {
        entry(get(item, key), name).as_str().and_then(|text| text.parse::<Quantity>().ok())
    };
    let is_pod = kind == "Pod";
    let (min, max) = (amount("min"), amount("max"));
    let request = amount("defaultRequest").filter(|_| !is_pod);
    let limit = amount("default").filter(|_| !is_pod);
    for (key, shown, low, high) in [
        ("min", min, ("min", min), ("max", max)),
        ("defaultRequest", request, ("min", min), ("default request", request)),
        ("default", min, ("min", min), ("default", limit)),
        ("defaultRequest", request, ("default request", request), ("max", max)),
        ("defaultRequest", request, ("default request", request), ("default limit", limit)),
        ("default", max, ("default", limit), ("max", max)),
    ] {
        let ((low_name, Some(low)), (high_name, Some(high))) = (low, high) else { continue };
        if let Some(shown) = shown.filter(|_| low > high) {
            let why = format!("{low_name} value {low} is greater than {high_name} value {high}");
            let under = path.child(key);
            errors.invalid(&under.key(name), shown.to_string(), &why);
        }
    }
    ratio(amount("maxLimitRequestRatio"), min, max, name, path, errors);
    let is_extended = !resource_list::is_native(name) || name.starts_with("hugepages-");
    if let (Some(request), Some(limit)) = (request, limit)
        && is_extended
        && request != limit
    {
        let under = path.child("defaultRequest");
        let why =
            format!("default value {limit} must equal to defaultRequest value {request} in {name}");
        errors.invalid(&under.key(name), request.to_string(), &why);
    }
}

fn ratio(
    ratio: Option<Quantity>,
    min: Option<Quantity>,
    max: Option<Quantity>,
    name: &str,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let Some(ratio) = ratio else { return };
    let under = path.child("maxLimitRequestRatio");
    let at = under.key(name);
    if ratio.milli_value() < 1000 {
        errors.invalid(&at, ratio.to_string(), &format!("ratio {ratio} is less than 1"));
    }
    let (Some(min), Some(max)) = (min, max) else { return };
    let scale = if ratio.max(min).max(max).value() < i64::MAX / 1000 { -3 } else { 0 };
    #[expect(clippy::cast_precision_loss, reason = "upstream compares floats too")]
    let quotient = max.scaled_value(scale) as f64 / min.scaled_value(scale) as f64;
    #[expect(clippy::cast_precision_loss, reason = "upstream compares floats too")]
    let limit_ratio = ratio.scaled_value(scale) as f64 / 10f64.powi(-scale);
    if limit_ratio > quotient {
        let why = format!("ratio {ratio} is greater than max/min = {quotient:.6}");
        errors.invalid(&at, ratio.to_string(), &why);
    }
}

/// The default limit of a container is its maximum. Its default request is the default limit, or else the minimum.
fn defaults(object: &mut Value) {
    let Some(spec) = object_mut(object, "spec") else { return };
    for item in list_mut(spec, "limits") {
        if text(item, "type") != "Container" {
            continue;
        }
        for (from, to) in
            [("max", "default"), ("default", "defaultRequest"), ("min", "defaultRequest")]
        {
            let amounts = item.get(from).and_then(Value::as_object).cloned();
            for (name, amount) in amounts.into_iter().flatten() {
                if let Some(target) = ensure_object(item, to) {
                    set_if_null(target, &name, amount);
                }
            }
        }
    }
}
