//! JWTs with user name, auth revision and expiry. Any member with the key can verify them. They
//! can't be revoked, but any change of users or roles makes their auth revision outdated.

use std::{collections::BTreeMap, fs, time::Duration};

use jsonwebtoken::{Algorithm, Header, Validation};
use serde::{Deserialize, Serialize};

use super::{
    es512,
    keys::{self, Keys},
};
use crate::{
    Error,
    auth::{AuthError, Identity},
};

/// Default lifetime of a token.
const DEFAULT_TTL: Duration = Duration::from_secs(300);

#[derive(Debug, Serialize, Deserialize)]
struct Claims {
    username: String,
    revision: serde_json::Number,
    #[serde(skip_serializing_if = "Option::is_none", default)]
    exp: Option<serde_json::Number>,
}

enum Method {
    /// An algorithm of the JWT library.
    Known(Algorithm, Box<Keys>),
    Es512(Box<es512::Keys>),
}

/// Signs and verifies tokens.
pub(crate) struct Jwt {
    method: Method,
    ttl: Duration,
}

impl Jwt {
    /// Creates it from the options of `--auth-token`.
    pub(super) fn new(options: &BTreeMap<&str, &str>) -> Result<Self, String> {
        let option = |name: &str| options.get(name).copied().filter(|value| !value.is_empty());
        let ttl = match option("ttl") {
            None => DEFAULT_TTL,
            Some(text) => stdx::go_duration::parse(text)
                .map_err(|_| format!("ttl={text} is not a duration"))?,
        };
        let read = |name: &str| -> Result<Option<Vec<u8>>, String> {
            let Some(path) = option(name) else { return Ok(None) };
            fs::read(path).map(Some).map_err(|error| format!("reading {path}: {error}"))
        };
        let (public, private) = (read("pub-key")?, read("priv-key")?);
        let name = option("sign-method").unwrap_or_default();
        let method = if name == stdx::jwt::ES512 {
            let keys = es512::load(private.as_deref(), public.as_deref())?;
            Method::Es512(Box::new(keys))
        } else {
            let unknown = |_| format!("sign-method={name} is not supported");
            let algorithm = name.parse().map_err(unknown)?;
            let keys = keys::load(algorithm, private.as_deref(), public.as_deref())?;
            Method::Known(algorithm, Box::new(keys))
        };
        for name in options.keys() {
            if !["sign-method", "pub-key", "priv-key", "ttl"].contains(name) {
                tracing::warn!(name, "unknown JWT option");
            }
        }
        let jwt = Self { method, ttl };
        jwt.check_key_pair()?;
        Ok(jwt)
    }

    /// Checks that the public key verifies what the private key signs.
    fn check_key_pair(&self) -> Result<(), String> {
        match self.sign("root", 1) {
            Ok(token) if self.ttl.is_zero() || self.identify(&token).is_some() => Ok(()),
            Ok(_) => Err("public and private keys don't match".to_owned()),
            Err(error) if error == AuthError::VerifyOnly.into() => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    pub(super) fn sign(&self, user: &str, revision: u64) -> Result<String, Error> {
        let end = jsonwebtoken::get_current_timestamp().saturating_add(self.ttl.as_secs());
        let claims =
            Claims { username: user.to_owned(), revision: revision.into(), exp: Some(end.into()) };
        let failed = |reason: String| Error::Internal(reason);
        match &self.method {
            Method::Known(algorithm, keys) => {
                let key = keys.signing.as_ref().ok_or(AuthError::VerifyOnly)?;
                let signed = key.sign(&Header::new(*algorithm), &claims);
                signed.map_err(|error| failed(error.to_string()))
            }
            Method::Es512(keys) => {
                let signed = keys.sign(&claims).ok_or(AuthError::VerifyOnly)?;
                signed.map_err(|error| failed(error.to_string()))
            }
        }
    }

    /// Verifies a token; returns its user.
    pub(super) fn identify(&self, token: &str) -> Option<Identity> {
        let claims = match &self.method {
            Method::Known(algorithm, keys) => decode(token, *algorithm, keys),
            Method::Es512(keys) => {
                let claims = keys.check(token, jsonwebtoken::get_current_timestamp());
                claims.and_then(|claims| serde_json::from_value(claims).ok())
            }
        };
        let Some(Claims { username: name, revision, .. }) = claims else {
            tracing::debug!("invalid JWT");
            return None;
        };
        // etcd reads a floating point number here, and other issuers may write one.
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let whole = || revision.as_f64().map(|revision| revision as u64);
        let revision = revision.as_u64().or_else(whole)?;
        Some(Identity::User { name, revision })
    }
}

fn decode(token: &str, algorithm: Algorithm, keys: &Keys) -> Option<Claims> {
    let mut how = Validation::new(algorithm);
    how.leeway = 0;
    how.required_spec_claims.clear();
    how.validate_nbf = true;
    how.validate_aud = false;
    Some(jsonwebtoken::decode(token, &keys.verifying, &how).ok()?.claims)
}

#[cfg(test)]
mod tests;
