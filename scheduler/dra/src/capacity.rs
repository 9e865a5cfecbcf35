//! The part of a device's capacity that a request takes.

use api::quantity::Quantity;
use k8s_openapi::api::resource::v1::{Device, DeviceCapacity};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity as Text;
use std::collections::BTreeMap;

pub(crate) type Amounts = BTreeMap<String, Quantity>;

pub(crate) fn parse(text: &Text) -> Quantity {
    Quantity::of_validated(&text.0)
}

pub(crate) fn parse_all(texts: Option<&BTreeMap<String, Text>>) -> Amounts {
    texts.into_iter().flatten().map(|(name, text)| (name.clone(), parse(text))).collect()
}

/// `None` if the device can't serve the request even while it is free.
pub(crate) fn consumed(device: &Device, requested: &Amounts) -> Option<Amounts> {
    let all = device.capacity.iter().flatten().map(|(name, capacity)| {
        let amount = by_policy(capacity, requested.get(name).copied())?;
        (amount.sign() >= 0 && amount <= parse(&capacity.value)).then(|| (name.clone(), amount))
    });
    all.collect::<Option<Amounts>>()
        .filter(|all| requested.keys().all(|name| all.contains_key(name)))
}

/// Rounds a request up to the next amount that the driver allows.
fn by_policy(capacity: &DeviceCapacity, requested: Option<Quantity>) -> Option<Quantity> {
    let policy = capacity.request_policy.as_ref();
    let Some(requested) = requested else {
        return Some(parse(policy.and_then(|one| one.default.as_ref()).unwrap_or(&capacity.value)));
    };
    if let Some(values) = policy.and_then(|one| one.valid_values.as_ref()) {
        return values.iter().map(parse).filter(|value| *value >= requested).min();
    }
    let Some(range) = policy.and_then(|one| one.valid_range.as_ref()) else {
        return Some(requested);
    };
    let min = parse(&range.min);
    let mut amount = requested.max(min);
    if let Some(step) = range.step.as_ref().map(parse).filter(|step| step.sign() > 0) {
        let scale = if step.is_exact(0) { 0 } else { -3 };
        let [above, size] =
            [amount.minus(min), step].map(|one| one.scaled_value(scale).unsigned_abs());
        amount = step.times(above.div_ceil(size.max(1)).try_into().ok()?).plus(min);
    }
    (amount >= requested && range.max.as_ref().is_none_or(|max| amount <= parse(max)))
        .then_some(amount)
}

/// Whether a device has room for all of these shares.
pub(crate) fn holds(device: &Device, shares: &[&Amounts]) -> bool {
    device.capacity.iter().flatten().all(|(name, capacity)| {
        let amounts = shares.iter().filter_map(|share| share.get(name).copied());
        amounts.fold(Quantity::default(), Quantity::plus) <= parse(&capacity.value)
    })
}
