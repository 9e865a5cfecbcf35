//! Addon `dashboard`: `trireme dashboard` in a Pod, while the setting `dashboard` is `true`.
//!
//! The Pod has no token and no role: users sign in with their own tokens.

use super::metrics::METRICS_NODE_LABEL;
use super::{Addon, IMAGE, Object, applied_hash, delete, plan};
use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::{Context, Error},
    watch::Watch,
};
use client::{Kind, Patch};
use http::Method;
use k8s_openapi::api::{
    apps::v1::Deployment,
    core::v1::{ConfigMap, Service},
};
use serde_json::{Value, json};
use std::sync::Arc;

/// Its objects depend on the setting, so [`DEF`] applies them.
pub(crate) const ADDON: Addon = Addon { name: NAME, objects: |_| Vec::new() };

const NAMESPACE: &str = "kube-system";
/// Name of the addon, its setting and its objects.
const NAME: &str = "dashboard";
/// ConfigMap of `trireme settings`.
const SETTINGS: &str = "trireme-settings";
const PORT: u16 = 8480;
/// Revision of an empty store, which no object has. A server-side apply with it can create an object, but change none.
const CREATE_ONLY: &str = "1";

pub(crate) const DEF: Controller = Controller {
    name: "dashboard-addon-controller",
    component: "dashboard-addon-controller",
    account: None,
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    fn own<K: Kind>(_: &Ctx, object: &K) -> Vec<Key> {
        let metadata = object.metadata();
        let is_own = metadata.namespace.as_deref() == Some(NAMESPACE)
            && matches!(metadata.name.as_deref(), Some(NAME | SETTINGS));
        Vec::from_iter(is_own.then(Key::default))
    }
    watch.maps(own::<ConfigMap>);
    watch.maps(own::<Deployment>);
    watch.maps(own::<Service>);
}

async fn reconcile(ctx: Arc<Ctx>, _: Key) -> Result<Action, Error> {
    let settings = ctx.cache::<ConfigMap>().get(NAMESPACE, SETTINGS);
    let setting = settings.as_ref().and_then(|settings| settings.data.as_ref()?.get(NAME));
    let is_wanted = setting.is_some_and(|value| value == "true")
        && !ctx.config.disabled_addons.iter().any(|name| name == NAME);
    let mut ours = Vec::new();
    for object in objects() {
        let path = object.path();
        let current = ctx.client.request(Method::GET, &path, None).await;
        let current = current.ignore_not_found("get an addon's object")?;
        if current.as_ref().is_none_or(|current| is_ours(current, &object.value)) {
            ours.push((path, object.value, current));
        } else if is_wanted {
            tracing::warn!(path, "addon dashboard not installed: another object has its name");
            return Ok(Action::AwaitChange);
        }
    }
    for (path, object, current) in ours {
        if is_wanted {
            if let Some(patch) = conditional_patch(object, current.as_ref()) {
                ctx.client.patch_path(&path, &patch).await.context("apply an addon's object")?;
            }
        } else if let Some(current) = current {
            delete(&ctx, &path, &current).await?;
        }
    }
    Ok(Action::AwaitChange)
}

/// The patch to apply, if any. It conflicts with an object that a user has created or changed since `current` was read.
fn conditional_patch(object: Value, current: Option<&Value>) -> Option<Patch> {
    let mut patch = plan(object, current.is_some(), current.and_then(applied_hash))?;
    if let Patch::Apply { object, .. } = &mut patch {
        let read = current.map(|current| current["metadata"]["resourceVersion"].clone());
        object["metadata"]["resourceVersion"] = read.unwrap_or(CREATE_ONLY.into());
    }
    Some(patch)
}

/// The name is a common one, and a user's manifest that is applied over the addon's object keeps the annotation.
fn is_ours(current: &Value, own: &Value) -> bool {
    applied_hash(current).is_some() && current["spec"]["selector"] == own["spec"]["selector"]
}

