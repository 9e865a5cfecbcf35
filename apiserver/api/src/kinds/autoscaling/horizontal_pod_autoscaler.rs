//! HorizontalPodAutoscalers, in versions 1 and 2.

mod cells;
mod metrics;

use std::borrow::Cow;

use serde_json::{Value, json};

use crate::{
    fields::{ensure_object, get, has, integer, is_empty, list, object_mut, set_if_null, text},
    kinds::definition::KindDef,
    quantity::Quantity,
    status::{Errors, Path},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("autoscaling"),
    kind: Cow::Borrowed("HorizontalPodAutoscaler"),
    update_checks_name: false,
    defaults,
    validate_create,
    validate_update,
    cells: cells::cells,
    ..KindDef::DEFAULT
};

const MAX_PERIOD_SECONDS: i64 = 1800;

const MAX_WINDOW_SECONDS: i64 = 3600;

/// Annotation of version 1 with metrics that it has no field for.
const METRICS_ANNOTATION: &str = "autoscaling.alpha.kubernetes.io/metrics";

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    let min = integer(spec, "minReplicas");
    if let Some(min) = min {
        errors.declarative(|errors| errors.not_negative(&path.child("minReplicas"), Some(min)));
    }
    let max = integer(spec, "maxReplicas").unwrap_or(0);
    if max < 0 {
        errors.declarative(|errors| {
            errors.invalid(&path.child("maxReplicas"), max, "must be greater than or equal to 1")
        });
    } else if max == 0 {
        errors.declarative(|errors| errors.required(&path.child("maxReplicas"), ""));
    }
    if min.is_some_and(|min| max < min) {
        let why = "must be greater than or equal to `minReplicas`";
        errors.invalid(&path.child("maxReplicas"), max, why);
    }
    metrics::validate_reference(get(spec, "scaleTargetRef"), &path.child("scaleTargetRef"), errors);
    scaled(get(spec, "scaleTargetRef"), &path.child("scaleTargetRef"), errors);
    metrics::validate(spec, &path, errors);
    behavior(get(spec, "behavior"), &path.child("behavior"), errors);
}

/// Only ReplicationControllers are scaled without a group.
fn scaled(target: &Value, path: &Path<'_>, errors: &mut Errors) {
    let version = text(target, "apiVersion");
    let group = version.split_once('/').map_or("", |(group, _)| group);
    if version.matches('/').count() > 1 {
        errors.invalid(
            &path.child("apiVersion"),
            version,
            &format!("unexpected GroupVersion string: {version}"),
        );
    } else if group.is_empty() && text(target, "kind") != "ReplicationController" {
        let why = "apiVersion must specify API group";
        errors.invalid(&path.child("apiVersion"), version, why);
    }
}

fn behavior(behavior: &Value, path: &Path<'_>, errors: &mut Errors) {
    for key in ["scaleUp", "scaleDown"] {
        let rules = get(behavior, key);
        if rules.is_null() {
            continue;
        }
        let path = path.child(key);
        if let Some(seconds) = integer(rules, "stabilizationWindowSeconds") {
            let at = path.child("stabilizationWindowSeconds");
            if seconds < 0 {
                errors.invalid(&at, seconds, "must be greater than or equal to zero");
            } else if seconds > MAX_WINDOW_SECONDS {
                let why = format!("must be less than or equal to {MAX_WINDOW_SECONDS}");
                errors.invalid(&at, seconds, &why);
            }
        }
        if has(rules, "selectPolicy") {
            let known = ["Disabled", "Max", "Min"];
            errors.one_of(&path.child("selectPolicy"), text(rules, "selectPolicy"), &known);
        }
        let policies = list(rules, "policies");
        let under = path.child("policies");
        if policies.is_empty() {
            errors.required(&under, "must specify at least one Policy");
        }
        for (at, policy) in policies.iter().enumerate() {
            self::policy(policy, &under.index(at), errors);
        }
        let tolerance = get(rules, "tolerance");
        let amount = tolerance.as_str().and_then(|text| text.parse::<Quantity>().ok());
        if amount.is_some_and(|amount| amount.sign() < 0) {
            let why = "must be greater than or equal to 0";
            errors.invalid(&path.child("tolerance"), tolerance.clone(), why);
        }
    }
}

fn policy(policy: &Value, path: &Path<'_>, errors: &mut Errors) {
    errors.one_of(&path.child("type"), text(policy, "type"), &["Percent", "Pods"]);
    for key in ["value", "periodSeconds"] {
        let number = integer(policy, key).unwrap_or(0);
        if number <= 0 {
            errors.invalid(&path.child(key), number, "must be greater than zero");
        }
    }
    if let Some(seconds) = integer(policy, "periodSeconds").filter(|s| *s > MAX_PERIOD_SECONDS) {
        let why = format!("must be less than or equal to {MAX_PERIOD_SECONDS}");
        errors.invalid(&path.child("periodSeconds"), seconds, &why);
    }
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    if get(new, "spec") != get(old, "spec") {
        validate_create(new, errors);
    }
    let path = Path::new("status");
    for key in ["currentReplicas", "desiredReplicas"] {
        errors.not_negative(&path.child(key), integer(get(new, "status"), key));
    }
}

fn defaults(object: &mut Value) {
    let is_v1 = text(object, "apiVersion") == "autoscaling/v1";
    let has_other_metrics = has_other_metrics(object);
    let Some(spec) = object_mut(object, "spec") else { return };
    set_if_null(spec, "minReplicas", 1);
    if is_v1 {
        if !has_other_metrics {
            set_if_null(spec, "targetCPUUtilizationPercentage", 80);
        }
        return;
    }
    if is_empty(spec, "metrics") {
        spec["metrics"] = json!([{"type": "Resource", "resource": {"name": "cpu",
            "target": {"type": "Utilization", "averageUtilization": 80}}}]);
    }
    let Some(behavior) = object_mut(spec, "behavior") else { return };
    if let Some(up) = ensure_object(behavior, "scaleUp") {
        set_if_null(up, "stabilizationWindowSeconds", 0);
        set_scaling_rules(
            up,
            json!([{"type": "Pods", "value": 4, "periodSeconds": 15},
            {"type": "Percent", "value": 100, "periodSeconds": 15}]),
        );
    }
    if let Some(down) = ensure_object(behavior, "scaleDown") {
        set_scaling_rules(down, json!([{"type": "Percent", "value": 100, "periodSeconds": 15}]));
    }
}

/// Whether the annotation of version 1 has metrics.
fn has_other_metrics(object: &Value) -> bool {
    let text = text(get(object, "/metadata/annotations"), METRICS_ANNOTATION);
    serde_json::from_str::<Vec<Value>>(text).is_ok_and(|metrics| !metrics.is_empty())
}

fn set_scaling_rules(rules: &mut Value, policies: Value) {
    set_if_null(rules, "selectPolicy", "Max");
    if is_empty(rules, "policies") {
        rules["policies"] = policies;
    }
}
