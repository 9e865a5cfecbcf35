//! The ResourceClaims of a Pod in its sandbox, containers and status. `devices::claims` calls the drivers.

use super::spec;
use crate::ctx::Ctx;
use client::resource_claim::{self as claims, Source};
use devices::claims::{Claim, Claims, Granted, Reference};
use k8s_openapi::api::core::v1::{Pod, PodStatus, ResourceHealth, ResourceStatus};
use k8s_openapi::api::resource::v1::ResourceClaim;
use runtime::ContainerConfig;
use std::collections::BTreeMap;

fn has_claims(pod: &Pod) -> bool {
    !claims::entries(pod).is_empty() || claims::extended(pod).is_some()
}

/// References of containers by the name of the claim. Claims without any are prepared too.
fn references(pod: &Pod) -> Result<BTreeMap<&str, Vec<Reference>>, String> {
    let mut all = BTreeMap::<&str, Vec<Reference>>::new();
    for entry in claims::entries(pod) {
        let references = match claims::source(pod, entry) {
            Source::Claim(name) => all.entry(name).or_default(),
            Source::Template(_) => {
                return Err(format!("ResourceClaim for {} not created yet", entry.name));
            }
            Source::Unneeded => continue,
        };
        for (_, container) in spec::containers(pod) {
            let used = container.resources.iter().flat_map(|all| all.claims.iter().flatten());
            references.extend(used.filter(|one| one.name == entry.name).map(|one| Reference {
                container: container.name.clone(),
                name: one.name.clone(),
                request: one.request.clone().filter(|request| !request.is_empty()),
            }));
        }
    }
    if let Some(extended) = claims::extended(pod) {
        let references = extended.request_mappings.iter().map(|one| Reference {
            container: one.container_name.clone(),
            name: extended.resource_claim_name.clone(),
            request: Some(one.request_name.clone()),
        });
        all.entry(&extended.resource_claim_name).or_default().extend(references);
    }
    Ok(all)
}

async fn read(ctx: &Ctx, pod: &Pod, name: &str) -> Result<Option<ResourceClaim>, String> {
    let found = ctx.client.find(&spec::id(pod).namespace, name).await;
    found.map_err(|error| format!("fetch ResourceClaim {name}: {}", stdx::chain(&error)))
}

/// Prepares the claims of a Pod, if all of them are reserved for it.
pub(super) async fn prepare(ctx: &Ctx, pod: &Pod) -> Result<(), String> {
    // A simulated node has no drivers.
    if !has_claims(pod) || !ctx.config.create_files {
        return Ok(());
    }
    let (id, mut checked) = (spec::id(pod), Vec::new());
    for (name, references) in references(pod)? {
        let found =
            read(ctx, pod, name).await?.ok_or_else(|| format!("ResourceClaim {name} not found"))?;
        for entry in claims::entries(pod)
            .iter()
            .filter(|one| claims::source(pod, one) == Source::Claim(name))
        {
            claims::check_owner(&found, pod, entry)?;
        }
        let uid = found.metadata.uid.clone().unwrap_or_default();
        if !claims::is_reserved_for(&found, pod) {
            return Err(format!(
                "pod {} ({}) is not allowed to use ResourceClaim {name} ({uid})",
                id.name, id.uid
            ));
        }
        let drivers = claims::devices(&found).iter().map(|one| one.driver.clone()).collect();
        let consumers: Vec<String> =
            claims::consumers(&found).iter().map(|one| one.uid.clone()).collect();
        checked.push((
            Claim { namespace: id.namespace.clone(), name: name.into(), uid, drivers },
            references,
            consumers,
        ));
    }
    for (claim, references, consumers) in checked {
        ctx.devices.manager.claims.prepare(&id.uid, claim, references, &consumers).await?;
    }
    Ok(())
}

/// Adds its devices to a container that is about to start.
pub(super) async fn add_to(
    ctx: &Ctx,
    pod: &Pod,
    config: &mut ContainerConfig,
) -> Result<(), String> {
    if !has_claims(pod) {
        return Ok(());
    }
    let (prepared, uid) = (&ctx.devices.manager.claims, spec::id(pod).uid);
    // The checkpoint was lost, or an older agent has made the sandbox. A Pod from a time without allocations goes on as
    // it was.
    if !prepared.is_complete(&uid, references(pod).map_or(0, |all| all.len()))
        && is_allocated(ctx, pod).await?
    {
        prepare(ctx, pod).await?;
    }
    let granted = prepared.of_container(&uid, &config.name);
    for id in granted.into_iter().flat_map(|one| one.devices).flat_map(|device| device.cdi_ids) {
        if !config.cdi_devices.contains(&id) {
            config.cdi_devices.push(id);
        }
    }
    Ok(())
}

async fn is_allocated(ctx: &Ctx, pod: &Pod) -> Result<bool, String> {
    for name in references(pod)?.into_keys() {
        if read(ctx, pod, name).await?.is_none_or(|claim| !claims::is_reserved_for(&claim, pod)) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Adds the health of devices, and holds back a final phase until they are unprepared: it frees them for other Pods.
pub(super) fn with_claims(prepared: &Claims, pod: &Pod, mut status: PodStatus) -> PodStatus {
    let uid = pod.metadata.uid.as_deref().unwrap_or_default();
    if !has_claims(pod) || !prepared.pods().contains(uid) {
        return status;
    }
    if matches!(status.phase.as_deref(), Some("Succeeded" | "Failed")) {
        status.phase = spec::phase(pod).map(str::to_owned);
    }
    for container in status.container_statuses.iter_mut().flatten() {
        for granted in prepared.of_container(uid, &container.name) {
            container
                .allocated_resources_status
                .get_or_insert_default()
                .push(health(prepared, granted));
        }
    }
    status
}

fn health(prepared: &Claims, Granted { reference, devices, .. }: Granted) -> ResourceStatus {
    let by_id = devices.into_iter().map(|one| {
        let id = one
            .cdi_ids
            .first()
            .cloned()
            .unwrap_or_else(|| format!("{}/{}/{}", one.driver, one.pool, one.name));
        (id, prepared.drivers.health(&one.driver, &one.pool, &one.name))
    });
    let resources =
        BTreeMap::from_iter(by_id).into_iter().map(|(resource_id, (health, message))| {
            ResourceHealth { resource_id, health: Some(health.into()), message }
        });
    let request = reference.request.map(|request| format!("/{request}")).unwrap_or_default();
    let resources = Some(Vec::from_iter(resources)).filter(|all| !all.is_empty());
    ResourceStatus { name: format!("claim:{}{request}", reference.name), resources }
}
