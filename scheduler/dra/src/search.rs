//! The choice of devices on one node: a depth-first search over all requests of a Pod, which takes a choice back if a
//! later request or a constraint needs that. The first solution wins, in the order of alternatives, pools, slices and
//! devices.

use crate::capacity::{self, Amounts};
use crate::error::Error;
use crate::inventory::{Inventory, name};
use crate::pool::Device;
use crate::request::{Alternative, Wanted};
use api::{device_quota::MAX_DEVICES, quantity::Quantity};
use client::resource_claim::tolerates;
use k8s_openapi::api::{core::v1::Node, resource::v1::DeviceConstraint};
use std::{collections::HashSet, ptr, time::Instant};

/// Maximum number of choices that are tried on one node. The search is exponential, and other Pods wait for it.
const MAX_STEPS: u32 = 200_000;
/// Maximum number of devices that are allocated for one Pod, which bounds the depth of the search.
const MAX_POD_DEVICES: usize = 256;

/// A device that an alternative can have, unless other choices rule it out.
#[derive(Clone)]
pub(crate) struct Choice<'a> {
    pub wanted: &'a Wanted,
    pub alternative: &'a Alternative,
    pub device: &'a Device,
    pub consumed: Amounts,
    /// Index into [`Supply::counters`].
    pool: usize,
}

/// The devices of a node for one alternative.
#[derive(Default)]
struct Offer<'a> {
    choices: Vec<Choice<'a>>,
    needed: usize,
    in_use: usize,
    /// Keys of the taints that keep devices from it, one for each device.
    taints: Vec<&'a str>,
    /// Failure of a selector, which ends the choices. As upstream, it counts only if those before it won't do.
    error: Option<String>,
}

/// The devices that a node can reach.
struct Supply<'a> {
    inventory: &'a Inventory,
    devices: Vec<(usize, &'a Device)>,
    /// Free counters of each pool.
    counters: Vec<Vec<Quantity>>,
    /// Reasons for which pools can't be used.
    unusable: Vec<String>,
    deadline: Instant,
}

impl<'a> Supply<'a> {
    fn new(inventory: &'a Inventory, node: &Node, deadline: Instant) -> Self {
        let (mut devices, mut counters, mut unusable) = (Vec::new(), Vec::new(), Vec::new());
        for ((driver, name), pool) in inventory.pools(name(node)) {
            match pool.content() {
                Ok(content) => {
                    devices.extend(
                        content
                            .devices
                            .iter()
                            .filter(|one| one.reaches(node))
                            .map(|one| (counters.len(), one)),
                    );
                    counters.push(inventory.usage.free_counters(content));
                }
                Err(why) => unusable.extend(
                    pool.may_reach(node).then(|| format!("resource pool {driver}/{name} {why}")),
                ),
            }
        }
        // Devices that are ready at once come first.
        devices.sort_by_key(|(_, device)| device.spec().binding_conditions.is_some());
        Self { inventory, devices, counters, unusable, deadline }
    }

