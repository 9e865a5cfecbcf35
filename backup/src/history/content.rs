//! The objects and fields that a restore writes, apart from those that the cluster maintains itself.

use api::fields::{copy, find_mut, flag, has, list, list_mut, remove, text};
use serde_json::{Value, json};

use super::catalog::group_kind;

pub(super) const CLAIM: (&str, &str) = ("", "PersistentVolumeClaim");
pub(super) const SERVICE: (&str, &str) = ("", "Service");
pub(super) const NAMESPACE: (&str, &str) = ("", "Namespace");
pub(super) const POD: (&str, &str) = ("", "Pod");
pub(super) const JOB: (&str, &str) = ("batch", "Job");

/// Prefixes of the annotations in which controllers keep their state.
const STATE_ANNOTATIONS: [&str; 8] = [
    "deployment.kubernetes.io/",
    "deprecated.daemonset.template.generation",
    "kubernetes.io/service-account.uid",
    "pv.kubernetes.io/",
    "volume.beta.kubernetes.io/storage-provisioner",
    "volume.kubernetes.io/",
    "trireme.dev/tracked-since",
    OWNERS,
];
/// Owner references of a restored object, until its owners are restored, too.
pub(super) const OWNERS: &str = "trireme.dev/restored-owners";
/// Kinds that others depend on, in the order of their creation. Policies precede the Pods that they protect.
const FIRST: [&str; 11] = [
    "Namespace",
    "NetworkPolicy",
    "ServiceAccount",
    "Role",
    "RoleBinding",
    "Secret",
    "ConfigMap",
    "PersistentVolumeClaim",
    "Service",
    "LimitRange",
    "ResourceClaimTemplate",
];

/// Whether objects of a kind describe only the moment.
pub(super) fn is_transient(kind: (&str, &str)) -> bool {
    matches!(
        kind,
        ("" | "events.k8s.io", "Event")
            | ("coordination.k8s.io", _)
            | ("storage.k8s.io", "CSIStorageCapacity")
            | ("certificates.k8s.io", "PodCertificateRequest")
    )
}

fn has_controller(object: &Value) -> bool {
    list(object, "/metadata/ownerReferences").iter().any(|owner| flag(owner, "controller"))
}

fn is_token(object: &Value) -> bool {
    group_kind(object) == ("", "Secret") && object["type"] == "kubernetes.io/service-account-token"
}

/// Whether the cluster creates an object again by itself, if it is needed.
pub(super) fn is_derived(object: &Value) -> bool {
    match group_kind(object) {
        ("", "ConfigMap") => object["metadata"]["name"] == "kube-root-ca.crt",
        // An operator would generate another password, or take an empty volume.
        ("", "Secret") => false,
        CLAIM => list(object, "/metadata/ownerReferences")
            .iter()
            .any(|owner| flag(owner, "controller") && group_kind(owner) == POD),
        ("", "Endpoints")
            if has(object, "/metadata/labels/endpoints.kubernetes.io~1managed-by") =>
        {
            true
        }
        // The addresses of the masters that run now.
        ("", "Endpoints") | ("discovery.k8s.io", "EndpointSlice")
            if object["metadata"]["namespace"] == "default"
                && object["metadata"]["name"] == "kubernetes" =>
        {
            true
        }
        kind => is_transient(kind) || has_controller(object),
    }
}

/// Whether an existing object is left as it is: its spec is immutable, or a controller decides on it.
pub(super) fn is_never_updated(object: &Value) -> bool {
    matches!(group_kind(object), POD | JOB | CLAIM) || has_controller(object) || is_token(object)
}

pub(super) fn has_finished(object: &Value) -> bool {
    match group_kind(object) {
        POD => matches!(text(object, "/status/phase"), "Succeeded" | "Failed"),
        JOB => list(object, "/status/conditions")
            .iter()
            .any(|one| one["status"] == "True" && one["type"] != "Suspended"),
        _ => false,
    }
}

