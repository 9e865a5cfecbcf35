//! The smallest strategic merge patch from one status to another, so that fields of other
//! components are not overwritten.

use k8s_openapi::api::core::v1::PodStatus;
use serde_json::{Map, Value, json};

/// Lists that strategic merge patches merge by a key, with that key.
const MERGE_KEYS: &[(&str, &str)] = &[("conditions", "type"), ("podIPs", "ip"), ("hostIPs", "ip")];

/// The patch of `status`; `None` without a difference.
pub(crate) fn diff(from: &PodStatus, to: &PodStatus) -> Option<Value> {
    let (from, to) = (to_map(from), to_map(to));
    let mut patch = Map::new();
    for (name, value) in &to {
        let old = from.get(name);
        if old == Some(value) {
            continue;
        }
        let value = match MERGE_KEYS.iter().find(|(list, _)| list == name) {
            Some((_, key)) => list_patch(old, value, key),
            None => value.clone(),
        };
        patch.insert(name.clone(), value);
    }
    for name in from.keys().filter(|name| !to.contains_key(*name)) {
        patch.insert(name.clone(), Value::Null);
    }
    (!patch.is_empty()).then(|| patch.into())
}

fn to_map(status: &PodStatus) -> Map<String, Value> {
    match serde_json::to_value(status) {
        Ok(Value::Object(fields)) => fields,
        _ => Map::new(),
    }
}

/// The changed items of a list that is merged by `key`, and deletions of those that are gone.
fn list_patch(old: Option<&Value>, new: &Value, key: &str) -> Value {
    let items = |list: Option<&Value>| list.and_then(Value::as_array).cloned().unwrap_or_default();
    let (old, new) = (items(old), items(Some(new)));
    let find =
        |list: &[Value], item: &Value| list.iter().find(|other| other[key] == item[key]).cloned();
    let mut patch: Vec<Value> = Vec::new();
    for item in &new {
        let before = find(&old, item);
        // A merge would put an added address before the primary one.
        if key != "ip" && before.as_ref() == Some(item) {
            continue;
        }
        let mut item = item.clone();
        // A merge keeps fields that the patch does not mention.
        if let (Some(Value::Object(before)), Value::Object(item)) = (&before, &mut item) {
            for name in before.keys() {
                item.entry(name.clone()).or_insert(Value::Null);
            }
        }
        patch.push(item);
    }
    for item in old.iter().filter(|item| find(&new, item).is_none()) {
        patch.push(json!({"$patch": "delete", key: item[key]}));
    }
    patch.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(value: Value) -> PodStatus {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn a_patch_holds_only_what_has_changed() {
        let from = status(json!({
            "phase": "Pending", "reason": "x", "podIPs": [{"ip": "10.0.0.1"}],
            "conditions": [
                {"type": "Ready", "status": "False", "reason": "ContainersNotReady"},
                {"type": "Foreign", "status": "True"},
            ],
        }));
        let to = status(json!({
            "phase": "Running", "podIPs": [{"ip": "10.0.0.2"}],
            "conditions": [
                {"type": "Ready", "status": "True"},
                {"type": "Foreign", "status": "True"},
            ],
        }));
        let expected = json!({
            "phase": "Running", "reason": null,
            "podIPs": [{"ip": "10.0.0.2"}, {"$patch": "delete", "ip": "10.0.0.1"}],
            "conditions": [{"type": "Ready", "status": "True", "reason": null}],
        });
        assert_eq!(diff(&from, &to), Some(expected));
        assert_eq!(diff(&to, &to), None);
    }
}
