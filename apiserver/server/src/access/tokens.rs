//! ServiceAccount tokens: JWTs signed with this cluster's keys, bound to a ServiceAccount and optionally to a Pod,
//! Secret or Node. A token is invalid once one of these objects is deleted.
//!
//! The [legacy] tokens that upstream writes into Secrets are accepted, but not issued.
//!
//! Verified tokens are cached for [`CACHE_TTL`], because verification takes a signature check and up to three reads.

mod legacy;
mod tracking;

use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, Header, Validation};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stdx::jwt::Signer;

use super::authenticator::AuthenticationError::Invalid;
use super::authenticator::{
    AuthenticationError, Authenticator, CREDENTIAL_ID, Credentials, Reviewed,
};
use super::cache::{Cache, token_key};
use super::configuration::Settings;
use super::token_keys::{Key, signing_key, verifying_keys};
use crate::document;
use crate::error::Error;
use crate::fields;
use crate::identity::{ACCOUNT_PREFIX, UserInfo, account_groups};
use crate::storage::{self, keys};

/// Time for which a verified token is cached.
const CACHE_TTL: Duration = Duration::from_secs(10);
/// Seconds by which clocks may differ: for the validity of a token, and the deletion of objects that it is bound to.
const LEEWAY: i64 = 60;
/// Requested lifetime of a Pod's default token. The odd value tells it from explicitly projected tokens, as upstream.
pub(crate) const POD_TOKEN_SECONDS: i64 = 3607;
/// Real lifetime of that token, for programs that read it only once.
const EXTENDED_SECONDS: i64 = 365 * 24 * 3600;

/// The claim `kubernetes.io`: objects that the token is bound to.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Private {
    /// Namespace of the ServiceAccount.
    #[serde(default)]
    pub namespace: String,
    /// Node of the Pod, or the one that the token is bound to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<Ref>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<Ref>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<Ref>,
    #[serde(default)]
    pub serviceaccount: Ref,
    /// Requested expiry of an extended token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warnafter: Option<i64>,
}

/// Reference to an object by name and uid.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Ref {
    pub name: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub uid: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Claims {
    #[serde(default)]
    aud: Audience,
    #[serde(default)]
    exp: i64,
    #[serde(default)]
    iat: i64,
    #[serde(default)]
    iss: String,
    #[serde(default)]
    jti: String,
    #[serde(rename = "kubernetes.io", default)]
    private: Private,
    #[serde(default)]
    nbf: i64,
    #[serde(default)]
    sub: String,
}

/// The claim `aud`: a string or a list of strings.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(untagged)]
enum Audience {
    Many(Vec<String>),
    One(String),
}

impl Default for Audience {
    fn default() -> Self {
        Self::Many(Vec::new())
    }
}

impl Audience {
    fn list(&self) -> &[String] {
        match self {
            Self::Many(all) => all,
            Self::One(one) => std::slice::from_ref(one),
        }
    }
}

/// Request for a new token.
#[derive(Debug, Clone, Default)]
pub(crate) struct Grant {
    /// Objects that the token is bound to.
    pub private: Private,
    pub audiences: Vec<String>,
    /// Lifetime in seconds.
    pub seconds: i64,
}

/// Issuer and authenticator of ServiceAccount tokens.
pub(crate) struct Tokens {
    /// Accepted issuers; the first one is in the tokens of this server.
    issuers: Vec<String>,
    /// Audiences of this server.
    audiences: Vec<String>,
    /// Whether the default tokens of Pods are extended.
    extends: bool,
    signing: Option<(Signer, Algorithm, String)>,
    keys: Vec<Key>,
    storage: storage::Shared,
    cache: Cache<Reviewed>,
}

impl Tokens {
    /// Loads the configured keys.
    pub(crate) fn new(config: &Settings<'_>, storage: storage::Shared) -> Result<Self, Error> {
        let mut all = Vec::new();
        let mut signing = None;
        if !config.signing_key.as_os_str().is_empty() {
            let (encoding, key) = signing_key(config.signing_key)?;
            signing = Some((Signer::new(encoding), key.algorithm, key.id.clone()));
            all.push(key);
        }
        for path in config.verifying_keys {
            for key in verifying_keys(path)? {
                if all.iter().all(|known: &Key| known.id != key.id) {
                    all.push(key);
                }
            }
        }
        let mut issuers = vec![config.issuer.to_owned()];
        issuers.extend(config.access.further_issuers.iter().cloned());
        let given = &config.access.audiences;
        let audiences = if given.is_empty() { issuers.clone() } else { given.clone() };
        let extends = config.extend_token_expiration;
        Ok(Self {
            issuers,
            audiences,
            extends,
            signing,
            keys: all,
            storage,
            cache: Cache::default(),
        })
    }

