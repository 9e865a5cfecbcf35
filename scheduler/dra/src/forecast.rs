//! The inventory as it will be after some Pods have ended, for the reservation of a waiting job.

use crate::{inventory::Inventory, usage::Origin};
use client::resource_claim as claims;
use k8s_openapi::api::resource::v1::ResourceClaim;
use std::sync::Arc;

/// Allocations that an inventory doesn't count until they are restored.
#[must_use]
pub struct Forecast(Vec<(Arc<ResourceClaim>, Origin)>);

impl Forecast {
    /// Frees the devices of the claims whose Pods have all ended. `has_ended` gets the uid of a Pod.
    pub fn new(inventory: &mut Inventory, has_ended: impl Fn(&str) -> bool) -> Self {
        let mut freed = Vec::new();
        for claim in inventory.claims.values() {
            let consumers = claims::consumers(claim);
            if !consumers.is_empty()
                && consumers.iter().all(|one| one.resource == "pods" && has_ended(&one.uid))
            {
                freed.push((claim.clone(), Origin::Stored));
            }
        }
        let planned = inventory.held.values().flatten().filter(|(pod, _)| has_ended(pod));
        freed.extend(planned.map(|(_, one)| (one.claim.clone(), Origin::Planned)));
        freed.iter().for_each(|(claim, origin)| inventory.usage.remove(claim, *origin));
        Self(freed)
    }

    pub fn restore(self, inventory: &mut Inventory) {
        self.0.iter().for_each(|(claim, origin)| inventory.usage.add(claim, *origin));
    }
}
