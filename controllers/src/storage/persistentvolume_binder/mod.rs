//! Binds PersistentVolumeClaims to PersistentVolumes.
//!
//! A binding consists of four writes: the volume's `claimRef`, the volume's phase, the claim's
//! `volumeName`, the claim's status. Any replica can resume it after each of them. The first one
//! decides: it is conditional on the volume's resourceVersion, so a volume is never bound to two
//! claims. Keys without namespace are volumes.

mod fit;

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key, copy},
    error::{Context, Error},
    watch::Watch,
};
use k8s_openapi::{
    api::{
        core::v1::{ObjectReference, PersistentVolume, PersistentVolumeClaim},
        storage::v1::StorageClass,
    },
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::Time},
};
use std::{collections::BTreeMap, sync::Arc};

/// Annotation of a claim: the binding is complete.
const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// Annotation of a binding that this controller chose, not a user.
const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";
/// Annotation of a claim: the node that the scheduler has selected.
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// Annotations of a claim with its provisioner; the first one is deprecated.
const PROVISIONER: [&str; 2] =
    ["volume.beta.kubernetes.io/storage-provisioner", "volume.kubernetes.io/storage-provisioner"];
/// Annotation of a volume: the provisioner that created it.
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
/// Annotation of a volume, by external-resizer: its capacity before an unfinished expansion.
const PRE_RESIZE_CAPACITY: &str = "volume.alpha.kubernetes.io/pre-resize-capacity";
/// Prefix of upstream's former in-tree provisioners.
const IN_TREE: &str = "kubernetes.io/";
/// Annotation of the default StorageClass.
const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";

pub(crate) const DEF: Controller = Controller {
    name: "persistentvolume-binder-controller",
    component: "persistentvolume-controller",
    account: Some("persistent-volume-binder"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.primary::<PersistentVolumeClaim>();
    watch.changes::<PersistentVolumeClaim>(|_, old, new| {
        let volume = |claim: &PersistentVolumeClaim| {
            claim.spec.as_ref().and_then(|spec| spec.volume_name.clone())
        };
        let names = old.and_then(volume).into_iter().chain(new.and_then(volume));
        names.map(|name| Key::new("", &name)).collect()
    });
    watch.primary::<PersistentVolume>();
    // A new or released volume may match pending claims.
    watch.changes::<PersistentVolume>(|ctx, old, new| {
        let Some(any) = new.or(old) else { return Vec::new() };
        let held = any.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref());
        if let Some(held) = held {
            let (namespace, name) = (held.namespace.as_deref(), held.name.as_deref());
            return vec![Key::new(namespace.unwrap_or_default(), name.unwrap_or_default())];
        }
        pending_claims(ctx)
    });
    watch.maps::<StorageClass>(|ctx, _| pending_claims(ctx));
}

fn pending_claims(ctx: &Ctx) -> Vec<Key> {
    let all = ctx.cache::<PersistentVolumeClaim>().list();
    all.iter().filter(|claim| !is_bound(claim)).map(|claim| Key::of(&**claim)).collect()
}

fn is_bound(claim: &PersistentVolumeClaim) -> bool {
    claim.metadata.annotations.as_ref().is_some_and(|all| all.contains_key(BIND_COMPLETED))
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    if key.namespace.is_empty() {
        return reconcile_volume(&ctx, &key).await;
    }
    let Some(claim) = ctx.cache::<PersistentVolumeClaim>().get(&key.namespace, &key.name) else {
        return Ok(Action::AwaitChange);
    };
    if is_bound(&claim) {
        bound_claim(&ctx, &key, &claim).await
    } else if claim.metadata.deletion_timestamp.is_some() {
        Ok(Action::AwaitChange)
    } else {
        pending_claim(&ctx, &key, &claim).await
    }
}

/// Checks the volume of a claim whose binding is complete.
async fn bound_claim(
    ctx: &Ctx,
    key: &Key,
    claim: &Arc<PersistentVolumeClaim>,
) -> Result<Action, Error> {
    let name = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_deref());
    let found = name.and_then(|name| ctx.cache::<PersistentVolume>().get("", name));
    let Some(found) = found else {
        let note = "Bound claim has lost its PersistentVolume. Data on the volume is lost!";
        return mark_lost(ctx, key, claim, "ClaimLost", note).await;
    };
    let held = found.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref());
    if held.is_none() || fit::is_for(&found, claim) {
        return bind(ctx, key, &found, claim).await;
    }
    let note = "Two claims are bound to the same volume, this one is bound incorrectly";
    mark_lost(ctx, key, claim, "ClaimMisbound", note).await
}