    fn offer(&self, wanted: &'a Wanted, alternative: &'a Alternative) -> Result<Offer<'a>, Error> {
        if let (None, Some(why)) = (alternative.count, self.unusable.first()) {
            let why = format!(
                "{}, request {}: asks for all devices, but {why}",
                wanted.label, alternative.name
            );
            return Err(Error::Shortage(why));
        }
        let mut offer = Offer::default();
        for &(pool, device) in &self.devices {
            if Instant::now() > self.deadline {
                return Err(Error::Timeout);
            }
            let consumed = match alternative.matches(device) {
                Ok(matches) => matches
                    .then(|| capacity::consumed(device.spec(), &alternative.capacity))
                    .flatten(),
                Err(why) if alternative.count.is_none() => return Err(Error::Invalid(why)),
                Err(_) if self.inventory.usage.shares(device).is_none() => None,
                Err(why) => {
                    offer.error = Some(why);
                    break;
                }
            };
            let Some(consumed) = consumed else { continue };
            let choice = Choice { wanted, alternative, device, consumed, pool };
            let taint = self.inventory.taints(device).find(|taint| {
                matches!(&*taint.effect, "NoSchedule" | "NoExecute")
                    && !alternative.tolerations.iter().flatten().any(|one| tolerates(one, taint))
            });
            match taint {
                Some(taint) => offer.taints.push(&taint.key),
                None if self.has_room(&choice, &[]) => offer.choices.push(choice),
                None => offer.in_use += 1,
            }
        }
        offer.needed = alternative
            .count
            .unwrap_or((offer.choices.len() + offer.in_use + offer.taints.len()).max(1));
        Ok(offer)
    }

    fn has_room(&self, new: &Choice, chosen: &[&Choice]) -> bool {
        let (device, usage) = (new.device, &self.inventory.usage);
        let is_twice =
            chosen.iter().any(|one| ptr::eq(one.device, device) && ptr::eq(one.wanted, new.wanted));
        if is_twice && !device.is_shared() {
            return false;
        }
        if new.alternative.is_admin {
            return true;
        }
        let taking =
            || chosen.iter().filter(|one| !one.alternative.is_admin && one.pool == new.pool);
        let Some(mut shares) = usage.shares(device) else { return false };
        shares.extend(taking().filter(|one| ptr::eq(one.device, device)).map(|one| &one.consumed));
        // A shared device consumes its counters once.
        if !shares.is_empty() {
            shares.push(&new.consumed);
            return device.is_shared() && capacity::holds(device.spec(), &shares);
        }
        device.consumes.iter().all(|(counter, amount)| {
            let mut seen = HashSet::new();
            let added =
                taking().filter(|one| !usage.is_used(one.device) && seen.insert(&one.device.id));
            let amounts =
                added.flat_map(|one| &one.device.consumes).filter(|(at, _)| at == counter);
            amounts.fold(*amount, |sum, (_, amount)| sum.plus(*amount))
                <= self.counters[new.pool][*counter]
        })
    }

    /// Says with numbers why a request can't be met on its own.
    fn shortage(&self, wanted: &Wanted, request: &[Alternative], offers: &[Offer]) -> Error {
        let parts = request.iter().zip(offers).map(|(one, offer)| {
            let amount = match one.count {
                None => "all devices".to_owned(),
                Some(1) => "1 device".to_owned(),
                Some(count) => format!("{count} devices"),
            };
            let mut has = format!("{} free, {} in use", offer.choices.len(), offer.in_use);
            if let Some(key) = offer.taints.first() {
                has += &format!(", {} tainted with {key}", offer.taints.len());
            }
            let others =
                self.devices.len() - offer.choices.len() - offer.in_use - offer.taints.len();
            if others > 0 {
                has += &format!(", {others} not matching");
            }
            format!(
                "request {} needs {amount} of class {}, the node has {has}",
                one.name,
                name(&*one.class)
            )
        });
        let parts: Vec<String> = parts.chain(self.unusable.iter().cloned()).collect();
        Error::Shortage(format!("{}: {}", wanted.label, parts.join("; ")))
    }
}

fn satisfies(constraint: &DeviceConstraint, new: &Choice, chosen: &[&Choice]) -> bool {
    let applies = |one: &Choice| {
        ptr::eq(one.wanted, new.wanted) && one.alternative.is_among(constraint.requests.as_deref())
    };
    let attribute = constraint.match_attribute.as_ref().or(constraint.distinct_attribute.as_ref());
    let Some(attribute) = attribute.filter(|_| applies(new)) else { return true };
    let (value, must_match) =
        (new.device.attribute(attribute), constraint.match_attribute.is_some());
    value.is_some()
        && chosen
            .iter()
            .filter(|one| applies(one))
            .all(|one| (one.device.attribute(attribute) == value) == must_match)
}

struct Search<'s, 'a> {
    supply: &'s Supply<'a>,
    chosen: Vec<&'s Choice<'a>>,
    steps: u32,
}

