//! Pod-level resources: missing requests are derived from the containers or from the limits.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use crate::{
    fields::{ensure_object, entries, is_empty, list, object_mut, set_if_null},
    quantity::Quantity,
    shared::{pod_spec::resources::total, resource_list::quantity},
};

/// Whether a resource can be set for the Pod as a whole.
fn is_supported(name: &str) -> bool {
    matches!(name, "cpu" | "memory") || name.starts_with("hugepages-")
}

/// Sets `resources.requests` and hugepage limits of a Pod with pod-level resources.
pub fn pod_level_resources(pod: &mut Value) {
    let Some(spec) = object_mut(pod, "spec") else { return };
    if object_mut(spec, "resources").is_none() {
        return;
    }
    if is_empty(spec, "/resources/limits") && is_empty(spec, "/resources/requests") {
        return;
    }
    huge_page_limits(spec);
    requests(spec);
    limits(spec);
}

/// Limits huge pages that only containers name to their sum.
fn huge_page_limits(spec: &mut Value) {
    for (name, sum) in sums(spec, "limits") {
        if name.starts_with("hugepages-") && spec["resources"]["requests"][&name].is_null() {
            set_limit(spec, &name, sum);
        }
    }
}

/// Limits requested resources for which all containers have a limit.
fn limits(spec: &mut Value) {
    for (name, sum) in sums(spec, "limits") {
        let mut containers = list(spec, "containers").iter().chain(list(spec, "initContainers"));
        let are_limited =
            containers.all(|container| !container["resources"]["limits"][&name].is_null());
        if are_limited && let Some(request) = quantity(&spec["resources"]["requests"][&name]) {
            set_limit(spec, &name, request.max(sum));
        }
    }
}

fn set_limit(spec: &mut Value, name: &str, amount: Quantity) {
    if let Some(limits) = ensure_object(&mut spec["resources"], "limits") {
        set_if_null(limits, name, amount.to_string());
    }
}

fn requests(spec: &mut Value) {
    let sums = sums(spec, "requests");
    let Some(resources) = object_mut(spec, "resources") else { return };
    let limits = resources.get("limits").and_then(Value::as_object).cloned().unwrap_or_default();
    let mut requests: Map<String, Value> =
        resources.get("requests").and_then(Value::as_object).cloned().unwrap_or_default();
    for (name, sum) in sums.into_iter().filter(|(name, _)| !name.starts_with("hugepages-")) {
        requests.entry(name).or_insert_with(|| sum.to_string().into());
    }
    for (name, limit) in limits.into_iter().filter(|(name, _)| is_supported(name)) {
        requests.entry(name).or_insert(limit);
    }
    if !requests.is_empty() {
        resources["requests"] = Value::Object(requests);
    }
}

/// Requests or limits of all containers: the sum of the regular ones, or those of an init container if they are larger.
fn sums(spec: &Value, what: &str) -> BTreeMap<String, Quantity> {
    let containers = list(spec, "containers").iter().chain(list(spec, "initContainers"));
    let names: BTreeSet<&String> = containers
        .flat_map(|container| entries(&container["resources"], what))
        .map(|(name, _)| name)
        .filter(|name| is_supported(name))
        .collect();
    names.into_iter().filter_map(|name| Some((name.clone(), total(spec, what, name)?))).collect()
}
