//! Everything that a Pod asks of devices, prepared once for all nodes.

use crate::error::Error;
use crate::inventory::{Inventory, name, namespace, uid};
use crate::plan::{Plan, Planned};
use crate::{allocation, capacity, extended, pool, request::Wanted, search::search};
use client::resource_claim::{self as claims, Source};
use client::selector::NodeTerm;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::api::resource::v1::ResourceClaim;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

pub struct Demand<'a> {
    inventory: &'a Inventory,
    pod: &'a Pod,
    /// Claims that have their devices, with the nodes that reach them.
    allocated: Vec<(Planned, Option<Vec<NodeTerm>>)>,
    wanted: Vec<Wanted>,
    /// Classes by extended resource.
    extended: BTreeMap<&'a str, &'a str>,
    deadline: Instant,
}

impl<'a> Demand<'a> {
    /// `None` for a Pod without devices. The timeout is for all nodes together.
    pub fn new(
        inventory: &'a Inventory,
        pod: &'a Pod,
        timeout: Duration,
    ) -> Result<Option<Self>, Error> {
        let extended: BTreeMap<_, _> = extended::resources(pod)
            .filter_map(|name| Some((name, inventory.class_of(name)?)))
            .collect();
        if extended.is_empty() && claims::entries(pod).is_empty() && claims::extended(pod).is_none()
        {
            return Ok(None);
        }
        if let Some(claim) = inventory.leftovers(pod).first() {
            return Err(Error::Invalid(format!(
                "resourceclaim {:?} of an earlier attempt is not deleted yet",
                name(&**claim)
            )));
        }
        let deadline = Instant::now() + timeout;
        let mut demand =
            Self { inventory, pod, allocated: Vec::new(), wanted: Vec::new(), extended, deadline };
        let mut seen = HashSet::new();
        for entry in claims::entries(pod) {
            let name = match claims::source(pod, entry) {
                Source::Claim(name) => name,
                Source::Template(template) => {
                    return Err(Error::Invalid(format!(
                        "the ResourceClaim from the template {template:?} is not created yet"
                    )));
                }
                Source::Unneeded => continue,
            };
            let missing =
                || Error::MissingClaim { namespace: namespace(pod).into(), name: name.into() };
            let claim = inventory.claim(namespace(pod), name).ok_or_else(missing)?;
            claims::check_owner(claim, pod, entry).map_err(Error::Invalid)?;
            if seen.insert(name) {
                demand.add(claim)?;
            }
        }
        Ok(Some(demand))
    }

    fn add(&mut self, claim: &Arc<ResourceClaim>) -> Result<(), Error> {
        if claim.metadata.deletion_timestamp.is_some() {
            return Err(Error::Invalid(format!(
                "resourceclaim {:?} is being deleted",
                name(&**claim)
            )));
        }
        let held = self.inventory.held.get(uid(&**claim)).into_iter().flatten();
        let stored = claims::consumers(claim).iter().map(|one| &*one.uid);
        let consumers: HashSet<&str> =
            stored.chain(held.clone().map(|(pod, _)| &**pod)).chain([uid(self.pod)]).collect();
        if consumers.len() > claims::MAX_CONSUMERS {
            return Err(Error::Invalid("resourceclaim in use".into()));
        }
        let mut held = held.map(|(_, planned)| planned);
        let planned = if claims::allocation(claim).is_some() {
            let turn = held.next().map(|one| one.turn.clone()).unwrap_or_default();
            Some(Planned { claim: claim.clone(), is_new: false, turn })
        } else {
            // Members of a gang share an allocation before any of them is bound.
            held.find(|one| one.is_new).cloned()
        };
        match planned {
            Some(planned) => {
                let terms = pool::compile(
                    claims::allocation(&planned.claim).and_then(|one| one.node_selector.as_ref()),
                );
                self.allocated.push((planned, terms));
            }
            None => self.wanted.push(Wanted::new(self.inventory, claim.clone())?),
        }
        Ok(())
    }

    /// Whether nodes can differ in [`Plan::score`].
    pub fn has_alternatives(&self) -> bool {
        self.wanted.iter().flat_map(|one| &one.requests).any(|request| request.len() > 1)
    }

    pub fn plan(&self, node: &Node) -> Result<Plan, Error> {
        let mut plan = Plan { pod: uid(self.pod).into(), claims: Vec::new(), mappings: Vec::new() };
        for (planned, terms) in &self.allocated {
            if !pool::selects(terms.as_deref(), node) {
                return Err(Error::Elsewhere(name(&*planned.claim).into()));
            }
            plan.claims.push(planned.clone());
        }
        // A device plugin on the node takes precedence.
        let advertised =
            |name: &str| node.status.as_ref()?.allocatable.as_ref()?.get(name).map(capacity::parse);
        let mut resources = Vec::from_iter(self.extended.clone());
        resources.retain(|(name, _)| advertised(name).is_none_or(|count| count.is_zero()));
        let extended = (!resources.is_empty())
            .then(|| extended::claim(self.pod, &resources, &mut plan.mappings));
        let extended =
            extended.map(|claim| Wanted::new(self.inventory, Arc::new(claim))).transpose();
        // Other nodes may have a plugin, for which the limits of claims don't hold.
        let extended = extended.map_err(|error| Error::Shortage(error.to_string()))?;
        let wanted: Vec<&Wanted> = self.wanted.iter().chain(&extended).collect();
        let chosen = search(self.inventory, node, &wanted, self.deadline)?;
        plan.claims.extend(wanted.iter().map(|one| {
            let claim = Arc::new(allocation::allocated(one, &chosen, name(node)));
            Planned { claim, is_new: true, turn: Arc::default() }
        }));
        Ok(plan)
    }

    /// Claims of an unschedulable Pod that an interrupted binding has left reserved for it, or allocated without
    /// a consumer. They tie it to a node, and keep devices from others.
    pub fn stale_claims(inventory: &Inventory, pod: &Pod) -> Vec<Arc<ResourceClaim>> {
        let named =
            claims::entries(pod).iter().filter_map(|entry| match claims::source(pod, entry) {
                Source::Claim(name) => inventory.claim(namespace(pod), name),
                Source::Template(_) | Source::Unneeded => None,
            });
        let stale = named.filter(|claim| {
            claims::allocation(claim).is_some()
                && claims::has_finalizer(claim)
                && (claims::consumers(claim).is_empty() || claims::is_reserved_for(claim, pod))
                && !inventory.held.contains_key(uid(&***claim))
        });
        stale.cloned().chain(inventory.leftovers(pod)).collect()
    }
}
