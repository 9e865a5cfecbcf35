//! Readiness probe: finds masters that respond but can't do their work, because they are stuck or
//! cut off from the quorum.

use super::{Shared, server::Server};
use bytes::Bytes;
use http::Request;
use std::{
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};
use tokio::{sync::Notify, time::timeout};

/// Interval between probes of the current master.
const PROBE_INTERVAL: Duration = Duration::from_secs(3);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// A master that shuts down sends its clients away by itself, without breaking their open requests.
const PROBE_PATH: &str = "/readyz?exclude=shutdown";

/// Probes the current master until the client is dropped.
pub(super) async fn run(shared: Weak<Shared>) {
    loop {
        let Some(strong) = shared.upgrade() else { return };
        // The wait must not keep the client alive for ever: the reference is dropped at every tick.
        let _ = timeout(PROBE_INTERVAL, strong.suspicion.notified()).await;
        strong.probe().await;
        drop(strong);
        tokio::task::yield_now().await;
    }
}

impl Shared {
    /// Switches to another master if the current one isn't ready and the other is.
    async fn probe(&self) {
        let servers = self.masters.get();
        let current = self.current.load(Ordering::Relaxed) % servers.len();
        let server = &servers[current];
        if servers.len() == 1 || !server.is_connected() || self.is_ready(server).await {
            return;
        }
        for (index, other) in servers.iter().enumerate() {
            if index != current && self.is_ready(other).await {
                tracing::info!(from = %server.url, to = %other.url, "master not ready, switched");
                self.current.store(index, Ordering::Relaxed);
                server.abandon();
                return;
            }
        }
    }

    async fn is_ready(&self, server: &Arc<Server>) -> bool {
        let mut request = Request::new(Bytes::new());
        *request.uri_mut() = http::Uri::from_static(PROBE_PATH);
        if let Ok(Some(value)) = self.token.header() {
            request.headers_mut().insert(http::header::AUTHORIZATION, value);
        }
        let ignored = Notify::new();
        let response = timeout(PROBE_TIMEOUT, server.send(&request, &ignored)).await;
        matches!(response, Ok(Ok(response)) if response.status().as_u16() < 500)
    }
}
