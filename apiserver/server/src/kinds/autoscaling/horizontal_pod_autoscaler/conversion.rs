//! HorizontalPodAutoscalers in `autoscaling/v1` and `autoscaling/v2`. Fields that v1 lacks are stored in annotations
//! in upstream's formats: metrics as in the former v2beta1, the behavior as in the internal version.

use api::facts::Gvk;
use serde_json::{Value, json};

use crate::fields;

const METRICS: &str = "/metadata/annotations/autoscaling.alpha.kubernetes.io~1metrics";
const CURRENT_METRICS: &str =
    "/metadata/annotations/autoscaling.alpha.kubernetes.io~1current-metrics";
const CONDITIONS: &str = "/metadata/annotations/autoscaling.alpha.kubernetes.io~1conditions";
const BEHAVIOR: &str = "/metadata/annotations/autoscaling.alpha.kubernetes.io~1behavior";
const ANNOTATIONS: &str = "/metadata/annotations";

/// Names of a metric's target and current value in v2.
const TARGET: &str = "target";
const CURRENT_VALUE: &str = "current";

const V1: Gvk<'static> =
    Gvk { group: "autoscaling", version: "v1", kind: "HorizontalPodAutoscaler" };
pub(crate) const V2: Gvk<'static> = Gvk { version: "v2", ..V1 };

/// Rewrites the annotations of a v1 object in their canonical format and removes invalid ones.
pub(crate) fn normalize(object: &mut Value) {
    *object = to_v1(to_v2(std::mem::take(object), V2), V1);
}

/// Sets the defaults of v2 in a v1 object. As upstream, that happens when the object is stored: until then, the defaults
/// count as changes of a write that doesn't have them.
pub(crate) fn set_defaults(object: &mut Value) {
    let mut v2 = to_v2(std::mem::take(object), V2);
    let entries = fields::remove(&mut v2, "/metadata/managedFields");
    api::defaults::apply(V2, &mut v2);
    if let Some(entries) = entries {
        fields::set(&mut v2, "/metadata/managedFields", entries);
    }
    *object = to_v1(v2, V1);
}

/// Restores annotations that a write can't change: the status of v1 is partly in annotations, so a write to the
/// object keeps those, and a write to its status keeps all others.
pub(crate) fn restore_annotations(object: &mut Value, old: &Value, status: bool) {
    let kept = if status { [METRICS, BEHAVIOR] } else { [CURRENT_METRICS, CONDITIONS] };
    for annotation in kept {
        fields::copy(object, old, annotation);
    }
    remove_empty_annotations(object);
}

fn remove_empty_annotations(object: &mut Value) {
    if *fields::get(object, ANNOTATIONS) == json!({}) {
        fields::remove(object, ANNOTATIONS);
    }
}

/// Converts v1 to v2.
pub(crate) fn to_v2(mut object: Value, wanted: Gvk<'_>) -> Value {
    fields::set(&mut object, "/apiVersion", wanted.api_version());
    let of = |value: Value, value_field| {
        items(value).iter().map(|item| to_v2_metric(item, value_field)).collect()
    };
    let mut metrics: Vec<Value> =
        annotation(&mut object, METRICS).map_or_else(Vec::new, |value| of(value, TARGET));
    if let Some(percent) = fields::remove(&mut object, "/spec/targetCPUUtilizationPercentage") {
        metrics
            .push(cpu(json!({"target": {"type": "Utilization", "averageUtilization": percent}})));
    }
    if !metrics.is_empty() {
        fields::set(&mut object, "/spec/metrics", metrics);
    }
    let has_rules =
        |behavior: &Value| fields::has(behavior, "scaleUp") || fields::has(behavior, "scaleDown");
    if let Some(behavior) = annotation(&mut object, BEHAVIOR).map(decapitalize).filter(has_rules) {
        fields::set(&mut object, "/spec/behavior", behavior);
    }
    let current: Option<Vec<Value>> =
        annotation(&mut object, CURRENT_METRICS).map(|value| of(value, CURRENT_VALUE));
    let percent = fields::remove(&mut object, "/status/currentCPUUtilizationPercentage");
    let only =
        percent.map(|percent| vec![cpu(json!({"current": {"averageUtilization": percent}}))]);
    let current = current.or(only).unwrap_or_default();
    let conditions = annotation(&mut object, CONDITIONS).map(items).unwrap_or_default();
    if object.get("status").is_some_and(Value::is_object) {
        // v2 omits zero, and has null for an empty list.
        let current = if current.is_empty() { Value::Null } else { Value::Array(current) };
        fields::set(&mut object, "/status/currentMetrics", current);
        if fields::integer(&object, "/status/currentReplicas") == Some(0) {
            fields::remove(&mut object, "/status/currentReplicas");
        }
        if !conditions.is_empty() {
            let conditions: Vec<Value> = conditions.into_iter().map(without_nulls).collect();
            fields::set(&mut object, "/status/conditions", conditions);
        }
    }
    object
}

