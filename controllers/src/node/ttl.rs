//! Annotation of nodes with the time for which agents may cache Secrets and ConfigMaps: longer in
//! large clusters.

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::Error,
    watch::Watch,
};
use client::Patch;
use k8s_openapi::api::core::v1::Node;
use serde_json::json;
use std::sync::Arc;

const ANNOTATION: &str = "node.alpha.kubernetes.io/ttl";
/// Maximum number of nodes, and seconds.
const STEPS: [(usize, u32); 4] = [(100, 0), (500, 15), (1000, 30), (2000, 60)];
/// Seconds for larger clusters.
const MAX_TTL: u32 = 300;

pub(crate) const DEF: Controller = Controller {
    name: "ttl-controller",
    component: "ttl-controller",
    account: Some("ttl-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.primary::<Node>();
}

fn ttl(nodes: usize) -> u32 {
    STEPS.iter().find(|(most, _)| nodes <= *most).map_or(MAX_TTL, |(_, seconds)| *seconds)
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let nodes = ctx.cache::<Node>();
    let Some(node) = nodes.get("", &key.name) else { return Ok(Action::AwaitChange) };
    let wanted = ttl(nodes.len()).to_string();
    let annotations = node.metadata.annotations.as_ref();
    if annotations.and_then(|all| all.get(ANNOTATION)) != Some(&wanted) {
        let body = json!({"metadata": {"annotations": {ANNOTATION: wanted}}});
        ctx.patch::<Node>(&key, &key, Patch::Merge(body)).await?;
    }
    Ok(Action::AwaitChange)
}

#[cfg(test)]
mod tests {
    use super::ttl;

    #[test]
    fn the_ttl_grows_with_the_number_of_nodes() {
        assert_eq!((ttl(1), ttl(101), ttl(5000)), (0, 15, 300));
    }
}
