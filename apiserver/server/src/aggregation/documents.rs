//! Discovery of aggregated API servers, merged into this server's own.

use api::fields;
use serde_json::{Value, json};
use std::collections::BTreeMap;

use super::{Registry, metrics_addon};

/// Versions of the aggregated groups, best first.
pub(crate) fn groups(registry: &Registry) -> BTreeMap<String, Vec<String>> {
    let mut groups: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let addon =
        metrics_addon::VERSIONS.map(|version| registry.addon(metrics_addon::GROUP, version));
    for service in registry.all().iter().chain(addon.iter().flatten()) {
        groups.entry(service.group.clone()).or_default().push(service.version.clone());
    }
    groups
}

/// `/apis/GROUP`
pub(crate) fn group(registry: &Registry, name: &str) -> Option<Value> {
    let groups = groups(registry);
    let versions: Vec<&str> = groups.get(name)?.iter().map(String::as_str).collect();
    let mut group = api::discovery::group_document(name, &versions);
    group["kind"] = "APIGroup".into();
    group["apiVersion"] = "v1".into();
    Some(group)
}

/// `/apis/GROUP/VERSION`, if the metrics addon serves it.
pub(crate) fn addon_resources(registry: &Registry, group: &str, version: &str) -> Option<Value> {
    registry.addon(group, version).map(|_| metrics_addon::resource_list(version))
}

/// Groups as items of the aggregated discovery document.
pub(crate) fn aggregated(registry: &Registry) -> Vec<Value> {
    let resources = registry.resources.lock().clone();
    let groups = groups(registry).into_iter().map(|(group, versions)| {
        let versions: Vec<Value> = versions
            .into_iter()
            .map(|version| {
                let addon = addon_resources(registry, &group, &version);
                let list = resources.get(&format!("{version}.{group}")).or(addon.as_ref());
                let freshness = if list.is_some() { "Current" } else { "Stale" };
                let list =
                    list.map(|list| resource_items(list, &group, &version)).unwrap_or_default();
                json!({"version": version, "resources": list, "freshness": freshness})
            })
            .collect();
        json!({"metadata": {"name": group, "creationTimestamp": null}, "versions": versions})
    });
    groups.collect()
}

/// Turns a legacy resource list into resources with their subresources.
fn resource_items(list: &Value, group: &str, version: &str) -> Vec<Value> {
    let all = fields::list(list, "/resources");
    let kind_of = |item: &Value| {
        let or = |path, other: &str| match fields::text(item, path) {
            "" => other.to_owned(),
            text => text.to_owned(),
        };
        json!({"group": or("/group", group), "version": or("/version", version),
            "kind": fields::text(item, "/kind")})
    };
    let verbs = |item: &Value| item.get("verbs").cloned().unwrap_or_else(|| json!([]));
    let whole = all.iter().filter(|item| !fields::text(item, "/name").contains('/'));
    whole
        .map(|item| {
            let name = fields::text(item, "/name");
            let scope = if fields::flag(item, "/namespaced") { "Namespaced" } else { "Cluster" };
            let mut out = json!({"resource": name, "responseKind": kind_of(item), "scope": scope,
                "singularResource": fields::text(item, "/singularName"), "verbs": verbs(item)});
            for key in ["shortNames", "categories"] {
                if let Some(value) = item.get(key) {
                    out[key] = value.clone();
                }
            }
            let below = all.iter().filter_map(|part| {
                let (of, below) = fields::text(part, "/name").split_once('/')?;
                (of == name).then(|| {
                    json!({"subresource": below, "responseKind": kind_of(part), "verbs": verbs(part)})
                })
            });
            let below: Vec<Value> = below.collect();
            if !below.is_empty() {
                out["subresources"] = below.into();
            }
            out
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subresources_move_below_their_resource() {
        let list = json!({"resources": [
            {"name": "pods", "namespaced": true, "singularName": "", "kind": "PodMetrics", "verbs": ["get"]},
            {"name": "pods/status", "namespaced": true, "kind": "PodMetrics", "verbs": ["get"]}]});
        let items = resource_items(&list, "metrics.k8s.io", "v1beta1");
        assert_eq!(items.len(), 1);
        assert_eq!(items[0]["responseKind"]["group"], "metrics.k8s.io");
        assert_eq!(items[0]["subresources"][0]["subresource"], "status");
    }
}
