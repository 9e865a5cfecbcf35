//! Makes ResourceClaims from the templates that Pods name, and releases claims whose Pods are done.
//!
//! The names in keys are `pod/NAME` for a Pod, and the bare name for a claim.

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key, controller_of, copy},
    error::{Context, Error},
    owners, pods,
    watch::Watch,
};
use client::resource_claim::{self as claims, Source};
use client::{DeleteOptions, Patch};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::resource::v1::{
    ResourceClaim, ResourceClaimConsumerReference, ResourceClaimTemplate,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::json;
use std::sync::Arc;

const POD_KEY: &str = "pod/";
/// Annotation of a generated claim with its entry in the Pod's spec.
const ENTRY: &str = "resource.kubernetes.io/pod-claim-name";
/// Index of claims by the uids of their consumers and their owner.
const BY_POD: &str = "consumer-or-owner";
/// Index of Pods by `NAMESPACE/NAME` of their claims, and of the templates that they wait for.
const BY_SOURCE: &str = "resource-claim-source";
/// Maximum length of a `generateName` that the server doesn't cut.
const MAX_PREFIX: usize = 57;

pub(crate) const DEF: Controller = Controller {
    name: "resourceclaim-controller",
    component: "resource_claim",
    account: Some("resource-claim-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.reads::<ResourceClaim>().index(BY_POD, |claim| {
        let consumers = claims::consumers(claim).iter().map(|one| one.uid.clone());
        consumers.chain(owners::controller(&claim.metadata).map(|one| one.uid.clone())).collect()
    });
    watch.reads::<Pod>().index(BY_SOURCE, |pod| {
        let names =
            claims::entries(pod).iter().filter_map(|entry| match claims::source(pod, entry) {
                Source::Claim(name) | Source::Template(name) => Some(name),
                Source::Unneeded => None,
            });
        names.map(|name| Key::new(pods::namespace(pod), name).to_string()).collect()
    });
    watch.changes::<Pod>(|ctx, old, new| {
        let is_gone = |old: &&Pod| new.is_none_or(|new| new.metadata.uid != old.metadata.uid);
        let ended = old.filter(is_gone).into_iter().chain(new.filter(|pod| is_done(pod)));
        let released = ended.flat_map(|pod| claims_of(ctx, pod)).map(|claim| Key::of(&*claim));
        released.chain(new.filter(|pod| !claims::entries(pod).is_empty()).map(pod_key)).collect()
    });
    watch.maps::<ResourceClaim>(|ctx, claim| {
        [users(ctx, &Key::of(claim)), vec![Key::of(claim)]].concat()
    });
    watch.maps::<ResourceClaimTemplate>(|ctx, template| users(ctx, &Key::of(template)));
}

fn pod_key(pod: &Pod) -> Key {
    Key::new(pods::namespace(pod), &format!("{POD_KEY}{}", pods::name(pod)))
}

fn users(ctx: &Ctx, source: &Key) -> Vec<Key> {
    ctx.cache::<Pod>()
        .by_index(BY_SOURCE, &source.to_string())
        .iter()
        .map(|pod| pod_key(pod))
        .collect()
}

fn claims_of(ctx: &Ctx, pod: &Pod) -> Vec<Arc<ResourceClaim>> {
    let mut all = ctx
        .cache::<ResourceClaim>()
        .by_index(BY_POD, pod.metadata.uid.as_deref().unwrap_or_default());
    all.retain(|claim| claim.metadata.namespace == pod.metadata.namespace);
    all
}

/// Whether no container of a Pod will run any more.
fn is_done(pod: &Pod) -> bool {
    pods::is_finished(pod) || (pods::is_terminating(pod) && pods::node(pod).is_empty())
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    if let Some(name) = key.name.strip_prefix(POD_KEY) {
        if let Some(pod) =
            ctx.cache::<Pod>().get(&key.namespace, name).filter(|pod| pods::is_active(pod))
        {
            provide(&ctx, &key, &pod).await?;
        }
    } else if let Some(claim) = ctx.cache::<ResourceClaim>().get(&key.namespace, &key.name) {
        release(&ctx, &key, copy(&claim)).await?;
    }
    Ok(Action::AwaitChange)
}

async fn provide(ctx: &Ctx, key: &Key, pod: &Pod) -> Result<(), Error> {
    let mut statuses = Vec::new();
    for entry in claims::entries(pod) {
        match claims::source(pod, entry) {
            Source::Template(template) => {
                let name =
                    generate(ctx, key, pod, &entry.name, template).await.inspect_err(|error| {
                        let note =
                            format!("PodResourceClaim {}: {}", entry.name, stdx::chain(error));
                        ctx.warning(pod, "FailedResourceClaimCreation", &note);
                    })?;
                statuses.push(json!({"name": entry.name, "resourceClaimName": name}));
            }
            // A Pod that was bound without the scheduler can join a claim that is allocated.
            Source::Claim(name) if !pods::node(pod).is_empty() => {
                let Some(claim) = ctx.cache::<ResourceClaim>().get(&key.namespace, name) else {
                    continue;
                };
                claims::check_owner(&claim, pod, entry).map_err(Error::State)?;
                if claims::allocation(&claim).is_some()
                    && claim.metadata.deletion_timestamp.is_none()
                    && !claims::is_reserved_for(&claim, pod)
                    && claims::consumers(&claim).len() < claims::MAX_CONSUMERS
                {
                    let mut claim = copy(&claim);
                    claims::reserve(&mut claim, pod);
                    ctx.update_status(key, &claim).await?;
                }
            }
            Source::Claim(_) | Source::Unneeded => {}
        }
    }
    if !statuses.is_empty() {
        let patch = json!({"metadata": {"uid": pod.metadata.uid}, "status": {"resourceClaimStatuses": statuses}});
        let sent = ctx.client.patch_status::<Pod>(
            &key.namespace,
            pods::name(pod),
            Patch::Strategic(patch),
        );
        ctx.wrote(key, &sent.await.context("record the claims of a pod")?);
    }
    Ok(())
}

