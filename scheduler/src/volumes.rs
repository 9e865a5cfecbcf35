//! Claims and volumes as the scheduler sees them, and the writes that bind a Pod's claims on the
//! selected node.

pub(crate) mod binding;
pub(crate) mod capacity;

use crate::{node_info::NodeInfo, pod_info::PodInfo, resources::whole};
use client::selector::{NodeTerm, Selector};
use client::{Informer, Informers};
use k8s_openapi::api::{
    core::v1::{NodeSelector, PersistentVolume, PersistentVolumeClaim},
    storage::v1::{CSIDriver, CSINode, CSIStorageCapacity, StorageClass},
};
use std::{collections::HashMap, sync::Arc};
use stdx::Shutdown;

/// Annotation of claims whose binding is complete.
const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// Annotation that tells provisioners the node for which a volume is wanted.
pub(crate) const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// Former annotation for the storage class of claims and volumes.
const BETA_STORAGE_CLASS: &str = "volume.beta.kubernetes.io/storage-class";

/// Finds claims, volumes, storage classes and drivers.
pub trait Volumes: Send + Sync {
    fn claim(&self, namespace: &str, name: &str) -> Option<Arc<PersistentVolumeClaim>>;
    fn volume(&self, name: &str) -> Option<Arc<PersistentVolume>>;
    /// All volumes of a class.
    fn of_class(&self, class: &str) -> Vec<Arc<PersistentVolume>>;
    fn class(&self, name: &str) -> Option<Arc<StorageClass>>;
    fn drivers(&self, node: &str) -> Option<Arc<CSINode>>;
    /// Whether a driver has `preventPodSchedulingIfMissing`.
    fn must_be_on_node(&self, _driver: &str) -> bool {
        false
    }
    /// Free storage of a class; `None` unless its driver reports that (`storageCapacity`).
    fn capacities(&self, _class: &StorageClass) -> Option<Vec<Arc<CSIStorageCapacity>>> {
        None
    }
}

/// Volumes that are reserved for claims which are not bound yet: claim by name of the volume.
#[derive(Default)]
pub(crate) struct AssumedVolumes(pub(crate) HashMap<String, String>);

pub(crate) struct FromInformers {
    claims: Informer<PersistentVolumeClaim>,
    volumes: Informer<PersistentVolume>,
    classes: Informer<StorageClass>,
    drivers: Informer<CSINode>,
    driver_settings: Informer<CSIDriver>,
    capacities: Informer<CSIStorageCapacity>,
}

impl FromInformers {
    pub(crate) fn new(informers: &Informers) -> Self {
        let volumes: Informer<PersistentVolume> = informers.of();
        volumes.index("class", |volume| vec![class_of_volume(volume).to_owned()]);
        let capacities: Informer<CSIStorageCapacity> = informers.of();
        capacities.index("class", |capacity| vec![capacity.storage_class_name.clone()]);
        Self {
            claims: informers.of(),
            volumes,
            classes: informers.of(),
            drivers: informers.of(),
            driver_settings: informers.of(),
            capacities,
        }
    }

    pub(crate) async fn synced(&self) {
        self.claims.synced().await;
        self.volumes.synced().await;
        self.classes.synced().await;
        self.drivers.synced().await;
        self.driver_settings.synced().await;
        self.capacities.synced().await;
    }

    /// Calls `f` after every change.
    pub(crate) fn on_change(
        &self,
        shutdown: &Shutdown,
        f: impl Fn() + Clone + Send + Sync + 'static,
    ) {
        let [one, two, three, four, five, six] = std::array::from_fn(move |_| f.clone());
        self.claims.on_event_until(shutdown, move |_| one());
        self.volumes.on_event_until(shutdown, move |_| two());
        self.classes.on_event_until(shutdown, move |_| three());
        self.drivers.on_event_until(shutdown, move |_| four());
        self.driver_settings.on_event_until(shutdown, move |_| five());
        self.capacities.on_event_until(shutdown, move |_| six());
    }
}

impl Volumes for FromInformers {
    fn claim(&self, namespace: &str, name: &str) -> Option<Arc<PersistentVolumeClaim>> {
        self.claims.get(namespace, name)
    }

    fn volume(&self, name: &str) -> Option<Arc<PersistentVolume>> {
        self.volumes.get("", name)
    }

    fn of_class(&self, class: &str) -> Vec<Arc<PersistentVolume>> {
        self.volumes.by_index("class", class)
    }

    fn class(&self, name: &str) -> Option<Arc<StorageClass>> {
        self.classes.get("", name)
    }

    fn drivers(&self, node: &str) -> Option<Arc<CSINode>> {
        self.drivers.get("", node)
    }

    fn must_be_on_node(&self, driver: &str) -> bool {
        let settings = self.driver_settings.get("", driver);
        settings.is_some_and(|one| one.spec.prevent_pod_scheduling_if_missing == Some(true))
    }

