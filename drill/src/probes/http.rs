//! HTTP requests, each on a new connection, so that a load balancer chooses a backend each time.

use super::{NETWORK_TIMEOUT, repeat};
use crate::error::{Error, Result};
use crate::timeline::Track;
use http::Uri;
use hyper_util::client::legacy::{Client, connect::Connect, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use std::{sync::Arc, time::Duration};

/// Succeeds on a status below 400, like a probe of a container. Redirects are not followed.
pub(crate) async fn get(
    connector: impl Connect + Clone + Send + Sync + 'static,
    url: Uri,
) -> Result<bool> {
    let client = Client::builder(TokioExecutor::new())
        .pool_max_idle_per_host(0)
        .build::<_, String>(connector);
    let status = client.get(url).await.map_err(|error| Error::failed(&error))?.status();
    if status.as_u16() < 400 { Ok(true) } else { Err(Error::Failed(status.to_string())) }
}

/// Probes a URL of the user.
pub(crate) async fn url(url: Uri, track: Track, interval: Duration) {
    let tls = stdx::tls::client_of_system(&[], None, &[]).map_err(|error| Error::failed(&error));
    let attempt = || async {
        if url.scheme_str() == Some("http") {
            return get(HttpConnector::new(), url.clone()).await;
        }
        let builder = hyper_rustls::HttpsConnectorBuilder::new()
            .with_tls_config(Arc::unwrap_or_clone(tls.clone()?));
        get(builder.https_only().enable_http1().build(), url.clone()).await
    };
    repeat(interval, NETWORK_TIMEOUT, |at, result| track.record(at, result), attempt).await;
}
