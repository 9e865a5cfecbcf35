//! HTTP requests to AWS, and their retries. Redirects are not followed.

use bytes::Bytes;
use http::{StatusCode, Uri, request::Builder};
use http_body_util::{BodyExt, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use std::{sync::Arc, time::Duration};
use stdx::serve::BoxError;

use super::error::{Error, Result, invalid};

/// A page of 1,000 instances has about 10 MB.
const MAX_BODY_BYTES: usize = 64 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(100);
const THROTTLED_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(20);
const DEFAULT_MAX_ATTEMPTS: u32 = 3;

/// Clones share connections.
#[derive(Clone)]
pub(super) struct Transport {
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    max_attempts: u32,
}

impl Transport {
    /// Creates a transport that trusts the system's authorities and those in the file `ca`.
    pub(super) async fn new(ca: Option<&str>, max_attempts: Option<&str>) -> Result<Self> {
        let max_attempts =
            max_attempts.map_or(Some(DEFAULT_MAX_ATTEMPTS), |text| text.parse().ok());
        let max_attempts = max_attempts
            .filter(|count| *count > 0)
            .ok_or_else(|| invalid("AWS_MAX_ATTEMPTS must be a positive number"))?;
        let ca = match ca {
            Some(path) => read_file(path).await?,
            None => String::new(),
        };
        let tls = stdx::tls::client_of_system(ca.as_bytes(), None, &[]).map_err(|error| {
            invalid(format!("certificate authorities for AWS: {}", stdx::chain(&error)))
        })?;
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let builder = HttpsConnectorBuilder::new().with_tls_config(Arc::unwrap_or_clone(tls));
        let connector = builder.https_or_http().enable_http1().wrap_connector(tcp);
        let client =
            Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(connector);
        Ok(Self { client, max_attempts })
    }

    /// Sends a request once and reads the whole response.
    pub(super) async fn send(
        &self,
        request: Builder,
        body: String,
    ) -> Result<(StatusCode, String)> {
        let request = request
            .body(Full::from(body))
            .map_err(|error| invalid(format!("request to AWS: {error}")))?;
        let host = request.uri().host().unwrap_or_default().to_owned();
        let exchange = async {
            let (head, body) = self.client.request(request).await?.into_parts();
            let body = Limited::new(body, MAX_BODY_BYTES).collect().await?.to_bytes();
            Ok::<_, BoxError>((head.status, String::from_utf8(body.into())?))
        };
        match tokio::time::timeout(REQUEST_TIMEOUT, exchange).await {
            Ok(done) => {
                done.map_err(|error| Error::Failed(format!("{host}: {}", stdx::chain(&*error))))
            }
            Err(_) => Err(Error::Failed(format!("{host}: no response within {REQUEST_TIMEOUT:?}"))),
        }
    }

    /// Body of the successful response to a request without a body.
    pub(super) async fn fetch(&self, action: &'static str, request: Builder) -> Result<String> {
        match self.send(request, String::new()).await? {
            (StatusCode::OK, body) => Ok(body),
            (status, _) => Err(status_error(action, status)),
        }
    }

    /// Repeats an attempt after transient errors, with exponential back-off and full jitter.
    pub(super) async fn retry<T, F: Future<Output = Result<T>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T> {
        for retries in 0..self.max_attempts - 1 {
            let first = match attempt().await {
                Err(error) if error.is_throttling() => THROTTLED_RETRY_DELAY,
                Err(error) if error.is_transient() => RETRY_DELAY,
                done => return done,
            };
            let limit = first.saturating_mul(2u32.saturating_pow(retries)).min(MAX_RETRY_DELAY);
            tokio::time::sleep(limit.mul_f64(rand::random())).await;
        }
        attempt().await
    }
}

/// Error of a response that has no error code.
pub(super) fn status_error(action: &'static str, status: StatusCode) -> Error {
    let message = status.canonical_reason().unwrap_or_default().to_owned();
    Error::Api { action, status, code: format!("HTTP {}", status.as_u16()), message }
}

pub(super) fn parse_url(text: &str) -> Result<Uri> {
    let url =
        text.parse().ok().filter(|url: &Uri| matches!(url.scheme_str(), Some("http" | "https")));
    url.ok_or_else(|| invalid(format!("endpoint {text:?} is not an HTTP or HTTPS URL")))
}

/// Reads a token or certificates.
pub(super) async fn read_file(path: &str) -> Result<String> {
    let text = tokio::fs::read_to_string(path).await;
    Ok(text.map_err(|error| invalid(format!("{path}: {error}")))?.trim().to_owned())
}