    /// Issuer of this server's tokens.
    pub(crate) fn issuer(&self) -> &str {
        &self.issuers[0]
    }

    /// Accepted issuers.
    pub(crate) fn issuers(&self) -> &[String] {
        &self.issuers
    }

    /// Audiences of this server: as configured, or its issuers.
    pub(super) fn audiences(&self) -> &[String] {
        &self.audiences
    }

    /// JSON Web Key Set with the public keys.
    pub(crate) fn jwks(&self) -> Value {
        let keys: Vec<Value> = self
            .keys
            .iter()
            .map(|key| {
                let mut jwk = serde_json::to_value(&key.jwk).unwrap_or_default();
                jwk["use"] = "sig".into();
                jwk["kid"] = key.id.as_str().into();
                jwk["alg"] = json!(key.algorithm);
                jwk
            })
            .collect();
        json!({ "keys": keys })
    }

    /// Signature algorithms of the keys.
    pub(crate) fn algorithms(&self) -> Vec<String> {
        let mut names: Vec<String> =
            self.keys.iter().map(|key| format!("{:?}", key.algorithm)).collect();
        names.sort();
        names.dedup();
        names
    }

    /// Issues a token; returns it with the requested expiry in seconds since 1970.
    pub(crate) fn issue(&self, grant: Grant) -> Result<(String, i64), String> {
        let Some((key, algorithm, id)) = &self.signing else {
            return Err("this server has no key to sign tokens with".to_owned());
        };
        let now = jiff::Timestamp::now().as_second();
        let Grant { mut private, audiences, seconds } = grant;
        let exp = now + seconds;
        let is_extended = self.extends
            && seconds == POD_TOKEN_SECONDS
            && private.pod.is_some()
            && audiences.iter().all(|audience| self.audiences.contains(audience));
        private.warnafter = is_extended.then_some(exp);
        let claims = Claims {
            aud: Audience::Many(audiences),
            exp: if is_extended { now + EXTENDED_SECONDS } else { exp },
            iat: now,
            iss: self.issuer().to_owned(),
            jti: uuid::Uuid::new_v4().to_string(),
            sub: format!("{ACCOUNT_PREFIX}{}:{}", private.namespace, private.serviceaccount.name),
            private,
            nbf: now,
        };
        let header = Header { kid: Some(id.clone()), typ: None, ..Header::new(*algorithm) };
        let token = key.sign(&header, &claims).map_err(|e| e.to_string())?;
        Ok((token, exp))
    }

    async fn examine(
        &self,
        token: &str,
        wanted: &[String],
    ) -> Result<Option<Reviewed>, AuthenticationError> {
        let Some(payload) = self.verify(token) else { return Ok(None) };
        let claims = Claims::deserialize(&payload).map_err(|error| error.to_string())?;
        let is_legacy = claims.iss == legacy::ISSUER && claims.aud.list().is_empty();
        let has = if is_legacy { self.audiences() } else { claims.aud.list() };
        let both: Vec<String> = wanted.iter().filter(|a| has.contains(a)).cloned().collect();
        if both.is_empty() {
            return Err(Invalid(format!(
                "token audiences {has:?} is invalid for the target audiences {wanted:?}"
            )));
        }
        if is_legacy {
            let user = legacy::user(&self.storage, token, &payload).await?;
            return Ok(Some(Reviewed { user, audiences: both }));
        }
        let now = jiff::Timestamp::now().as_second();
        if now - LEEWAY > claims.exp {
            return Err(Invalid("service account token has expired".to_owned()));
        }
        if now + LEEWAY < claims.nbf {
            return Err(Invalid("service account token is not valid yet".to_owned()));
        }
        let mut uid = self.check_objects(&claims, now).await;
        // The objects may have been created, or created again, through another replica just before.
        if uid.is_err() {
            self.storage.barrier().await?;
            uid = self.check_objects(&claims, now).await;
        }
        let uid = uid?;
        Ok(Some(Reviewed { user: user(&claims, uid), audiences: both }))
    }

