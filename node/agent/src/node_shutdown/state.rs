//! State of a node's shutdown, shared by admission, Pod workers and the node's status.

use std::collections::HashMap;
use tokio::sync::{Notify, watch};

/// Stages of a Pod that has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Progress {
    /// Sandbox, network and volumes are released.
    Released,
    /// The API server has the final status.
    Reported,
}

#[derive(Default)]
pub(crate) struct NodeShutdown {
    /// Stopped Pods by uid; `None` unless the node is shutting down.
    pods: watch::Sender<Option<HashMap<String, Progress>>>,
    changed: Notify,
}

impl NodeShutdown {
    pub(crate) fn is_active(&self) -> bool {
        self.pods.borrow().is_some()
    }

    pub(crate) fn set_active(&self, is_active: bool) {
        self.pods.send_replace(is_active.then(HashMap::new));
        self.changed.notify_one();
    }

    /// Message of the node's `Ready` condition during a shutdown.
    pub(crate) fn not_ready(&self) -> Option<String> {
        self.is_active().then(|| "node is shutting down".into())
    }

    /// Waits until a shutdown begins or is cancelled. For one caller only.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    pub(crate) fn record(&self, uid: &str, progress: Progress) {
        self.pods.send_modify(|pods| {
            if let Some(pods) = pods {
                pods.insert(uid.to_owned(), progress);
            }
        });
    }

    /// Waits until a Pod has reached a stage.
    pub(crate) async fn reached(&self, uid: &str, progress: Progress) {
        let mut pods = self.pods.subscribe();
        // Fails only without a sender, which is in `self`.
        let _ = pods
            .wait_for(|pods| pods.as_ref().and_then(|pods| pods.get(uid)) >= Some(&progress))
            .await;
    }
}