async fn mark_lost(
    ctx: &Ctx,
    key: &Key,
    claim: &Arc<PersistentVolumeClaim>,
    reason: &str,
    note: &str,
) -> Result<Action, Error> {
    let mut claim = copy(claim);
    let status = claim.status.get_or_insert_default();
    if status.phase.as_deref() != Some("Lost") {
        status.phase = Some("Lost".into());
        status.capacity = None;
        status.access_modes = None;
        let written = ctx.update_status(key, &claim).await?;
        ctx.warning(&written, reason, note);
    }
    Ok(Action::AwaitChange)
}

async fn pending_claim(
    ctx: &Ctx,
    key: &Key,
    claim: &Arc<PersistentVolumeClaim>,
) -> Result<Action, Error> {
    let named = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_deref());
    let named = named.filter(|name| !name.is_empty());
    let volumes = ctx.cache::<PersistentVolume>();
    if let Some(name) = named {
        let Some(found) = volumes.get("", name) else { return Ok(Action::AwaitChange) };
        let held = found.spec.as_ref().is_some_and(|spec| spec.claim_ref.is_some());
        if fit::is_for(&found, claim) {
            return bind(ctx, key, &found, claim).await;
        }
        if held {
            let note = format!("volume \"{name}\" already bound to a different claim.");
            ctx.warning(&**claim, "FailedBinding", &note);
            return Ok(Action::AwaitChange);
        }
        if let Some(why) = fit::mismatch(&found, claim) {
            let note = format!("Cannot bind to requested volume \"{name}\": {why}");
            ctx.warning(&**claim, "VolumeMismatch", &note);
            return Ok(Action::AwaitChange);
        }
        return bind(ctx, key, &found, claim).await;
    }
    let class = match fit::class(claim) {
        Some(class) => class.to_owned(),
        None => match default_class(ctx) {
            Some(class) => {
                let mut claim = copy(claim);
                claim.spec.get_or_insert_default().storage_class_name = Some(class);
                ctx.update(key, &claim).await?;
                return Ok(Action::AwaitChange);
            }
            None => String::new(),
        },
    };
    let class = ctx.cache::<StorageClass>().get("", &class);
    let annotations = claim.metadata.annotations.as_ref();
    let chosen = annotations.is_some_and(|all| all.contains_key(SELECTED_NODE));
    let waits = class
        .as_ref()
        .is_some_and(|class| class.volume_binding_mode.as_deref() == Some("WaitForFirstConsumer"));
    let best = fit::best(claim, &volumes.list());
    let held = best.as_ref().is_some_and(|best| fit::is_for(best, claim));
    match best {
        Some(best) if held || !waits => bind(ctx, key, &best, claim).await,
        _ if waits && !chosen => {
            let note = "waiting for first consumer to be created before binding";
            ctx.normal(&**claim, "WaitForFirstConsumer", note);
            Ok(Action::AwaitChange)
        }
        _ => provision(ctx, key, claim, class.as_deref()).await,
    }
}

fn default_class(ctx: &Ctx) -> Option<String> {
    let mut all = ctx.cache::<StorageClass>().list();
    all.retain(|class| {
        let annotations = class.metadata.annotations.as_ref();
        let text = annotations.and_then(|all| all.get(DEFAULT_CLASS));
        text.is_some_and(|text| text == "true")
    });
    // The newest class is used, and of several from the same second the one whose name sorts last.
    all.sort_by_key(|class| {
        (class.metadata.creation_timestamp.clone(), class.metadata.name.clone())
    });
    all.last().and_then(|class| class.metadata.name.clone())
}

