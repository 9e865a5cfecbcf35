//! Bootstrap objects of a new cluster: namespaces, roles, priority classes, flow schemas and so on. The first replica
//! writes them, in as few transactions as the store's limit allows.
//!
//! Existing objects are left as they are, except that default roles and bindings get missing rules and subjects back
//! (upstream's auto-reconciliation) and the default ServiceCIDR an added IP family. Deleted objects are created again
//! when a replica starts.

use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::access::rules::Rule;
use crate::apiservers;
use crate::document;
use crate::fields;
use crate::kind::{Kind, Kinds};
use crate::managers;
use crate::request_info::Subresource;
use crate::state::ServerState;
use crate::storage::{Compare, Error, Outcome, Txn, keys};
use crate::strategy::Generation;

/// Writes per transaction; below the store's limit.
const MAX_WRITES: usize = 100;
/// Delay before a failed attempt is retried.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Field manager of these objects.
const FIELD_MANAGER: &str = "kube-apiserver";
/// Field managers of flow schemas and priority levels: of the objects and of their status.
const FLOW_CONTROL_MANAGERS: [&str; 2] = [
    "api-priority-and-fairness-config-producer-v1",
    "api-priority-and-fairness-config-consumer-v1",
];

/// Writes missing objects and retries until that succeeds.
pub(crate) async fn run(server: Arc<ServerState>) {
    let shutdown = server.shutdown.clone();
    let mut failures = stdx::FailureLog::new("creation of bootstrap objects");
    loop {
        match shutdown.guard(write_missing(&server)).await {
            None => return,
            Some(Ok(None)) => {}
            Some(Ok(Some(written))) => {
                failures.succeeded();
                tracing::info!(written, "bootstrap objects are complete");
                break;
            }
            Some(Err(error)) => failures.failed(error),
        }
        if shutdown.guard(tokio::time::sleep(RETRY_DELAY)).await.is_none() {
            return;
        }
    }
    server.bootstrapped.store(true, Ordering::Release);
}

/// Writes missing objects once; returns their number, or `None` after a conflict with another replica.
async fn write_missing(server: &ServerState) -> Result<Option<usize>, Error> {
    server.storage.barrier().await?;
    let mut missing = Vec::new();
    let objects = objects(server);
    // All at once: on an external store, each read waits for a round of the quorum.
    let reads: Vec<_> = objects.iter().map(|(key, _)| server.storage.get_local(key)).collect();
    let found = futures::future::try_join_all(reads).await?;
    for ((key, value), found) in objects.into_iter().zip(found) {
        match found.item {
            None => missing.push((key, value, None)),
            Some(item) => {
                let reconciled = reconcile(&item.value, &value);
                missing.extend(reconciled.map(|value| (key, value, Some(item))));
            }
        }
    }
    let written = missing.len();
    for batch in missing.chunks(MAX_WRITES) {
        let mut txn = Txn::default();
        for (key, value, read) in batch {
            txn.compares.push(Compare::unchanged(key.clone(), read.as_ref()));
            txn.put(key.clone(), value.clone(), None);
        }
        if let Outcome::Failed(_) = server.storage.txn(txn).await? {
            return Ok(None);
        }
    }
    Ok(Some(written))
}

/// Annotation of roles and bindings that are auto-reconciled.
const AUTO_UPDATE: &str = "/metadata/annotations/rbac.authorization.kubernetes.io~1autoupdate";
/// Annotation with the day since which uses of tokens are recorded. Earlier releases have its ConfigMap, but record none.
const TRACKED_SINCE: &str = "trireme.dev/tracked-since";

