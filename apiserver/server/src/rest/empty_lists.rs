//! Lists that are invalid if they are empty, although they may be absent. Decoding drops them from the object.

use api::status::FieldError;
use serde_json::Value;

use super::Call;

/// Lists of a PodSpec, as JSON pointers in which `*` matches any step.
const POD: [&str; 3] = [
    "/resources/claims",
    "/securityContext/supplementalGroups",
    "/volumes/*/ephemeral/volumeClaimTemplate/metadata/*",
];

/// Errors that an object has only with the empty lists of its request.
pub(super) fn validate(call: &Call, object: &Value) -> Vec<FieldError> {
    let rules = call.kind.strategy.rules();
    let is_checked = |pointer: &&String| {
        let in_pod = pointer.strip_prefix(rules.pod_spec).filter(|_| !rules.pod_spec.is_empty());
        rules.checked_empty_lists.iter().any(|pattern| matches(pattern, pointer))
            || in_pod.is_some_and(|rest| POD.iter().any(|pattern| matches(pattern, rest)))
    };
    let pointers: Vec<String> =
        call.empty_lists.lock().iter().filter(is_checked).cloned().collect();
    if pointers.is_empty() || !call.info.subresource.is_none() {
        return Vec::new();
    }
    let mut as_sent = object.clone();
    for (parent, key) in pointers.iter().filter_map(|pointer| pointer.rsplit_once('/')) {
        if let Some(Value::Object(parent)) = as_sent.pointer_mut(parent) {
            parent.insert(key.to_owned(), Value::Array(Vec::new()));
        }
    }
    let errors = |object| {
        api::validation::object_create(call.kind.gvk(), call.kind.resource.namespaced, object)
    };
    let known = errors(object);
    errors(&as_sent).into_iter().filter(|error| !known.contains(error)).collect()
}

fn matches(pattern: &str, pointer: &str) -> bool {
    let mut steps = pointer.split('/');
    pattern
        .split('/')
        .all(|wanted| steps.next().is_some_and(|step| wanted == "*" || wanted == step))
        && steps.next().is_none()
}
