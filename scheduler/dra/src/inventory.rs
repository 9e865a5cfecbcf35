//! The devices, classes and claims of a cluster, updated change by change.

use crate::plan::{Plan, Planned};
use crate::pool::{Device, Pool};
use crate::selector::Selectors;
use crate::usage::{Origin, Usage};
use api::device_quota::{CLASS_PREFIX, EXTENDED_CLAIM};
use client::{Change, Kind, resource_claim as claims};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::resource::v1::{
    DeviceClass, DeviceTaint, DeviceTaintRule, ResourceClaim, ResourceSlice,
};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::{cell::RefCell, cmp::Reverse, sync::Arc};

/// Driver and name.
pub(crate) type PoolId = (String, String);

#[derive(Default)]
pub struct Inventory {
    pub(crate) classes: BTreeMap<String, Arc<DeviceClass>>,
    rules: BTreeMap<String, Arc<DeviceTaintRule>>,
    pools: HashMap<PoolId, Pool>,
    /// Pools by the `nodeName` of their slices.
    by_node: HashMap<Option<String>, BTreeSet<PoolId>>,
    /// By namespace and name.
    pub(crate) claims: HashMap<(String, String), Arc<ResourceClaim>>,
    /// Highest revision of a claim so far.
    pub(crate) claims_revision: Option<u64>,
    /// Claims for extended resources, as the uid of the Pod and their name.
    extended: BTreeSet<(String, String)>,
    /// Plans of Pods that are being bound, by the uids of the claim and of the Pod.
    pub(crate) held: HashMap<String, BTreeMap<String, Planned>>,
    pub(crate) usage: Usage,
    pub(crate) selectors: RefCell<Selectors>,
}

pub(crate) fn name<K: Kind>(object: &K) -> &str {
    object.metadata().name.as_deref().unwrap_or_default()
}

pub(crate) fn namespace<K: Kind>(object: &K) -> &str {
    object.metadata().namespace.as_deref().unwrap_or_default()
}

pub(crate) fn uid<K: Kind>(object: &K) -> &str {
    object.metadata().uid.as_deref().unwrap_or_default()
}

pub(crate) fn revision(claim: &ResourceClaim) -> Option<u64> {
    claim.metadata.resource_version.as_ref()?.parse().ok()
}

fn apply<K: Kind>(all: &mut BTreeMap<String, Arc<K>>, change: &Change<K>) {
    match change {
        Change::Deleted(old) => all.remove(name(&**old)),
        Change::Added(new) | Change::Updated { new, .. } => {
            all.insert(name(&**new).into(), new.clone())
        }
    };
}

/// Uid of the Pod and name of a claim that was made for extended resources.
pub(crate) fn extended_key(claim: &ResourceClaim) -> Option<(String, String)> {
    claim.metadata.annotations.as_ref()?.get(EXTENDED_CLAIM).filter(|value| *value == "true")?;
    let owner = claim
        .metadata
        .owner_references
        .iter()
        .flatten()
        .find(|one| one.controller == Some(true))?;
    Some((owner.uid.clone(), name(claim).into()))
}

/// The methods for changes return whether a waiting Pod may fit now.
impl Inventory {
    pub fn class_changed(&mut self, change: &Change<DeviceClass>) -> bool {
        apply(&mut self.classes, change);
        true
    }

    pub fn rule_changed(&mut self, change: &Change<DeviceTaintRule>) -> bool {
        apply(&mut self.rules, change);
        !matches!(change, Change::Updated { old, new } if old.spec == new.spec)
    }

    pub fn slice_changed(&mut self, change: &Change<ResourceSlice>) -> bool {
        // After a missed deletion, the name may be that of another pool's slice.
        if let Change::Updated { old, .. } = change {
            self.slice_changed(&Change::Deleted(old.clone()));
        }
        let spec = &change.object().spec;
        let id = (spec.driver.clone(), spec.pool.name.clone());
        let slices = self.pools.entry(id.clone()).or_default().slices_mut();
        apply(slices, change);
        let of_node = self.by_node.entry(spec.node_name.clone()).or_default();
        if slices.values().any(|one| one.spec.node_name == spec.node_name) {
            of_node.insert(id.clone());
        } else if of_node.remove(&id) && of_node.is_empty() {
            self.by_node.remove(&spec.node_name);
        }
        if slices.is_empty() {
            self.pools.remove(&id);
        }
        true
    }

