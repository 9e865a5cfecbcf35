//! The record of which provider serves a Service.
//!
//! All cloud controller managers use one finalizer, so that says nothing about the owner. The claim is a condition with
//! the provider's name and the addresses that it has published. Unlike an annotation, it survives `kubectl replace`
//! and isn't copied with a manifest.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{LoadBalancerStatus, Service};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

const CONDITION: &str = "trireme.dev/LoadBalancer";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claim {
    /// No claim and no addresses.
    Free,
    Own,
    /// Claimed by this provider, but another controller has replaced the addresses.
    Overwritten,
    /// Claimed by another provider, or with the addresses of another controller.
    Foreign,
}

pub(super) fn condition(service: &Service) -> Option<&Condition> {
    service.status.as_ref()?.conditions.iter().flatten().find(|one| one.type_ == CONDITION)
}

/// Addresses in the status, separated by commas.
fn addresses(service: &Service) -> String {
    let ingress =
        service.status.as_ref().and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref());
    // The message of a condition is limited to 32 KiB.
    let first = ingress.into_iter().flatten().take(16);
    first
        .filter_map(|one| one.ip.as_deref().or(one.hostname.as_deref()))
        .collect::<Vec<_>>()
        .join(",")
}

pub(crate) fn of(service: &Service, provider: &str) -> Claim {
    let addresses = addresses(service);
    match condition(service) {
        None if addresses.is_empty() => Claim::Free,
        Some(claim)
            if claim.reason == provider && (addresses.is_empty() || addresses == claim.message) =>
        {
            Claim::Own
        }
        Some(claim) if claim.reason == provider => Claim::Overwritten,
        _ => Claim::Foreign,
    }
}

/// The Service with a provider's claim and status.
pub(crate) fn with(
    service: &Service,
    provider: &str,
    mut balancer: LoadBalancerStatus,
    now: Timestamp,
) -> Service {
    // In the form that the API server stores, so that an unchanged status compares equal.
    balancer.ingress.take_if(|ingress| ingress.is_empty());
    for ingress in balancer.ingress.iter_mut().flatten().filter(|one| one.ip.is_some()) {
        ingress.ip_mode.get_or_insert_with(|| "VIP".into());
    }
    let mut claimed = without(service);
    claimed.status.get_or_insert_default().load_balancer = Some(balancer);
    let message = addresses(&claimed);
    let status = if message.is_empty() { "False" } else { "True" };
    let unchanged = condition(service).filter(|old| old.status == status);
    claimed.status.get_or_insert_default().conditions.get_or_insert_default().push(Condition {
        type_: CONDITION.into(),
        status: status.into(),
        reason: provider.into(),
        message,
        last_transition_time: unchanged.map_or(Time(now), |old| old.last_transition_time.clone()),
        observed_generation: None,
    });
    claimed
}

pub(super) fn without(service: &Service) -> Service {
    let mut service = service.clone();
    if let Some(conditions) = service.status.as_mut().and_then(|status| status.conditions.as_mut())
    {
        conditions.retain(|one| one.type_ != CONDITION);
    }
    service
}
