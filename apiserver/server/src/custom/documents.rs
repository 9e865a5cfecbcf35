//! Discovery of custom resources, merged into that of built-in ones.

use api::schema::version_order;
use api::{discovery, fields};
use bytes::Bytes;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::registry::{Entry, Registry};
use crate::kind::{Kind, Kinds};

/// Versions of the groups that only definitions have, best first.
pub(crate) fn groups(kinds: &Kinds) -> BTreeMap<&'static str, Vec<&'static str>> {
    let mut groups: BTreeMap<&'static str, BTreeSet<&'static str>> = BTreeMap::new();
    for kind in kinds.custom() {
        groups.entry(kind.resource.group).or_default().insert(kind.resource.version);
    }
    let sorted = |versions: BTreeSet<&'static str>| {
        let mut versions: Vec<&'static str> = versions.into_iter().collect();
        versions.sort_by(|a, b| version_order::compare(b, a));
        versions
    };
    groups.into_iter().map(|(group, versions)| (group, sorted(versions))).collect()
}

/// OpenAPI v3 document of a group-version of custom resources.
pub(crate) struct OpenApi {
    /// JSON compressed with gzip.
    pub gz: Bytes,
    pub hash: String,
}

/// Hashes of the OpenAPI documents by group-version. A hash covers the revisions of the definitions, so that documents
/// are only built when a client asks for them.
pub(crate) fn openapi_hashes(
    registry: &Registry,
) -> BTreeMap<(&'static str, &'static str), String> {
    let mut revisions: BTreeMap<(&'static str, &'static str), Vec<i64>> = BTreeMap::new();
    for entry in registry.definitions().values() {
        for kind in entry.kinds() {
            let key = (kind.resource.group, kind.resource.version);
            revisions.entry(key).or_default().push(entry.revision);
        }
    }
    let hash = |revisions: Vec<i64>| api::openapi::hash(format!("{revisions:?}").as_bytes());
    revisions.into_iter().map(|(key, revisions)| (key, hash(revisions))).collect()
}

/// Builds the OpenAPI v3 document of a group-version; `None` if no definition has it.
pub(crate) fn openapi(registry: &Registry, group: &str, version: &str) -> Option<OpenApi> {
    let hash = openapi_hashes(registry).remove(&(group, version))?;
    let definitions = registry.definitions();
    let of_group =
        definitions.values().filter(|entry| fields::text(&entry.summary, "/spec/group") == group);
    let objects: Vec<Value> = of_group.map(Entry::object).collect();
    let document = api::schema::openapi::v3(&objects, group, version);
    Some(OpenApi { gz: crate::gzip::gzip_bytes(document.to_string().as_bytes())?, hash })
}

/// The OpenAPI v2 document with the definitions of custom resources.
pub(crate) fn openapi_v2(registry: &Registry) -> Option<(Value, String)> {
    let definitions = registry.definitions();
    let served = definitions.values().filter(|entry| !entry.kinds().is_empty());
    let mut revisions = Vec::new();
    let mut document = api::openapi::v2();
    let all = document["definitions"].as_object_mut()?;
    for entry in served {
        revisions.push(entry.revision);
        all.extend(api::schema::openapi::v2(&entry.object()));
    }
    let hash = api::openapi::hash(format!("{revisions:?}").as_bytes());
    (!revisions.is_empty()).then_some((document, hash))
}

/// `/apis`, with the groups of other servers.
pub(crate) fn group_list(kinds: &Kinds, others: &BTreeMap<String, Vec<String>>) -> Value {
    let mut list = discovery::group_list();
    if let Some(all) = list["groups"].as_array_mut() {
        let custom = groups(kinds);
        all.extend(custom.iter().map(|(name, versions)| discovery::group_document(name, versions)));
        all.extend(others.iter().map(|(name, versions)| {
            let versions: Vec<&str> = versions.iter().map(String::as_str).collect();
            discovery::group_document(name, &versions)
        }));
    }
    list
}

/// `/apis/GROUP`
pub(crate) fn group(kinds: &Kinds, name: &str) -> Option<Value> {
    if let Some(group) = discovery::group(name) {
        return Some(group);
    }
    let mut group = discovery::group_document(name, groups(kinds).get(name)?);
    group["kind"] = "APIGroup".into();
    group["apiVersion"] = "v1".into();
    Some(group)
}

/// `/apis/GROUP/VERSION`
pub(crate) fn resource_list(kinds: &Kinds, group: &str, version: &str) -> Option<Value> {
    if let Some(list) = discovery::resource_list(group, version) {
        return Some(list);
    }
    let found = of_version(kinds, group, version);
    let resources = found.iter().flat_map(|kind| {
        let mut items = discovery::legacy_resources(&kind.resource);
        if let Some(custom) = &kind.custom
            && let Some(storage) = custom.definition.storage()
        {
            let hash = discovery::storage_version_hash(group, &storage.name, kind.resource.kind);
            items[0]["storageVersionHash"] = hash.into();
        }
        items
    });
    let resources: Vec<Value> = resources.collect();
    (!resources.is_empty()).then(|| {
        json!({"kind": "APIResourceList", "apiVersion": "v1",
            "groupVersion": format!("{group}/{version}"), "resources": resources})
    })
}

/// Custom kinds of a group and version, by plural name.
fn of_version<'k>(kinds: &'k Kinds, group: &str, version: &str) -> Vec<&'k Arc<Kind>> {
    let of = |kind: &&Arc<Kind>| kind.resource.group == group && kind.resource.version == version;
    let mut found: Vec<&Arc<Kind>> = kinds.custom().filter(of).collect();
    found.sort_by_key(|kind| kind.resource.plural);
    found
}

/// The aggregated form of `/apis`, built at the first call.
pub(crate) fn aggregated(kinds: &Kinds) -> &Value {
    kinds.aggregated.get_or_init(|| build_aggregated(kinds))
}

fn build_aggregated(kinds: &Kinds) -> Value {
    let mut document = discovery::apis().clone();
    let custom = groups(kinds).into_iter().map(|(group, versions)| {
        let versions: Vec<Value> = versions
            .into_iter()
            .map(|version| {
                let resources = of_version(kinds, group, version);
                let resources: Vec<Value> =
                    resources.iter().map(|kind| aggregated_resource(kind)).collect();
                json!({"version": version, "resources": resources, "freshness": "Current"})
            })
            .collect();
        json!({"metadata": {"name": group, "creationTimestamp": null}, "versions": versions})
    });
    if let Some(items) = document["items"].as_array_mut() {
        items.extend(custom);
    }
    document
}

fn aggregated_resource(kind: &Kind) -> Value {
    let resource = &kind.resource;
    let of = |gvk: api::facts::Gvk<'_>| json!({"group": gvk.group, "version": gvk.version, "kind": gvk.kind});
    let mut item = json!({"resource": resource.plural, "responseKind": of(resource.gvk()),
        "scope": if resource.namespaced { "Namespaced" } else { "Cluster" },
        "singularResource": resource.singular, "verbs": resource.verbs});
    if !resource.short_names.is_empty() {
        item["shortNames"] = json!(resource.short_names);
    }
    if !resource.categories.is_empty() {
        item["categories"] = json!(resource.categories);
    }
    let below = resource.subresources.iter().map(|part| {
        json!({"subresource": part.name, "responseKind": of(part.kind), "verbs": part.verbs})
    });
    let below: Vec<Value> = below.collect();
    if !below.is_empty() {
        item["subresources"] = below.into();
    }
    item
}
