//! Creates the ServiceAccount `default` in every namespace.

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::{Context, Error},
    watch::Watch,
};
use k8s_openapi::{
    api::core::v1::{Namespace, ServiceAccount},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use std::sync::Arc;

const DEFAULT: &str = "default";

/// Its keys are names of namespaces.
pub(crate) const DEF: Controller = Controller {
    name: "serviceaccount-controller",
    component: "serviceaccount-controller",
    account: Some("service-account-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.primary::<Namespace>();
    watch.changes::<ServiceAccount>(|_, old, new| match (old, new) {
        (Some(deleted), None) => {
            let meta = &deleted.metadata;
            let namespace = meta.namespace.as_deref().unwrap_or_default();
            vec![Key::new("", namespace)]
        }
        _ => Vec::new(),
    });
}

/// Whether objects can be created in a namespace.
pub(crate) fn is_active(namespace: &Namespace) -> bool {
    let phase = namespace.status.as_ref().and_then(|status| status.phase.as_deref());
    namespace.metadata.deletion_timestamp.is_none() && phase != Some("Terminating")
}

fn plan(namespace: &Namespace, exists: bool) -> Option<ServiceAccount> {
    (is_active(namespace) && !exists).then(|| ServiceAccount {
        metadata: ObjectMeta {
            name: Some(DEFAULT.into()),
            namespace: namespace.metadata.name.clone(),
            ..ObjectMeta::default()
        },
        ..ServiceAccount::default()
    })
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(namespace) = ctx.cache::<Namespace>().get("", &key.name) else {
        return Ok(Action::AwaitChange);
    };
    let exists = ctx.cache::<ServiceAccount>().get(&key.name, DEFAULT).is_some();
    if let Some(account) = plan(&namespace, exists) {
        match ctx.create(&key, &account).await {
            Err(error) if error.is_already_exists() || error.is_not_found() => {}
            Err(error) if error.is_namespace_terminating() => {}
            made => {
                made.context("create the default service account")?;
            }
        }
    }
    Ok(Action::AwaitChange)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::object;
    use serde_json::json;

    #[test]
    fn only_active_namespaces_get_an_account() {
        let active = object(json!({"metadata": {"name": "n"}}));
        assert!(plan(&active, false).is_some());
        assert!(plan(&active, true).is_none());
        let terminating =
            object(json!({"metadata": {"name": "n"}, "status": {"phase": "Terminating"}}));
        assert!(plan(&terminating, false).is_none());
    }
}
