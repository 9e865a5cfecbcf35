//! Keeps a PodGroup from being deleted while it has Pods that have not finished.

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::{Context, Error},
    pods,
    watch::Watch,
};
use k8s_openapi::api::{core::v1::Pod, scheduling::v1beta1::PodGroup};
use std::sync::Arc;

const FINALIZER: &str = "scheduling.k8s.io/podgroup-protection";
/// Index of unfinished Pods by their group.
const BY_GROUP: &str = "pod-group";

pub(crate) const DEF: Controller = Controller {
    name: "podgroup-protection-controller",
    component: "podgroup-protection-controller",
    account: Some("podgroup-protection-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch
        .reads::<Pod>()
        .index(BY_GROUP, |pod| Vec::from_iter(used_group(pod).map(|key| key.to_string())));
    watch.primary::<PodGroup>();
    watch.changes::<Pod>(|_, old, new| {
        let (old, new) = (old.and_then(used_group), new.and_then(used_group));
        if old == new { Vec::new() } else { Vec::from_iter(old) }
    });
}

fn used_group(pod: &Pod) -> Option<Key> {
    let name = pod.spec.as_ref()?.scheduling_group.as_ref()?.pod_group_name.as_ref()?;
    (!pods::is_finished(pod)).then(|| Key::new(pods::namespace(pod), name))
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    if let Some(group) = ctx.cache::<PodGroup>().get(&key.namespace, &key.name)
        && group.metadata.deletion_timestamp.is_some()
        && group.metadata.finalizers.iter().flatten().any(|one| one == FINALIZER)
        && ctx.cache::<Pod>().by_index(BY_GROUP, &key.to_string()).is_empty()
    {
        let mut group = (*group).clone();
        group.metadata.finalizers.get_or_insert_default().retain(|one| one != FINALIZER);
        let sent = ctx.client.update(&group).await;
        if let Some(written) = sent.ignore_not_found("remove the finalizer of a PodGroup")? {
            ctx.wrote(&key, &written);
        }
    }
    Ok(Action::AwaitChange)
}
