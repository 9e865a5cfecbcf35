//! ServiceAccount tokens of a Pod's projected volumes, renewed well before they expire.

use crate::pod::spec;
use crate::timestamps;
use api::fields;
use client::Client;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Pod, ServiceAccountTokenProjection};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

/// Default of `expirationSeconds`.
const DEFAULT_EXPIRATION_SECONDS: i64 = 3600;
/// A token is renewed after 80 % of its validity, but at the latest after this time.
const MAX_AGE: Duration = Duration::from_secs(24 * 3600);
/// Time between attempts to renew a token.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

struct Token {
    text: String,
    renew_at: Instant,
    /// Failed renewals.
    failures: Option<stdx::FailureLog>,
}

/// The tokens of one Pod, by volume and path.
#[derive(Default)]
pub(crate) struct Tokens(HashMap<(String, String), Token>);

impl Tokens {
    /// Time at which the first token must be renewed.
    pub(crate) fn renew_at(&self) -> Option<Instant> {
        self.0.values().map(|token| token.renew_at).min()
    }

    /// Returns a token for a path of a volume, and requests one if there is none or it is due.
    pub(crate) async fn get(
        &mut self,
        client: &Client,
        pod: &Pod,
        volume: &str,
        projection: &ServiceAccountTokenProjection,
    ) -> Result<String, String> {
        let key = (volume.to_owned(), projection.path.clone());
        let now = Instant::now();
        if let Some(token) = self.0.get(&key).filter(|token| token.renew_at > now) {
            return Ok(token.text.clone());
        }
        let error = match request(client, pod, projection).await {
            Ok(token) => {
                let text = token.text.clone();
                if let Some(mut failures) = self.0.insert(key, token).and_then(|old| old.failures) {
                    failures.succeeded();
                }
                return Ok(text);
            }
            Err(error) => error,
        };
        // The old token is still valid.
        let Some(old) = self.0.get_mut(&key) else { return Err(error) };
        let operation = format!("renewal of the token in volume {volume} of pod {}", spec::id(pod));
        old.failures.get_or_insert_with(|| stdx::FailureLog::new(operation)).failed(error);
        old.renew_at = now + RETRY_INTERVAL;
        Ok(old.text.clone())
    }
}

/// Requests a token for a single use.
pub(crate) async fn request_token(
    client: &Client,
    pod: &Pod,
    projection: &ServiceAccountTokenProjection,
) -> Result<String, String> {
    Ok(request(client, pod, projection).await?.text)
}

/// Requests a token that is valid as long as the Pod exists; returns the status of the TokenRequest.
pub(crate) async fn request_status(
    client: &Client,
    pod: &Pod,
    audience: Option<&str>,
    expiration_seconds: Option<i64>,
) -> Result<Value, String> {
    let id = spec::id(pod);
    let account = spec::service_account(pod);
    let audiences: Vec<&str> = audience.into_iter().filter(|one| !one.is_empty()).collect();
    let body = json!({
        "apiVersion": "authentication.k8s.io/v1",
        "kind": "TokenRequest",
        "spec": {
            "audiences": audiences,
            "expirationSeconds": expiration_seconds.unwrap_or(DEFAULT_EXPIRATION_SECONDS),
            "boundObjectRef": {
                "apiVersion": "v1", "kind": "Pod", "name": id.name, "uid": id.uid,
            },
        },
    });
    let path = format!("/api/v1/namespaces/{}/serviceaccounts/{account}/token", id.namespace);
    let response = client.request(http::Method::POST, &path, Some(&body)).await;
    let mut response =
        response.map_err(|error| format!("failed to fetch token: {}", stdx::chain(&error)))?;
    Ok(response["status"].take())
}

async fn request(
    client: &Client,
    pod: &Pod,
    projection: &ServiceAccountTokenProjection,
) -> Result<Token, String> {
    let (audience, expiration) = (projection.audience.as_deref(), projection.expiration_seconds);
    let status = request_status(client, pod, audience, expiration).await?;
    let expires_at = fields::text(&status, "/expirationTimestamp");
    let validity = match expires_at.parse::<Timestamp>() {
        Ok(at) => Duration::try_from(at.duration_since(Timestamp::now())).unwrap_or_default(),
        Err(_) => timestamps::seconds(DEFAULT_EXPIRATION_SECONDS),
    };
    let text = fields::text(&status, "/token").to_owned();
    Ok(Token { text, failures: None, renew_at: Instant::now() + (validity / 10 * 8).min(MAX_AGE) })
}