    /// Verifies signature and issuer; `None` for tokens of others.
    fn verify(&self, token: &str) -> Option<Value> {
        let header = jsonwebtoken::decode_header(token).ok()?;
        let payload = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
        let unverified: Value = serde_json::from_slice(&payload).ok()?;
        let issuer = fields::text(&unverified, "iss");
        if issuer != legacy::ISSUER && !self.issuers.iter().any(|own| own == issuer) {
            return None;
        }
        // Not by `kid`: upstream derives another id from the same key.
        for key in self.keys.iter().filter(|key| key.algorithm == header.alg) {
            let mut validation = Validation::new(key.algorithm);
            validation.validate_exp = false;
            validation.validate_nbf = false;
            validation.validate_aud = false;
            validation.required_spec_claims.clear();
            if let Ok(decoded) = jsonwebtoken::decode::<Value>(token, &key.decoding, &validation) {
                return Some(decoded.claims);
            }
        }
        None
    }

    /// Checks that the ServiceAccount and the bound objects still exist with the same uids. Returns the account's
    /// uid.
    async fn check_objects(
        &self,
        claims: &Claims,
        now: i64,
    ) -> Result<String, AuthenticationError> {
        let Private { namespace, node, pod, secret, serviceaccount, .. } = &claims.private;
        let gone = || "service account token has been invalidated".to_owned();
        let account = self.read("serviceaccounts", namespace, &serviceaccount.name).await?;
        let Some(account) = account else {
            return Err(Invalid(format!("serviceaccounts {:?} not found", serviceaccount.name)));
        };
        let uid = fields::text(&account, "/metadata/uid").to_owned();
        if uid != serviceaccount.uid {
            return Err(Invalid(format!(
                "service account UID ({uid}) does not match claim ({})",
                serviceaccount.uid
            )));
        }
        let bound = [("secrets", namespace.as_str(), secret), ("pods", namespace.as_str(), pod)];
        let node = ("nodes", "", if pod.is_none() { node } else { &None });
        for (resource, namespace, wanted) in bound.into_iter().chain([node]) {
            let Some(wanted) = wanted else { continue };
            let object = self.read(resource, namespace, &wanted.name).await?.ok_or_else(gone)?;
            let same = fields::text(&object, "/metadata/uid") == wanted.uid;
            if !same || ended(&object, now) {
                return Err(Invalid(gone()));
            }
            if fields::text(&object, "type") == "kubernetes.io/service-account-token" {
                tracking::used(&self.storage, &object).await?;
            }
        }
        if ended(&account, now) {
            return Err(Invalid(gone()));
        }
        Ok(uid)
    }

    async fn read(
        &self,
        resource: &str,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Value>, storage::Error> {
        let key = keys::object(&keys::folder("", resource), namespace, name);
        let got = self.storage.get_local(&key).await?;
        Ok(got.item.and_then(|item| document::decode(&item.value, item.revision).ok()))
    }
}

#[async_trait]
impl Authenticator for Arc<Tokens> {
    async fn authenticate(
        &self,
        credentials: &Credentials<'_>,
    ) -> Result<Option<Reviewed>, AuthenticationError> {
        let Some(token) = credentials.token else { return Ok(None) };
        let key = token_key(token, credentials.audiences);
        if let Some(reviewed) = self.cache.get(&key) {
            return Ok(Some(reviewed));
        }
        let reviewed = self.examine(token, credentials.audiences).await?;
        if let Some(reviewed) = &reviewed {
            self.cache.insert(key, reviewed.clone(), CACHE_TTL);
        }
        Ok(reviewed)
    }
}

/// Whether an object's deletion timestamp is so old that its tokens are invalid.
fn ended(object: &Value, now: i64) -> bool {
    let at = fields::text(object, "/metadata/deletionTimestamp");
    at.parse::<jiff::Timestamp>().is_ok_and(|at| at.as_second() + LEEWAY < now)
}

/// User of a verified token.
fn user(claims: &Claims, uid: String) -> UserInfo {
    let mut extra = BTreeMap::new();
    let mut add = |key: &str, value: &str| {
        if !value.is_empty() {
            extra.insert(format!("authentication.kubernetes.io/{key}"), vec![value.to_owned()]);
        }
    };
    if let Some(pod) = &claims.private.pod {
        add("pod-name", &pod.name);
        add("pod-uid", &pod.uid);
    }
    if let Some(node) = &claims.private.node {
        add("node-name", &node.name);
        add("node-uid", &node.uid);
    }
    if !claims.jti.is_empty() {
        extra.insert(CREDENTIAL_ID.to_owned(), vec![format!("JTI={}", claims.jti)]);
    }
    let groups = account_groups(&claims.private.namespace);
    UserInfo { name: claims.sub.clone(), uid, groups, extra }
}