/// Converts v2 to v1.
pub(crate) fn to_v1(mut object: Value, wanted: Gvk<'_>) -> Value {
    fields::set(&mut object, "/apiVersion", wanted.api_version());
    let mut others = Vec::new();
    for metric in take_list(&mut object, "/spec/metrics") {
        let percent = metric.pointer("/resource/target/averageUtilization");
        match percent.filter(|_| is_cpu(&metric)).cloned() {
            Some(percent) => {
                fields::set(&mut object, "/spec/targetCPUUtilizationPercentage", percent);
            }
            None => others.push(to_v1_metric(&metric, TARGET)),
        }
    }
    annotate(&mut object, METRICS, others);
    let current = take_list(&mut object, "/status/currentMetrics");
    let percent = current
        .iter()
        .filter(|metric| is_cpu(metric))
        .find_map(|metric| metric.pointer("/resource/current/averageUtilization").cloned());
    if let Some(percent) = percent {
        fields::set(&mut object, "/status/currentCPUUtilizationPercentage", percent);
    }
    let current = current.iter().map(|metric| to_v1_metric(metric, CURRENT_VALUE)).collect();
    annotate(&mut object, CURRENT_METRICS, current);
    let conditions = take_list(&mut object, "/status/conditions");
    annotate(&mut object, CONDITIONS, conditions.iter().map(condition).collect());
    if object.get("status").is_some_and(Value::is_object)
        && !fields::has(&object, "/status/currentReplicas")
    {
        fields::set(&mut object, "/status/currentReplicas", 0);
    }
    if let Some(behavior) = fields::remove(&mut object, "/spec/behavior") {
        fields::set(&mut object, BEHAVIOR, behavior_text(&behavior));
    }
    object
}

fn cpu(mut resource: Value) -> Value {
    fields::set(&mut resource, "/name", "cpu");
    json!({"type": "Resource", "resource": resource})
}

fn is_cpu(metric: &Value) -> bool {
    fields::text(metric, "/type") == "Resource" && fields::text(metric, "/resource/name") == "cpu"
}

/// Field of a metric source type.
fn source(kind: &str) -> &'static str {
    match kind {
        "Object" => "object",
        "Pods" => "pods",
        "Resource" => "resource",
        "ContainerResource" => "containerResource",
        _ => "external",
    }
}

/// JSON object with members in this order; missing ones are omitted.
fn ordered(members: &[(&str, Option<String>)]) -> String {
    let there = members.iter().filter_map(|(key, text)| Some((key, text.as_ref()?)));
    let all: Vec<String> = there.map(|(key, text)| format!("\"{key}\":{text}")).collect();
    format!("{{{}}}", all.join(","))
}

fn at(value: &Value, path: &str) -> Option<String> {
    value.pointer(path).filter(|value| !value.is_null()).map(Value::to_string)
}

fn selector(value: &Value) -> Option<String> {
    let selector = value.pointer("/metric/selector")?;
    let parts = ["matchLabels", "matchExpressions"];
    Some(ordered(&parts.map(|key| (key, at(selector, &format!("/{key}"))))))
}

/// Formats a v2 metric for the annotation.
fn to_v1_metric(metric: &Value, value_field: &str) -> String {
    let kind = fields::text(metric, "/type");
    let field = source(kind);
    let Some(from) = metric.get(field) else {
        return ordered(&[("type", at(metric, "/type"))]);
    };
    let amount = |key: &str| at(from, &format!("/{value_field}/{key}"));
    let zero = || Some("\"0\"".to_owned());
    let name = at(from, "/metric/name");
    let keys =
        ["Value", "AverageValue", "AverageUtilization"].map(|key| format!("{value_field}{key}"));
    let [value, average, percent] = &keys;
    let text = match field {
        "object" => {
            let of = ["kind", "name", "apiVersion"];
            let of = of.map(|key| (key, at(from, &format!("/describedObject/{key}"))));
            ordered(&[
                ("target", Some(ordered(&of))),
                ("metricName", name),
                (value, amount("value").or_else(zero)),
                ("selector", selector(from)),
                ("averageValue", amount("averageValue")),
            ])
        }
        "pods" => ordered(&[
            ("metricName", name),
            (average, amount("averageValue").or_else(zero)),
            ("selector", selector(from)),
        ]),
        "external" => ordered(&[
            ("metricName", name),
            ("metricSelector", selector(from)),
            (value, amount("value").or_else(|| zero().filter(|_| value_field == CURRENT_VALUE))),
            (average, amount("averageValue")),
        ]),
        _ => ordered(&[
            ("name", at(from, "/name")),
            (percent, amount("averageUtilization")),
            (
                average,
                amount("averageValue").or_else(|| zero().filter(|_| value_field == CURRENT_VALUE)),
            ),
            ("container", at(from, "/container")),
        ]),
    };
    ordered(&[("type", at(metric, "/type")), (field, Some(text))])
}

