//! Warnings about fields and annotations of Pods that nodes don't apply. `pod_fields/table.txt` has the state of every
//! field.

use api::fields;
use serde_json::Value;

const NO_LABELS: &str = "nodes set no SELinux labels";
const NO_TCP_HOOKS: &str = "a hook of this kind always fails";

/// Fields of a PodSpec or of a container, with the reason.
const FIELDS: [(&str, &str); 5] = [
    ("/lifecycle/postStart/tcpSocket", NO_TCP_HOOKS),
    ("/lifecycle/preStop/tcpSocket", NO_TCP_HOOKS),
    ("/securityContext/seLinuxChangePolicy", NO_LABELS),
    ("/securityContext/seLinuxOptions", NO_LABELS),
    ("/securityContext/windowsOptions", "nodes run Linux"),
];
const VOLUME_KINDS: &[&str] = &[
    "awsElasticBlockStore",
    "azureDisk",
    "azureFile",
    "cephfs",
    "cinder",
    "fc",
    "flexVolume",
    "flocker",
    "gcePersistentDisk",
    "gitRepo",
    "glusterfs",
    "iscsi",
    "photonPersistentDisk",
    "portworxVolume",
    "quobyte",
    "rbd",
    "scaleIO",
    "storageos",
    "vsphereVolume",
];
const BANDWIDTH: [&str; 2] = ["kubernetes.io/ingress-bandwidth", "kubernetes.io/egress-bandwidth"];

/// Warnings about the PodSpec at a JSON pointer and the annotations beside it, as far as `old` didn't have them.
pub(crate) fn warnings(pointer: &str, new: &Value, old: Option<&Value>) -> Vec<String> {
    let mut found = all_warnings(pointer, new);
    if !found.is_empty()
        && let Some(old) = old
    {
        let known: std::collections::HashSet<_> = all_warnings(pointer, old).into_iter().collect();
        found.retain(|warning| !known.contains(warning));
    }
    found
}

fn all_warnings(pointer: &str, object: &Value) -> Vec<String> {
    let Some(parent) = pointer.strip_suffix("/spec") else { return Vec::new() };
    let Some(pod) = object.pointer(parent) else { return Vec::new() };
    let (spec, mut found) = (&pod["spec"], Vec::new());
    let mut warn = |pointer: String, key: &str, reason: &str| {
        let path = pointer[1..].replace('/', ".");
        found.push(format!("{path}{key}: has no effect in this cluster: {reason}"));
    };
    for (field, reason) in set_fields(spec) {
        warn(format!("{pointer}{field}"), "", reason);
    }
    for list in ["initContainers", "containers", "ephemeralContainers"] {
        for (at, container) in fields::list(spec, list).iter().enumerate() {
            for (field, reason) in set_fields(container) {
                warn(format!("{pointer}/{list}[{at}]{field}"), "", reason);
            }
        }
    }
    for (at, volume) in fields::list(spec, "volumes").iter().enumerate() {
        for kind in VOLUME_KINDS.iter().filter(|kind| fields::has(volume, kind)) {
            warn(
                format!("{pointer}/volumes[{at}]/{kind}"),
                "",
                "nodes can't mount this kind of volume",
            );
        }
    }
    for key in BANDWIDTH.iter().filter(|key| pod["metadata"]["annotations"].get(**key).is_some()) {
        warn(
            format!("{parent}/metadata/annotations"),
            &format!("[{key}]"),
            "bandwidth is not limited, except on nodes with a CNI plugin for it",
        );
    }
    found
}

/// Many charts set `seLinuxOptions: {}`, which asks for nothing.
fn set_fields(holder: &Value) -> impl Iterator<Item = (&'static str, &'static str)> {
    FIELDS.into_iter().filter(move |(field, _)| {
        !fields::is_empty(holder, field) || !fields::text(holder, field).is_empty()
    })
}

#[cfg(test)]
mod tests;
