//! Addon `metrics`: `trireme metrics`, which serves `metrics.k8s.io`.
//!
//! It is installed once a node can run it, and removed while an APIService has that group. No name
//! is one of metrics-server's. API servers pass requests to it from the moment that its ConfigMap
//! exists, which is after its Pod was first ready.

use super::{Addon, IMAGE, Object, apply, rbac};
use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::{Context, Error},
    watch::Watch,
};
use client::{Kind, Resource};
use jiff::Timestamp;
use k8s_openapi::{
    ByteString,
    api::{
        apps::v1::Deployment,
        core::v1::{ConfigMap, Node, Secret, Service, ServiceAccount},
    },
};
use serde_json::{Value, json};
use std::{borrow::Cow, sync::Arc, time::Duration};
use stdx::pki::{self, Authority, CertSpec, Certificate};

/// Its objects depend on the state of the cluster, so [`DEF`] applies them.
pub(crate) const ADDON: Addon = Addon { name: "metrics", objects: |_| Vec::new() };

/// Label, with the value `true`, of nodes that run containers and whose binary has the addon.
pub const METRICS_NODE_LABEL: &str = "addons.trireme.dev/metrics";
const NAMESPACE: &str = "kube-system";
/// Name of the objects. API servers know that of the Service and the ConfigMap.
const NAME: &str = "trireme-metrics";
const GROUP: &str = "metrics.k8s.io";
/// Age of the first node at the installation, so that DNS and the user's first Pods start earlier.
const START_DELAY: Duration = Duration::from_secs(5);
/// Interval at which the age of the certificate is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(3600);
/// Share of the certificate's lifetime after which it is replaced.
const RENEWAL: f64 = 0.7;
const API_SERVICES: Resource = Resource {
    group: Cow::Borrowed("apiregistration.k8s.io"),
    version: Cow::Borrowed("v1"),
    plural: Cow::Borrowed("apiservices"),
    namespaced: false,
};

pub(crate) const DEF: Controller = Controller {
    name: "metrics-addon-controller",
    component: "metrics-addon-controller",
    account: None,
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    fn own<K: Kind>(_: &Ctx, object: &K) -> Vec<Key> {
        let is_own = object.metadata().name.as_deref() == Some(NAME);
        Vec::from_iter(is_own.then(Key::default))
    }
    watch.additions_and_deletions(&API_SERVICES, |_, _| vec![Key::default()]);
    watch.changes::<Node>(|_, old, new| {
        Vec::from_iter((new.is_some_and(can_run) != old.is_some_and(can_run)).then(Key::default))
    });
    watch.maps(own::<ConfigMap>);
    watch.maps(own::<Deployment>);
    watch.maps(own::<Secret>);
    watch.maps(own::<Service>);
    watch.maps(own::<ServiceAccount>);
}

fn can_run(node: &Node) -> bool {
    let label = node.metadata.labels.as_ref().and_then(|labels| labels.get(METRICS_NODE_LABEL));
    label.is_some_and(|value| value == "true")
}

fn is_wanted(ctx: &Ctx) -> bool {
    let services = ctx.informers.metadata(&API_SERVICES).list();
    let mut names = services.iter().filter_map(|one| one.metadata.name.as_deref()?.split_once('.'));
    !names.any(|(_, group)| group == GROUP)
        && !ctx.config.disabled_addons.iter().any(|name| name == ADDON.name)
}

