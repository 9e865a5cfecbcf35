//! Resources that the API server serves, from the facts registry and the custom resource
//! definitions.

use client::Resource;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// Resources that the API server serves.
pub(crate) struct Served {
    /// Resources by API version and kind.
    pub(crate) kinds: HashMap<(String, String), Resource>,
    /// One resource for each kind that can be deleted.
    pub(crate) wanted: HashSet<Resource>,
}

/// Resources of the registry and of established custom resource definitions; others can't be
/// listed.
pub(crate) fn all(definitions: &[Arc<CustomResourceDefinition>]) -> Served {
    let mut kinds = HashMap::new();
    let mut wanted: HashSet<Resource> = built_in().into_iter().collect();
    for one in api::facts::registry().resources() {
        kinds.insert((one.api_version(), one.kind.to_owned()), from_facts(one));
    }
    for definition in definitions {
        let kind = &definition.spec.names.kind;
        for resource in versions(definition) {
            let api_version = format!("{}/{}", resource.group, resource.version);
            kinds.insert((api_version, kind.clone()), resource);
        }
        wanted.extend(custom(definition));
    }
    Served { kinds, wanted }
}

/// Deletable resources of the registry, without events: these have no owners and no quota.
pub(crate) fn built_in() -> Vec<Resource> {
    let all = api::facts::registry().resources().iter();
    all.filter(|one| ["delete", "list", "watch"].iter().all(|verb| one.allows(verb)))
        .filter(|one| one.plural != "events")
        .map(from_facts)
        .collect()
}

/// Resource of an established custom resource definition. All versions contain the same objects, so
/// the first served one is enough.
pub(crate) fn custom(definition: &CustomResourceDefinition) -> Option<Resource> {
    versions(definition).next()
}

/// Served versions of an established custom resource definition.
fn versions(definition: &CustomResourceDefinition) -> impl Iterator<Item = Resource> {
    let spec = &definition.spec;
    let versions = is_established(definition).then_some(&spec.versions).into_iter().flatten();
    versions.filter(|version| version.served).map(|version| Resource {
        group: spec.group.clone().into(),
        version: version.name.clone().into(),
        plural: spec.names.plural.clone().into(),
        namespaced: spec.scope == "Namespaced",
    })
}

fn is_established(definition: &CustomResourceDefinition) -> bool {
    let status = definition.status.as_ref();
    let mut all = status.into_iter().flat_map(|status| status.conditions.iter().flatten());
    all.any(|one| one.type_ == "Established" && one.status == "True")
}

pub(crate) fn from_facts(one: &api::facts::Resource) -> Resource {
    Resource {
        group: one.group.into(),
        version: one.version.into(),
        plural: one.plural.into(),
        namespaced: one.namespaced,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::object;
    use serde_json::json;

    #[test]
    fn all_deletable_resources_except_events_are_built_in() {
        let all = built_in();
        let has = |plural: &str| all.iter().any(|one| one.plural == plural);
        assert!(has("pods") && has("leases") && has("clusterroles"));
        assert!(!has("events") && !has("bindings"));
    }

    #[test]
    fn custom_resources_are_served_when_they_are_established() {
        let with = |status: &str| -> Arc<CustomResourceDefinition> {
            Arc::new(object(json!({"spec": {"group": "example.com", "scope": "Namespaced",
                "names": {"plural": "foos", "kind": "Foo"},
                "versions": [{"name": "v2", "served": true, "storage": true},
                    {"name": "v1", "served": true, "storage": false}]},
                "status": {"conditions": [{"type": "Established", "status": status}]}})))
        };
        let custom = |served: Served| {
            let followed = served.wanted.iter().filter(|one| one.plural == "foos").count();
            (followed, served.kinds.keys().filter(|(_, kind)| kind == "Foo").count())
        };
        assert_eq!(custom(all(&[with("False")])), (0, 0));
        assert_eq!(custom(all(&[with("True")])), (1, 2));
    }
}