    fn capacities(&self, class: &StorageClass) -> Option<Vec<Arc<CSIStorageCapacity>>> {
        let reports = self.driver_settings.get("", &class.provisioner)?.spec.storage_capacity?;
        let name = class.metadata.name.as_deref()?;
        reports.then(|| self.capacities.by_index("class", name))
    }
}

/// Writes that are necessary before a Pod can be bound.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// Volumes to reserve for claims.
    pub(crate) bind: Vec<(Arc<PersistentVolume>, Arc<PersistentVolumeClaim>)>,
    /// Claims whose volumes have to be provisioned for the node.
    pub(crate) provision: Vec<Arc<PersistentVolumeClaim>>,
}

impl Plan {
    pub(crate) fn is_empty(&self) -> bool {
        self.bind.is_empty() && self.provision.is_empty()
    }

    pub(crate) fn claims(&self) -> impl Iterator<Item = &Arc<PersistentVolumeClaim>> {
        self.bind.iter().map(|(_, claim)| claim).chain(&self.provision)
    }
}

/// Claims of a Pod by state.
#[derive(Default)]
pub(crate) struct Claims {
    /// Bound claims with their volumes; `None` for a volume that doesn't exist.
    pub(crate) bound: Vec<(Arc<PersistentVolumeClaim>, Option<Arc<PersistentVolume>>)>,
    /// Claims to be bound when the Pod has a node (`WaitForFirstConsumer`), the smallest first.
    pub(crate) waiting: Vec<Arc<PersistentVolumeClaim>>,
}

impl Claims {
    /// Looks up all claims of a Pod; `Err` says why the Pod is unschedulable.
    pub(crate) fn look_up(pod: &PodInfo, volumes: &dyn Volumes) -> Result<Self, String> {
        let mut all = Self::default();
        let mut immediate = false;
        for wanted in &pod.claims {
            let name = &wanted.name;
            let Some(claim) = volumes.claim(&pod.namespace, name) else {
                return Err(if wanted.ephemeral {
                    format!(
                        "waiting for ephemeral volume controller to create the \
                         persistentvolumeclaim {name:?}"
                    )
                } else {
                    format!("persistentvolumeclaim {name:?} not found")
                });
            };
            check_claim(pod, &claim, wanted.ephemeral)?;
            if is_bound(&claim) {
                let volume = volume_name(&claim).and_then(|name| volumes.volume(name));
                all.bound.push((claim, volume));
            } else if waits_for_node(&claim, volumes) && volume_name(&claim).is_none() {
                all.waiting.push(claim);
            } else {
                immediate = true;
            }
        }
        if immediate {
            return Err("pod has unbound immediate PersistentVolumeClaims".into());
        }
        all.waiting.sort_by_key(|claim| wanted_size(claim));
        Ok(all)
    }
}

/// Checks that a Pod can use a claim at all.
fn check_claim(
    pod: &PodInfo,
    claim: &PersistentVolumeClaim,
    ephemeral: bool,
) -> Result<(), String> {
    let name = claim.metadata.name.as_deref().unwrap_or_default();
    let owners = claim.metadata.owner_references.iter().flatten();
    if ephemeral && !owners.into_iter().any(|owner| owner.uid == pod.uid) {
        let space = &pod.namespace;
        return Err(format!(
            "PVC {space}/{name} was not created for pod {space}/{} (pod is not owner)",
            pod.name
        ));
    }
    if claim.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Lost") {
        let volume = volume_name(claim).unwrap_or_default();
        return Err(format!(
            "persistentvolumeclaim {name:?} bound to non-existent persistentvolume {volume:?}"
        ));
    }
    if claim.metadata.deletion_timestamp.is_some() {
        return Err(format!("persistentvolumeclaim {name:?} is being deleted"));
    }
    Ok(())
}

pub(crate) fn key(claim: &PersistentVolumeClaim) -> String {
    let meta = &claim.metadata;
    let namespace = meta.namespace.as_deref().unwrap_or_default();
    format!("{namespace}/{}", meta.name.as_deref().unwrap_or_default())
}

/// `spec.volumeName`.
pub(crate) fn volume_name(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.spec.as_ref()?.volume_name.as_deref().filter(|name| !name.is_empty())
}

/// Whether a claim is bound, by its own account: the volume may not exist.
pub(crate) fn is_bound(claim: &PersistentVolumeClaim) -> bool {
    volume_name(claim).is_some() && annotation(claim, BIND_COMPLETED).is_some()
}

/// Whether the provisioner has given up a claim for which `node` was selected. The selection was
/// written onto the version `planned`, so every other version is at least as new as that write.
pub(crate) fn is_given_up(
    planned: &PersistentVolumeClaim,
    now: &PersistentVolumeClaim,
    node: &str,
) -> bool {
    now.metadata.resource_version != planned.metadata.resource_version
        && annotation(now, SELECTED_NODE) != Some(node)
}

