//! Authentication with OpenID Connect tokens: JWTs of the issuers in an AuthenticationConfiguration file or in the
//! `--oidc-*` flags.
//!
//! The issuer in the token selects the authenticator, so that only one verifies the signature. Its claims are then
//! [mapped](claims) to a user, by name or by CEL expressions. Distributed claims are not supported.

pub mod claims;
pub mod configuration;
pub mod expressions;
pub mod keys;
pub mod validation;

use api::status::FieldError;
use async_trait::async_trait;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Validation, dangerous};
use serde_json::Value;
use std::time::Duration;
use stdx::jwt::{ES512, unverified_header, verify_es512};
use stdx::reload::Reload;

use self::configuration::{AuthenticationConfiguration, JwtAuthenticator};
use self::keys::Keys;
use self::validation::{Expressions, validate};
use super::authenticator::{AuthenticationError, Authenticator, Credentials, Reviewed};
use super::cache::{Cache, token_key};
use super::configuration::{Config, Issuers};
use crate::error::Error;
use crate::identity::UserInfo;

/// Time for which a verified token is cached.
const CACHE_TTL: Duration = Duration::from_secs(10);
/// Seconds that the issuer's clock may be ahead.
const CLOCK_SKEW: i64 = 300;
/// Supported signature algorithms.
pub const ALGORITHMS: [&str; 9] =
    ["ES256", "ES384", "ES512", "PS256", "PS384", "PS512", "RS256", "RS384", "RS512"];

/// Authenticator for tokens of all issuers.
pub struct JwtTokens(Reload<Loaded, Error>);

/// Issuers of one version of the configuration.
struct Loaded {
    issuers: Vec<Issuer>,
    cache: Cache<Reviewed>,
}

struct Issuer {
    configuration: JwtAuthenticator,
    expressions: Expressions,
    algorithms: Vec<String>,
    keys: Keys,
}

impl JwtTokens {
    /// Loads the configured issuers; `None` if there can't be any. `own` are the issuers of ServiceAccount tokens.
    pub fn load(config: &Config, own: &[String]) -> Result<Option<Self>, Error> {
        let own = own.to_vec();
        let loaded = match &config.issuers {
            Issuers::Given { issuers, .. } if issuers.is_empty() => return Ok(None),
            Issuers::Given { issuers, algorithms } => {
                let given = AuthenticationConfiguration::from(issuers.clone());
                let algorithms = algorithms.clone();
                Reload::new(Vec::new(), move || Loaded::new(&given, &algorithms, &own))
            }
            Issuers::File(path) => {
                let anonymous = configuration::load(path)?.anonymous;
                let file = path.clone();
                Reload::new(vec![path.clone()], move || {
                    let new = configuration::load(&file)?;
                    if new.anonymous != anonymous {
                        let text = "anonymous: Forbidden: changed from initial configuration file";
                        return Err(Error::Access(text.to_owned()));
                    }
                    Loaded::new(&new, &ALGORITHMS.map(str::to_owned), &own)
                })
            }
        };
        Ok(Some(Self(loaded?)))
    }
}

impl Loaded {
    fn new(
        configuration: &AuthenticationConfiguration,
        algorithms: &[String],
        own: &[String],
    ) -> Result<Self, Error> {
        if let Some(name) = algorithms.iter().find(|name| !ALGORITHMS.contains(&name.as_str())) {
            return Err(Error::Access(format!("oidc: unsupported signing alg: {name:?}")));
        }
        let expressions = validate(configuration, own).map_err(|errors| invalid(&errors))?;
        let issuers = configuration.jwt.iter().zip(expressions).map(|(one, expressions)| {
            let keys = Keys::new(&one.issuer)?;
            Ok::<_, Error>(Issuer {
                configuration: one.clone(),
                expressions,
                algorithms: algorithms.to_vec(),
                keys,
            })
        });
        Ok(Self { issuers: issuers.collect::<Result<_, Error>>()?, cache: Cache::default() })
    }
}

/// Error of an invalid configuration.
fn invalid(errors: &[FieldError]) -> Error {
    let texts: Vec<String> = errors.iter().map(ToString::to_string).collect();
    let text = match texts.as_slice() {
        [one] => one.clone(),
        many => format!("[{}]", many.join(", ")),
    };
    Error::Access(format!("invalid authentication configuration: {text}"))
}

