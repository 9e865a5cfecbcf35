//! The writes that carry out a [`Plan`] before the binding, and those that take it back.

use crate::error::Error;
use crate::inventory::{Inventory, extended_key, name, namespace, revision, uid};
use crate::plan::{Plan, Planned};
use client::{Client, DeleteOptions, Patch, resource_claim as claims};
use k8s_openapi::api::core::v1::{Pod, PodExtendedResourceClaimStatus};
use k8s_openapi::api::resource::v1::{DeviceRequestAllocationResult, ResourceClaim};
use serde_json::json;
use std::sync::Arc;

/// Attempts of a write that meets conflicts.
const ATTEMPTS: u32 = 10;

/// A claim as [`reserve`] has left it.
pub struct Written {
    pub(crate) claim: Arc<ResourceClaim>,
    pub(crate) is_new: bool,
}

/// Allocates the claims of a plan and reserves them for its Pod.
pub async fn reserve(client: &Client, plan: &Plan, pod: &Pod) -> Result<Vec<Written>, Error> {
    let (mut all, mut extended) = (Vec::new(), None);
    for planned in &plan.claims {
        let _turn = planned.turn.lock().await;
        let mut claim = planned.claim.clone();
        if claim.metadata.name.is_none() {
            let mut new = ResourceClaim { status: None, ..ResourceClaim::clone(&claim) };
            new.metadata.finalizers = Some(vec![claims::FINALIZER.into()]);
            claim = Arc::new(client.create(&new).await?);
            let (resource_claim_name, request_mappings) =
                (name(&*claim).into(), plan.mappings.clone());
            extended =
                Some(PodExtendedResourceClaimStatus { resource_claim_name, request_mappings });
        }
        let claim = Arc::new(without_conflict(|| reserve_one(client, &claim, planned, pod)).await?);
        all.push(Written { claim, is_new: planned.is_new });
    }
    if extended.as_ref() != claims::extended(pod) {
        set_extended(client, pod, extended).await?;
    }
    Ok(all)
}

async fn without_conflict<T, F: Future<Output = Result<T, Error>>>(
    write: impl Fn() -> F,
) -> Result<T, Error> {
    let mut retries = 1..ATTEMPTS;
    loop {
        match write().await {
            Err(Error::Request(error)) if error.is_conflict() && retries.next().is_some() => {}
            result => return result,
        }
    }
}

async fn set_extended(
    client: &Client,
    pod: &Pod,
    status: Option<PodExtendedResourceClaimStatus>,
) -> Result<(), Error> {
    let patch =
        json!({"metadata": {"uid": uid(pod)}, "status": {"extendedResourceClaimStatus": status}});
    client.patch_status::<Pod>(namespace(pod), name(pod), Patch::Merge(patch)).await?;
    Ok(())
}

async fn latest(client: &Client, claim: &ResourceClaim) -> Result<Option<ResourceClaim>, Error> {
    let found = client.find::<ResourceClaim>(namespace(claim), name(claim)).await?;
    Ok(found.filter(|found| uid(found) == uid(claim)))
}

fn has_same_devices(one: &ResourceClaim, other: &ResourceClaim) -> bool {
    fn id(one: &DeviceRequestAllocationResult) -> impl PartialEq {
        (&one.driver, &one.pool, &one.device, &one.share_id)
    }
    let nodes = |claim| claims::allocation(claim).map(|one| &one.node_selector);
    nodes(one) == nodes(other)
        && claims::devices(one).iter().map(id).eq(claims::devices(other).iter().map(id))
}

async fn reserve_one(
    client: &Client,
    known: &ResourceClaim,
    planned: &Planned,
    pod: &Pod,
) -> Result<ResourceClaim, Error> {
    let outdated =
        |what: &str| Error::Outdated(format!("claim {} {what} in the meantime", name(known)));
    let found =
        latest(client, known).await?.filter(|claim| claim.metadata.deletion_timestamp.is_none());
    let mut claim = found.ok_or_else(|| outdated("got deleted"))?;
    if claims::allocation(&claim).is_none() && planned.is_new {
        if !claims::has_finalizer(&claim) {
            claim.metadata.finalizers.get_or_insert_default().push(claims::FINALIZER.into());
            claim = client.update(&claim).await?;
        }
        claim.status.get_or_insert_default().allocation =
            claims::allocation(&planned.claim).cloned();
    } else if !has_same_devices(&claim, &planned.claim) {
        return Err(outdated("got another allocation"));
    }
    claims::reserve(&mut claim, pod);
    Ok(client.update_status(&claim).await?)
}