/// Requests a volume from the provisioner of the class.
async fn provision(
    ctx: &Ctx,
    key: &Key,
    claim: &Arc<PersistentVolumeClaim>,
    class: Option<&StorageClass>,
) -> Result<Action, Error> {
    let named = fit::class(claim).unwrap_or_default();
    let Some(class) = class else {
        if named.is_empty() {
            let note = "no persistent volumes available for this claim and no storage class is set";
            ctx.normal(&**claim, "FailedBinding", note);
        } else {
            let note = format!("storageclass.storage.k8s.io \"{named}\" not found");
            ctx.warning(&**claim, "ProvisioningFailed", &note);
        }
        return Ok(Action::AwaitChange);
    };
    let provisioner = &class.provisioner;
    if provisioner.starts_with(IN_TREE) {
        let note = format!("no volume plugin matched name: {provisioner}");
        ctx.warning(&**claim, "ProvisioningFailed", &note);
        return Ok(Action::AwaitChange);
    }
    let annotations = claim.metadata.annotations.clone().unwrap_or_default();
    if PROVISIONER.iter().any(|name| annotations.get(*name) != Some(provisioner)) {
        let mut claim = copy(claim);
        let annotations = claim.metadata.annotations.get_or_insert_default();
        for name in PROVISIONER {
            annotations.insert(name.into(), provisioner.clone());
        }
        ctx.update(key, &claim).await?;
    }
    let note = format!(
        "Waiting for a volume to be created either by the external provisioner '{provisioner}' or \
         manually by the system administrator. If volume creation is delayed, please verify that \
         the provisioner is running and correctly registered."
    );
    ctx.normal(&**claim, "ExternalProvisioning", &note);
    Ok(Action::AwaitChange)
}

/// Completes a binding.
async fn bind(
    ctx: &Ctx,
    key: &Key,
    volume: &Arc<PersistentVolume>,
    claim: &Arc<PersistentVolumeClaim>,
) -> Result<Action, Error> {
    let mut volume = copy(volume);
    if let Some(new) = with_claim_ref(&volume, claim) {
        volume = ctx.update(key, &new).await?;
    }
    volume = write_phase(ctx, key, volume, "Bound", None).await?;
    let mut claim = copy(claim);
    if let Some(new) = with_volume_name(&claim, &volume) {
        claim = ctx.update(key, &new).await?;
    }
    let spec = volume.spec.clone().unwrap_or_default();
    let status = claim.status.get_or_insert_default();
    let same = status.phase.as_deref() == Some("Bound")
        && status.access_modes == spec.access_modes
        && status.capacity.is_some();
    if !same {
        status.phase = Some("Bound".into());
        status.access_modes = spec.access_modes;
        status.capacity = usable_capacity(&volume);
        ctx.update_status(key, &claim).await?;
    }
    Ok(Action::AwaitChange)
}

/// Capacity for a new claim: the former one while a node has yet to expand the file system.
fn usable_capacity(volume: &PersistentVolume) -> Option<BTreeMap<String, Quantity>> {
    let mut capacity = volume.spec.as_ref()?.capacity.clone()?;
    let former = volume.metadata.annotations.as_ref().and_then(|all| all.get(PRE_RESIZE_CAPACITY));
    if let Some(former) = former.filter(|text| text.parse::<api::quantity::Quantity>().is_ok()) {
        capacity.insert("storage".into(), Quantity(former.clone()));
    }
    Some(capacity)
}

/// The volume with a complete `claimRef`; `None` if it has one.
fn with_claim_ref(
    volume: &PersistentVolume,
    claim: &PersistentVolumeClaim,
) -> Option<PersistentVolume> {
    let held = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref());
    if held.is_some_and(|held| held.uid.is_some() && held.uid == claim.metadata.uid) {
        return None;
    }
    let mut new = volume.clone();
    if held.is_none() {
        let annotations = new.metadata.annotations.get_or_insert_default();
        annotations.insert(BOUND_BY_CONTROLLER.into(), "yes".into());
    }
    new.spec.get_or_insert_default().claim_ref = Some(ObjectReference {
        api_version: Some("v1".into()),
        kind: Some("PersistentVolumeClaim".into()),
        namespace: claim.metadata.namespace.clone(),
        name: claim.metadata.name.clone(),
        uid: claim.metadata.uid.clone(),
        resource_version: claim.metadata.resource_version.clone(),
        field_path: None,
    });
    Some(new)
}

/// The claim with its `volumeName`; `None` if it has one.
fn with_volume_name(
    claim: &PersistentVolumeClaim,
    volume: &PersistentVolume,
) -> Option<PersistentVolumeClaim> {
    let name = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_deref());
    let unnamed = name.is_none_or(str::is_empty);
    if !unnamed && is_bound(claim) {
        return None;
    }
    let mut new = claim.clone();
    let annotations = new.metadata.annotations.get_or_insert_default();
    if unnamed {
        annotations.insert(BOUND_BY_CONTROLLER.into(), "yes".into());
    }
    annotations.insert(BIND_COMPLETED.into(), "yes".into());
    new.spec.get_or_insert_default().volume_name.clone_from(&volume.metadata.name);
    Some(new)
}