/// Parses a metric of the annotation.
fn to_v2_metric(metric: &Value, value_field: &str) -> Value {
    let kind = fields::text(metric, "/type");
    let field = source(kind);
    let Some(from) = metric.get(field) else { return json!({"type": kind}) };
    let mut to = json!({});
    let mut put = |path: &str, value: Option<&Value>| {
        if let Some(value) = value.filter(|value| !value.is_null()) {
            fields::set(&mut to, path, value.clone());
        }
    };
    put("/name", from.get("name"));
    put("/container", from.get("container"));
    put("/metric/name", from.get("metricName"));
    put("/metric/selector", from.get("selector").or_else(|| from.get("metricSelector")));
    for key in ["kind", "name", "apiVersion"] {
        put(&format!("/describedObject/{key}"), from.pointer(&format!("/target/{key}")));
    }
    let value = from.get(format!("{value_field}Value"));
    let average =
        from.get(format!("{value_field}AverageValue")).or_else(|| from.get("averageValue"));
    let percent = from.get(format!("{value_field}AverageUtilization"));
    put(&format!("/{value_field}/value"), value);
    put(&format!("/{value_field}/averageValue"), average);
    put(&format!("/{value_field}/averageUtilization"), percent);
    if value_field == TARGET {
        let kind = match (percent, average) {
            (Some(_), _) => "Utilization",
            (None, Some(_)) => "AverageValue",
            (None, None) if value.is_some() => "Value",
            (None, None) => "AverageValue",
        };
        put("/target/type", Some(&kind.into()));
    }
    json!({"type": kind, field: to})
}

fn condition(condition: &Value) -> String {
    let null = || Some("null".to_owned());
    ordered(&[
        ("type", at(condition, "/type")),
        ("status", at(condition, "/status")),
        ("lastTransitionTime", at(condition, "/lastTransitionTime").or_else(null)),
        ("reason", at(condition, "/reason")),
        ("message", at(condition, "/message")),
    ])
}

/// Formats the behavior as upstream's internal type, with all members and capitalized names.
fn behavior_text(behavior: &Value) -> String {
    let or_null = |value: &Value, path: &str| at(value, path).or_else(|| Some("null".to_owned()));
    let policy = |policy: &Value| {
        let keys = [("Type", "/type"), ("Value", "/value"), ("PeriodSeconds", "/periodSeconds")];
        ordered(&keys.map(|(key, path)| (key, or_null(policy, path))))
    };
    let rules = |rules: &Value| {
        let policies: Vec<String> = fields::list(rules, "/policies").iter().map(policy).collect();
        ordered(&[
            ("StabilizationWindowSeconds", or_null(rules, "/stabilizationWindowSeconds")),
            ("SelectPolicy", or_null(rules, "/selectPolicy")),
            ("Policies", Some(format!("[{}]", policies.join(",")))),
            ("Tolerance", or_null(rules, "/tolerance")),
        ])
    };
    let part = |key: &str| Some(behavior.get(key).map_or_else(|| "null".to_owned(), rules));
    ordered(&[("ScaleUp", part("scaleUp")), ("ScaleDown", part("scaleDown"))])
}

/// Lower-cases the first letters of keys and removes nulls.
fn decapitalize(value: Value) -> Value {
    match value {
        Value::Object(map) => {
            let small = |key: String| {
                let mut chars = key.chars();
                chars.next().map_or_else(String::new, |first| {
                    first.to_lowercase().chain(chars).collect::<String>()
                })
            };
            let members = map.into_iter().filter(|(_, value)| !value.is_null());
            Value::Object(members.map(|(key, value)| (small(key), decapitalize(value))).collect())
        }
        Value::Array(all) => Value::Array(all.into_iter().map(decapitalize).collect()),
        other => other,
    }
}

