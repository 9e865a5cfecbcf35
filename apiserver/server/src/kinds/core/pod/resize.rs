//! In-place resize of Pods: changes CPU and memory of containers, and must keep the QoS class.

use api::status::FieldError;
use serde_json::{Map, Value};

use super::{change, quality};
use crate::fields;

/// Fields with resizable containers.
const CONTAINER_LISTS: [&str; 2] = ["containers", "initContainers"];
/// Resizable resources.
const RESIZABLE: [&str; 2] = ["cpu", "memory"];

/// Restores all fields that a resize can't change. Other containers than the old ones are left for [`check`] to reject.
pub(super) fn restore_others(object: &mut Value, old: &Value) {
    let wanted = object.get("spec").cloned().unwrap_or_default();
    if !check_order(&wanted, &old["spec"]).is_empty() {
        return;
    }
    change::restore_all(object, old);
    for list in CONTAINER_LISTS {
        let containers = fields::list_mut(object, &format!("/spec/{list}"));
        for (container, new) in containers.iter_mut().zip(fields::list(&wanted, list)) {
            fields::copy(container, new, "/resources");
            fields::copy(container, new, "/resizePolicy");
        }
    }
    if let Some(resources) = wanted.get("resources") {
        fields::set(object, "/spec/resources", resources.clone());
    }
    api::defaults::pod_level_resources(object);
}

/// Validates a resize (`ValidatePodResize`).
pub(super) fn check(new: &Value, old: &Value) -> Vec<FieldError> {
    if fields::has(old, change::MIRROR) {
        return vec![FieldError::forbidden("[]", "static pods cannot be resized")];
    }
    if fields::text(old, "/spec/os/name") == "windows" {
        return vec![FieldError::forbidden("[]", "windows pods cannot be resized")];
    }
    let mut errors = Vec::new();
    let class = fields::text(old, "/status/qosClass");
    if class != quality::class(new) {
        let why = "Pod QOS Class may not change as a result of resizing";
        errors.push(FieldError::invalid("spec", class, why));
    }
    let statuses = fields::list(old, "/status/containerStatuses");
    let running = statuses.iter().find(|status| fields::has(status, "/state/running"));
    if running.is_some_and(|status| !fields::has(status, "/resources")) {
        errors
            .push(FieldError::forbidden("spec", "Pod running on node without support for resize"));
    }
    let (now, before) = (&new["spec"], &old["spec"]);
    check_removed(now, before, "spec", &mut errors);
    if fixed_resources(now) != fixed_resources(before) {
        errors.push(FieldError::forbidden(
            "spec",
            "only cpu and memory resources are mutable at pod-level",
        ));
    }
    let misplaced = check_order(now, before);
    if misplaced.is_empty() {
        for list in CONTAINER_LISTS {
            check_containers(now, before, list, &mut errors);
        }
    }
    errors.extend(misplaced);
    errors
}

/// Requires the same containers in the same order.
fn check_order(now: &Value, before: &Value) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for list in CONTAINER_LISTS {
        let (news, olds) = (fields::list(now, list), fields::list(before, list));
        if news.len() != olds.len() {
            let why = format!("{list} may not be added or removed on resize");
            errors.push(FieldError::forbidden(&format!("spec.{list}"), &why));
            continue;
        }
        for at in (0..news.len()).filter(|at| news[*at]["name"] != olds[*at]["name"]) {
            let why = format!("{list} may not be renamed or reordered on resize");
            errors.push(FieldError::forbidden(&format!("spec.{list}[{at}].name"), &why));
        }
    }
    errors
}

fn check_containers(now: &Value, before: &Value, list: &str, errors: &mut Vec<FieldError>) {
    let is_init = list == "initContainers";
    let pairs = fields::list(now, list).iter().zip(fields::list(before, list)).enumerate();
    for (at, (new, old)) in pairs.filter(|(_, (new, old))| new != old) {
        let path = format!("spec.{list}[{at}]");
        check_removed(new, old, &path, errors);
        if fixed_resources(new) != fixed_resources(old)
            || new["resizePolicy"] != old["resizePolicy"]
        {
            let (path, place) = if is_init {
                (path.as_str(), " for init or sidecar containers")
            } else {
                ("spec", "")
            };
            let why = format!("only cpu and memory resources{place} are mutable");
            errors.push(FieldError::forbidden(path, &why));
        }
        let restarts = fields::list(new, "resizePolicy")
            .iter()
            .any(|policy| policy["restartPolicy"] == "RestartContainer");
        if is_init && restarts && new["restartPolicy"] != "Always" {
            let why = "non-sidecar init containers with a resize policy of RestartContainer cannot be resized";
            errors.push(FieldError::forbidden(&path, why));
        }
    }
}

/// Rejects the removal of requests and limits from a container or a Pod's spec.
fn check_removed(new: &Value, old: &Value, path: &str, errors: &mut Vec<FieldError>) {
    let level = if path == "spec" { "pod-level " } else { "" };
    for key in ["requests", "limits"] {
        let now = map(new, key);
        if map(old, key).keys().any(|name| !now.contains_key(name)) {
            let why = format!("{level}resource {key} cannot be removed");
            errors.push(FieldError::forbidden(&format!("{path}.resources.{key}"), &why));
        }
    }
}

fn map(container: &Value, key: &str) -> Map<String, Value> {
    let map = container.pointer(&format!("/resources/{key}")).and_then(Value::as_object);
    map.cloned().unwrap_or_default()
}

/// Requests, limits and claims that a resize can't change.
fn fixed_resources(holder: &Value) -> ([Map<String, Value>; 2], &[Value]) {
    let amounts = ["requests", "limits"].map(|key| {
        let mut amounts = map(holder, key);
        amounts.retain(|name, _| !RESIZABLE.contains(&name.as_str()));
        amounts
    });
    (amounts, fields::list(holder, "/resources/claims"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod(resources: &Value) -> Value {
        let mut pod = json!({"spec": {"containers": [{"name": "c", "resources": resources}]}});
        pod["status"] = json!({"qosClass": quality::class(&pod)});
        pod
    }

    #[test]
    fn only_cpu_and_memory_can_be_resized() {
        let old = pod(&json!({"requests": {"cpu": "1"}, "limits": {"cpu": "2"}}));
        let texts = |resources: Value| {
            let errors = check(&pod(&resources), &old);
            errors.into_iter().map(|error| error.field).collect::<Vec<_>>()
        };
        let none: [&str; 0] = [];
        assert_eq!(texts(json!({"requests": {"cpu": "500m"}, "limits": {"cpu": "3"}})), none);
        let gone = json!({"requests": {"cpu": "500m"}});
        assert_eq!(texts(gone), ["spec.containers[0].resources.limits"]);
        let other = json!({"requests": {"cpu": "1", "x.io/a": "1"}, "limits": {"cpu": "2"}});
        assert_eq!(texts(other), ["spec"]);
        assert_eq!(texts(json!({})).first().map(String::as_str), Some("spec"));
    }

    #[test]
    fn a_resize_ignores_labels_and_images() {
        let old = json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c",
            "image": "x"}]}});
        let mut new = json!({"metadata": {"name": "p", "labels": {"a": "b"}}, "spec": {
            "containers": [{"name": "c", "image": "y", "resources": {"limits": {"cpu": "1"}}}]}});
        restore_others(&mut new, &old);
        assert_eq!(new["metadata"], old["metadata"]);
        assert_eq!(
            new["spec"]["containers"],
            json!([{"name": "c", "image": "x",
            "resources": {"limits": {"cpu": "1"}}}])
        );
    }
}