async fn reconcile(ctx: Arc<Ctx>, _: Key) -> Result<Action, Error> {
    // The account is created first and deleted last.
    let is_installed = ctx.cache::<ServiceAccount>().get(NAMESPACE, NAME).is_some();
    if !is_wanted(&ctx) {
        if is_installed {
            let mut all = objects(&Tls::default(), true);
            all.reverse();
            apply(&ctx, all, true).await?;
        }
        return Ok(Action::AwaitChange);
    }
    if !is_installed {
        let nodes = ctx.cache::<Node>().list().into_iter().filter(|node| can_run(node));
        let first =
            nodes.filter_map(|node| Some(node.metadata.creation_timestamp.as_ref()?.0)).min();
        let Some(first) = first else { return Ok(Action::AwaitChange) };
        if let Some(left) = START_DELAY.checked_sub(ctx.now().duration_since(first).unsigned_abs())
        {
            return Ok(Action::RequeueAfter(left));
        }
    }
    // A lagging cache would cause a second certificate.
    let secret = ctx.client.find::<Secret>(NAMESPACE, NAME).await.context("get the certificate")?;
    let tls = Tls::of(&secret.unwrap_or_default()).renewed(ctx.now());
    let tls = tls.map_err(|error| Error::State(stdx::chain(&error)))?;
    let deployment = ctx.cache::<Deployment>().get(NAMESPACE, NAME);
    let is_routed = deployment.and_then(|one| one.status.as_ref()?.available_replicas) > Some(0)
        || ctx.cache::<ConfigMap>().get(NAMESPACE, NAME).is_some();
    apply(&ctx, objects(&tls, is_routed), false).await?;
    Ok(Action::RequeueAfter(CHECK_INTERVAL))
}

/// The serving certificate as PEM. Each has an authority of its own, whose key is not kept.
#[derive(Clone, Default)]
struct Tls {
    /// Authorities of this certificate and of the one before, which the Pod may still present.
    authorities: String,
    cert: String,
    key: String,
}

impl Tls {
    fn of(secret: &Secret) -> Self {
        let [authorities, cert, key] = ["ca.crt", "tls.crt", "tls.key"].map(|name| {
            let bytes = secret.data.as_ref().and_then(|data| data.get(name));
            bytes.map(|bytes| String::from_utf8_lossy(&bytes.0).into_owned()).unwrap_or_default()
        });
        Self { authorities, cert, key }
    }

    fn renewed(self, now: Timestamp) -> Result<Self, pki::Error> {
        let current = Certificate::from_pem(self.cert.as_bytes());
        if current.is_ok_and(|cert| now < cert.at_lifetime_fraction(RENEWAL)) {
            return Ok(self);
        }
        let authority = Authority::create(&format!("{NAME}-ca@{}", now.as_second()))?;
        let dns_names = vec![format!("{NAME}.{NAMESPACE}.svc")];
        let spec = CertSpec { cn: NAME.into(), dns_names, server: true, ..CertSpec::default() };
        let issued = authority.issue(&spec)?;
        let previous = pki::split(&self.authorities).into_iter().next().unwrap_or_default();
        let authorities = format!("{}{previous}", authority.cert_pem());
        Ok(Self { authorities, cert: issued.cert_pem, key: issued.key_pem })
    }
}

fn object(collection: &'static str, (version, kind): (&str, &str), mut value: Value) -> Object {
    value["apiVersion"] = version.into();
    value["kind"] = kind.into();
    value["metadata"] = json!({"name": NAME, "namespace": NAMESPACE, "labels": {"k8s-app": NAME}});
    Object { collection, value }
}

fn objects(tls: &Tls, is_routed: bool) -> Vec<Object> {
    let bytes = |text: &str| ByteString(text.into());
    let secret = json!({"type": "kubernetes.io/tls", "data": {
        "ca.crt": bytes(&tls.authorities), "tls.crt": bytes(&tls.cert), "tls.key": bytes(&tls.key)}});
    let service = json!({"spec": {"selector": {"k8s-app": NAME},
        "ports": [{"name": "https", "port": 443, "protocol": "TCP", "targetPort": "https"}]}});
    let accounts = "/api/v1/namespaces/kube-system/serviceaccounts";
    let mut all = vec![object(accounts, ("v1", "ServiceAccount"), json!({}))];
    all.extend(roles());
    all.extend([
        object("/api/v1/namespaces/kube-system/secrets", ("v1", "Secret"), secret),
        object("/api/v1/namespaces/kube-system/services", ("v1", "Service"), service),
        object(
            "/apis/apps/v1/namespaces/kube-system/deployments",
            ("apps/v1", "Deployment"),
            deployment(),
        ),
    ]);
    if is_routed {
        let route = json!({"data": {"ca.crt": tls.authorities}});
        all.push(object("/api/v1/namespaces/kube-system/configmaps", ("v1", "ConfigMap"), route));
    }
    all
}

