//! Authentication and authorization that a component's own port delegates to the API server, with TokenReviews and
//! SubjectAccessReviews. Results are cached; errors are not.

use crate::{Client, Error};
use http::{HeaderMap, Method, header};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::time::Duration;
use tokio::time::Instant;

const REVIEW_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of cached results of each kind.
const CACHE_CAPACITY: usize = 4096;

/// `username`, `uid`, `groups` and `extra`, as in a TokenReview.
pub type User = Value;

#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// Whether clients without a token are `system:anonymous` instead of rejected.
    pub anonymous_auth: bool,
    pub token_cache_ttl: Duration,
    pub authorized_cache_ttl: Duration,
    pub unauthorized_cache_ttl: Duration,
}

/// User of a verified client certificate.
pub fn certified(name: &str, organizations: &[String]) -> User {
    let groups = organizations.iter().map(String::as_str).chain(["system:authenticated"]);
    json!({"username": name, "groups": groups.collect::<Vec<&str>>()})
}

pub struct Reviewer {
    client: Client,
    config: Config,
    /// Users by token; `None` for tokens that are not valid.
    users: Cache<Option<User>>,
    decisions: Cache<bool>,
}

impl Reviewer {
    pub fn new(client: Client, config: Config) -> Self {
        Self { client, config, users: Cache::default(), decisions: Cache::default() }
    }

    /// User without a certificate; `None` if authentication fails.
    pub async fn user(&self, headers: &HeaderMap) -> Option<User> {
        if let Some(token) = bearer_token(headers) {
            return match self.review_token(token).await {
                Ok(user) => user,
                Err(error) => {
                    let error = stdx::chain(&error);
                    tracing::warn!(error, "token not authenticated");
                    None
                }
            };
        }
        self.config
            .anonymous_auth
            .then(|| json!({"username": "system:anonymous", "groups": ["system:unauthenticated"]}))
    }

    async fn review_token(&self, token: &str) -> Result<Option<User>, Error> {
        if let Some(known) = self.users.get(token) {
            return Ok(known);
        }
        let path = "/apis/authentication.k8s.io/v1/tokenreviews";
        let spec = json!({"token": token});
        let status = self.review(path, "authentication.k8s.io/v1", "TokenReview", spec).await?;
        let user = (status["authenticated"] == true).then(|| status["user"].clone());
        self.users.insert(token, user.clone(), self.config.token_cache_ttl);
        Ok(user)
    }

    /// Whether a user has the access of `spec`, an object with `resourceAttributes` or `nonResourceAttributes`.
    pub async fn is_allowed(&self, user: &User, mut spec: Value) -> Result<bool, Error> {
        spec["user"] = user["username"].clone();
        for field in ["uid", "groups", "extra"] {
            spec[field] = user[field].clone();
        }
        let key = spec.to_string();
        if let Some(known) = self.decisions.get(&key) {
            return Ok(known);
        }
        let path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
        let kind = "SubjectAccessReview";
        let status = self.review(path, "authorization.k8s.io/v1", kind, spec).await?;
        let is_allowed = status["allowed"] == true;
        let ttl = match is_allowed {
            true => self.config.authorized_cache_ttl,
            false => self.config.unauthorized_cache_ttl,
        };
        self.decisions.insert(&key, is_allowed, ttl);
        Ok(is_allowed)
    }

    /// Creates a review and returns its status.
    async fn review(
        &self,
        path: &str,
        version: &str,
        kind: &str,
        spec: Value,
    ) -> Result<Value, Error> {
        let body = json!({"apiVersion": version, "kind": kind, "spec": spec});
        let review = self.client.request(Method::POST, path, Some(&body));
        let review = tokio::time::timeout(REVIEW_TIMEOUT, review).await;
        let mut review = review.map_err(|_| Error::Timeout(REVIEW_TIMEOUT))??;
        Ok(review["status"].take())
    }
}

/// Token of the header `Authorization: Bearer TOKEN`.
fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let token = token.trim();
    (scheme.eq_ignore_ascii_case("bearer") && !token.is_empty()).then_some(token)
}

/// Results of reviews with their expiry times, by a hash of the key: tokens are not kept.
struct Cache<V>(quick_cache::sync::Cache<[u8; 32], (Instant, V)>);

impl<V: Clone> Default for Cache<V> {
    fn default() -> Self {
        Self(quick_cache::sync::Cache::new(CACHE_CAPACITY))
    }
}

impl<V: Clone> Cache<V> {
    fn get(&self, key: &str) -> Option<V> {
        let (expires_at, value) = self.0.get(&<[u8; 32]>::from(Sha256::digest(key)))?;
        (expires_at > Instant::now()).then_some(value)
    }

    fn insert(&self, key: &str, value: V, ttl: Duration) {
        self.0.insert(Sha256::digest(key).into(), (Instant::now() + ttl, value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn results_expire_and_their_number_is_limited() {
        let cache: Cache<bool> = Cache::default();
        cache.insert("a", true, Duration::from_secs(1));
        assert_eq!(cache.get("a"), Some(true));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(cache.get("a"), None);
        for key in 0..=CACHE_CAPACITY {
            cache.insert(&key.to_string(), false, Duration::from_secs(1));
        }
        assert!(cache.0.len() <= CACHE_CAPACITY);
    }
}
