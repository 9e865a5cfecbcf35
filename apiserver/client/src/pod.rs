//! Claims, conditions and Services of Pods, as several components read and write them.

use k8s_openapi::api::core::v1::{Pod, Service, Volume};
use serde_json::{Map, Value, json};
use std::sync::Arc;

use crate::{Informer, informer::label_key, selector::Labels};

/// Name of the index of Services by the first label of their selector.
const BY_SELECTOR: &str = "selector";

/// Services whose selector matches a Pod. The first call adds an index.
pub fn services(services: &Informer<Service>, pod: &Pod) -> Vec<Arc<Service>> {
    services.index(BY_SELECTOR, |service| {
        let namespace = service.metadata.namespace.as_deref().unwrap_or_default();
        let first = selector(service).and_then(Labels::first_key_value);
        first.map(|(key, value)| label_key(namespace, key, value)).into_iter().collect()
    });
    let namespace = pod.metadata.namespace.as_deref().unwrap_or_default();
    let Some(labels) = &pod.metadata.labels else { return Vec::new() };
    let keys = labels.iter().map(|(key, value)| label_key(namespace, key, value));
    let candidates = keys.flat_map(|key| services.by_index(BY_SELECTOR, &key));
    let has = |(key, value): (&String, &String)| labels.get(key) == Some(value);
    candidates.filter(|service| selector(service).into_iter().flatten().all(has)).collect()
}

fn selector(service: &Service) -> Option<&Labels> {
    service.spec.as_ref()?.selector.as_ref()
}

/// PersistentVolumeClaim that a Pod mounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    pub name: String,
    /// The claim of a generic ephemeral volume, named after Pod and volume.
    pub ephemeral: bool,
}

/// Claim of a Pod's volume; `None` for volumes without one.
pub fn claim(pod: &Pod, volume: &Volume) -> Option<Claim> {
    if let Some(source) = &volume.persistent_volume_claim {
        return Some(Claim { name: source.claim_name.clone(), ephemeral: false });
    }
    volume.ephemeral.as_ref()?;
    let pod = pod.metadata.name.as_deref().unwrap_or_default();
    Some(Claim { name: format!("{pod}-{}", volume.name), ephemeral: true })
}

pub fn claims(pod: &Pod) -> Vec<Claim> {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    volumes.filter_map(|volume| claim(pod, volume)).collect()
}

pub fn claim_names(pod: &Pod) -> Vec<String> {
    claims(pod).into_iter().map(|claim| claim.name).collect()
}

/// Strategic merge patch of the status that sets a condition and keeps the order of the others; a
/// new one is last.
pub fn condition_patch(pod: &Pod, condition: Value) -> Map<String, Value> {
    let existing = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let mut order: Vec<Value> = existing.map(|one| json!({"type": one.type_})).collect();
    let this = json!({"type": condition["type"]});
    if !order.contains(&this) {
        order.push(this);
    }
    let mut patch = Map::new();
    patch.insert("$setElementOrder/conditions".into(), order.into());
    patch.insert("conditions".into(), json!([condition]));
    patch
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(value: Value) -> Pod {
        serde_json::from_value(value).expect("a Pod")
    }

    #[test]
    fn ephemeral_volumes_have_claims_of_their_own() {
        let pod = pod(json!({"metadata": {"name": "p"}, "spec": {"containers": [], "volumes": [
            {"name": "a", "persistentVolumeClaim": {"claimName": "c"}},
            {"name": "b", "ephemeral": {}}, {"name": "d", "emptyDir": {}}]}}));
        assert_eq!(claim_names(&pod), ["c", "p-b"]);
        assert!(claims(&pod)[1].ephemeral);
    }

    #[test]
    fn a_new_condition_is_last() {
        let conditions = json!([{"type": "PodScheduled", "status": "True"}]);
        let pod = pod(json!({"metadata": {}, "status": {"conditions": conditions}}));
        let patch = condition_patch(&pod, json!({"type": "DisruptionTarget", "status": "True"}));
        let order = json!([{"type": "PodScheduled"}, {"type": "DisruptionTarget"}]);
        assert_eq!(patch["$setElementOrder/conditions"], order);
        let again = condition_patch(&pod, json!({"type": "PodScheduled", "status": "False"}));
        assert_eq!(again["$setElementOrder/conditions"], json!([{"type": "PodScheduled"}]));
    }
}
