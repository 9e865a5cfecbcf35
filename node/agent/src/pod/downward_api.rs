//! Values of the downward API: `fieldRef` and `resourceFieldRef`.

use super::requirements;
use crate::resource_list::{ResourceList, huge_page_size, integer_value, milli_value};
use k8s_openapi::api::core::v1::{Container, ObjectFieldSelector, Pod, ResourceFieldSelector};
use std::collections::BTreeMap;
use std::fmt::Write;

/// Values that are not in the Pod's spec.
#[derive(Clone, Debug, Default)]
pub(crate) struct DownwardApiContext {
    pub(crate) pod_ips: Vec<String>,
    pub(crate) host_ips: Vec<String>,
    pub(crate) node_name: String,
    /// Defaults of limits that are not set.
    pub(crate) allocatable: ResourceList,
}

pub(crate) fn field(
    pod: &Pod,
    context: &DownwardApiContext,
    selector: &ObjectFieldSelector,
) -> Result<String, String> {
    let meta = &pod.metadata;
    let path = selector.field_path.as_str();
    if let Some(value) = subscript(path, "metadata.labels", meta.labels.as_ref()) {
        return Ok(value);
    }
    if let Some(value) = subscript(path, "metadata.annotations", meta.annotations.as_ref()) {
        return Ok(value);
    }
    let account = pod.spec.as_ref().and_then(|spec| spec.service_account_name.clone());
    Ok(match path {
        "metadata.name" => meta.name.clone().unwrap_or_default(),
        "metadata.namespace" => meta.namespace.clone().unwrap_or_default(),
        "metadata.uid" => meta.uid.clone().unwrap_or_default(),
        "metadata.labels" => format_map(meta.labels.as_ref()),
        "metadata.annotations" => format_map(meta.annotations.as_ref()),
        "spec.nodeName" => context.node_name.clone(),
        "spec.serviceAccountName" => account.unwrap_or_default(),
        "status.hostIP" => context.host_ips.first().cloned().unwrap_or_default(),
        "status.hostIPs" => context.host_ips.join(","),
        "status.podIP" => context.pod_ips.first().cloned().unwrap_or_default(),
        "status.podIPs" => context.pod_ips.join(","),
        _ => return Err(format!("unsupported fieldPath: {path}")),
    })
}

/// The value for a path of the form `prefix['key']`, empty without such a key; `None` for other
/// paths.
fn subscript(path: &str, prefix: &str, map: Option<&BTreeMap<String, String>>) -> Option<String> {
    let key = path.strip_prefix(prefix)?.strip_prefix("['")?.strip_suffix("']")?;
    Some(map.and_then(|map| map.get(key)).cloned().unwrap_or_default())
}

/// Formats labels or annotations as lines of `key="value"`, with Go's escapes.
fn format_map(map: Option<&BTreeMap<String, String>>) -> String {
    let mut text = String::new();
    for (key, value) in map.into_iter().flatten() {
        if !text.is_empty() {
            text.push('\n');
        }
        write!(text, "{key}={}", quoted(value)).expect("writing to a String cannot fail");
    }
    text
}

/// Quotes a text as Go's `%q` does.
fn quoted(value: &str) -> String {
    let mut text = String::from('"');
    for c in value.chars() {
        match c {
            '"' => text.push_str("\\\""),
            '\\' => text.push_str("\\\\"),
            '\n' => text.push_str("\\n"),
            '\r' => text.push_str("\\r"),
            '\t' => text.push_str("\\t"),
            c if c.is_control() => {
                write!(text, "\\x{:02x}", u32::from(c)).expect("writing to a String cannot fail");
            }
            c => text.push(c),
        }
    }
    text.push('"');
    text
}

/// A request or limit of a container, divided by the selector's divisor and rounded up.
pub(crate) fn resource(
    pod: &Pod,
    container: &Container,
    context: &DownwardApiContext,
    selector: &ResourceFieldSelector,
) -> Result<String, String> {
    let resources = container.resources.as_ref();
    let (list, name) = match selector.resource.split_once('.') {
        Some(("limits", name)) => (resources.and_then(|all| all.limits.as_ref()), name),
        Some(("requests", name)) => (resources.and_then(|all| all.requests.as_ref()), name),
        _ => return Err(format!("unsupported container resource : {}", selector.resource)),
    };
    // As in upstream's `defaultPodLimitsForDownwardAPI`. A container without a limit gets no huge pages.
    let has_default = selector.resource.starts_with("limits") && huge_page_size(name).is_none();
    let pod_level = requirements::pod_level(pod).and_then(|all| all.limits.as_ref()?.get(name));
    let pod_level = pod_level.filter(|limit| milli_value(limit) > 0);
    let fallback = pod_level.or(context.allocatable.get(name)).filter(|_| has_default);
    let value = list.and_then(|list| list.get(name)).filter(|quantity| milli_value(quantity) > 0);
    let quantity = value.or(fallback).cloned().unwrap_or_default();
    let divisor = selector.divisor.as_ref().filter(|divisor| milli_value(divisor) > 0);
    let value = match name {
        "cpu" => {
            let divisor = divisor.map_or(1000, milli_value);
            divide_rounding_up(milli_value(&quantity), divisor)
        }
        _ => divide_rounding_up(integer_value(&quantity), divisor.map_or(1, integer_value)),
    };
    Ok(value.to_string())
}

fn divide_rounding_up(value: i64, divisor: i64) -> i64 {
    let divisor = divisor.max(1);
    value / divisor + i64::from(value % divisor > 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod() -> Pod {
        serde_json::from_value(json!({
            "metadata": {
                "name": "p", "namespace": "n", "uid": "u",
                "labels": {"app": "web", "x": "a\"b"}, "annotations": {"note": "two\nlines"},
            },
            "spec": {"serviceAccountName": "sa", "containers": [{
                "name": "c", "resources": {"limits": {"cpu": "250m", "memory": "64Mi"}},
            }]},
        }))
        .unwrap()
    }

    fn value(path: &str) -> Result<String, String> {
        let context = DownwardApiContext {
            pod_ips: vec!["10.0.0.2".into()],
            ..DownwardApiContext::default()
        };
        let selector = ObjectFieldSelector { field_path: path.into(), ..Default::default() };
        field(&pod(), &context, &selector)
    }

    #[test]
    fn fields_are_selected_by_path() {
        assert_eq!(value("metadata.name").unwrap(), "p");
        assert_eq!(value("metadata.labels['app']").unwrap(), "web");
        assert_eq!(value("metadata.labels['none']").unwrap(), "");
        assert_eq!(value("status.podIP").unwrap(), "10.0.0.2");
        assert_eq!(value("metadata.labels").unwrap(), "app=\"web\"\nx=\"a\\\"b\"");
        assert_eq!(value("metadata.annotations").unwrap(), "note=\"two\\nlines\"");
        assert!(value("spec.hostname").is_err());
    }

    #[test]
    fn resources_are_divided_and_rounded_up() {
        let pod = pod();
        let container = &pod.spec.as_ref().unwrap().containers[0];
        let context = DownwardApiContext::default();
        let value = |resource: &str, divisor: &str| {
            let selector = serde_json::from_value(json!({
                "resource": resource, "divisor": divisor,
            }));
            super::resource(&pod, container, &context, &selector.unwrap()).unwrap()
        };
        assert_eq!(value("limits.cpu", "0"), "1");
        assert_eq!(value("limits.cpu", "1m"), "250");
        assert_eq!(value("limits.memory", "1Mi"), "64");
        assert_eq!(value("requests.cpu", "1"), "0");
    }
}
