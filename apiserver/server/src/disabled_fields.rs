//! Fields behind disabled feature gates: accepted and tracked in managed fields, but never stored.

use serde_json::Value;

/// Removes fields, given as JSON pointers in which `*` matches all items or entries.
pub(crate) fn remove(paths: &[&str], object: &mut Value) {
    for path in paths {
        remove_at(object, &path[1..]);
    }
}

/// Fields of a PodSpec.
const POD: [&str; 2] = ["evictionResponders", "schedulingGroup"];

/// Fields of a container.
const CONTAINER: [&str; 10] = [
    "lifecycle/stopSignal",
    "lifecycle/postStart/httpGet/protocol",
    "lifecycle/preStop/httpGet/protocol",
    "livenessProbe/grpc/mode",
    "livenessProbe/httpGet/protocol",
    "readinessProbe/grpc/mode",
    "readinessProbe/httpGet/protocol",
    "startupProbe/grpc/mode",
    "startupProbe/httpGet/protocol",
    "volumeMounts/*/bindMountOptions",
];

/// Fields of a volume.
const VOLUME: [&str; 14] = [
    "projected/sources/*/podCertificate/user",
    "emptyDir/mode",
    "configMap/defaultUser",
    "configMap/items/*/user",
    "downwardAPI/defaultUser",
    "downwardAPI/items/*/user",
    "secret/defaultUser",
    "secret/items/*/user",
    "projected/defaultUser",
    "projected/sources/*/configMap/items/*/user",
    "projected/sources/*/downwardAPI/items/*/user",
    "projected/sources/*/secret/items/*/user",
    "projected/sources/*/serviceAccountToken/user",
    "projected/sources/*/clusterTrustBundle/user",
];

/// Removes disabled fields of the PodSpec at a JSON pointer.
pub(crate) fn remove_from_pod(object: &mut Value, pointer: &str) {
    let Some(spec) = object.pointer_mut(pointer) else { return };
    POD.iter().for_each(|path| remove_at(spec, path));
    let groups: [(&str, &[&str]); 4] = [
        ("containers", &CONTAINER),
        ("initContainers", &CONTAINER),
        ("ephemeralContainers", &CONTAINER),
        ("volumes", &VOLUME),
    ];
    for (key, paths) in groups {
        let items = spec.get_mut(key).and_then(Value::as_array_mut);
        for item in items.into_iter().flatten() {
            let had_signal = api::fields::has(item, "/lifecycle/stopSignal");
            paths.iter().for_each(|path| remove_at(item, path));
            if had_signal && api::fields::is_empty(item, "lifecycle") {
                remove_at(item, "lifecycle");
            }
        }
    }
}

fn remove_at(value: &mut Value, path: &str) {
    let Some((key, rest)) = path.split_once('/') else {
        value.as_object_mut().map(|map| map.remove(path));
        return;
    };
    if key == "*" {
        match value {
            Value::Array(items) => items.iter_mut().for_each(|item| remove_at(item, rest)),
            Value::Object(map) => map.values_mut().for_each(|item| remove_at(item, rest)),
            _ => {}
        }
        return;
    }
    let Some(child) = value.get_mut(key) else { return };
    remove_at(child, rest);
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_lifecycle_with_only_a_disabled_field_is_removed() {
        let hook = json!({"exec": {}});
        let mut pod = json!({"spec": {"containers": [{"lifecycle": {"stopSignal": "SIGINT"}},
            {"lifecycle": {"stopSignal": "SIGINT", "preStop": hook}}, {}]}});
        remove_from_pod(&mut pod, "/spec");
        assert_eq!(
            pod,
            json!({"spec": {"containers": [{}, {"lifecycle": {"preStop": hook}}, {}]}})
        );
    }
}
