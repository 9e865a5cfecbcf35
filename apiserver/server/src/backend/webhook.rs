//! Client of webhooks that a kubeconfig file names, with authority and credentials: those that decide about tokens and
//! requests, and that of audit events. Documents are posted to the exact URL of its cluster.

use bytes::Bytes;
use client::{Tls, kubeconfig};
use http::{HeaderValue, Request, StatusCode, header};
use http_body_util::Full;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use stdx::backoff::Backoff;
use stdx::tls::{ClientTls, client_from_pem, client_of_system, unverified};
use tokio_rustls::rustls::ClientConfig;

use super::https::{self, Https};

/// Number of attempts if the webhook is overloaded or has an internal error.
const ATTEMPTS: usize = 5;
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(500);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(3);

/// Webhook outside the cluster.
#[derive(Debug)]
pub(crate) struct Webhook {
    https: Https,
    url: String,
    token: Option<String>,
    /// Read for every request, because such tokens are rotated.
    token_file: Option<PathBuf>,
    /// Timeout of one attempt.
    timeout: Duration,
}

/// Reason why a webhook gave no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{0}")]
    Https(#[from] https::Error),
    #[error("reading {}: {source}", .path.display())]
    Token { path: PathBuf, source: std::io::Error },
    #[error("unexpected status {status}: {text}")]
    Status { status: StatusCode, text: String },
    #[error("response is not JSON: {0}")]
    Body(#[from] serde_json::Error),
}

impl Webhook {
    /// Reads a kubeconfig file. Changed certificates are reloaded.
    pub(crate) fn load(path: &Path, timeout: Duration) -> Result<Self, client::Error> {
        let config = kubeconfig::load(path)?;
        let server = config.servers.first();
        let mut url = server
            .cloned()
            .ok_or_else(|| client::Error::Config(format!("{}: no server", path.display())))?;
        let seconds = format!("{}s", timeout.as_secs_f64());
        url.query_pairs_mut().append_pair("timeout", &seconds);
        Ok(Self {
            https: Https::new(tls(config.tls)?),
            url: url.into(),
            token: config.token,
            token_file: config.token_file,
            timeout,
        })
    }

    /// Posts a review and returns the webhook's copy of it. Repeats the request if the webhook is overloaded or has an
    /// internal error.
    pub(crate) async fn review(&self, review: &Value) -> Result<Value, Error> {
        let body = Bytes::from(review.to_string());
        let mut backoff = Backoff::new(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
        for _ in 1..ATTEMPTS {
            match self.post(body.clone()).await {
                Err(Error::Status { status, .. }) if is_transient(status) => {
                    tokio::time::sleep(backoff.next_delay()).await;
                }
                decided => return Ok(serde_json::from_slice(&decided?)?),
            }
        }
        Ok(serde_json::from_slice(&self.post(body).await?)?)
    }

    /// Posts a JSON document once and returns the response's body.
    pub(crate) async fn post(&self, body: Bytes) -> Result<Bytes, Error> {
        let mut request = Request::post(&self.url)
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::ACCEPT, "application/json");
        if let Some(token) = self.token()? {
            let value = HeaderValue::try_from(format!("Bearer {token}"));
            request = request.header(
                header::AUTHORIZATION,
                value.map_err(http::Error::from).map_err(https::Error::from)?,
            );
        }
        let request = request.body(Full::new(body)).map_err(https::Error::from)?;
        let response = self.https.send(request, self.timeout).await?;
        let status = response.status();
        if !status.is_success() {
            let text = String::from_utf8_lossy(response.body()).trim().to_owned();
            return Err(Error::Status { status, text });
        }
        Ok(response.into_body())
    }

    fn token(&self) -> Result<Option<String>, Error> {
        let Some(path) = &self.token_file else { return Ok(self.token.clone()) };
        match std::fs::read_to_string(path) {
            Ok(text) => Ok(Some(text.trim().to_owned())),
            Err(source) => Err(Error::Token { path: path.clone(), source }),
        }
    }
}

/// Whether a later attempt may succeed.
fn is_transient(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::INTERNAL_SERVER_ERROR
            | StatusCode::GATEWAY_TIMEOUT
            | StatusCode::TOO_MANY_REQUESTS
    )
}

/// TLS settings. Without an authority the system's are trusted.
fn tls(tls: Tls) -> Result<Arc<ClientConfig>, client::Error> {
    Ok(match tls {
        Tls::Files(files @ ClientTls { ca: Some(_), .. }) => files.load()?,
        Tls::Files(ClientTls { cert: Some(cert), key: Some(key), .. }) => {
            let read = |path: PathBuf| {
                std::fs::read(&path).map_err(|source| client::Error::File {
                    path: path.display().to_string(),
                    source,
                })
            };
            client_of_system(&[], Some((&read(cert)?[..], &read(key)?[..])), &[])?
        }
        Tls::Files(_) => client_of_system(&[], None, &[])?,
        Tls::Pem { ca, identity } => {
            let identity = identity.as_ref().map(|(cert, key)| (&cert[..], &key[..]));
            match ca.is_empty() {
                true => client_of_system(&[], identity, &[])?,
                false => client_from_pem(&ca, identity, &[])?,
            }
        }
        Tls::Unverified => Arc::new(unverified::config(&[])),
        Tls::Kubeconfig(path) => return self::tls(kubeconfig::load(&path)?.tls),
    })
}
