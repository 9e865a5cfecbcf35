//! Converts managed fields between an object and its scale. A scale stores none of its own: a write to it changes
//! the object's.

use serde_json::{Value, json};
use std::collections::HashMap;

use crate::fields;

const PATH: &str = "/metadata/managedFields";
/// Field set of a scale's own replicas.
const SCALE_REPLICAS: &str = "/f:spec/f:replicas";

/// Place of a kind's replicas in field sets, from their path in objects: `/f:spec/f:replicas` for `.spec.replicas`.
pub(super) fn field_set_path(path: &str) -> String {
    path.split('.').filter(|name| !name.is_empty()).map(|name| format!("/f:{name}")).collect()
}

/// Managers of an object's replicas, as managed fields of its scale.
pub(super) fn of_scale(object: &Value, replicas: &str, scale_version: &str) -> Vec<Value> {
    entries(object)
        .filter(|entry| owns(entry, replicas))
        .map(|entry| {
            let mut entry = entry.clone();
            fields::set(&mut entry, "/apiVersion", scale_version);
            fields::set(&mut entry, "/fieldsV1", only(SCALE_REPLICAS));
            entry
        })
        .collect()
}

/// Managed fields of an object after a write to its scale, sorted.
pub(super) fn of_object(
    object: &Value,
    replicas: &str,
    scale: &Value,
    api_version: &str,
) -> Vec<Value> {
    let mut left: Vec<&Value> =
        fields::list(scale, PATH).iter().filter(|entry| owns(entry, SCALE_REPLICAS)).collect();
    let mut all = Vec::new();
    for entry in entries(object) {
        let mut entry = entry.clone();
        if owns(&entry, replicas) {
            match left.iter().position(|other| identity(other) == identity(&entry)) {
                Some(at) => drop(left.swap_remove(at)),
                None => lose(&mut entry, replicas),
            }
        }
        if entry.get("fieldsV1").is_some_and(|set| *set != json!({})) {
            all.push(entry);
        }
    }
    all.extend(left.into_iter().map(|entry| {
        let mut entry = entry.clone();
        fields::set(&mut entry, "/apiVersion", api_version);
        fields::set(&mut entry, "/fieldsV1", only(replicas));
        // Only entries of the object itself have a time.
        fields::remove(&mut entry, "/time");
        entry
    }));
    let text = |entry: &Value, path: &str| fields::text(entry, path).to_owned();
    let order = ["/operation", "/time", "/manager", "/apiVersion", "/subresource"];
    all.sort_by_cached_key(|entry| order.map(|path| text(entry, path)));
    all
}

/// Managed fields of an object. Of two entries with one identity, the later one counts.
fn entries(object: &Value) -> impl Iterator<Item = &Value> {
    let all = fields::list(object, PATH);
    let last: HashMap<_, _> = all.iter().map(identity).zip(0..).collect();
    (0..all.len()).filter(move |at| last.get(&identity(&all[*at])) == Some(at)).map(|at| &all[at])
}

fn owns(entry: &Value, replicas: &str) -> bool {
    entry.get("fieldsV1").is_some_and(|set| set.pointer(replicas).is_some())
}

/// A field set with the replicas alone.
fn only(replicas: &str) -> Value {
    let mut set = json!({});
    fields::set(&mut set, replicas, json!({}));
    set
}

/// Removes the replicas from an entry, and the sets that held nothing else.
fn lose(entry: &mut Value, replicas: &str) {
    let Some(set) = entry.get_mut("fieldsV1") else { return };
    let mut path = replicas;
    fields::remove(set, path);
    while let Some((parent, _)) = path.rsplit_once('/').filter(|(parent, _)| !parent.is_empty()) {
        if set.pointer(parent) != Some(&json!({})) {
            return;
        }
        fields::remove(set, parent);
        path = parent;
    }
}

/// Identity of an entry. That of an update includes its apiVersion.
fn identity(entry: &Value) -> [&str; 4] {
    let operation = fields::text(entry, "/operation");
    let version = if operation == "Apply" { "" } else { fields::text(entry, "/apiVersion") };
    [fields::text(entry, "/manager"), operation, version, fields::text(entry, "/subresource")]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(manager: &str, operation: &str, version: &str, spec: Value) -> Value {
        json!({"manager": manager, "operation": operation, "apiVersion": version,
            "time": "2026-01-01T00:00:00Z", "fieldsV1": {"f:spec": spec}})
    }

    #[test]
    fn a_scale_shows_only_who_owns_the_replicas() {
        let object = json!({"metadata": {"managedFields": [
            entry("one", "Apply", "apps/v1", json!({"f:replicas": {}, "f:paused": {}})),
            entry("two", "Apply", "apps/v1", json!({"f:paused": {}})),
            entry("old", "Update", "apps/v1beta1", json!({"f:replicas": {}}))]}});
        let shown = of_scale(&object, SCALE_REPLICAS, "autoscaling/v1");
        let owner =
            |name, operation| entry(name, operation, "autoscaling/v1", json!({"f:replicas": {}}));
        assert_eq!(shown, [owner("one", "Apply"), owner("old", "Update")]);
    }

    #[test]
    fn a_manager_that_loses_replicas_to_a_scale_keeps_its_other_fields() {
        let object = json!({"metadata": {"managedFields": [
            entry("one", "Apply", "apps/v1", json!({"f:replicas": {}, "f:paused": {}}))]}});
        let mut hpa = entry("hpa", "Apply", "autoscaling/v1", json!({"f:replicas": {}}));
        hpa["subresource"] = json!("scale");
        let scale = json!({"metadata": {"managedFields": [hpa]}});
        let all = of_object(&object, SCALE_REPLICAS, &scale, "apps/v1");
        assert_eq!(all[0]["manager"], "hpa");
        assert_eq!(all[0]["apiVersion"], "apps/v1");
        assert!(all[0].get("time").is_none());
        assert_eq!(all[1], entry("one", "Apply", "apps/v1", json!({"f:paused": {}})));
    }

    #[test]
    fn an_applier_that_still_owns_the_replicas_stays_as_it_was() {
        let object = json!({"metadata": {"managedFields": [
            entry("one", "Apply", "apps/v1", json!({"f:replicas": {}, "f:paused": {}}))]}});
        let scale = json!({"metadata": {"managedFields":
            of_scale(&object, SCALE_REPLICAS, "autoscaling/v1")}});
        assert_eq!(
            of_object(&object, SCALE_REPLICAS, &scale, "apps/v1"),
            fields::list(&object, PATH)
        );
    }
}