impl Written {
    /// Whether the Pod can be bound: the inventory has seen the write, and the devices meet their binding conditions.
    pub fn is_ready(&self, inventory: &Inventory, pod: &Pod) -> Result<bool, Error> {
        let written = &*self.claim;
        let failed = |what: &str| Err(Error::Outdated(format!("claim {}: {what}", name(written))));
        let claim = match inventory.claim(namespace(written), name(written)) {
            Some(claim) if revision(claim) >= revision(written) => claim,
            None if inventory.claims_revision > revision(written) => return failed("got deleted"),
            _ => return Ok(false),
        };
        if !claims::is_reserved_for(claim, pod) {
            return failed("no longer reserved for the pod");
        }
        if let Some(device) = inventory.overcommitted(claim).filter(|_| self.is_new) {
            return failed(&format!("device {device} got allocated to another claim"));
        }
        let mut is_ready = true;
        for device in claims::devices(claim) {
            let statuses =
                claim.status.iter().flat_map(|status| status.devices.iter().flatten()).filter(
                    |one| {
                        (&one.driver, &one.pool, &one.device)
                            == (&device.driver, &device.pool, &device.device)
                            && (one.share_id.is_none() || one.share_id == device.share_id)
                    },
                );
            let conditions = statuses.flat_map(|one| one.conditions.iter().flatten());
            let met: Vec<&String> =
                conditions.filter(|one| one.status == "True").map(|one| &one.type_).collect();
            if let Some(condition) =
                device.binding_failure_conditions.iter().flatten().find(|one| met.contains(one))
            {
                return failed(&format!(
                    "binding of device {} failed with {condition}",
                    device.device
                ));
            }
            is_ready &= device.binding_conditions.iter().flatten().all(|one| met.contains(&one));
        }
        Ok(is_ready)
    }
}

/// The stored claims that [`reserve`] may have changed.
pub fn touched(inventory: &Inventory, plan: &Plan, pod: &Pod) -> Vec<Arc<ResourceClaim>> {
    let named = plan
        .claims
        .iter()
        .map(|one| one.claim.clone())
        .filter(|claim| claim.metadata.name.is_some());
    named.chain(inventory.leftovers(pod)).collect()
}

/// Takes a claim from a Pod that is not bound, and frees its devices unless it has other consumers.
pub async fn release(client: &Client, claim: &ResourceClaim, pod: &Pod) -> Result<(), Error> {
    without_conflict(|| release_once(client, claim, pod)).await
}

async fn release_once(client: &Client, known: &ResourceClaim, pod: &Pod) -> Result<(), Error> {
    let Some(before) = latest(client, known).await? else { return Ok(()) };
    // A binding may have succeeded although its response was lost.
    let stored =
        client.find::<Pod>(namespace(pod), name(pod)).await?.filter(|found| uid(found) == uid(pod));
    if stored.as_ref().and_then(|pod| pod.spec.as_ref()?.node_name.as_ref()).is_some() {
        return Ok(());
    }
    let mut claim = before.clone();
    if let Some(status) = &mut claim.status {
        status.reserved_for.iter_mut().for_each(|all| all.retain(|one| one.uid != uid(pod)));
        status.reserved_for.take_if(|all| all.is_empty());
        status
            .allocation
            .take_if(|_| status.reserved_for.is_none() && claims::has_finalizer(&before));
    }
    if claim != before {
        client.update_status(&claim).await?;
    }
    if extended_key(&claim).is_some_and(|(owner, _)| owner == uid(pod)) {
        if stored
            .as_ref()
            .and_then(claims::extended)
            .is_some_and(|one| one.resource_claim_name == name(&claim))
        {
            set_extended(client, pod, None).await?;
        }
        client
            .delete::<ResourceClaim>(namespace(pod), name(&claim), &DeleteOptions::uid(uid(&claim)))
            .await?;
    }
    Ok(())
}