/// Adds missing rules and subjects to a stored role or binding, and [`TRACKED_SINCE`] to its ConfigMap; `None` if the
/// object is complete, or excluded from auto-reconciliation.
fn reconcile(stored: &[u8], wanted: &[u8]) -> Option<bytes::Bytes> {
    let (mut object, wanted): (Value, Value) =
        (serde_json::from_slice(stored).ok()?, serde_json::from_slice(wanted).ok()?);
    if let Some(today) = wanted["metadata"]["annotations"].get(TRACKED_SINCE)
        && object["metadata"]["annotations"][TRACKED_SINCE].is_null()
    {
        object["metadata"]["annotations"][TRACKED_SINCE] = today.clone();
        return Some(document::encode(&object));
    }
    if wanted["kind"] == "ServiceCIDR" {
        return add_family(object, &wanted);
    }
    let rbac = fields::text(&wanted, "/apiVersion").starts_with("rbac.authorization.k8s.io/");
    let aggregated = fields::has(&wanted, "/aggregationRule");
    if !rbac || aggregated || fields::text(&object, AUTO_UPDATE) == "false" {
        return None;
    }
    let held = Rule::all(&object);
    let rules = fields::list(&wanted, "/rules").iter();
    let is_missing = |rule: &&Value| {
        Rule::read(rule).pieces().iter().any(|piece| Rule::missing(piece, &held).is_some())
    };
    let rules: Vec<Value> = rules.filter(is_missing).cloned().collect();
    let subjects = fields::list(&object, "/subjects");
    let missing = fields::list(&wanted, "/subjects").iter().filter(|one| !subjects.contains(one));
    let subjects: Vec<Value> = missing.cloned().collect();
    if rules.is_empty() && subjects.is_empty() {
        return None;
    }
    for (path, mut missing) in [("/rules", rules), ("/subjects", subjects)] {
        if !missing.is_empty() {
            missing.splice(0..0, fields::list(&object, path).iter().cloned());
            fields::set(&mut object, path, missing);
        }
    }
    Some(document::encode(&object))
}

/// Adds a second range to the default ServiceCIDR. As in upstream's `defaultservicecidr`, no other change is made.
fn add_family(mut object: Value, wanted: &Value) -> Option<bytes::Bytes> {
    let path = "/spec/cidrs";
    let (stored, flag) = (fields::texts(&object, path), fields::texts(wanted, path));
    if stored == flag {
        return None;
    }
    if !flag.starts_with(&stored) {
        tracing::warn!(
            ?stored,
            ?flag,
            "ServiceCIDR kubernetes differs from --service-cluster-ip-range"
        );
        return None;
    }
    fields::copy(&mut object, wanted, path);
    Some(document::encode(&object))
}

type Stored = (bytes::Bytes, bytes::Bytes);

/// Keys and values of all bootstrap objects.
fn objects(server: &ServerState) -> Vec<Stored> {
    let kinds = server.kinds.load();
    let mut all = Vec::new();
    for (path, objects) in api::bootstrap::objects() {
        let Some(kind) = kind_of(&kinds, path) else { continue };
        for object in objects {
            if let Some(object) = configure(server, &kind, object.clone()) {
                all.push(complete(&kind, object));
            }
        }
    }
    all
}

/// Kind of a collection's path, such as `/apis/apps/v1/namespaces/x/deployments`.
fn kind_of(kinds: &Kinds, path: &str) -> Option<Arc<Kind>> {
    let parts: Vec<&str> = path.trim_matches('/').split('/').collect();
    match parts[..] {
        ["api", version, .., plural] => kinds.get("", version, plural),
        ["apis", group, version, .., plural] => kinds.get(group, version, plural),
        _ => None,
    }
}

/// Applies this cluster's configuration to an embedded object; `None` for objects that are created elsewhere.
fn configure(server: &ServerState, kind: &Kind, mut object: Value) -> Option<Value> {
    let name = fields::text(&object, "/metadata/name").to_owned();
    match (kind.resource.plural, name.as_str()) {
        ("endpointslices" | "endpoints", _) => return None,
        ("configmaps", "extension-apiserver-authentication") => {
            let ca = server.config.tls.client_ca.as_ref();
            let ca = ca.and_then(|path| std::fs::read_to_string(path).ok()).unwrap_or_default();
            fields::set(&mut object, "/data", json!({"client-ca-file": ca}));
        }
        ("configmaps", _) => {
            let today = jiff::Timestamp::now().strftime("%Y-%m-%d").to_string();
            fields::set(&mut object, "/data", json!({"since": today}));
            object["metadata"]["annotations"][TRACKED_SINCE] = today.into();
        }
        ("services", _) => apiservers::service(&server.config, &mut object),
        ("ipaddresses", _) => {
            let ip = apiservers::service_address(&server.config);
            fields::set(&mut object, "/metadata/name", ip.to_string());
            let family = if ip.is_ipv6() { "IPv6" } else { "IPv4" };
            let labels = json!({
                "ipaddress.kubernetes.io/ip-family": family,
                "ipaddress.kubernetes.io/managed-by": "ipallocator.k8s.io",
            });
            fields::set(&mut object, "/metadata/labels", labels);
        }
        ("servicecidrs", _) => {
            let cidrs = server.config.service_cidrs().iter().map(|range| range.to_string());
            fields::set(&mut object, "/spec/cidrs", cidrs.collect::<Vec<_>>());
        }
        _ => {}
    }
    let now = api::meta::now_rfc3339();
    for condition in fields::list_mut(&mut object, "/status/conditions") {
        fields::set(condition, "/lastTransitionTime", now.as_str());
    }
    Some(object)
}

