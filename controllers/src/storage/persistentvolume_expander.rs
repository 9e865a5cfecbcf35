//! Records an event for claims whose request was raised above their capacity: the provisioner of
//! their class has to expand the volume. Volumes without a provisioner can't be expanded.

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::Error,
    watch::Watch,
};
use api::quantity::Quantity;
use k8s_openapi::{
    api::core::v1::PersistentVolumeClaim, apimachinery::pkg::api::resource::Quantity as Text,
};
use std::{collections::BTreeMap, sync::Arc};

pub(crate) const DEF: Controller = Controller {
    name: "persistentvolume-expander-controller",
    component: "volume_expand",
    account: Some("expand-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.changes::<PersistentVolumeClaim>(|_, old, new| {
        let (Some(old), Some(new)) = (old, new) else { return Vec::new() };
        if requested(new) > requested(old) { vec![Key::of(new)] } else { Vec::new() }
    });
}

fn storage(list: Option<&BTreeMap<String, Text>>) -> Option<Quantity> {
    list?.get("storage")?.0.parse().ok()
}

fn requested(claim: &PersistentVolumeClaim) -> Option<Quantity> {
    let resources = claim.spec.as_ref()?.resources.as_ref()?;
    storage(resources.requests.as_ref())
}

/// Whether a bound claim requests more than its volume's capacity.
fn needs_expansion(claim: &PersistentVolumeClaim) -> bool {
    let Some(status) = &claim.status else { return false };
    let has = storage(status.capacity.as_ref());
    status.phase.as_deref() == Some("Bound") && has.is_some() && requested(claim) > has
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let claim = ctx.cache::<PersistentVolumeClaim>().get(&key.namespace, &key.name);
    if let Some(claim) = claim.filter(|claim| needs_expansion(claim)) {
        let note = "waiting for an external controller to expand this PVC";
        ctx.normal(&*claim, "ExternalExpanding", note);
    }
    Ok(Action::AwaitChange)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::object;
    use serde_json::json;

    #[test]
    fn bound_claims_that_request_more_need_expansion() {
        let claim = |wanted: &str, phase: &str| -> PersistentVolumeClaim {
            object(json!({"spec": {"resources": {"requests": {"storage": wanted}}},
                "status": {"phase": phase, "capacity": {"storage": "1Gi"}}}))
        };
        assert!(needs_expansion(&claim("2Gi", "Bound")));
        assert!(!needs_expansion(&claim("1Gi", "Bound")));
        assert!(!needs_expansion(&claim("2Gi", "Pending")));
    }
}
