//! The claims of a Pod with their devices on one node.

use client::resource_claim as claims;
use k8s_openapi::api::core::v1::ContainerExtendedResourceRequest;
use k8s_openapi::api::resource::v1::ResourceClaim;
use std::sync::Arc;

/// Maximum length of `firstAvailable`.
const MAX_ALTERNATIVES: i64 = 8;

#[derive(Clone)]
pub(crate) struct Planned {
    /// The claim with its allocation. One for extended resources has neither name nor uid yet.
    pub claim: Arc<ResourceClaim>,
    /// Whether the allocation has yet to be written.
    pub is_new: bool,
    /// Pods that share the claim write one after the other, which spares them conflicts.
    pub turn: Arc<tokio::sync::Mutex<()>>,
}

pub struct Plan {
    /// Uid of the Pod.
    pub(crate) pod: String,
    pub(crate) claims: Vec<Planned>,
    /// Requests of the claim for extended resources, by container.
    pub(crate) mappings: Vec<ContainerExtendedResourceRequest>,
}

impl Plan {
    /// Rises with the use of earlier alternatives in `firstAvailable`.
    pub fn score(&self) -> i64 {
        let mut score = 0;
        for Planned { claim, .. } in &self.claims {
            let requests =
                claim.spec.as_ref().and_then(|spec| spec.devices.as_ref()?.requests.as_deref());
            for request in requests.unwrap_or_default() {
                let is_chosen = |name: &str| {
                    claims::devices(claim)
                        .iter()
                        .any(|one| one.request.split_once('/') == Some((&request.name, name)))
                };
                let mut ranked =
                    request.first_available.iter().flatten().zip((1..=MAX_ALTERNATIVES).rev());
                score +=
                    ranked.find(|(one, _)| is_chosen(&one.name)).map_or(0, |(_, points)| points);
            }
        }
        score
    }

    /// Pools from which it takes further devices, as `DRIVER/POOL`.
    pub fn pools(&self) -> impl Iterator<Item = String> {
        let devices =
            self.claims.iter().filter(|one| one.is_new).flat_map(|one| claims::devices(&one.claim));
        devices
            .filter(|one| one.admin_access != Some(true))
            .map(|one| format!("{}/{}", one.driver, one.pool))
    }

    /// Whether the binding has to wait for a driver, as for a device that is attached first.
    pub fn has_binding_conditions(&self) -> bool {
        self.claims
            .iter()
            .flat_map(|one| claims::devices(&one.claim))
            .any(|one| one.binding_conditions.is_some())
    }
}
