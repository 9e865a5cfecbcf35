//! A Pod's object at the API server: look-up by uid, and deletion after the Pod has ended.

use super::handle::PodHandle;
use super::spec::{self, PodId};
use client::{Client, DeleteOptions};
use k8s_openapi::api::core::v1::Pod;
use std::time::Duration;
use stdx::backoff::Backoff;

const RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);

/// Reads a Pod; `None` when it is gone, also if another Pod has its name now.
pub(super) async fn find(client: &Client, id: &PodId) -> Result<Option<Pod>, client::Error> {
    let found = client.find::<Pod>(&id.namespace, &id.name).await?;
    Ok(found.filter(|pod| spec::id(pod).uid == id.uid))
}

/// Deletes the object, with retries until it is gone.
pub(super) async fn delete(client: &Client, handle: &PodHandle) {
    let id = &handle.id;
    let options = DeleteOptions { uid: Some(id.uid.clone()), ..DeleteOptions::now() };
    let mut backoff = Backoff::new(RETRY_DELAY, MAX_RETRY_DELAY);
    let mut failures = stdx::FailureLog::new(format!("deletion of pod {id}"));
    while !handle.is_deleted() {
        let error = match client.delete::<Pod>(&id.namespace, &id.name, &options).await {
            Ok(()) => break,
            Err(error) => error,
        };
        // The uid is a precondition: a conflict may mean that another Pod has the name now.
        let is_gone = error.is_not_found()
            || error.is_conflict() && matches!(find(client, id).await, Ok(None));
        if is_gone {
            break;
        }
        failures.failed(stdx::chain(&error));
        tokio::select! {
            () = backoff.sleep() => {}
            () = handle.woken() => {}
        }
    }
    failures.succeeded();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::api::Api;
    use serde_json::json;
    use std::sync::Arc;

    #[tokio::test(start_paused = true)]
    async fn deletion_spares_another_pod_of_the_same_name() {
        let pod =
            |uid: &str| json!({"metadata": {"name": "web", "namespace": "default", "uid": uid}});
        let api = Api::new();
        api.put("pods", pod("new"));
        let old: Pod = serde_json::from_value(pod("old")).unwrap();
        delete(&api.client(), &PodHandle::new(Arc::new(old))).await;
        assert_eq!(api.get("pods", "default", "web").unwrap()["metadata"]["uid"], "new");
    }
}
