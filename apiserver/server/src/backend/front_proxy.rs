//! The client certificate for aggregated API servers, which [is renewed](crate::aggregation) while the server runs.

use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Time for which a request of a starting server waits for the first certificate.
const ISSUE_TIMEOUT: Duration = Duration::from_secs(5);

/// Certificate and key as PEM.
pub(crate) type Identity = (Vec<u8>, Vec<u8>);

/// The current identity.
#[derive(Default)]
pub(crate) struct FrontProxy(watch::Sender<Option<Arc<Identity>>>);

impl FrontProxy {
    /// The client certificate and its key; `None` if the first one is not issued in time.
    pub(crate) async fn identity(&self) -> Option<Arc<Identity>> {
        let mut current = self.0.subscribe();
        let issued = tokio::time::timeout(ISSUE_TIMEOUT, current.wait_for(Option::is_some)).await;
        issued.ok()?.ok()?.clone()
    }

    /// Replaces the identity for all later requests.
    pub(crate) fn set(&self, identity: Identity) {
        self.0.send_replace(Some(Arc::new(identity)));
    }
}