fn without_nulls(mut value: Value) -> Value {
    if let Some(map) = value.as_object_mut() {
        map.retain(|_, value| !value.is_null());
    }
    value
}

fn items(value: Value) -> Vec<Value> {
    match value {
        Value::Array(items) => items,
        _ => Vec::new(),
    }
}

fn take_list(object: &mut Value, path: &str) -> Vec<Value> {
    fields::remove(object, path).map(items).unwrap_or_default()
}

fn annotate(object: &mut Value, path: &str, items: Vec<String>) {
    if !items.is_empty() {
        fields::set(object, path, format!("[{}]", items.join(",")));
    }
}

/// Removes an annotation and parses its JSON.
fn annotation(object: &mut Value, path: &str) -> Option<Value> {
    let text = fields::remove(object, path)?;
    remove_empty_annotations(object);
    serde_json::from_str(text.as_str()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gvk(version: &str) -> Gvk<'_> {
        Gvk { group: "autoscaling", version, kind: "HorizontalPodAutoscaler" }
    }

    fn v2(spec: Value) -> Value {
        json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
            "metadata": {"name": "h"}, "spec": spec})
    }

    #[test]
    fn v1_preserves_fields_of_v2() {
        let target = |value: &str| json!({"type": "AverageValue", "averageValue": value});
        let two = v2(json!({
            "behavior": {"scaleUp": {"selectPolicy": "Max", "policies": [
                {"type": "Pods", "value": 4, "periodSeconds": 15}]}},
            "metrics": [
                {"type": "Pods", "pods": {"metric": {"name": "x"}, "target": target("1")}},
                {"type": "Resource", "resource": {"name": "memory", "target": target("1Gi")}},
                cpu(json!({"target": {"type": "Utilization", "averageUtilization": 50}}))]}));
        let one = to_v1(two.clone(), gvk("v1"));
        assert_eq!(one["spec"]["targetCPUUtilizationPercentage"], json!(50));
        assert_eq!(to_v2(one, gvk("v2")), two);
    }

    #[test]
    fn annotations_have_upstreams_format() {
        let two = v2(json!({
            "behavior": {"scaleDown": {"stabilizationWindowSeconds": 5}},
            "metrics": [{"type": "External", "external": {
                "metric": {"name": "q"}, "target": {"type": "Value", "value": "5"}}}]}));
        let one = to_v1(two, gvk("v1"));
        let metrics = r#"[{"type":"External","external":{"metricName":"q","targetValue":"5"}}]"#;
        assert_eq!(fields::text(&one, METRICS), metrics);
        let behavior = concat!(
            r#"{"ScaleUp":null,"ScaleDown":{"StabilizationWindowSeconds":5,"SelectPolicy":null,"#,
            r#""Policies":[],"Tolerance":null}}"#
        );
        assert_eq!(fields::text(&one, BEHAVIOR), behavior);
    }

    #[test]
    fn writes_keep_annotations_of_the_other_subresource() {
        let with = |annotations: &[(&str, &str)]| {
            let mut object = json!({"metadata": {}});
            annotations.iter().for_each(|(path, text)| fields::set(&mut object, path, *text));
            object
        };
        let old = with(&[(METRICS, "[1]"), (CONDITIONS, "[2]")]);
        let mut new = with(&[(METRICS, "[3]"), (CURRENT_METRICS, "[4]")]);
        restore_annotations(&mut new, &old, false);
        assert_eq!(new, with(&[(METRICS, "[3]"), (CONDITIONS, "[2]")]));
        let mut new = with(&[(BEHAVIOR, "{}"), (CURRENT_METRICS, "[4]")]);
        restore_annotations(&mut new, &old, true);
        assert_eq!(new, with(&[(METRICS, "[1]"), (CURRENT_METRICS, "[4]")]));
        let mut made = with(&[(CONDITIONS, "[5]")]);
        restore_annotations(&mut made, &Value::Null, false);
        assert_eq!(made, json!({"metadata": {}}));
    }

    #[test]
    fn invalid_annotations_are_removed() {
        let mut one = json!({"apiVersion": "autoscaling/v1", "kind": "HorizontalPodAutoscaler",
            "metadata": {"name": "h"}, "spec": {"targetCPUUtilizationPercentage": 80}});
        fields::set(&mut one, METRICS, "not json");
        fields::set(&mut one, CURRENT_METRICS, "{");
        normalize(&mut one);
        assert_eq!(one["metadata"], json!({"name": "h"}));
        assert_eq!(one["spec"]["targetCPUUtilizationPercentage"], json!(80));
    }
}
