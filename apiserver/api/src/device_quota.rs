//! Usage of ResourceQuotas by ResourceClaims, for admission and the quota controller. The rules are those of upstream's
//! `pkg/quota/v1/evaluator/core/resource_claims.go`.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::fields::{find, flag, integer, list, text};

/// Follows the name of a DeviceClass in quotas.
pub const CLASS_SUFFIX: &str = ".deviceclass.resource.k8s.io/devices";
/// Precedes the name of a DeviceClass in the extended resource that every class has.
pub const CLASS_PREFIX: &str = "deviceclass.resource.kubernetes.io/";
/// Annotation of the claim that the scheduler makes for a Pod's extended resources.
pub const EXTENDED_CLAIM: &str = "resource.kubernetes.io/extended-resource-claim";
/// Maximum number of devices in an allocation.
pub const MAX_DEVICES: usize = 32;

/// Whether claims may use this resource of a quota.
pub fn measures(resource: &str) -> bool {
    resource.ends_with(CLASS_SUFFIX)
        || (resource.starts_with("requests.") && resource.contains('/'))
}

/// Name and uid of the Pod for whose extended resources a claim was made.
pub fn pod_of(claim: &Value) -> Option<(&str, &str)> {
    crate::meta::annotation(claim, EXTENDED_CLAIM).filter(|value| *value == "true")?;
    let mut owners = list(claim, "/metadata/ownerReferences").iter();
    let owner = owners.find(|one| flag(one, "controller") && one["kind"] == "Pod")?;
    Some((text(owner, "name"), text(owner, "uid")))
}

/// Whether a Pod's requests already count for a claim. They do for one of the namespace's claims at most.
pub fn is_covered<'a>(
    claim: &Value,
    pod: &Value,
    mut all: impl Iterator<Item = &'a Value>,
) -> bool {
    let (name, owner) = (crate::meta::name(claim), pod_of(claim));
    owner.is_some_and(|(_, uid)| uid == text(pod, "/metadata/uid"))
        && !matches!(text(pod, "/status/phase"), "Succeeded" | "Failed")
        && (text(pod, "/status/extendedResourceClaimStatus/resourceClaimName") == name
            || all.all(|other| crate::meta::name(other) == name || pod_of(other) != owner))
}

/// Worst-case usage of a claim. `extended_name` maps a class to its `extendedResourceName`; `covered` is the amount of
/// an extended resource that the claim's Pod was charged.
pub fn usage(
    claim: &Value,
    extended_name: &dyn Fn(&str) -> Option<String>,
    covered: &dyn Fn(&str) -> i64,
) -> BTreeMap<String, i64> {
    let mut all = BTreeMap::<String, i64>::new();
    for request in list(claim, "/spec/devices/requests") {
        let mut largest = BTreeMap::<String, i64>::new();
        for one in find(request, "exactly").into_iter().chain(list(request, "firstAvailable")) {
            let count = match text(one, "allocationMode") {
                "All" => MAX_DEVICES as i64,
                _ => integer(one, "count").unwrap_or(1),
            };
            let class = text(one, "deviceClassName");
            let names =
                [format!("{class}{CLASS_SUFFIX}"), format!("requests.{CLASS_PREFIX}{class}")];
            for name in
                names.into_iter().chain(extended_name(class).map(|name| format!("requests.{name}")))
            {
                let most = largest.entry(name).or_default();
                *most = count.max(*most);
            }
        }
        for (name, count) in largest {
            let sum = all.entry(name).or_default();
            *sum = sum.saturating_add(count);
        }
    }
    all.retain(|name, count| {
        *count = count.saturating_sub(name.strip_prefix("requests.").map_or(0, covered));
        *count > 0
    });
    all
}