fn objects() -> [Object; 2] {
    let labels = json!({"k8s-app": "trireme-dashboard"});
    let metadata = json!({"name": NAME, "namespace": NAMESPACE, "labels": labels});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata,
        "spec": {"selector": labels,
            "ports": [{"name": "http", "port": 80, "protocol": "TCP", "targetPort": "http"}]}});
    let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata,
        "spec": {"selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod()}}});
    [
        Object { collection: "/api/v1/namespaces/kube-system/services", value: service },
        Object {
            collection: "/apis/apps/v1/namespaces/kube-system/deployments",
            value: deployment,
        },
    ]
}

/// There is one replica, since a drill lives in its memory. It avoids masters, and leaves a failed node early.
fn pod() -> Value {
    // Needs no master: the page must stay reachable without a quorum.
    let health = json!({"path": "/gateway/info", "port": "http"});
    let container = json!({
        "name": NAME, "image": IMAGE, "imagePullPolicy": "IfNotPresent",
        "args": ["dashboard", "--in-cluster", format!("--port={PORT}")],
        "resources": {"requests": {"cpu": "10m", "memory": "32Mi"}, "limits": {"memory": "1Gi"}},
        "ports": [{"name": "http", "containerPort": PORT, "protocol": "TCP"}],
        "readinessProbe": {"httpGet": health, "periodSeconds": 5, "timeoutSeconds": 5},
        "livenessProbe": {"httpGet": health, "periodSeconds": 60, "timeoutSeconds": 5,
            "initialDelaySeconds": 60},
        "volumeMounts": [{"name": "authority", "readOnly": true,
            "mountPath": "/var/run/secrets/kubernetes.io/serviceaccount"}],
        "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]},
            "readOnlyRootFilesystem": true},
    });
    let master = "node-role.kubernetes.io/control-plane";
    let briefly = |key: &str| json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 10});
    json!({
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "securityContext": {"runAsNonRoot": true, "runAsUser": 65534, "runAsGroup": 65534,
            "seccompProfile": {"type": "RuntimeDefault"}},
        "nodeSelector": {METRICS_NODE_LABEL: "true"},
        "affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [
            {"weight": 100, "preference": {"matchExpressions": [{"key": master, "operator": "DoesNotExist"}]}},
        ]}},
        "tolerations": [
            {"key": master, "effect": "NoSchedule"},
            briefly("node.kubernetes.io/not-ready"),
            briefly("node.kubernetes.io/unreachable"),
        ],
        "containers": [container],
        "volumes": [{"name": "authority", "configMap": {"name": "kube-root-ca.crt"}}],
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{addons::APPLIED_ANNOTATION, config::Config, testing::Api};

    #[test]
    fn a_patch_holds_only_for_the_version_that_was_read() {
        let earlier = json!({"metadata": {"resourceVersion": "7", "annotations": {APPLIED_ANNOTATION: "old"}}});
        for (current, revision) in [(None, CREATE_ONLY), (Some(&earlier), "7")] {
            let Some(Patch::Apply { object, .. }) = conditional_patch(json!({}), current) else {
                panic!("no patch for {current:?}")
            };
            assert_eq!(object["metadata"]["resourceVersion"], revision);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_object_that_replaces_the_addons_during_its_removal_is_kept() {
        let (api, shutdown, [service, _]) = (Api::default(), stdx::Shutdown::new(), objects());
        let (path, mut own) = (service.path(), service.value);
        own["metadata"] = json!({"uid": "addon", "annotations": {APPLIED_ANNOTATION: "hash"}});
        api.put(&path, own);
        let replace = async {
            api.await_request("DELETE").await;
            api.put(&path, json!({"metadata": {"uid": "user"}}));
        };
        let ctx = api.ctx(&DEF, Config::default(), &shutdown);
        let (outcome, ()) = tokio::join!(reconcile(ctx, Key::default()), replace);
        assert!(outcome.is_err() && api.get(&path).is_some());
    }
}
