//! The devices that stored and planned allocations take.

use crate::capacity::{self, Amounts};
use crate::pool::{Content, Device, device_id};
use api::quantity::Quantity;
use k8s_openapi::api::resource::v1::ResourceClaim;
use std::collections::HashMap;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Origin {
    Stored,
    Planned,
}

#[derive(PartialEq)]
struct Use {
    origin: Origin,
    /// Id and size of a share; `None` for the whole device.
    share: Option<(String, Amounts)>,
}

/// Uses by the id of the device. An allocation that is being written appears with both origins.
#[derive(Default)]
pub(crate) struct Usage(HashMap<String, Vec<Use>>);

/// Administrative access takes nothing.
fn uses(claim: &ResourceClaim, origin: Origin) -> impl Iterator<Item = (String, Use)> {
    let devices = client::resource_claim::devices(claim).iter();
    devices.filter(|one| one.admin_access != Some(true)).map(move |one| {
        let share = one
            .share_id
            .clone()
            .map(|id| (id, capacity::parse_all(one.consumed_capacity.as_ref())));
        (device_id(&one.driver, &one.pool, &one.device), Use { origin, share })
    })
}

impl Usage {
    pub(crate) fn add(&mut self, claim: &ResourceClaim, origin: Origin) {
        uses(claim, origin).for_each(|(id, one)| self.0.entry(id).or_default().push(one));
    }

    pub(crate) fn remove(&mut self, claim: &ResourceClaim, origin: Origin) {
        for (id, gone) in uses(claim, origin) {
            let Some(all) = self.0.get_mut(&id) else { continue };
            if let Some(at) = all.iter().position(|one| *one == gone) {
                all.swap_remove(at);
            }
            if all.is_empty() {
                self.0.remove(&id);
            }
        }
    }

    pub(crate) fn is_used(&self, device: &Device) -> bool {
        self.0.contains_key(&device.id)
    }

    /// Shares that are given out; `None` if the device can't take another one.
    pub(crate) fn shares(&self, device: &Device) -> Option<Vec<&Amounts>> {
        let Some(all) = self.0.get(&device.id) else { return Some(Vec::new()) };
        let by_id = all.iter().map(|one| {
            one.share.as_ref().filter(|_| device.is_shared()).map(|(id, size)| (id, size))
        });
        Some(by_id.collect::<Option<HashMap<_, _>>>()?.into_values().collect())
    }

    pub(crate) fn free_counters(&self, pool: &Content) -> Vec<Quantity> {
        let mut free = pool.counters.clone();
        let used = pool.devices.iter().filter(|one| !one.consumes.is_empty() && self.is_used(one));
        for (at, amount) in used.flat_map(|device| &device.consumes) {
            free[*at] = free[*at].minus(*amount);
        }
        free
    }

    pub(crate) fn is_overcommitted(&self, pool: &Content, device: &Device) -> bool {
        let stored =
            self.0.get(&device.id).into_iter().flatten().filter(|one| one.origin == Origin::Stored);
        let free = self.free_counters(pool);
        device.consumes.iter().any(|(at, _)| free[*at].sign() < 0)
            || self
                .shares(device)
                .map_or(stored.count() > 1, |shares| !capacity::holds(device.spec(), &shares))
    }
}