fn roles() -> [Object; 3] {
    let rule = |group: &str, resources: &[&str], verbs: &[&str]| json!({"apiGroups": [group], "resources": resources, "verbs": verbs});
    let name = "trireme:metrics";
    let mut own = rbac::role(rbac::CLUSTER_ROLES, name, Value::Null);
    own.value["rules"] = json!([
        rule("", &["nodes", "pods"], &["list", "watch"]),
        rule("", &["nodes/metrics"], &["get"]),
        rule("authentication.k8s.io", &["tokenreviews"], &["create"]),
        rule("authorization.k8s.io", &["subjectaccessreviews"], &["create"]),
    ]);
    let mut binding = rbac::of_cluster(name, name, "");
    binding.value["subjects"] =
        json!([{"kind": "ServiceAccount", "name": NAME, "namespace": NAMESPACE}]);
    let read = rule(GROUP, &["nodes", "pods"], &["get", "list", "watch"]);
    let mut reader = rbac::role(rbac::CLUSTER_ROLES, "trireme:metrics-reader", read);
    reader.value["metadata"]["labels"] =
        json!({"rbac.authorization.k8s.io/aggregate-to-view": "true"});
    [own, binding, reader]
}

fn deployment() -> Value {
    let labels = json!({"k8s-app": NAME});
    let get = |path: &str| json!({"path": path, "port": "https", "scheme": "HTTPS"});
    let mount = |name: &str| json!({"name": name, "mountPath": format!("/etc/metrics/{name}"), "readOnly": true});
    let container = json!({
        "name": "metrics", "image": IMAGE, "imagePullPolicy": "IfNotPresent", "args": ["metrics"],
        "resources": {"requests": {"cpu": "10m", "memory": "32Mi"}},
        "ports": [{"name": "https", "containerPort": 10250, "protocol": "TCP"}],
        "readinessProbe": {"httpGet": get("/readyz"), "periodSeconds": 5, "timeoutSeconds": 5},
        "livenessProbe": {"httpGet": get("/livez"), "periodSeconds": 60, "timeoutSeconds": 5,
            "initialDelaySeconds": 60},
        "volumeMounts": [mount("tls"), mount("authentication")],
        "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]},
            "readOnlyRootFilesystem": true},
    });
    // No priority class: the upgrade that brings the addon must not preempt Pods on full nodes.
    let pod = json!({
        "serviceAccountName": NAME,
        "nodeSelector": {METRICS_NODE_LABEL: "true"},
        "tolerations": [
            {"key": "CriticalAddonsOnly", "operator": "Exists"},
            {"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"},
        ],
        "containers": [container],
        "volumes": [
            {"name": "tls", "secret": {"secretName": NAME}},
            {"name": "authentication", "configMap": {"name": "extension-apiserver-authentication"}},
        ],
    });
    json!({"spec": {"selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod}}})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_previous_certificate_is_trusted_after_a_renewal() {
        let now = Timestamp::now();
        let first = Tls::default().renewed(now).unwrap();
        assert_eq!(first.clone().renewed(now).unwrap().cert, first.cert);
        let second = first.clone().renewed(now + 300 * 24 * CHECK_INTERVAL).unwrap();
        let issuer =
            |tls: &Tls| pki::issuer_index(second.authorities.as_bytes(), tls.cert.as_bytes());
        assert_eq!([issuer(&second), issuer(&first)], [Some(0), Some(1)]);
    }
}
