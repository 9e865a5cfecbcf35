//! JWTs signed with ES512, on the curve P-521, which the JWT library doesn't support.

use p521::{
    SecretKey,
    ecdsa::{SigningKey, VerifyingKey},
    pkcs8::DecodePrivateKey as _,
};
use rustls::pki_types::{PrivateKeyDer, pem::PemObject as _};
use serde_json::Value;
use stdx::jwt::{self, ES512};

use super::keys;

pub(super) struct Keys {
    /// `None` if this member has only the public key.
    signing: Option<SigningKey>,
    verifying: VerifyingKey,
}

/// Loads a private key, a public one or both, which must match.
pub(super) fn load(private: Option<&[u8]>, public: Option<&[u8]>) -> Result<Keys, String> {
    let public = public.filter(|bytes| !bytes.is_empty());
    let public = public.map(|pem| public_key(pem).ok_or("invalid public key")).transpose()?;
    let Some(private) = private.filter(|bytes| !bytes.is_empty()) else {
        let verifying = public.ok_or("missing key data")?;
        return Ok(Keys { signing: None, verifying });
    };
    let signing = private_key(private).ok_or_else(|| format!("invalid private key for {ES512}"))?;
    let verifying = VerifyingKey::from(&signing);
    let is_its =
        |public: &VerifyingKey| public.to_encoded_point(false) == verifying.to_encoded_point(false);
    if public.is_some_and(|public| !is_its(&public)) {
        return Err("public and private keys don't match".to_owned());
    }
    Ok(Keys { signing: Some(signing), verifying })
}

fn public_key(pem: &[u8]) -> Option<VerifyingKey> {
    VerifyingKey::from_sec1_bytes(&keys::public_key(pem)?).ok()
}

fn private_key(pem: &[u8]) -> Option<SigningKey> {
    let key = match PrivateKeyDer::from_pem_slice(pem).ok()? {
        PrivateKeyDer::Sec1(der) => SecretKey::from_sec1_der(der.secret_sec1_der()).ok()?,
        other => SecretKey::from_pkcs8_der(other.secret_der()).ok()?,
    };
    SigningKey::from_bytes(&key.to_bytes()).ok()
}

impl Keys {
    /// Signs a token; `None` without a private key.
    pub(super) fn sign(
        &self,
        claims: &impl serde::Serialize,
    ) -> Option<Result<String, jwt::Error>> {
        Some(jwt::sign_es512(self.signing.as_ref()?, claims))
    }

    /// Verifies a token's signature and validity at `now`, in Unix seconds; returns its claims.
    pub(super) fn check(&self, token: &str, now: u64) -> Option<Value> {
        let claims = jwt::verify_es512(token, self.verifying.to_encoded_point(false).as_bytes())?;
        is_in_force(&claims, now).then_some(claims)
    }
}

fn is_in_force(claims: &Value, now: u64) -> bool {
    #[allow(clippy::cast_precision_loss, reason = "invalid time")]
    let now = now as f64;
    let holds = |name: &str, good: fn(f64, f64) -> bool| match &claims[name] {
        Value::Null => true,
        time => time.as_f64().is_some_and(|time| good(now, time)),
    };
    holds("exp", |now, end| now < end) && holds("nbf", |now, start| now >= start)
}
