//! Validation of Pod updates. Mutable are images, `activeDeadlineSeconds`, additional tolerations, the removal of
//! scheduling gates, and, while there are gates, a stricter node selection.

use api::go_text;
use api::status::FieldError;
use serde_json::Value;

use crate::fields;

/// Annotation of mirror Pods.
pub(super) const MIRROR: &str = "/metadata/annotations/kubernetes.io~1config.mirror";
/// Mutable fields with their own checks.
const CHECKED_SEPARATELY: [&str; 3] =
    ["/activeDeadlineSeconds", "/tolerations", "/schedulingGates"];
/// Metadata that a write to a subresource takes from the request.
const REQUEST_METADATA: [&str; 7] = [
    "name",
    "generateName",
    "namespace",
    "resourceVersion",
    "uid",
    "deletionGracePeriodSeconds",
    "managedFields",
];
/// Node selector terms of the required node affinity.
const NODE_SELECTOR_TERMS: &str =
    "/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution/nodeSelectorTerms";

/// Restores everything but the identifying metadata from the stored object.
pub(super) fn restore_all(object: &mut Value, old: &Value) {
    let metadata = object.get("metadata").cloned().unwrap_or_default();
    *object = old.clone();
    for key in REQUEST_METADATA {
        match metadata.get(key) {
            Some(value) => object["metadata"][key] = value.clone(),
            None => drop(fields::remove(object, &format!("/metadata/{key}"))),
        }
    }
}

/// Rejects changes of immutable fields.
pub(super) fn check(new: &Value, old: &Value, errors: &mut Vec<FieldError>) {
    let null = Value::Null;
    let (now, before) = (new.get("spec").unwrap_or(&null), old.get("spec").unwrap_or(&null));
    for list in ["containers", "initContainers"] {
        let path = format!("/{list}");
        if fields::list(now, &path).len() != fields::list(before, &path).len() {
            let why = "pod updates may not add or remove containers";
            errors.push(FieldError::forbidden(&format!("spec.{list}"), why));
            return;
        }
    }
    // An invalid deadline ends validation.
    let deadline = |spec| fields::integer(spec, "activeDeadlineSeconds");
    if deadline(now)
        .is_some_and(|seconds| seconds < 0 || seconds > deadline(before).unwrap_or(i32::MAX.into()))
    {
        return;
    }
    let mut masked = now.clone();
    for path in CHECKED_SEPARATELY {
        fields::copy(&mut masked, before, path);
    }
    let grace = "/terminationGracePeriodSeconds";
    let negative = fields::integer(before, grace).is_some_and(|seconds| seconds < 0);
    if negative && fields::integer(now, grace) == Some(1) {
        fields::copy(&mut masked, before, grace);
    }
    if !fields::list(before, "/schedulingGates").is_empty() {
        check_gated(&mut masked, before, errors);
    }
    for path in ["/containers", "/initContainers"] {
        let olds = fields::list(before, path).to_vec();
        for (container, old) in fields::list_mut(&mut masked, path).iter_mut().zip(&olds) {
            fields::copy(container, old, "/image");
        }
    }
    if masked != *before {
        let text = "pod updates may not change fields other than `spec.containers[*].image`,\
                    `spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,\
                    `spec.tolerations` (only additions to existing tolerations),\
                    `spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was \
                    previously negative)";
        let change = go_text::difference("io.k8s.api.core.v1.PodSpec", before, &masked);
        errors.push(FieldError::forbidden("spec", &format!("{text}{change}")));
    }
}

/// Allows Pods with scheduling gates to restrict their node selection further.
fn check_gated(masked: &mut Value, before: &Value, errors: &mut Vec<FieldError>) {
    let labels = |spec: &Value| spec.get("nodeSelector").and_then(Value::as_object).cloned();
    let (now, then) = (labels(masked).unwrap_or_default(), labels(before).unwrap_or_default());
    if then.iter().any(|(key, value)| now.get(key) != Some(value)) {
        let why = "only additions to spec.nodeSelector are allowed (no mutations or deletions)";
        errors.push(FieldError::invalid("spec.nodeSelector", now, why));
    }
    fields::copy(masked, before, "/nodeSelector");
    if fields::has(before, "/affinity/nodeAffinity") {
        check_node_selector_terms(masked, before, errors);
    }
    fields::copy(masked, before, "/affinity/nodeAffinity");
    let empty = |spec: &Value| {
        let affinity = spec.get("affinity").and_then(Value::as_object);
        affinity.is_some_and(serde_json::Map::is_empty)
    };
    if empty(masked) && !fields::has(before, "/affinity") {
        fields::remove(masked, "/affinity");
    }
}