    pub fn claim_changed(&mut self, change: &Change<ResourceClaim>) -> bool {
        let new = &**change.object();
        let key = (namespace(new).to_owned(), name(new).to_owned());
        self.claims_revision = self.claims_revision.max(revision(new));
        let old = self.claims.remove(&key);
        if let Some(old) = &old {
            self.usage.remove(old, Origin::Stored);
        }
        if let Some(key) = old.as_deref().and_then(extended_key) {
            self.extended.remove(&key);
        }
        if matches!(change, Change::Deleted(_)) {
            return true;
        }
        self.usage.add(new, Origin::Stored);
        self.extended.extend(extended_key(new));
        self.claims.insert(key, change.object().clone());
        old.is_none_or(|old| {
            uid(&*old) != uid(new)
                || claims::consumers(new).len() < claims::consumers(&old).len()
                || (claims::allocation(&old) != claims::allocation(new)
                    && !self.held.contains_key(uid(new)))
        })
    }

    /// Counts the devices of a plan as taken.
    pub fn hold(&mut self, plan: &Plan) {
        for planned in &plan.claims {
            self.usage.add(&planned.claim, Origin::Planned);
            if let Some(uid) = &planned.claim.metadata.uid {
                self.held.entry(uid.clone()).or_default().insert(plan.pod.clone(), planned.clone());
            }
        }
    }

    pub fn release(&mut self, plan: &Plan) {
        for Planned { claim, .. } in &plan.claims {
            self.usage.remove(claim, Origin::Planned);
            let Some(pods) = self.held.get_mut(uid(&**claim)) else { continue };
            pods.remove(&plan.pod);
            if pods.is_empty() {
                self.held.remove(uid(&**claim));
            }
        }
    }

    /// Name of the class that provides an extended resource: the newest of several, then the first by name.
    pub fn class_of<'a>(&'a self, resource: &'a str) -> Option<&'a str> {
        if let Some(class) = resource.strip_prefix(CLASS_PREFIX) {
            return self.classes.contains_key(class).then_some(class);
        }
        let provides = |class: &&Arc<DeviceClass>| {
            class.spec.as_ref().and_then(|spec| spec.extended_resource_name.as_deref())
                == Some(resource)
        };
        let all = self.classes.values().filter(provides);
        all.min_by_key(|class| Reverse(class.metadata.creation_timestamp.as_ref()))
            .map(|class| name(&**class))
    }

    pub(crate) fn claim(&self, namespace: &str, name: &str) -> Option<&Arc<ResourceClaim>> {
        self.claims.get(&(namespace.to_owned(), name.to_owned()))
    }

    /// Claims for extended resources from earlier attempts to bind a Pod.
    pub(crate) fn leftovers(&self, pod: &Pod) -> Vec<Arc<ResourceClaim>> {
        let own = self
            .extended
            .range((uid(pod).to_owned(), String::new())..)
            .take_while(|(owner, _)| owner == uid(pod));
        own.filter_map(|(_, name)| self.claim(namespace(pod), name)).cloned().collect()
    }

    /// Pools that may have devices for a node, by name.
    pub(crate) fn pools(&self, node: &str) -> BTreeMap<&PoolId, &Pool> {
        let ids = [self.by_node.get(&Some(node.to_owned())), self.by_node.get(&None)];
        ids.into_iter().flatten().flatten().filter_map(|id| self.pools.get_key_value(id)).collect()
    }

    pub(crate) fn taints<'a>(
        &'a self,
        device: &'a Device,
    ) -> impl Iterator<Item = &'a DeviceTaint> {
        let (slice, spec) = (&device.slice.spec, device.spec());
        let rules = self
            .rules
            .values()
            .filter(|rule| claims::selects(rule, &slice.driver, &slice.pool.name, &spec.name));
        spec.taints.iter().flatten().chain(rules.map(|rule| &rule.spec.taint))
    }

    /// A device of a stored claim that is given out beyond its capacity.
    pub(crate) fn overcommitted(&self, claim: &ResourceClaim) -> Option<&str> {
        claims::devices(claim).iter().filter(|one| one.admin_access != Some(true)).find_map(|one| {
            let pool = self.pools.get(&(one.driver.clone(), one.pool.clone()))?.content().ok()?;
            let device = pool.devices.iter().find(|device| device.spec().name == one.device)?;
            self.usage.is_overcommitted(pool, device).then_some(&*device.id)
        })
    }
}
