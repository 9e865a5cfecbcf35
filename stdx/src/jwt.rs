//! Signatures of JWTs that the crate `jsonwebtoken` lacks: RSA in constant time, and ES512.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, AlgorithmFamily, EncodingKey, Header};
use p521::ecdsa::signature::{Signer as _, Verifier as _};
use p521::ecdsa::{Signature, SigningKey, VerifyingKey};
use ring::signature::{self, RsaEncoding, RsaKeyPair};
use serde::Serialize;
use serde_json::{Value, json};

/// Name of ECDSA on the curve P-521, in headers and options.
pub const ES512: &str = "ES512";

/// Failure to sign a token.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Claims(#[from] serde_json::Error),
    #[error(transparent)]
    Library(#[from] jsonwebtoken::errors::Error),
    #[error("the RSA key cannot sign with {0:?}")]
    Rsa(Algorithm),
}

/// Private key that signs tokens.
pub enum Signer {
    /// RSA through `ring`. The timing of the crate `rsa`, which `jsonwebtoken` uses, can reveal the key
    /// (RUSTSEC-2023-0071).
    Ring(Box<RsaKeyPair>),
    /// Other algorithms, and RSA keys that `ring` rejects.
    Library(EncodingKey),
}

impl Signer {
    /// Selects the implementation. Logs a warning for an RSA key that `ring` rejects.
    pub fn new(key: EncodingKey) -> Self {
        if key.family() != AlgorithmFamily::Rsa {
            return Self::Library(key);
        }
        let reason = match RsaKeyPair::from_der(key.as_bytes()) {
            // `ring` finds wrong CRT exponents only when it signs; `rsa` ignores them.
            Ok(pair) if sign_rsa(&pair, Algorithm::RS256, b"").is_some() => {
                return Self::Ring(Box::new(pair));
            }
            Ok(_) => "InconsistentComponents".to_owned(),
            Err(rejected) => rejected.to_string(),
        };
        tracing::warn!(
            reason,
            "RSA key of tokens cannot sign in constant time; replace it with an ECDSA key, or an RSA \
             key of 2048, 3072 or 4096 bits with exponent 65537"
        );
        Self::Library(key)
    }

    /// Signs a token with the algorithm of its header.
    pub fn sign(&self, header: &Header, claims: &impl Serialize) -> Result<String, Error> {
        match self {
            Self::Library(key) => Ok(jsonwebtoken::encode(header, claims, key)?),
            Self::Ring(pair) => encode(header, claims, |message| {
                sign_rsa(pair, header.alg, message).ok_or(Error::Rsa(header.alg))
            }),
        }
    }
}

fn sign_rsa(pair: &RsaKeyPair, algorithm: Algorithm, message: &[u8]) -> Option<Vec<u8>> {
    let padding: &'static dyn RsaEncoding = match algorithm {
        Algorithm::RS256 => &signature::RSA_PKCS1_SHA256,
        Algorithm::RS384 => &signature::RSA_PKCS1_SHA384,
        Algorithm::RS512 => &signature::RSA_PKCS1_SHA512,
        Algorithm::PS256 => &signature::RSA_PSS_SHA256,
        Algorithm::PS384 => &signature::RSA_PSS_SHA384,
        Algorithm::PS512 => &signature::RSA_PSS_SHA512,
        _ => return None,
    };
    let mut signature = vec![0; pair.public().modulus_len()];
    pair.sign(padding, &ring::rand::SystemRandom::new(), message, &mut signature).ok()?;
    Some(signature)
}

/// Signs a token with ES512.
pub fn sign_es512(key: &SigningKey, claims: &impl Serialize) -> Result<String, Error> {
    encode(&json!({"typ": "JWT", "alg": ES512}), claims, |message| {
        let signature: Signature = key.sign(message);
        Ok(signature.to_vec())
    })
}

/// Verifies an ES512 signature with a public key in SEC1 encoding. Returns the claims, which the caller must check.
pub fn verify_es512(token: &str, public_key: &[u8]) -> Option<Value> {
    if unverified_header(token)?["alg"] != ES512 {
        return None;
    }
    let (message, signature) = token.rsplit_once('.')?;
    let signature = Signature::from_slice(&URL_SAFE_NO_PAD.decode(signature).ok()?).ok()?;
    let key = VerifyingKey::from_sec1_bytes(public_key).ok()?;
    key.verify(message.as_bytes(), &signature).ok()?;
    decode_part(message.split_once('.')?.1)
}

/// Header of a token of any algorithm.
pub fn unverified_header(token: &str) -> Option<Value> {
    decode_part(token.split_once('.')?.0)
}

fn decode_part(part: &str) -> Option<Value> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

/// Compact serialization of RFC 7515.
fn encode(
    header: &impl Serialize,
    claims: &impl Serialize,
    sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, Error>,
) -> Result<String, Error> {
    let parts = [serde_json::to_vec(header)?, serde_json::to_vec(claims)?];
    let message = parts.map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
    let signature = URL_SAFE_NO_PAD.encode(sign(message.as_bytes())?);
    Ok(format!("{message}.{signature}"))
}
