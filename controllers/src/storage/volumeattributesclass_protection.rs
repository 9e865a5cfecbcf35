//! Keeps a VolumeAttributesClass from being deleted while a claim or volume uses it.

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::{Context, Error},
    watch::Watch,
};
use k8s_openapi::api::{
    core::v1::{PersistentVolume, PersistentVolumeClaim},
    storage::v1::VolumeAttributesClass,
};
use std::sync::Arc;

const FINALIZER: &str = "kubernetes.io/vac-protection";
/// Index of claims and volumes by the classes that they use.
const BY_CLASS: &str = "volume attributes classes";

pub(crate) const DEF: Controller = Controller {
    name: "volumeattributesclass-protection-controller",
    component: "volumeattributesclass-protection-controller",
    account: Some("volumeattributesclass-protection-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.reads::<PersistentVolumeClaim>().index(BY_CLASS, classes_of_claim);
    watch.reads::<PersistentVolume>().index(BY_CLASS, classes_of_volume);
    watch.primary::<VolumeAttributesClass>();
    watch.changes::<PersistentVolumeClaim>(|_, old, new| {
        unused(old.map(classes_of_claim), new.map(classes_of_claim))
    });
    watch.changes::<PersistentVolume>(|_, old, new| {
        unused(old.map(classes_of_volume), new.map(classes_of_volume))
    });
}

/// Classes that a claim asks for, has, or changes to.
fn classes_of_claim(claim: &PersistentVolumeClaim) -> Vec<String> {
    let spec = claim.spec.as_ref();
    let status = claim.status.as_ref();
    let target = status.and_then(|status| status.modify_volume_status.as_ref());
    let names = [
        spec.and_then(|spec| spec.volume_attributes_class_name.clone()),
        status.and_then(|status| status.current_volume_attributes_class_name.clone()),
        target.and_then(|target| target.target_volume_attributes_class_name.clone()),
    ];
    names.into_iter().flatten().filter(|name| !name.is_empty()).collect()
}

fn classes_of_volume(volume: &PersistentVolume) -> Vec<String> {
    let name = volume.spec.as_ref().and_then(|spec| spec.volume_attributes_class_name.clone());
    name.into_iter().filter(|name| !name.is_empty()).collect()
}

/// Keys of the classes that an object used before a change and doesn't use after it.
fn unused(old: Option<Vec<String>>, new: Option<Vec<String>>) -> Vec<Key> {
    let new = new.unwrap_or_default();
    let names = old.into_iter().flatten().filter(|name| !new.contains(name));
    names.map(|name| Key::new("", &name)).collect()
}

/// The finalizers to write if they have to change.
fn plan(class: &VolumeAttributesClass, is_used: bool) -> Option<Vec<String>> {
    let mut finalizers = class.metadata.finalizers.clone().unwrap_or_default();
    let is_protected = finalizers.iter().any(|one| one == FINALIZER);
    match (class.metadata.deletion_timestamp.is_some(), is_protected) {
        (true, true) if !is_used => finalizers.retain(|one| one != FINALIZER),
        (false, false) => finalizers.push(FINALIZER.into()),
        _ => return None,
    }
    Some(finalizers)
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(class) = ctx.cache::<VolumeAttributesClass>().get("", &key.name) else {
        return Ok(Action::AwaitChange);
    };
    let is_used = !ctx.cache::<PersistentVolumeClaim>().by_index(BY_CLASS, &key.name).is_empty()
        || !ctx.cache::<PersistentVolume>().by_index(BY_CLASS, &key.name).is_empty();
    if let Some(finalizers) = plan(&class, is_used) {
        let mut class = (*class).clone();
        class.metadata.finalizers = Some(finalizers);
        let sent = ctx.client.update(&class).await;
        if let Some(written) = sent.ignore_not_found("update the finalizers of a class")? {
            ctx.wrote(&key, &written);
        }
    }
    Ok(Action::AwaitChange)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::object;
    use serde_json::json;

    #[test]
    fn a_class_is_deleted_when_nothing_uses_it() {
        let class: VolumeAttributesClass = object(json!({
            "driverName": "example.com",
            "metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": [FINALIZER]},
        }));
        assert_eq!(plan(&class, true), None);
        assert_eq!(plan(&class, false), Some(Vec::new()));
    }

    #[test]
    fn a_claim_that_changes_its_class_releases_the_old_one() {
        let claim = |current: &str| -> PersistentVolumeClaim {
            object(json!({
                "spec": {"volumeAttributesClassName": "gold"},
                "status": {"currentVolumeAttributesClassName": current},
            }))
        };
        let [old, new] = ["silver", "gold"].map(|current| Some(classes_of_claim(&claim(current))));
        assert_eq!(unused(old.clone(), new), [Key::new("", "silver")]);
        assert_eq!(unused(old, None), [Key::new("", "gold"), Key::new("", "silver")]);
    }
}