pub(crate) fn annotation<'a>(claim: &'a PersistentVolumeClaim, name: &str) -> Option<&'a str> {
    claim.metadata.annotations.as_ref()?.get(name).map(String::as_str)
}

/// Storage class of a claim; empty for none.
pub(crate) fn class_of(claim: &PersistentVolumeClaim) -> &str {
    let named = claim.spec.as_ref().and_then(|spec| spec.storage_class_name.as_deref());
    annotation(claim, BETA_STORAGE_CLASS).or(named).unwrap_or_default()
}

/// Storage class of a volume; empty for none.
fn class_of_volume(volume: &PersistentVolume) -> &str {
    let old = volume.metadata.annotations.as_ref().and_then(|all| all.get(BETA_STORAGE_CLASS));
    let named = volume.spec.as_ref().and_then(|spec| spec.storage_class_name.as_ref());
    old.or(named).map(String::as_str).unwrap_or_default()
}

/// Whether a claim is bound only when its Pod has a node.
fn waits_for_node(claim: &PersistentVolumeClaim, volumes: &dyn Volumes) -> bool {
    volumes
        .class(class_of(claim))
        .is_some_and(|class| class.volume_binding_mode.as_deref() == Some("WaitForFirstConsumer"))
}

/// Requested size in bytes.
pub(crate) fn wanted_size(claim: &PersistentVolumeClaim) -> i64 {
    let resources = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref());
    let requests = resources.and_then(|resources| resources.requests.as_ref());
    requests.and_then(|requests| requests.get("storage")).map_or(0, whole)
}

/// Whether the node affinity of a volume accepts a node.
pub(crate) fn is_accessible(volume: &PersistentVolume, node: &NodeInfo) -> bool {
    let affinity = volume.spec.as_ref().and_then(|spec| spec.node_affinity.as_ref());
    let required: Option<&NodeSelector> = affinity.and_then(|one| one.required.as_ref());
    required.is_none_or(|selector| {
        let mut terms = selector.node_selector_terms.iter().map(NodeTerm::compile);
        terms.any(|term| term.matches(node.object()))
    })
}

/// The smallest volume for a claim on a node, except those that are taken. A volume that is
/// reserved for the claim comes first.
pub(crate) fn find_volume(
    claim: &PersistentVolumeClaim,
    node: &NodeInfo,
    volumes: &dyn Volumes,
    taken: &dyn Fn(&str) -> bool,
) -> Option<Arc<PersistentVolume>> {
    let all = volumes.of_class(class_of(claim));
    let suits = |volume: &&Arc<PersistentVolume>| {
        let name = volume.metadata.name.as_deref().unwrap_or_default();
        !taken(name) && fits(claim, volume) && is_accessible(volume, node)
    };
    let reserved = |volume: &Arc<PersistentVolume>| is_reserved_for(volume, claim) == Some(true);
    let candidates = || all.iter().filter(suits);
    let own = candidates().find(|volume| reserved(volume));
    own.or_else(|| candidates().min_by_key(|volume| size(volume))).cloned()
}

/// Whether a volume is reserved for this claim or for another; `None` if it is free.
fn is_reserved_for(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> Option<bool> {
    let by = volume.spec.as_ref()?.claim_ref.as_ref()?;
    let meta = &claim.metadata;
    let same_uid = by.uid.as_deref().is_none_or(str::is_empty) || by.uid == meta.uid;
    Some(by.name == meta.name && by.namespace == meta.namespace && same_uid)
}

pub(crate) fn size(volume: &PersistentVolume) -> i64 {
    let capacity = volume.spec.as_ref().and_then(|spec| spec.capacity.as_ref());
    capacity.and_then(|capacity| capacity.get("storage")).map_or(0, whole)
}

/// Whether a volume is free and has the properties that a claim requests.
fn fits(claim: &PersistentVolumeClaim, volume: &PersistentVolume) -> bool {
    let (Some(wanted), Some(spec)) = (&claim.spec, &volume.spec) else { return false };
    let phase = volume.status.as_ref().and_then(|status| status.phase.as_deref());
    let free = is_reserved_for(volume, claim).unwrap_or_else(|| phase == Some("Available"));
    let mode = |mode: &Option<String>| mode.clone().unwrap_or_else(|| "Filesystem".into());
    let modes: Vec<&String> = spec.access_modes.iter().flatten().collect();
    let mut wanted_modes = wanted.access_modes.iter().flatten();
    let selected = wanted.selector.as_ref().is_none_or(|selector| {
        Selector::compile(Some(selector)).matches(volume.metadata.labels.as_ref())
    });
    free && selected
        && volume.metadata.deletion_timestamp.is_none()
        && mode(&wanted.volume_mode) == mode(&spec.volume_mode)
        && wanted_modes.all(|mode| modes.contains(&mode))
        && size(volume) >= wanted_size(claim)
}

#[cfg(test)]
mod tests;