impl<'s, 'a> Search<'s, 'a> {
    fn meet(&mut self, requests: &'s [Vec<Offer<'a>>]) -> Result<bool, Error> {
        let Some((offers, later)) = requests.split_first() else { return Ok(true) };
        for offer in offers {
            if self.choose(offer.choices.iter().collect(), offer.needed, later)? {
                return Ok(true);
            }
            if let Some(why) = &offer.error {
                return Err(Error::Invalid(why.clone()));
            }
        }
        Ok(false)
    }

    fn choose(
        &mut self,
        mut open: Vec<&'s Choice<'a>>,
        needed: usize,
        later: &'s [Vec<Offer<'a>>],
    ) -> Result<bool, Error> {
        if needed == 0 {
            return self.meet(later);
        }
        self.steps += 1;
        if self.steps > MAX_STEPS || Instant::now() > self.supply.deadline {
            return Err(Error::Timeout);
        }
        if self.chosen.len() >= MAX_POD_DEVICES {
            return Err(Error::Invalid(format!(
                "exceeds the pod limit of {MAX_POD_DEVICES} devices"
            )));
        }
        let Some(&&Choice { wanted, .. }) = open.first() else { return Ok(false) };
        if needed
            > MAX_DEVICES - self.chosen.iter().filter(|one| ptr::eq(one.wanted, wanted)).count()
        {
            return Ok(false);
        }
        open.retain(|new| {
            wanted.constraints().iter().all(|one| satisfies(one, new, &self.chosen))
                && self.supply.has_room(new, &self.chosen)
        });
        for at in 0..(open.len() + 1).saturating_sub(needed) {
            self.chosen.push(open[at]);
            if self.choose(open[at + 1..].to_vec(), needed - 1, later)? {
                return Ok(true);
            }
            self.chosen.pop();
        }
        Ok(false)
    }
}

/// Finds a plain lack of devices, for which the search would try every order of them.
fn check_total(requests: &[Vec<Offer>]) -> Result<(), Error> {
    let is_exclusive = |offer: &Offer| {
        offer.error.is_none()
            && offer.choices.iter().all(|one| !one.device.is_shared() && !one.alternative.is_admin)
    };
    let exclusive = || requests.iter().filter(|offers| offers.iter().all(is_exclusive));
    let needed: usize =
        exclusive().filter_map(|offers| offers.iter().map(|one| one.needed).min()).sum();
    let free = exclusive()
        .flatten()
        .flat_map(|offer| &offer.choices)
        .map(|one| &one.device.id)
        .collect::<HashSet<_>>()
        .len();
    if needed > free {
        return Err(Error::Shortage(format!(
            "the requests need {needed} devices together, the node has {free} free"
        )));
    }
    Ok(())
}

pub(crate) fn search<'a>(
    inventory: &'a Inventory,
    node: &Node,
    claims: &[&'a Wanted],
    deadline: Instant,
) -> Result<Vec<Choice<'a>>, Error> {
    let (supply, mut requests) = (Supply::new(inventory, node, deadline), Vec::new());
    for wanted in claims {
        for request in &wanted.requests {
            let offers = request
                .iter()
                .map(|one| supply.offer(wanted, one))
                .collect::<Result<Vec<_>, _>>()?;
            if offers
                .iter()
                .all(|offer| offer.choices.len() < offer.needed && offer.error.is_none())
            {
                return Err(supply.shortage(wanted, request, &offers));
            }
            requests.push(offers);
        }
    }
    check_total(&requests)?;
    let mut search = Search { supply: &supply, chosen: Vec::new(), steps: 0 };
    if search.meet(&requests)? {
        return Ok(search.chosen.into_iter().cloned().collect());
    }
    let mut why = format!(
        "no combination of the node's free devices, at most {MAX_DEVICES} to a claim, meets all requests"
    );
    for one in claims.iter().flat_map(|wanted| wanted.constraints()) {
        why.extend(one.match_attribute.iter().map(|name| format!(", with equal {name}")));
        why.extend(one.distinct_attribute.iter().map(|name| format!(", with distinct {name}")));
    }
    Err(Error::Shortage(why))
}
