//! Detects caches that lack an object for which admission has already charged a quota.
//!
//! The object and the quota's usage are written at one revision, but reach their caches by different watches. A count
//! in between would take the charge back, and admit one object too many.

use super::usage::Amounts;
use crate::{
    ctx::Ctx,
    error::{Context, Error},
};
use api::{device_quota, quantity::Quantity};
use client::{Kind, ListOptions, Partial, Resource};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, ResourceQuota, Service};
use k8s_openapi::api::resource::v1::ResourceClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use std::collections::{BTreeSet, HashMap};

/// A resource, and the revision up to which its cache is complete.
type Position = (Resource, u64);

/// Positions of the caches from which each name of a quota is calculated.
pub(super) struct CacheRevisions(Vec<(String, Position)>);

impl CacheRevisions {
    /// Must precede the reading of the caches' objects.
    pub(super) fn read(ctx: &Ctx, hard: &Amounts, counted: &HashMap<String, Resource>) -> Self {
        let mut all = Vec::new();
        for name in hard.keys() {
            let own = match (name.as_str(), counted.get(name)) {
                ("pods" | "count/pods", _) => position::<Pod>(ctx),
                (_, Some(one)) => (one.clone(), ctx.informers.metadata(one).revision()),
                ("services.loadbalancers" | "services.nodeports", _) => position::<Service>(ctx),
                _ if name == "requests.storage"
                    || name.contains(".storageclass.storage.k8s.io/") =>
                {
                    position::<PersistentVolumeClaim>(ctx)
                }
                _ => position::<Pod>(ctx),
            };
            all.push((name.clone(), own));
            if device_quota::measures(name) {
                all.push((name.clone(), position::<ResourceClaim>(ctx)));
            }
        }
        Self(all)
    }

    /// Whether `used` may be below the quota's status only because a cache is behind.
    pub(super) async fn are_behind(
        &self,
        ctx: &Ctx,
        quota: &ResourceQuota,
        used: &Amounts,
    ) -> Result<bool, Error> {
        let Some(old) = quota.status.as_ref().and_then(|status| status.used.as_ref()) else {
            return Ok(false);
        };
        let amount = |all: &Amounts, name: &str| all.get(name)?.0.parse::<Quantity>().ok();
        let lowered = self.0.iter().filter(|(name, _)| amount(used, name) < amount(old, name));
        let caches: BTreeSet<&Position> = lowered.map(|(_, position)| position).collect();
        let namespace = quota.metadata.namespace.as_deref().unwrap_or_default();
        for (resource, cached) in caches {
            // The usual case: the deletion that lowers the usage is newer than the quota.
            if *cached >= revision(&quota.metadata) {
                continue;
            }
            // The cache of a resource without changes is older too, so only a list can tell.
            let listed =
                ctx.client.list_of::<Partial>(resource, namespace, &ListOptions::default()).await;
            let listed = listed.context("list the objects under a quota")?;
            if listed.items.iter().any(|one| revision(&one.metadata) > *cached) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn position<K: Kind>(ctx: &Ctx) -> Position {
    (K::resource(), ctx.cache::<K>().revision())
}

fn revision(metadata: &ObjectMeta) -> u64 {
    metadata.resource_version.as_deref().and_then(|text| text.parse().ok()).unwrap_or_default()
}
