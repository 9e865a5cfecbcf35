//! Recalculates the usage of ResourceQuotas.
//!
//! Admission increments the usage when an object is created; this controller counts the existing
//! objects, so that deleted ones are subtracted. It runs when objects are created or deleted and
//! when the limits of a quota change, but not when admission has updated the usage: the cache may
//! not contain the admitted object yet.

mod cache_revisions;
mod devices;
mod usage;

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key, copy},
    error::Error,
    pods, served,
    watch::Watch,
};
use cache_revisions::CacheRevisions;
use client::Resource;
use k8s_openapi::{
    api::core::v1::{PersistentVolumeClaim, Pod, ResourceQuota, ResourceQuotaStatus, Service},
    api::resource::v1::{DeviceClass, ResourceClaim},
    apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition,
};
use std::{collections::HashMap, sync::Arc, time::Duration};
use usage::{Amounts, Content};

/// Interval at which quotas are recalculated in any case.
const RESYNC_INTERVAL: Duration = Duration::from_secs(300);
/// Interval at which a quota is recalculated while a custom resource is being listed, or a cache is behind.
const LISTING_POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) const DEF: Controller = Controller {
    name: "resourcequota-controller",
    component: "resourcequota-controller",
    account: Some("resourcequota-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.changes::<ResourceQuota>(|_, old, new| {
        let Some(new) = new else { return Vec::new() };
        let hard = |quota: &ResourceQuota| quota.spec.as_ref().and_then(|spec| spec.hard.clone());
        let shown = new.status.as_ref().and_then(|status| status.hard.clone());
        let changed = old.is_none_or(|old| hard(old) != hard(new)) || shown != hard(new);
        if changed { vec![Key::of(new)] } else { Vec::new() }
    });
    watch.changes::<Pod>(|ctx, old, new| {
        if let (Some(old), Some(new)) = (old, new)
            && pods::is_finished(old) == pods::is_finished(new)
            && old.spec == new.spec
        {
            return Vec::new();
        }
        let any = new.or(old);
        any.map(|pod| of_namespace(ctx, pods::namespace(pod))).unwrap_or_default()
    });
    watch.changes::<Service>(|ctx, old, new| {
        let same = old.map(|one| &one.spec) == new.map(|one| &one.spec);
        let namespace = new.or(old).and_then(|one| one.metadata.namespace.as_deref());
        if same { Vec::new() } else { of_namespace(ctx, namespace.unwrap_or_default()) }
    });
    watch.changes::<PersistentVolumeClaim>(|ctx, old, new| {
        let same = old.map(|one| &one.spec) == new.map(|one| &one.spec);
        let namespace = new.or(old).and_then(|one| one.metadata.namespace.as_deref());
        if same { Vec::new() } else { of_namespace(ctx, namespace.unwrap_or_default()) }
    });
    watch.changes::<ResourceClaim>(|ctx, old, new| {
        old.xor(new).map(|claim| of_namespace(ctx, &Key::of(claim).namespace)).unwrap_or_default()
    });
    watch.maps::<DeviceClass>(|ctx, _| {
        ctx.cache::<ResourceQuota>().list().iter().map(|quota| Key::of(&**quota)).collect()
    });
    for resource in counted() {
        watch.additions_and_deletions(&resource, of_namespace);
    }
    watch.custom_additions_and_deletions(of_namespace);
    watch.maps::<CustomResourceDefinition>(of_definition);
}

/// Built-in resources whose objects can be counted.
fn counted() -> impl Iterator<Item = Resource> {
    let registry = api::facts::registry();
    served::built_in().into_iter().filter(|one| {
        let facts = registry.resource(&one.group, &one.version, &one.plural);
        one.namespaced && facts.is_some_and(|facts| facts.allows("create"))
    })
}

/// Name of a resource in quotas, after `count/`.
fn count_name(resource: &Resource) -> String {
    match &*resource.group {
        "" => resource.plural.to_string(),
        group => format!("{}.{group}", resource.plural),
    }
}