/// Position in the order of writes.
pub(super) fn rank(object: &Value) -> usize {
    match text(object, "kind") {
        // A new quota rejects all creates until its usage is counted.
        "ResourceQuota" => usize::MAX,
        kind => FIRST.iter().position(|first| *first == kind).unwrap_or(FIRST.len()),
    }
}

fn is_state(annotation: &str) -> bool {
    STATE_ANNOTATIONS.iter().any(|prefix| annotation.starts_with(prefix))
}

/// Whether a Pod's author has chosen its node. A binding leaves no entry in the managed fields.
fn is_pinned(pod: &Value) -> bool {
    list(pod, "/metadata/managedFields")
        .iter()
        .any(|write| has(write, "/fieldsV1/f:spec/f:nodeName"))
}

/// An object as a user would create it.
pub(super) fn for_creation(past: &Value) -> Value {
    let mut object = past.clone();
    object["metadata"] = json!({});
    for field in ["name", "namespace", "labels", "annotations", "finalizers"] {
        copy(&mut object, past, &format!("/metadata/{field}"));
    }
    if let Some(Value::Object(annotations)) = find_mut(&mut object, "/metadata/annotations") {
        annotations.retain(|key, _| !is_state(key));
    }
    let generated: &[&str] = match group_kind(past) {
        POD if is_pinned(past) => &["/spec/ephemeralContainers", "/spec/priority"],
        POD => &["/spec/nodeName", "/spec/ephemeralContainers", "/spec/priority"],
        JOB if !flag(past, "/spec/manualSelector") => &[
            "/spec/selector",
            "/metadata/labels/controller-uid",
            "/metadata/labels/batch.kubernetes.io~1controller-uid",
            "/spec/template/metadata/labels/controller-uid",
            "/spec/template/metadata/labels/batch.kubernetes.io~1controller-uid",
        ],
        // The token names the uid of its ServiceAccount.
        _ if is_token(past) => &["/data/token"],
        _ => &[],
    };
    for path in generated.iter().chain(&["/status"]) {
        remove(&mut object, path);
    }
    object
}

/// The present object with the content of the past one.
pub(super) fn for_update(past: &Value, present: &Value, is_autoscaled: bool) -> Value {
    let mut object = past.clone();
    object["metadata"] = present["metadata"].clone();
    copy(&mut object, present, "/status");
    copy(&mut object, past, "/metadata/labels");
    remove(&mut object, "/metadata/annotations");
    for (source, takes_state) in [(past, false), (present, true)] {
        let annotations = source["metadata"]["annotations"].as_object().into_iter().flatten();
        for (key, value) in annotations.filter(|(key, _)| is_state(key) == takes_state) {
            object["metadata"]["annotations"][key] = value.clone();
        }
    }
    let has_address = |service: &Value| !matches!(text(service, "/spec/clusterIP"), "" | "None");
    if group_kind(past) == SERVICE
        && has_address(past)
        && has_address(present)
        && past["spec"]["clusterIP"] != present["spec"]["clusterIP"]
    {
        copy(&mut object, present, "/spec/clusterIP");
        copy(&mut object, present, "/spec/clusterIPs");
    }
    if is_autoscaled {
        copy(&mut object, present, "/spec/replicas");
    }
    object
}

/// Removes what a rejection says is taken from a Service, so that it gets another; returns whether there was any.
pub(super) fn release_allocation(service: &mut Value, rejected_field: &str) -> bool {
    if rejected_field.starts_with("spec.clusterIP") && service["spec"]["clusterIP"] != "None" {
        remove(service, "/spec/clusterIPs");
        return remove(service, "/spec/clusterIP").is_some();
    }
    let mut ports = list_mut(service, "/spec/ports").iter_mut().enumerate();
    let port = ports.find(|(at, _)| rejected_field == format!("spec.ports[{at}].nodePort"));
    port.is_some_and(|(_, port)| remove(port, "/nodePort").is_some())
}
