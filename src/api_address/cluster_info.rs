//! Tells the nodes, which can't read the settings, at which endpoints they find masters with unknown addresses.

use client::{Client, Patch};
use k8s_openapi::api::core::v1::ConfigMap;
use serde_json::json;
use std::time::Duration;
use stdx::FailureLog;
use tokio::sync::watch;

use crate::settings::{names::ENDPOINTS_ANNOTATION, stored::Values};
use crate::watched::Watched;

const NAMESPACE: &str = "kube-public";
const NAME: &str = "cluster-info";
/// Least time between two writes, for retries and for masters that see a change at different times.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the annotation of the ConfigMap current.
pub(super) async fn keep(client: &Client, mut settings: watch::Receiver<Option<Values>>) {
    let info = Watched::<ConfigMap>::new(client, NAMESPACE, NAME);
    let mut failures = FailureLog::new(format!("writing ConfigMap {NAMESPACE}/{NAME}"));
    while settings.wait_for(Option::is_some).await.is_ok() {
        let written = info
            .get()
            .await
            .map(|map| map.metadata.annotations.clone()?.remove(ENDPOINTS_ANNOTATION));
        let urls: Vec<String> =
            settings.borrow().iter().flat_map(Values::endpoints).map(|one| one.url()).collect();
        let wanted = (!urls.is_empty()).then(|| urls.join(","));
        if written.is_some_and(|written| written != wanted) {
            let patch =
                Patch::Merge(json!({"metadata": {"annotations": {ENDPOINTS_ANNOTATION: wanted}}}));
            failures.record(&client.patch::<ConfigMap>(NAMESPACE, NAME, patch).await);
            tokio::time::sleep(WRITE_INTERVAL).await;
            continue;
        }
        tokio::select! {
            Ok(()) = settings.changed() => {}
            () = info.changed() => {}
        }
    }
}