async fn write_phase(
    ctx: &Ctx,
    key: &Key,
    mut volume: PersistentVolume,
    phase: &str,
    message: Option<String>,
) -> Result<PersistentVolume, Error> {
    let status = volume.status.get_or_insert_default();
    if status.phase.as_deref() == Some(phase) && status.message == message {
        return Ok(volume);
    }
    status.phase = Some(phase.into());
    status.message = message;
    status.last_phase_transition_time = Some(Time(ctx.now()));
    ctx.update_status(key, &volume).await
}

#[derive(Debug, PartialEq)]
enum Phase {
    Available,
    Bound,
    Released,
    /// The claim has to be reconciled first.
    Pending,
}

/// Phase of a volume. `claim` is the object that its `claimRef` names, if it exists.
fn phase(volume: &PersistentVolume, claim: Option<&PersistentVolumeClaim>) -> Phase {
    let Some(held) = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref()) else {
        return Phase::Available;
    };
    let Some(uid) = held.uid.as_deref().filter(|uid| !uid.is_empty()) else {
        return Phase::Available;
    };
    match claim.filter(|claim| claim.metadata.uid.as_deref() == Some(uid)) {
        None => Phase::Released,
        Some(claim) => {
            let named = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_ref());
            match named.filter(|name| !name.is_empty()) {
                name if name == volume.metadata.name.as_ref() => Phase::Bound,
                // The claim got another volume while this one was provisioned.
                Some(_) if is_deleted_by_provisioner(volume) => Phase::Released,
                _ => Phase::Pending,
            }
        }
    }
}

fn is_deleted_by_provisioner(volume: &PersistentVolume) -> bool {
    let policy =
        volume.spec.as_ref().and_then(|spec| spec.persistent_volume_reclaim_policy.as_deref());
    policy == Some("Delete")
        && volume.metadata.annotations.as_ref().is_some_and(|all| all.contains_key(PROVISIONED_BY))
}

async fn reconcile_volume(ctx: &Ctx, key: &Key) -> Result<Action, Error> {
    let Some(volume) = ctx.cache::<PersistentVolume>().get("", &key.name) else {
        return Ok(Action::AwaitChange);
    };
    let held = volume.spec.as_ref().and_then(|spec| spec.claim_ref.clone()).unwrap_or_default();
    let at = (held.namespace.unwrap_or_default(), held.name.unwrap_or_default());
    let mut claim = ctx.cache::<PersistentVolumeClaim>().get(&at.0, &at.1);
    if claim.is_none() && held.uid.is_some() {
        // The cache may not contain a new claim yet.
        let live = ctx.client.find::<PersistentVolumeClaim>(&at.0, &at.1).await;
        claim = live.context("get the claim of a volume")?.map(Arc::new);
    }
    match phase(&volume, claim.as_deref()) {
        Phase::Pending => {}
        Phase::Available => {
            write_phase(ctx, key, copy(&volume), "Available", None).await?;
        }
        Phase::Bound => {
            write_phase(ctx, key, copy(&volume), "Bound", None).await?;
        }
        Phase::Released => release(ctx, key, &volume).await?,
    }
    Ok(Action::AwaitChange)
}

/// Marks a volume whose claim was deleted as Released. Provisioners then apply the reclaim policy.
async fn release(ctx: &Ctx, key: &Key, volume: &Arc<PersistentVolume>) -> Result<(), Error> {
    let phase = volume.status.as_ref().and_then(|status| status.phase.as_deref());
    if phase == Some("Failed") {
        return Ok(());
    }
    let released = write_phase(ctx, key, copy(volume), "Released", None).await?;
    if let Some((reason, note)) = unreclaimable(&released) {
        let failed = write_phase(ctx, key, released, "Failed", Some(note.clone())).await?;
        ctx.warning(&failed, reason, &note);
    }
    Ok(())
}