/// Quotas that count the objects of a custom resource.
fn of_definition(ctx: &Ctx, definition: &CustomResourceDefinition) -> Vec<Key> {
    let name = format!("count/{}", definition.metadata.name.as_deref().unwrap_or_default());
    let counts = |quota: &&Arc<ResourceQuota>| {
        let hard = quota.spec.as_ref().and_then(|spec| spec.hard.as_ref());
        hard.is_some_and(|hard| hard.contains_key(&name))
    };
    let all = ctx.cache::<ResourceQuota>().list();
    all.iter().filter(counts).map(|quota| Key::of(&**quota)).collect()
}

fn of_namespace(ctx: &Ctx, namespace: &str) -> Vec<Key> {
    let all = ctx.cache::<ResourceQuota>().list_ns(namespace);
    all.iter().map(|quota| Key::of(&**quota)).collect()
}

/// Resources whose objects a quota counts, by their names in it.
fn counted_by(ctx: &Ctx, wanted: &Amounts) -> HashMap<String, Resource> {
    let mut resources = HashMap::new();
    for resource in counted() {
        let name = count_name(&resource);
        let full = format!("count/{name}");
        if wanted.contains_key(&full) || wanted.contains_key(&name) {
            resources.insert(full, resource.clone());
            resources.insert(name, resource);
        }
    }
    let definitions = ctx.cache::<CustomResourceDefinition>();
    for name in wanted.keys().filter(|name| !resources.contains_key(*name)).collect::<Vec<_>>() {
        // The name of a definition is that of its resource in quotas.
        let definition = name.strip_prefix("count/").and_then(|name| definitions.get("", name));
        let resource = definition.and_then(|definition| served::custom(&definition));
        if let Some(resource) = resource.filter(|resource| resource.namespaced) {
            resources.insert(name.clone(), resource);
        }
    }
    resources
}

