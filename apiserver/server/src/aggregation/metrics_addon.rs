//! The route to the addon `metrics`, which serves `metrics.k8s.io` unless an APIService does.
//!
//! The addon has no APIService: Helm refuses to install metrics-server if one of that name exists, and an unavailable
//! one fails the discovery of every client. The route exists while a ConfigMap has the addon's authority, and this
//! server answers the discovery requests itself.

use serde_json::{Value, json};

use crate::backend::{Backend, Place};

pub(super) const GROUP: &str = "metrics.k8s.io";
/// Versions, best first.
pub(super) const VERSIONS: [&str; 2] = ["v1", "v1beta1"];
pub(super) const NAMESPACE: &str = "kube-system";
/// Name of the addon's Service and ConfigMap.
pub(super) const NAME: &str = "trireme-metrics";

/// The addon's server, from the stored ConfigMap.
pub(super) fn backend(config_map: &[u8]) -> Option<Backend> {
    let config_map: Value = serde_json::from_slice(config_map).ok()?;
    let ca = config_map["data"]["ca.crt"].as_str().filter(|pem| !pem.is_empty())?;
    Some(Backend {
        place: Place::Service { namespace: NAMESPACE.into(), name: NAME.into(), port: 443 },
        ca: ca.as_bytes().to_vec().into(),
        insecure: false,
        front_proxy: true,
    })
}

/// `/apis/metrics.k8s.io/VERSION`
pub(super) fn resource_list(version: &str) -> Value {
    let resources = [("nodes", "NodeMetrics"), ("pods", "PodMetrics")].map(|(name, kind)| {
        json!({"name": name, "singularName": "", "namespaced": name == "pods", "kind": kind,
            "verbs": ["get", "list"]})
    });
    json!({"kind": "APIResourceList", "apiVersion": "v1",
        "groupVersion": format!("{GROUP}/{version}"), "resources": resources})
}