/// Completes an object as a create request would: defaults, uid, creation time, managed fields.
fn complete(kind: &Kind, mut object: Value) -> Stored {
    let gvk = kind.gvk();
    let status = object.get("status").cloned();
    fields::set(&mut object, "/apiVersion", gvk.api_version());
    fields::set(&mut object, "/kind", gvk.kind);
    fields::set(&mut object, "/metadata/uid", uuid::Uuid::new_v4().to_string());
    fields::set(&mut object, "/metadata/creationTimestamp", api::meta::now_rfc3339());
    let counted = kind.strategy.rules().generation != Generation::Never;
    if counted && !fields::has(&object, "/metadata/generation") {
        fields::set(&mut object, "/metadata/generation", 1);
    }
    let flow = gvk.group == "flowcontrol.apiserver.k8s.io";
    let [spec_manager, status_manager] = if flow {
        FLOW_CONTROL_MANAGERS
    } else {
        [FIELD_MANAGER, "kubernetes-service-cidr-controller"]
    };
    api::defaults::apply(gvk, &mut object);
    let mut object = canonical(kind, object);
    let mut first = object.clone();
    if kind.has_status() {
        fields::remove(&mut first, "/status");
        first = canonical(kind, first);
    }
    // Strategies set the finalizer of a Namespace, and most statuses: these have no owner.
    fields::remove(&mut first, "/spec/finalizers");
    managers::record(kind, &Subresource::None, None, &mut first, spec_manager);
    fields::copy(&mut object, &first, "/metadata/managedFields");
    let status = status.filter(|status| status.as_object().is_some_and(|map| !map.is_empty()));
    if let Some(mut status) = status.filter(|_| flow || gvk.kind == "ServiceCIDR") {
        if fields::text(&status, "/conditions/0/reason").is_empty() {
            fields::remove(&mut status, "/conditions/0/reason");
        }
        object = with_status(kind, &first, status, status_manager).unwrap_or(object);
    }
    let namespace = fields::text(&object, "/metadata/namespace");
    let name = fields::text(&object, "/metadata/name");
    (keys::object(&kind.folder, namespace, name), document::encode(&object))
}

/// Adds a status and its managed fields, as written by its controller.
fn with_status(kind: &Kind, object: &Value, status: Value, manager: &str) -> Option<Value> {
    let api_version = kind.resource.api_version();
    let apply = api::patch::Apply {
        manager,
        subresource: "status",
        time: &api::meta::now_rfc3339(),
        ty: kind.ty(),
        api_version: &api_version,
        reset_fields: kind.reset_fields(&Subresource::Status),
        convert: &api::patch::no_other_version,
        force: true,
    };
    let config = json!({"apiVersion": api_version, "kind": kind.resource.kind,
        "metadata": {"name": fields::text(object, "/metadata/name")}, "status": status});
    apply.apply(Some(object), &config).ok().map(|object| canonical(kind, object))
}

fn canonical(kind: &Kind, object: Value) -> Value {
    let gvk = kind.gvk();
    let kept = object.clone();
    let mut object = api::codec::canonicalize(kind.ty(), object).unwrap_or(kept);
    fields::set(&mut object, "/apiVersion", gvk.api_version());
    fields::set(&mut object, "/kind", gvk.kind);
    object
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reconciliation_adds_missing_rules_to_default_roles() {
        let rule =
            |resource: &str| json!({"apiGroups": [""], "resources": [resource], "verbs": ["get"]});
        let role = |rules: Vec<Value>| json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "rules": rules});
        let wanted = role(vec![rule("pods"), rule("nodes")]).to_string();
        let cut = role(vec![rule("nodes"), rule("secrets")]).to_string();
        let reconciled = reconcile(cut.as_bytes(), wanted.as_bytes()).expect("a rule was missing");
        let reconciled: Value = serde_json::from_slice(&reconciled).expect("JSON");
        let rules = vec![rule("nodes"), rule("secrets"), rule("pods")];
        assert_eq!(reconciled["rules"], Value::from(rules));
        assert!(reconcile(reconciled.to_string().as_bytes(), wanted.as_bytes()).is_none());
        let mut kept = role(vec![]);
        kept["metadata"] =
            json!({"annotations": {"rbac.authorization.kubernetes.io/autoupdate": "false"}});
        assert!(reconcile(kept.to_string().as_bytes(), wanted.as_bytes()).is_none());
    }
}
