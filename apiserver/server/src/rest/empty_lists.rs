//! Lists that a client sent empty. Decoding drops them from the object, but errors show them, and some are invalid
//! although they may be absent.

use api::status::{Bad, FieldError};
use serde_json::Value;

use super::Call;
use crate::strategy::Ctx;

/// Lists of a PodSpec, as JSON pointers in which `*` matches any step.
const POD: [&str; 3] = [
    "/resources/claims",
    "/securityContext/supplementalGroups",
    "/volumes/*/ephemeral/volumeClaimTemplate/metadata/*",
];

/// Errors that an object has only with the empty lists of its request.
pub(super) fn validate(call: &Call, ctx: &Ctx<'_>, object: &Value) -> Vec<FieldError> {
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
        let mut errors =
            api::validation::object_create(ctx.gvk(), call.kind.resource.namespaced, object);
        errors.extend(call.kind.strategy.validate(ctx, object, None));
        errors
    };
    let known = errors(object);
    let is_new = |error: &FieldError| {
        !known.iter().any(|one| one.field == error.field && one.detail == error.detail)
    };
    errors(&as_sent).into_iter().filter(is_new).collect()
}

/// Shows the empty lists of a request in the errors about them.
pub(super) fn show(call: &Call, errors: &mut [FieldError]) {
    let pointers = call.empty_lists.lock();
    // Declarative validation shows no value for an immutable field.
    for error in errors.iter_mut().filter(|error| error.detail != "field is immutable") {
        let is_null =
            error.bad == Bad::Value(Value::Null) || error.bad == Bad::Raw("null".to_owned());
        if is_null
            && pointers
                .contains(&format!("/{}", error.field.replace(['.', '['], "/").replace(']', "")))
        {
            error.bad = Bad::Value(Value::Array(Vec::new()));
        }
    }
}

fn matches(pattern: &str, pointer: &str) -> bool {
    let mut steps = pointer.split('/');
    pattern
        .split('/')
        .all(|wanted| steps.next().is_some_and(|step| wanted == "*" || wanted == step))
        && steps.next().is_none()
}
