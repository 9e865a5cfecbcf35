//! Signed requests to a bucket. Redirects are not followed.

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SigningSettings,
    UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use bytes::Bytes;
use http::{Method, Request, request::Builder};
use http_body_util::{BodyExt, Limited, combinators::UnsyncBoxBody};
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, de::DeserializeOwned};
use std::time::{Duration, SystemTime};
use std::{io, sync::Arc};
use stdx::serve::BoxError;
use tokio::time::timeout;

use super::config::Config;
use crate::error::{Error, Result, at};

/// Time for a response, and for each piece of a download.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
/// Slowest upload that doesn't time out.
const MIN_BYTES_PER_SECOND: u64 = 100_000;
const MAX_XML_BYTES: usize = 8 << 20;
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

type Body = UnsyncBoxBody<Bytes, io::Error>;

/// Content of an upload. The server rejects it unless it has this hash.
pub(super) struct Payload {
    pub body: Body,
    pub bytes: u64,
    pub sha256: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Failure {
    code: String,
    message: String,
}

pub(super) struct Transport {
    pub config: Config,
    client: Client<HttpsConnector<HttpConnector>, Body>,
}

pub(super) fn encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

pub(super) async fn read_xml<T: DeserializeOwned>(body: Incoming) -> Result<T, BoxError> {
    let bytes = timeout(TIMEOUT, Limited::new(body, MAX_XML_BYTES).collect()).await??.to_bytes();
    Ok(quick_xml::de::from_reader(&bytes[..])?)
}

impl Transport {
    pub(super) fn new(config: Config) -> Result<Self> {
        let ca = config
            .endpoint_ca
            .as_deref()
            .map(|path| std::fs::read(path).map_err(at("reading", path)))
            .transpose()?;
        let tls =
            stdx::tls::client_of_system(&ca.unwrap_or_default(), None, &[]).map_err(|error| {
                Error::Invalid(format!("certificate authorities for S3: {}", stdx::chain(&error)))
            })?;
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(Arc::unwrap_or_clone(tls))
            .https_or_http()
            .enable_http1()
            .build();
        // Without idle connections, no request meets one that the server has closed.
        Ok(Self {
            config,
            client: Client::builder(TokioExecutor::new())
                .pool_max_idle_per_host(0)
                .build(connector),
        })
    }

    /// Sends a request for an encoded path and query; returns the body of a successful response.
    pub(super) async fn send(
        &self,
        method: Method,
        target: &str,
        payload: Option<Payload>,
    ) -> Result<Incoming> {
        let url = format!("{}/{target}", self.config.bucket_url());
        let shown = url.split('?').next().unwrap_or_default();
        let failed = |cause: &str| Error::S3(format!("{method} {shown}: {cause}"));
        let limit = TIMEOUT
            + Duration::from_secs(
                payload.as_ref().map_or(0, |one| one.bytes / MIN_BYTES_PER_SECOND),
            );
        let head = self
            .head(&method, &url, payload.as_ref())
            .map_err(|error| failed(&error.to_string()))?;
        let request = head
            .body(payload.map(|one| one.body).unwrap_or_default())
            .map_err(|error| failed(&error.to_string()))?;
        let response = timeout(limit, self.client.request(request))
            .await
            .map_err(|_| failed(&format!("no response within {limit:?}")))?;
        let (head, body) = response.map_err(|error| failed(&stdx::chain(&error)))?.into_parts();
        if head.status.is_success() {
            return Ok(body);
        }
        let Failure { code, message } = read_xml(body).await.unwrap_or_default();
        Err(failed(format!("{}: {code}: {message}", head.status).trim_end_matches([':', ' '])))
    }

    fn head(
        &self,
        method: &Method,
        url: &str,
        payload: Option<&Payload>,
    ) -> Result<Builder, BoxError> {
        let Config { access_key, secret_key, session_token, .. } = &self.config;
        let identity =
            Credentials::new(access_key, secret_key, session_token.clone(), None, "file").into();
        let mut settings = SigningSettings::default();
        settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
        settings.percent_encoding_mode = PercentEncodingMode::Single;
        settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
        let parameters = SigningParams::builder()
            .identity(&identity)
            .region(self.config.region())
            .name("s3")
            .time(SystemTime::now())
            .settings(settings)
            .build()?;
        let head = Request::builder().method(method).uri(url);
        let (head, body) = match payload {
            Some(one) => (
                head.header("content-length", one.bytes),
                SignableBody::Precomputed(one.sha256.clone()),
            ),
            None => (head, SignableBody::Bytes(&[])),
        };
        let (signed, _) = sign(
            SignableRequest::new(method.as_str(), url, std::iter::empty(), body)?,
            &parameters.into(),
        )?
        .into_parts();
        Ok(signed.headers().fold(head, |head, (name, value)| head.header(name, value)))
    }
}