#[async_trait]
impl Authenticator for JwtTokens {
    async fn authenticate(
        &self,
        credentials: &Credentials<'_>,
    ) -> Result<Option<Reviewed>, AuthenticationError> {
        let Some(token) = credentials.token else { return Ok(None) };
        let Some(url) = unverified_issuer(token) else { return Ok(None) };
        let loaded = self.0.get();
        let Some(issuer) = loaded.issuers.iter().find(|one| one.configuration.issuer.url == url)
        else {
            return Ok(None);
        };
        let key = token_key(token, credentials.audiences);
        if let Some(reviewed) = loaded.cache.get(&key) {
            return Ok(Some(reviewed));
        }
        let reviewed = credentials.accept(issuer.user(token).await?);
        if let Some(reviewed) = &reviewed {
            loaded.cache.insert(key, reviewed.clone(), CACHE_TTL);
        }
        Ok(reviewed)
    }
}

/// Issuer that a token names, before its signature is verified.
fn unverified_issuer(token: &str) -> Option<String> {
    let claims: Value = dangerous::insecure_decode_claims(token).ok()?;
    match claims.get("iss")?.as_str()? {
        // Old tokens of Google lack the scheme.
        "accounts.google.com" => Some("https://accounts.google.com".to_owned()),
        issuer => Some(issuer.to_owned()),
    }
}

impl Issuer {
    /// Verifies a token and converts its claims.
    async fn user(&self, token: &str) -> Result<UserInfo, String> {
        let verified = self.verify(token).await;
        let claims = verified.map_err(|why| format!("oidc: verify token: {why}"))?;
        claims::user(&self.configuration, &self.expressions, &claims)
    }

    async fn verify(&self, token: &str) -> Result<Value, String> {
        let header = unverified_header(token).ok_or("oidc: malformed jwt")?;
        let (name, id) = (header["alg"].as_str().unwrap_or_default(), header["kid"].as_str());
        if !self.algorithms.iter().any(|allowed| allowed == name) {
            let wanted = &self.algorithms;
            return Err(format!(
                "oidc: id token signed with unsupported algorithm, expected {wanted:?} got {name:?}"
            ));
        }
        let verified = self.keys.verify_by_id(id, |key| signed_claims(token, name, key));
        let claims = verified.await?.ok_or("failed to verify signature")?;
        self.check_audience(&claims)?;
        check_times(&claims, jiff::Timestamp::now().as_second())?;
        Ok(claims)
    }

    fn check_audience(&self, claims: &Value) -> Result<(), String> {
        let wanted = &self.configuration.issuer.audiences;
        let found: Vec<&str> = match claims.get("aud") {
            Some(Value::Array(all)) => all.iter().filter_map(Value::as_str).collect(),
            one => one.and_then(Value::as_str).into_iter().collect(),
        };
        match wanted.iter().any(|audience| found.contains(&audience.as_str())) {
            true => Ok(()),
            false => Err(format!("oidc: expected audience in {wanted:?} got {found:?}")),
        }
    }
}

/// Claims of a token, if the key is one for the algorithm and has signed it.
fn signed_claims(token: &str, algorithm: &str, key: &DecodingKey) -> Option<Value> {
    if algorithm == ES512 {
        let point = key.try_get_as_bytes().ok().filter(|_| key.family() == AlgorithmFamily::Ec)?;
        return verify_es512(token, point);
    }
    let algorithm =
        algorithm.parse::<Algorithm>().ok().filter(|one| one.family() == key.family())?;
    let mut validation = Validation::new(algorithm);
    validation.validate_exp = false;
    validation.validate_aud = false;
    validation.required_spec_claims.clear();
    Some(jsonwebtoken::decode(token, key, &validation).ok()?.claims)
}

/// Checks `exp` and `nbf` against the time in seconds.
fn check_times(claims: &Value, now: i64) -> Result<(), String> {
    let seconds = |name: &str| {
        let value = claims.get(name)?;
        let whole = |value| i64::try_from(Duration::try_from_secs_f64(value).ok()?.as_secs()).ok();
        value.as_i64().or_else(|| whole(value.as_f64()?))
    };
    if seconds("exp").is_none_or(|expiry| expiry < now) {
        return Err("oidc: token is expired".to_owned());
    }
    if seconds("nbf").is_some_and(|start| start > now + CLOCK_SKEW) {
        return Err("oidc: current time before the nbf (not before) time".to_owned());
    }
    Ok(())
}