/// Reason and note of the event if no component can apply the reclaim policy of a released volume.
/// Volumes with a provisioner are deleted by it.
fn unreclaimable(volume: &PersistentVolume) -> Option<(&'static str, String)> {
    let spec = volume.spec.as_ref()?;
    let annotations = volume.metadata.annotations.as_ref();
    let provisioner = annotations.and_then(|all| all.get(PROVISIONED_BY)).map(String::as_str);
    let is_external =
        provisioner.is_some_and(|name| !name.is_empty() && !name.starts_with(IN_TREE));
    match spec.persistent_volume_reclaim_policy.as_deref()? {
        "Delete" if spec.csi.is_none() && !is_external => {
            let name = volume.metadata.name.as_deref().unwrap_or_default();
            let note = format!(
                "error getting deleter volume plugin for volume \"{name}\": no deletable volume \
                 plugin matched"
            );
            Some(("VolumeFailedDelete", note))
        }
        "Recycle" => {
            Some(("VolumeFailedRecycle", "No recycler plugin found for the volume!".into()))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::object;
    use serde_json::{Value, json};

    fn volume(claim: Value) -> PersistentVolume {
        object(json!({"metadata": {"name": "v"}, "spec": {"claimRef": claim}}))
    }

    fn claim(uid: &str, volume: &str) -> PersistentVolumeClaim {
        object(json!({"metadata": {"name": "a", "namespace": "ns", "uid": uid},
            "spec": {"volumeName": volume}}))
    }

    #[test]
    fn the_phase_of_a_volume_depends_on_its_claim() {
        let held = json!({"name": "a", "namespace": "ns", "uid": "u"});
        assert_eq!(phase(&volume(Value::Null), None), Phase::Available);
        assert_eq!(phase(&volume(json!({"name": "a"})), None), Phase::Available);
        assert_eq!(phase(&volume(held.clone()), None), Phase::Released);
        assert_eq!(phase(&volume(held.clone()), Some(&claim("other", "v"))), Phase::Released);
        assert_eq!(phase(&volume(held.clone()), Some(&claim("u", ""))), Phase::Pending);
        assert_eq!(phase(&volume(held), Some(&claim("u", "v"))), Phase::Bound);
    }

    #[test]
    fn volumes_that_cannot_be_reclaimed_fail() {
        let reason = |provisioner: &str, spec: Value| {
            let volume = object(json!({"metadata": {"name": "v",
                "annotations": {PROVISIONED_BY: provisioner}}, "spec": spec}));
            unreclaimable(&volume).map(|(reason, _)| reason)
        };
        let spec = |policy: &str| json!({"persistentVolumeReclaimPolicy": policy});
        assert_eq!(reason("", spec("Retain")), None);
        assert_eq!(reason("", spec("Delete")), Some("VolumeFailedDelete"));
        assert_eq!(reason("kubernetes.io/aws-ebs", spec("Delete")), Some("VolumeFailedDelete"));
        assert_eq!(reason("example.com/disks", spec("Delete")), None);
        assert_eq!(reason("", spec("Recycle")), Some("VolumeFailedRecycle"));
    }

    #[test]
    fn bindings_by_the_controller_are_annotated() {
        let volume = volume(Value::Null);
        let reserved = with_claim_ref(&volume, &claim("u", "")).expect("changed");
        assert!(reserved.metadata.annotations.expect("one").contains_key(BOUND_BY_CONTROLLER));
        let chosen = with_volume_name(&claim("u", ""), &volume).expect("changed");
        assert_eq!(chosen.metadata.annotations.expect("two").len(), 2);
        let named_by_user = with_volume_name(&claim("u", "v"), &volume).expect("changed");
        assert_eq!(named_by_user.metadata.annotations.expect("one").len(), 1);
    }

    #[test]
    fn a_provisioned_volume_is_released_if_its_claim_got_another() {
        let phase_with = |policy: &str, named: &str| {
            let volume = json!({"metadata": {"name": "pv", "annotations": {PROVISIONED_BY: "p"}},
                "spec": {"claimRef": {"uid": "u"}, "persistentVolumeReclaimPolicy": policy}});
            let claim = json!({"metadata": {"uid": "u"}, "spec": {"volumeName": named}});
            phase(&object(volume), Some(&object(claim)))
        };
        assert_eq!(phase_with("Delete", "other"), Phase::Released);
        assert_eq!(phase_with("Delete", ""), Phase::Pending);
        assert_eq!(phase_with("Delete", "pv"), Phase::Bound);
        assert_eq!(phase_with("Retain", "other"), Phase::Pending);
    }

    #[test]
    fn a_new_claim_of_a_half_expanded_volume_gets_the_former_capacity() {
        for (former, expected) in [("1Gi", "1Gi"), ("invalid", "2Gi")] {
            let volume = json!({"metadata": {"annotations": {PRE_RESIZE_CAPACITY: former}},
                "spec": {"capacity": {"storage": "2Gi"}}});
            assert_eq!(json!(usable_capacity(&object(volume))), json!({"storage": expected}));
        }
    }
}
