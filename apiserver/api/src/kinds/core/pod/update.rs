//! Updates of a Pod: a deadline can only become shorter, scheduling gates can only be removed, tolerations only added.

use serde_json::Value;

use crate::{
    fields::{integer, list, text},
    status::{Errors, Path},
};

pub(crate) fn validate_spec(new: &Value, old: &Value, errors: &mut Errors) {
    let path = Path::new("spec");
    if ["containers", "initContainers"]
        .iter()
        .any(|key| list(new, key).len() != list(old, key).len())
    {
        return;
    }
    let before = errors.len();
    deadline(new, old, &path, errors);
    if errors.len() > before && integer(new, "activeDeadlineSeconds").is_some() {
        return;
    }
    tolerations(new, old, &path, errors);
    gates(new, old, &path, errors);
}

fn deadline(new: &Value, old: &Value, path: &Path<'_>, errors: &mut Errors) {
    let at = path.child("activeDeadlineSeconds");
    if let Some(seconds) = integer(new, "activeDeadlineSeconds")
        .filter(|seconds| !(0..=i64::from(i32::MAX)).contains(seconds))
    {
        return errors.in_range(&at, seconds, 0, i64::from(i32::MAX));
    }
    match (integer(new, "activeDeadlineSeconds"), integer(old, "activeDeadlineSeconds")) {
        (Some(new), Some(old)) if new > old => {
            errors.invalid(&at, new, "must be less than or equal to previous value");
        }
        (None, Some(_)) => {
            let why = "must not update from a positive integer to nil value";
            errors.invalid(&at, Value::Null, why);
        }
        _ => {}
    }
}

/// Tolerations can be added, and their duration can be changed.
fn tolerations(new: &Value, old: &Value, path: &Path<'_>, errors: &mut Errors) {
    let bare = |toleration: &Value| {
        let mut copy = toleration.clone();
        if let Some(map) = copy.as_object_mut() {
            map.remove("tolerationSeconds");
        }
        copy
    };
    let now: Vec<Value> = list(new, "tolerations").iter().map(bare).collect();
    if list(old, "tolerations").iter().any(|old| !now.contains(&bare(old))) {
        let why = "existing toleration can not be modified except its tolerationSeconds";
        errors.forbidden(&path.child("tolerations"), why);
    }
}

fn gates(new: &Value, old: &Value, path: &Path<'_>, errors: &mut Errors) {
    let before: Vec<&str> = list(old, "schedulingGates").iter().map(|g| text(g, "name")).collect();
    let path = path.child("schedulingGates");
    for (index, gate) in list(new, "schedulingGates").iter().enumerate() {
        let name = text(gate, "name");
        if !before.contains(&name) {
            let why = format!("only deletion is allowed, but found new scheduling gate '{name}'");
            errors.forbidden(&path.index(index).child("name"), &why);
        }
    }
}
