//! Authentication by a webhook (`--authentication-token-webhook-config-file`) that gets a TokenReview.

use async_trait::async_trait;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;

use super::authenticator::{AuthenticationError, Authenticator, Credentials, Reviewed};
use super::cache::{Cache, token_key};
use crate::backend::webhook::Webhook;
use crate::error::Error;
use crate::fields;
use crate::identity::UserInfo;

/// Timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Configuration of the webhook.
#[derive(Debug, Clone)]
pub struct Config {
    /// Kubeconfig file with its address and credentials.
    pub kubeconfig: PathBuf,
    /// Version of the TokenReview: `v1` or `v1beta1`.
    pub version: String,
    /// Time for which responses are cached.
    pub cache_ttl: Duration,
}

/// Authenticator that asks the webhook.
pub struct TokenWebhook {
    webhook: Webhook,
    config: Config,
    /// Users by token; `None` for rejected tokens.
    cache: Cache<Result<Option<Reviewed>, String>>,
}

impl TokenWebhook {
    /// Reads the kubeconfig file.
    pub fn load(config: &Config) -> Result<Self, Error> {
        if !matches!(config.version.as_str(), "v1" | "v1beta1") {
            return Err(Error::Access(format!(
                "unsupported authentication webhook version {:?}, supported versions are \"v1\", \"v1beta1\"",
                config.version
            )));
        }
        let webhook = Webhook::load(&config.kubeconfig, TIMEOUT);
        let webhook = webhook.map_err(|error| Error::Access(stdx::chain(&error)))?;
        Ok(Self { webhook, config: config.clone(), cache: Cache::default() })
    }
}

#[async_trait]
impl Authenticator for TokenWebhook {
    async fn authenticate(
        &self,
        credentials: &Credentials<'_>,
    ) -> Result<Option<Reviewed>, AuthenticationError> {
        let Some(token) = credentials.token else { return Ok(None) };
        let key = token_key(token, credentials.audiences);
        if let Some(known) = self.cache.get(&key) {
            return Ok(known?);
        }
        let review = json!({
            "apiVersion": format!("authentication.k8s.io/{}", self.config.version),
            "kind": "TokenReview",
            "metadata": {"creationTimestamp": null},
            "spec": {"token": token, "audiences": credentials.audiences},
            "status": {"user": {}},
        });
        let response = self.webhook.review(&review).await.map_err(|error| {
            tracing::error!(%error, "token webhook failed");
            error.to_string()
        })?;
        let reviewed = answer(&response, credentials);
        self.cache.insert(key, reviewed.clone(), self.config.cache_ttl);
        Ok(reviewed?)
    }
}

/// Reads the status of the webhook's response.
fn answer(response: &Value, credentials: &Credentials<'_>) -> Result<Option<Reviewed>, String> {
    let texts = |path: &str| fields::texts(response, path).into_iter().map(str::to_owned);
    let given: Vec<String> = texts("/status/audiences").collect();
    // A webhook that knows no audiences speaks for this server's.
    let given = if given.is_empty() { credentials.own_audiences } else { &given[..] };
    let both = credentials.audiences.iter().filter(|audience| given.contains(audience));
    let audiences: Vec<String> = both.cloned().collect();
    if audiences.is_empty() && !credentials.audiences.is_empty() {
        return Ok(None);
    }
    if response.pointer("/status/authenticated") != Some(&Value::Bool(true)) {
        return match fields::text(response, "/status/error") {
            "" => Ok(None),
            error => Err(error.to_owned()),
        };
    }
    let extra = response.pointer("/status/user/extra").and_then(Value::as_object);
    let extra = extra.into_iter().flatten().map(|(key, values)| {
        let values = values.as_array().into_iter().flatten().filter_map(Value::as_str);
        (key.clone(), values.map(str::to_owned).collect())
    });
    let user = UserInfo {
        name: fields::text(response, "/status/user/username").to_owned(),
        uid: fields::text(response, "/status/user/uid").to_owned(),
        groups: texts("/status/user/groups").collect(),
        extra: extra.collect(),
    };
    Ok(Some(Reviewed { user, audiences }))
}