/// Checks that node selector terms are neither added nor removed, and only gain requirements.
fn check_node_selector_terms(masked: &Value, before: &Value, errors: &mut Vec<FieldError>) {
    let (now, then) =
        (fields::list(masked, NODE_SELECTOR_TERMS), fields::list(before, NODE_SELECTOR_TERMS));
    if then.is_empty() {
        return;
    }
    let ty = "io.k8s.api.core.v1.NodeSelectorTerm";
    let path = format!("spec{}", NODE_SELECTOR_TERMS.replace('/', "."));
    if now.len() != then.len() {
        let why = "no additions/deletions to non-empty NodeSelectorTerms list are allowed";
        errors.push(FieldError::invalid_raw(&path, go_text::shown_list(ty, now), why));
        return;
    }
    for (at, (now, then)) in now.iter().zip(then).enumerate() {
        let added_to = |key: &str| {
            let (now, then) = (fields::list(now, key), fields::list(then, key));
            now.len() >= then.len() && now.iter().zip(then).all(|(now, then)| now == then)
        };
        if !added_to("/matchExpressions") || !added_to("/matchFields") {
            let why = "only additions are allowed (no mutations or deletions)";
            let shown = go_text::shown(ty, now);
            errors.push(FieldError::invalid_raw(&format!("{path}[{at}]"), shown, why));
        }
    }
}

/// Ephemeral containers can only be added (`ValidatePodEphemeralContainersUpdate`).
pub(super) fn check_ephemeral(new: &Value, old: &Value) -> Vec<FieldError> {
    if fields::has(old, MIRROR) {
        return vec![FieldError::forbidden(
            "[]",
            "static pods do not support ephemeral containers",
        )];
    }
    let [now, before] = [new, old].map(|pod| fields::list(pod, "/spec/ephemeralContainers"));
    let check = |old: &Value| {
        let name = fields::text(old, "/name");
        let what = match now.iter().rfind(|new| new["name"] == name) {
            Some(new) if new == old => return None,
            Some(new) => format!(
                "changed{}",
                go_text::difference("io.k8s.api.core.v1.EphemeralContainer", old, new)
            ),
            None => "removed\n".to_owned(),
        };
        let why = format!("existing ephemeral containers {name:?} may not be {what}");
        Some(FieldError::forbidden("spec.ephemeralContainers", &why))
    };
    before.iter().filter_map(check).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn errors(new: &Value, old: &Value) -> Vec<String> {
        let mut errors = Vec::new();
        check(new, old, &mut errors);
        errors.into_iter().map(|error| error.field).collect()
    }

    #[test]
    fn a_negative_grace_period_can_only_become_one() {
        let pod = |grace: i64| json!({"spec": {"terminationGracePeriodSeconds": grace}});
        assert!(errors(&pod(1), &pod(-1)).is_empty());
        assert_eq!(errors(&pod(2), &pod(-1)), ["spec"]);
        assert_eq!(errors(&pod(1), &pod(30)), ["spec"]);
    }

    #[test]
    fn containers_cannot_be_added_or_removed() {
        let pod = |names: &[&str]| {
            let all: Vec<Value> = names.iter().map(|name| json!({"name": name})).collect();
            json!({"spec": {"containers": all}})
        };
        assert_eq!(errors(&pod(&["a", "b"]), &pod(&["a"])), ["spec.containers"]);
    }

    #[test]
    fn node_selection_of_gated_pods_can_only_be_restricted() {
        let pod = |labels: Value| json!({"spec": {"schedulingGates": [{"name": "g"}], "nodeSelector": labels}});
        assert!(errors(&pod(json!({"a": "b", "c": "d"})), &pod(json!({"a": "b"}))).is_empty());
        assert_eq!(errors(&pod(json!({"a": "x"})), &pod(json!({"a": "b"}))), ["spec.nodeSelector"]);
    }
}
