//! Attributes of a Pod for drivers: its identity (`podInfoOnMount`) and tokens of its ServiceAccount
//! (`tokenRequests`).

use crate::volume::service_account_token;
use client::Client;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::storage::v1::CSIDriver;
use serde_json::{Map, Value};
use std::collections::HashMap;

const PREFIX: &str = "csi.storage.k8s.io/";

/// Attributes of the Pod, if the driver requests them.
pub(super) fn attributes(
    settings: &CSIDriver,
    pod: &Pod,
    is_ephemeral: bool,
) -> HashMap<String, String> {
    if settings.spec.pod_info_on_mount != Some(true) {
        return HashMap::new();
    }
    let text = |value: &Option<String>| value.clone().unwrap_or_default();
    let account = pod.spec.as_ref().and_then(|spec| spec.service_account_name.clone());
    [
        ("pod.name", text(&pod.metadata.name)),
        ("pod.namespace", text(&pod.metadata.namespace)),
        ("pod.uid", text(&pod.metadata.uid)),
        ("serviceAccount.name", text(&account)),
        ("ephemeral", is_ephemeral.to_string()),
    ]
    .map(|(key, value)| (format!("{PREFIX}{key}"), value))
    .into()
}

/// One attribute with the tokens that the driver wants, by audience; none if it wants none.
pub(super) async fn tokens(
    client: &Client,
    settings: &CSIDriver,
    pod: &Pod,
) -> Result<HashMap<String, String>, String> {
    let requests = settings.spec.token_requests.as_deref().unwrap_or_default();
    let mut tokens = Map::new();
    for request in requests {
        let status = service_account_token::request_status(
            client,
            pod,
            Some(&request.audience),
            request.expiration_seconds,
        );
        tokens.insert(request.audience.clone(), status.await?);
    }
    if tokens.is_empty() {
        return Ok(HashMap::new());
    }
    let key = format!("{PREFIX}serviceAccount.tokens");
    Ok(HashMap::from([(key, Value::Object(tokens).to_string())]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn drivers_learn_about_the_pod_only_if_they_want_to() {
        let pod: Pod = serde_json::from_value(json!({"metadata": {"name": "web", "uid": "u",
            "namespace": "ns"}, "spec": {"containers": [], "serviceAccountName": "robot"}}))
        .unwrap();
        let mut settings = CSIDriver::default();
        assert!(attributes(&settings, &pod, true).is_empty());
        settings.spec.pod_info_on_mount = Some(true);
        let attributes = attributes(&settings, &pod, true);
        assert_eq!(attributes["csi.storage.k8s.io/serviceAccount.name"], "robot");
        assert_eq!(attributes["csi.storage.k8s.io/ephemeral"], "true");
    }
}
