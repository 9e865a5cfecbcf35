//! Authorization by a webhook that gets a SubjectAccessReview. Match conditions select the requests that it sees, and its
//! decisions are cached.

use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::time::Duration;

use super::cache::{Cache, Key};
use super::subject_access_review::{MatchConditions, spec, to_v1beta1};
use super::{Attributes, Verdict, authorization_configuration as configuration};
use crate::backend::webhook::Webhook;
use crate::fields;
use crate::identity::UserInfo;

/// Maximum length of the attributes that a client chooses, in requests whose decisions are cached.
const MAX_CACHED_BYTES: usize = 10_000;

/// Authorizer that asks a webhook.
pub(crate) struct AuthorizationWebhook {
    webhook: Webhook,
    conditions: MatchConditions,
    /// `v1` or `v1beta1`.
    version: String,
    authorized_ttl: Duration,
    unauthorized_ttl: Duration,
    /// A failure rejects the request without asking later authorizers (`failurePolicy: Deny`).
    denies_on_failure: bool,
    cache: Cache<Verdict>,
}

impl AuthorizationWebhook {
    /// Reads the kubeconfig file and compiles the match conditions.
    pub(crate) fn new(config: &configuration::Webhook) -> Result<Self, String> {
        let path = config.connection_info.kube_config_file.clone().unwrap_or_default();
        let webhook = Webhook::load(&path, config.timeout);
        let conditions = config.match_conditions.iter().map(|one| one.expression.as_str());
        let ttl = |is_cached: bool, ttl: Duration| if is_cached { ttl } else { Duration::ZERO };
        Ok(Self {
            webhook: webhook.map_err(|error| stdx::chain(&error))?,
            conditions: MatchConditions::new(conditions)?,
            version: config.subject_access_review_version.clone(),
            authorized_ttl: ttl(config.cache_authorized_requests, config.authorized_ttl),
            unauthorized_ttl: ttl(config.cache_unauthorized_requests, config.unauthorized_ttl),
            denies_on_failure: config.failure_policy == "Deny",
            cache: Cache::default(),
        })
    }

    /// Authorizes a request.
    pub(crate) async fn decide(&self, user: &UserInfo, wanted: &Attributes<'_>) -> Verdict {
        let failed =
            |error: String| Verdict { denied: self.denies_on_failure, error, ..Verdict::default() };
        match self.conditions.hold(user, wanted) {
            Ok(true) => {}
            Ok(false) => return Verdict::default(),
            Err(error) => return failed(error),
        }
        let spec = spec(user, wanted);
        let key: Key = Sha256::digest(spec.to_string()).into();
        if let Some(verdict) = self.cache.get(&key) {
            return verdict;
        }
        let spec = if self.version == "v1beta1" { to_v1beta1(spec) } else { spec };
        let review = json!({
            "apiVersion": format!("authorization.k8s.io/{}", self.version),
            "kind": "SubjectAccessReview",
            "metadata": {"creationTimestamp": null},
            "spec": spec,
            "status": {"allowed": false},
        });
        match self.webhook.review(&review).await {
            Ok(response) => {
                let verdict = answer(&response);
                if has_short_attributes(wanted) {
                    let ttl =
                        if verdict.allowed { self.authorized_ttl } else { self.unauthorized_ttl };
                    self.cache.insert(key, verdict.clone(), ttl);
                }
                verdict
            }
            Err(error) => {
                tracing::error!(%error, "authorization webhook failed");
                failed(error.to_string())
            }
        }
    }
}

/// Reads the status of the webhook's response.
fn answer(response: &Value) -> Verdict {
    let flag = |name: &str| response["status"][name] == Value::Bool(true);
    let (allowed, denied) = (flag("allowed"), flag("denied"));
    let reason = fields::text(response, "/status/reason").to_owned();
    let error = match allowed && denied {
        true => "webhook subject access review returned both allow and deny response",
        false => "",
    };
    Verdict {
        allowed: allowed && !denied,
        denied,
        reason,
        error: error.to_owned(),
        failed_read: None,
    }
}

/// Whether a client can't fill the cache with long attributes.
fn has_short_attributes(wanted: &Attributes<'_>) -> bool {
    let Attributes { verb, group, version, resource, subresource, namespace, name, path, .. } =
        wanted;
    let all = [verb, group, version, resource, subresource, namespace, name, path];
    all.iter().map(|text| text.len()).sum::<usize>() < MAX_CACHED_BYTES
}
