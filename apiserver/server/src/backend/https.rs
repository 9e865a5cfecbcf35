//! HTTPS client of webhooks and OIDC issuers. Connections are kept for later requests.

use bytes::{Bytes, BytesMut};
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::rustls::ClientConfig;

use crate::backend::http_proxy::Connector;

/// Largest accepted response body.
const MAX_BODY_BYTES: usize = 3 << 20;

/// Client with fixed TLS settings. Clones share connections.
#[derive(Debug, Clone)]
pub(crate) struct Https(Client<HttpsConnector<Connector>, Full<Bytes>>);

/// Reason why a server gave no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{0}")]
    Request(#[from] http::Error),
    #[error("{0}")]
    Connection(String),
    #[error("response body exceeds {MAX_BODY_BYTES} bytes")]
    TooLarge,
    #[error("context deadline exceeded")]
    Timeout,
}

impl Https {
    /// Creates a client. The settings must not name ALPN protocols: the client chooses them.
    pub(crate) fn new(tls: Arc<ClientConfig>) -> Self {
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(Arc::unwrap_or_clone(tls))
            .https_or_http()
            .enable_all_versions()
            .wrap_connector(Connector::from_env());
        let client =
            Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(connector);
        Self(client)
    }

    /// Sends a request and reads the whole response within `timeout`.
    pub(crate) async fn send(
        &self,
        request: Request<Full<Bytes>>,
        timeout: Duration,
    ) -> Result<Response<Bytes>, Error> {
        tokio::time::timeout(timeout, self.exchange(request)).await.unwrap_or(Err(Error::Timeout))
    }

    async fn exchange(&self, request: Request<Full<Bytes>>) -> Result<Response<Bytes>, Error> {
        let failed =
            |error: &(dyn std::error::Error + 'static)| Error::Connection(stdx::chain(error));
        let response = self.0.request(request).await.map_err(|error| failed(&error))?;
        let (parts, mut body) = response.into_parts();
        let mut whole = BytesMut::new();
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame.map_err(|error| failed(&error))?.into_data() else { continue };
            if whole.len() + data.len() > MAX_BODY_BYTES {
                return Err(Error::TooLarge);
            }
            whole.extend_from_slice(&data);
        }
        Ok(Response::from_parts(parts, whole.freeze()))
    }
}