/// Returns the name of the claim for an entry, which an interrupted attempt may have made already.
async fn generate(
    ctx: &Ctx,
    key: &Key,
    pod: &Pod,
    entry: &str,
    template: &str,
) -> Result<Option<String>, Error> {
    let existing = claims_of(ctx, pod).into_iter().find(|claim| {
        let made_for = claim.metadata.annotations.as_ref().and_then(|all| all.get(ENTRY));
        claims::is_owned_by(claim, pod) && made_for.is_some_and(|name| name == entry)
    });
    if let Some(claim) = existing {
        return Ok(claim.metadata.name.clone());
    }
    let missing = || Error::State(format!("resource claim template {template:?} not found"));
    let found =
        ctx.cache::<ResourceClaimTemplate>().get(&key.namespace, template).ok_or_else(missing)?;
    let template = found.spec.clone().unwrap_or_default();
    let ObjectMeta { labels, mut annotations, .. } = template.metadata.unwrap_or_default();
    annotations.get_or_insert_default().insert(ENTRY.into(), entry.into());
    let metadata = ObjectMeta {
        generate_name: Some(name_prefix(pods::name(pod), entry)),
        namespace: pod.metadata.namespace.clone(),
        owner_references: Some(vec![controller_of(pod)]),
        labels,
        annotations,
        ..ObjectMeta::default()
    };
    let claim = ResourceClaim { metadata, spec: template.spec, status: None };
    Ok(ctx.create(key, &claim).await.context("create ResourceClaim")?.metadata.name)
}

/// Long names are shortened in proportion, so that a part of both stays.
fn name_prefix(pod: &str, entry: &str) -> String {
    let whole = format!("{pod}-{entry}-");
    if whole.len() <= MAX_PREFIX {
        return whole;
    }
    let cut =
        |name: &str| name.chars().take(name.len() * MAX_PREFIX / whole.len()).collect::<String>();
    format!("{}-{}", cut(pod).trim_end_matches('.'), cut(entry))
}

/// Every write has the claim's version as its precondition, so that a consumer that was just added is never overlooked.
async fn release(ctx: &Ctx, key: &Key, mut claim: ResourceClaim) -> Result<(), Error> {
    let mut staying = Vec::new();
    for consumer in claims::consumers(&claim) {
        if is_in_use(ctx, &key.namespace, consumer).await? {
            staying.push(consumer.clone());
        }
    }
    let (is_unused, has_lost) =
        (staying.is_empty(), staying.len() < claims::consumers(&claim).len());
    let is_deleted = claim.metadata.deletion_timestamp.is_some();
    // Without the finalizer, the allocation is not the scheduler's.
    let deallocates = is_unused && claims::has_finalizer(&claim) && (has_lost || is_deleted);
    if has_lost || (deallocates && claims::allocation(&claim).is_some()) {
        let status = claim.status.get_or_insert_default();
        status.reserved_for = (!is_unused).then_some(staying);
        status.allocation.take_if(|_| deallocates);
        claim = ctx.update_status(key, &claim).await?;
    }
    if deallocates {
        claim.metadata.finalizers.get_or_insert_default().retain(|one| one != claims::FINALIZER);
        claim = ctx.update(key, &claim).await?;
    }
    let owner = owners::controller(&claim.metadata)
        .and_then(|one| ctx.cache::<Pod>().get(&key.namespace, &one.name));
    if is_unused
        && !is_deleted
        && owner.is_some_and(|pod| claims::is_owned_by(&claim, &pod) && is_done(&pod))
    {
        let options = DeleteOptions {
            resource_version: claim.metadata.resource_version.clone(),
            ..DeleteOptions::default()
        };
        ctx.delete_with(key, &claim, options)
            .await
            .context("delete the claim of a finished pod")?;
    }
    Ok(())
}

async fn is_in_use(
    ctx: &Ctx,
    namespace: &str,
    consumer: &ResourceClaimConsumerReference,
) -> Result<bool, Error> {
    if consumer.resource != "pods" || !consumer.api_group.as_deref().unwrap_or_default().is_empty()
    {
        return Ok(true);
    }
    let is_it = |pod: &Pod| pod.metadata.uid.as_ref() == Some(&consumer.uid);
    if let Some(pod) = ctx.cache::<Pod>().get(namespace, &consumer.name).filter(|pod| is_it(pod)) {
        return Ok(!is_done(&pod));
    }
    // The cache may not have the Pod yet.
    let latest =
        ctx.client.find::<Pod>(namespace, &consumer.name).await.context("read a claim's pod")?;
    Ok(latest.is_some_and(|pod| is_it(&pod) && !is_done(&pod)))
}
