//! Nodes: Pod CIDRs, health, taints, and eviction of Pods from unhealthy nodes.

pub(crate) mod ipam;
pub(crate) mod lifecycle;
pub(crate) mod self_fencing;
pub(crate) mod taint_eviction;
pub(crate) mod taints;
pub(crate) mod ttl;

use crate::ctx::Ctx;
use k8s_openapi::api::core::v1::Node;
use std::time::Duration;

pub fn name(node: &Node) -> &str {
    node.metadata.name.as_deref().unwrap_or_default()
}

/// Status of the Ready condition; empty without one.
pub fn ready(node: &Node) -> &str {
    let status = node.status.as_ref();
    let mut all = status.into_iter().flat_map(|status| status.conditions.iter().flatten());
    all.find(|one| one.type_ == "Ready").map_or("", |one| one.status.as_str())
}

/// Waits until the cache contains a written node, but at most one second: writes are conditional,
/// so a stale cache does no harm.
pub(crate) async fn await_cached(ctx: &Ctx, written: &Node) {
    let cache = ctx.cache::<Node>();
    cache.wrote(written);
    let wait = cache.until_settled("", name(written));
    if tokio::time::timeout(Duration::from_secs(1), wait).await.is_err() {
        tracing::debug!(node = name(written), "node cache is behind");
    }
}