/// Number of objects in a namespace; `None` for a custom resource that is still being listed.
fn count(ctx: &Ctx, resource: &Resource, namespace: &str) -> Option<i64> {
    let informer = ctx.informers.metadata(resource);
    let number = || i64::try_from(informer.list_ns(namespace).len()).unwrap_or(i64::MAX);
    informer.has_synced().then(number)
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(quota) = ctx.cache::<ResourceQuota>().get(&key.namespace, &key.name) else {
        return Ok(Action::AwaitChange);
    };
    let Some(spec) = &quota.spec else { return Ok(Action::AwaitChange) };
    let hard = spec.hard.clone().unwrap_or_default();
    let resources = counted_by(&ctx, &hard);
    let caches = CacheRevisions::read(&ctx, &hard, &resources);
    let number = |(name, resource)| (name, count(&ctx, &resource, &key.namespace));
    let counts: HashMap<String, Option<i64>> = resources.into_iter().map(number).collect();
    let unknown: Vec<&String> =
        counts.iter().filter(|(_, number)| number.is_none()).map(|(name, _)| name).collect();
    let content = Content {
        pods: ctx.cache::<Pod>().list_ns(&key.namespace),
        services: ctx.cache::<Service>().list_ns(&key.namespace),
        claims: ctx.cache::<PersistentVolumeClaim>().list_ns(&key.namespace),
        counts: counts
            .iter()
            .filter_map(|(name, number)| Some((name.clone(), (*number)?)))
            .collect(),
    };
    let mut used = usage::used(spec, &content, ctx.now());
    devices::add(&ctx, &key.namespace, spec, &mut used);
    let old = quota.status.clone().unwrap_or_default();
    let old_used = old.used.unwrap_or_default();
    // The last known usage stays until the objects are counted.
    let kept = unknown.iter().filter_map(|name| old_used.get_key_value(*name));
    used.extend(kept.map(|(name, amount)| (name.clone(), amount.clone())));
    if caches.are_behind(&ctx, &quota, &used).await? {
        return Ok(Action::RequeueAfter(LISTING_POLL_INTERVAL));
    }
    let same = old.hard.as_ref() == Some(&hard) && usage::equal(&old_used, &used);
    if !same {
        let mut quota = copy(&quota);
        quota.status = Some(ResourceQuotaStatus { hard: Some(hard), used: Some(used) });
        ctx.update_status(&key, &quota).await?;
    }
    let wait = if unknown.is_empty() { RESYNC_INTERVAL } else { LISTING_POLL_INTERVAL };
    Ok(Action::RequeueAfter(wait))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{config::Config, testing::Api};
    use futures::future::join_all;
    use serde_json::json;
    use stdx::Shutdown;

    #[tokio::test(start_paused = true)]
    async fn custom_resources_are_counted_once_they_are_listed() {
        let api = Api::default();
        api.put(
            "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/foos.example.com",
            json!({"metadata": {"name": "foos.example.com", "uid": "crd"}, "spec": {
                "group": "example.com", "scope": "Namespaced",
                "names": {"plural": "foos", "kind": "Foo"},
                "versions": [{"name": "v1", "served": true, "storage": true}]},
                "status": {"conditions": [{"type": "Established", "status": "True"}]}}),
        );
        for name in ["a", "b"] {
            let meta = json!({"name": name, "namespace": "ns", "uid": name});
            let path = format!("/apis/example.com/v1/namespaces/ns/foos/{name}");
            api.put(&path, json!({"metadata": meta}));
        }
        let count = "count/foos.example.com";
        let path = "/api/v1/namespaces/ns/resourcequotas/q";
        api.put(
            path,
            json!({"metadata": {"name": "q", "namespace": "ns", "uid": "q"},
                "spec": {"hard": {count: "5"}},
                "status": {"hard": {count: "5"}, "used": {count: "4"}}}),
        );
        let shutdown = Shutdown::new();
        let ctx = api.ctx(&DEF, Config::default(), &shutdown);
        let mut informers = Watch::informers_only(&ctx.informers);
        watch(&mut informers);
        join_all(informers.synced).await;
        let key = Key::new("ns", "q");
        let next = reconcile(ctx.clone(), key.clone()).await.expect("reconciled");
        assert_eq!(next, Action::RequeueAfter(LISTING_POLL_INTERVAL));
        let used = || api.get(path).expect("the quota")["status"]["used"][count].take();
        assert_eq!(used(), "4", "the usage stays until the objects are listed");
        let definition = ctx.cache::<CustomResourceDefinition>().get("", "foos.example.com");
        let resource = served::custom(&definition.expect("the definition")).expect("a resource");
        ctx.informers.metadata(&resource).synced().await;
        let next = reconcile(ctx, key).await.expect("reconciled");
        assert_eq!((next, used()), (Action::RequeueAfter(RESYNC_INTERVAL), json!("2")));
    }

    #[tokio::test(start_paused = true)]
    async fn usage_is_not_lowered_for_an_object_that_the_cache_still_lacks() {
        for (name, plural) in [
            ("pods", "pods"),
            ("requests.cpu", "pods"),
            ("count/secrets", "secrets"),
            ("services.nodeports", "services"),
            ("requests.storage", "persistentvolumeclaims"),
        ] {
            let (api, shutdown) = (Api::default(), Shutdown::new());
            let ctx = api.ctx(&DEF, Config::default(), &shutdown);
            let path = "/api/v1/namespaces/ns/resourcequotas/q";
            let meta = json!({"name": "q", "namespace": "ns", "resourceVersion": "5"});
            let quota = json!({"metadata": meta, "spec": {"hard": {name: "1"}},
                "status": {"hard": {name: "1"}, "used": {name: "1"}}});
            ctx.client.request(http::Method::PUT, path, Some(&quota)).await.expect("stored");
            let mut informers = Watch::informers_only(&ctx.informers);
            watch(&mut informers);
            join_all(informers.synced).await;
            for (items, expected) in [(json!([{"metadata": meta}]), "1"), (json!([]), "0")] {
                api.put(&format!("/api/v1/namespaces/ns/{plural}"), json!({"items": items}));
                reconcile(ctx.clone(), Key::new("ns", "q")).await.expect("reconciled");
                assert_eq!(
                    api.get(path).expect("the quota")["status"]["used"][name],
                    expected,
                    "{name}"
                );
            }
        }
    }
}
