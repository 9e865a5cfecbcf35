//! Keys of objects in the store: `/registry/<resource or group/resource>/<namespace>/<name>`, as upstream.

use bytes::Bytes;

pub(crate) const ROOT: &str = "/registry";
/// Prefix of the keys under which API servers register their addresses.
pub(crate) const API_SERVERS: &str = "/trireme/apiservers/";

/// Key prefix of a resource. Core resources and a few legacy groups have no group segment, as tools for etcd expect.
pub(crate) fn folder(group: &str, resource: &str) -> String {
    match (group, resource) {
        ("", "nodes") => format!("{ROOT}/minions"),
        ("", "services") => format!("{ROOT}/services/specs"),
        ("", "endpoints") => format!("{ROOT}/services/endpoints"),
        ("events.k8s.io", "events") => format!("{ROOT}/events"),
        ("networking.k8s.io", "ingresses") => format!("{ROOT}/ingress"),
        (
            ""
            | "apps"
            | "autoscaling"
            | "batch"
            | "certificates.k8s.io"
            | "coordination.k8s.io"
            | "discovery.k8s.io"
            | "flowcontrol.apiserver.k8s.io"
            | "networking.k8s.io"
            | "node.k8s.io"
            | "policy"
            | "rbac.authorization.k8s.io"
            | "resource.k8s.io"
            | "scheduling.k8s.io"
            | "storage.k8s.io"
            | "admissionregistration.k8s.io",
            _,
        ) => format!("{ROOT}/{resource}"),
        _ => format!("{ROOT}/{group}/{resource}"),
    }
}

/// Key prefix of a resource's objects in one namespace or in all.
pub(crate) fn prefix(folder: &str, namespace: Option<&str>) -> Bytes {
    match namespace {
        Some(namespace) if !namespace.is_empty() => format!("{folder}/{namespace}/").into(),
        _ => format!("{folder}/").into(),
    }
}

/// Key of an object; `namespace` is empty for cluster scope.
pub(crate) fn object(folder: &str, namespace: &str, name: &str) -> Bytes {
    if namespace.is_empty() {
        format!("{folder}/{name}").into()
    } else {
        format!("{folder}/{namespace}/{name}").into()
    }
}

/// Fence key of an elected component's Lease.
pub(crate) fn fence(namespace: &str, name: &str) -> Bytes {
    format!("/trireme/fences/{namespace}/{name}").into()
}

/// Next possible key.
pub(crate) fn after(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// First key after all keys with this prefix.
pub(crate) fn prefix_end(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return end.into();
        }
    }
    Bytes::from_static(b"\0")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_end_is_the_successor_of_the_prefix() {
        assert_eq!(&prefix_end(b"/registry/pods/")[..], b"/registry/pods0");
        assert_eq!(&prefix_end(&[1, 255])[..], &[2]);
        assert_eq!(&prefix_end(&[255])[..], b"\0");
    }

    #[test]
    fn nodes_are_stored_under_minions() {
        assert_eq!(folder("", "nodes"), "/registry/minions");
        assert_eq!(folder("apps", "deployments"), "/registry/deployments");
        assert_eq!(folder("example.com", "widgets"), "/registry/example.com/widgets");
    }
}
