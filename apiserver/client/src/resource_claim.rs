//! Rules about ResourceClaims that scheduler, controllers and agent share: upstream's package `resourceclaim`.

use k8s_openapi::api::core::v1::{Pod, PodExtendedResourceClaimStatus, PodResourceClaim};
use k8s_openapi::api::resource::v1::{
    AllocationResult, DeviceRequestAllocationResult, DeviceTaint, DeviceTaintRule,
    DeviceToleration, ResourceClaim, ResourceClaimConsumerReference,
};

/// Keeps a claim that the scheduler has allocated until it is deallocated.
pub const FINALIZER: &str = "resource.kubernetes.io/delete-protection";
/// Maximum length of `status.reservedFor`.
pub const MAX_CONSUMERS: usize = 256;

/// The claim behind an entry of a Pod's `spec.resourceClaims`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source<'a> {
    Claim(&'a str),
    /// The claim has yet to be made from this template.
    Template(&'a str),
    Unneeded,
}

pub fn entries(pod: &Pod) -> &[PodResourceClaim] {
    pod.spec.as_ref().and_then(|spec| spec.resource_claims.as_deref()).unwrap_or_default()
}

pub fn source<'a>(pod: &'a Pod, entry: &'a PodResourceClaim) -> Source<'a> {
    let mut made = pod.status.iter().flat_map(|all| all.resource_claim_statuses.iter().flatten());
    let name = match (&entry.resource_claim_template_name, made.find(|one| one.name == entry.name))
    {
        (None, _) => &entry.resource_claim_name,
        (Some(_), Some(made)) => &made.resource_claim_name,
        (Some(template), None) => return Source::Template(template),
    };
    name.as_deref().map_or(Source::Unneeded, Source::Claim)
}

/// The claim that provides a Pod's extended resources.
pub fn extended(pod: &Pod) -> Option<&PodExtendedResourceClaimStatus> {
    pod.status.as_ref()?.extended_resource_claim_status.as_ref()
}

pub fn is_owned_by(claim: &ResourceClaim, pod: &Pod) -> bool {
    let mut owners = claim.metadata.owner_references.iter().flatten();
    owners.any(|one| one.controller == Some(true) && Some(&one.uid) == pod.metadata.uid.as_ref())
}

/// Checks that the claim of an entry with a template was made for this Pod.
pub fn check_owner(
    claim: &ResourceClaim,
    pod: &Pod,
    entry: &PodResourceClaim,
) -> Result<(), String> {
    if entry.resource_claim_template_name.is_none() || is_owned_by(claim, pod) {
        return Ok(());
    }
    let [namespace, claim, pod] =
        [&pod.metadata.namespace, &claim.metadata.name, &pod.metadata.name]
            .map(|text| text.as_deref().unwrap_or_default());
    Err(format!(
        "ResourceClaim {namespace}/{claim} was not created for Pod {namespace}/{pod} (Pod is not owner)"
    ))
}

pub fn allocation(claim: &ResourceClaim) -> Option<&AllocationResult> {
    claim.status.as_ref()?.allocation.as_ref()
}

/// Allocated devices.
pub fn devices(claim: &ResourceClaim) -> &[DeviceRequestAllocationResult] {
    allocation(claim).and_then(|one| one.devices.as_ref()?.results.as_deref()).unwrap_or_default()
}

pub fn consumers(claim: &ResourceClaim) -> &[ResourceClaimConsumerReference] {
    claim.status.as_ref().and_then(|status| status.reserved_for.as_deref()).unwrap_or_default()
}

pub fn is_reserved_for(claim: &ResourceClaim, pod: &Pod) -> bool {
    consumers(claim).iter().any(|one| Some(&one.uid) == pod.metadata.uid.as_ref())
}

/// Adds a Pod to the consumers, unless it is one.
pub fn reserve(claim: &mut ResourceClaim, pod: &Pod) {
    if !is_reserved_for(claim, pod) {
        let consumers = claim.status.get_or_insert_default().reserved_for.get_or_insert_default();
        consumers.push(ResourceClaimConsumerReference {
            api_group: None,
            resource: "pods".into(),
            name: pod.metadata.name.clone().unwrap_or_default(),
            uid: pod.metadata.uid.clone().unwrap_or_default(),
        });
    }
}

pub fn has_finalizer(claim: &ResourceClaim) -> bool {
    claim.metadata.finalizers.iter().flatten().any(|one| one == FINALIZER)
}

pub fn tolerates(toleration: &DeviceToleration, taint: &DeviceTaint) -> bool {
    let [effect, key, operator, value] =
        [&toleration.effect, &toleration.key, &toleration.operator, &toleration.value]
            .map(|text| text.as_deref().unwrap_or_default());
    (effect.is_empty() || effect == taint.effect)
        && (key.is_empty() || key == taint.key)
        && (operator == "Exists" || value == taint.value.as_deref().unwrap_or_default())
}

/// Whether a rule taints a device. One without a selector taints none.
pub fn selects(rule: &DeviceTaintRule, driver: &str, pool: &str, device: &str) -> bool {
    rule.spec.device_selector.as_ref().is_some_and(|wanted| {
        [(&wanted.driver, driver), (&wanted.pool, pool), (&wanted.device, device)]
            .into_iter()
            .all(|(wanted, name)| wanted.as_deref().is_none_or(|wanted| wanted == name))
    })
}
