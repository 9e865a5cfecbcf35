//! Fields behind disabled feature gates: accepted and tracked in managed fields, but never stored.

use api::fields;
use serde_json::Value;

/// Removes fields, given as JSON pointers in which `*` matches all items or entries.
pub(crate) fn remove(paths: &[&str], object: &mut Value) {
    for path in paths {
        remove_at(object, &path[1..]);
    }
}

/// Fields of a PodSpec.
const POD: [&str; 1] = ["evictionResponders"];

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

/// Sources of a volume, and those of a projection, with their fields. Only the first source that is set loses them.
const VOLUME: [(&str, &[&str]); 4] = [
    ("secret", &["defaultUser", "items/*/user"]),
    ("configMap", &["defaultUser", "items/*/user"]),
    ("downwardAPI", &["defaultUser", "items/*/user"]),
    ("projected", &["defaultUser"]),
];
const PROJECTION: [(&str, &[&str]); 6] = [
    ("secret", &["items/*/user"]),
    ("downwardAPI", &["items/*/user"]),
    ("configMap", &["items/*/user"]),
    ("serviceAccountToken", &["user"]),
    ("clusterTrustBundle", &["user"]),
    ("podCertificate", &["user"]),
];

/// Removes disabled fields of the PodSpec at a JSON pointer.
pub(crate) fn remove_from_pod(object: &mut Value, pointer: &str) {
    let Some(spec) = fields::object_mut(object, pointer) else { return };
    POD.iter().for_each(|path| remove_at(spec, path));
    for key in ["containers", "initContainers", "ephemeralContainers"] {
        for container in fields::list_mut(spec, key) {
            let had_signal = fields::has(container, "/lifecycle/stopSignal");
            CONTAINER.iter().for_each(|path| remove_at(container, path));
            if had_signal && fields::is_empty(container, "lifecycle") {
                remove_at(container, "lifecycle");
            }
        }
    }
    for volume in fields::list_mut(spec, "volumes") {
        remove_at(volume, "emptyDir/mode");
        if remove_from_first(&VOLUME, volume) == Some("projected") {
            for source in fields::list_mut(volume, "/projected/sources") {
                remove_from_first(&PROJECTION, source);
            }
        }
    }
}

/// Removes the fields of the first source that is set, and returns its name.
fn remove_from_first(
    sources: &[(&'static str, &[&str])],
    holder: &mut Value,
) -> Option<&'static str> {
    let (name, paths) = sources.iter().find(|(name, _)| fields::has(holder, name))?;
    paths.iter().for_each(|path| remove_at(&mut holder[*name], path));
    Some(name)
}

fn remove_at(value: &mut Value, path: &str) {
    let Some(end) = path.bytes().position(|byte| byte == b'/') else {
        fields::remove(value, path);
        return;
    };
    let rest = &path[end + 1..];
    match (&path[..end], value) {
        ("*", Value::Array(items)) => items.iter_mut().for_each(|item| remove_at(item, rest)),
        ("*", Value::Object(map)) => map.values_mut().for_each(|item| remove_at(item, rest)),
        (key, value) => {
            if let Some(child) = fields::find_mut(value, key) {
                remove_at(child, rest);
            }
        }
    }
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
