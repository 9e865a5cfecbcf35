//! Loads the keys of JWTs from the files that etcd accepts: private keys in PKCS#1, PKCS#8 and
//! SEC1, public keys and certificates, all as PEM; for HMAC, any bytes.

use ed25519_dalek::SigningKey;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, EncodingKey};
use p256::pkcs8::{DecodePrivateKey as _, EncodePrivateKey as _};
use rsa::{
    BigUint, RsaPrivateKey, RsaPublicKey,
    pkcs1::{
        DecodeRsaPrivateKey as _, DecodeRsaPublicKey as _, EncodeRsaPrivateKey as _,
        EncodeRsaPublicKey as _,
    },
    traits::PrivateKeyParts as _,
};
use rustls::pki_types::{
    CertificateDer, PrivateKeyDer, SubjectPublicKeyInfoDer, pem::PemObject as _,
};
use stdx::jwt::Signer;
use x509_parser::prelude::{FromDer as _, X509Certificate};
use x509_parser::x509::SubjectPublicKeyInfo;

/// Limit of the difference in size between an RSA key's primes.
const MAX_PRIME_BITS_DIFFERENCE: usize = 8;

pub(super) struct Keys {
    /// `None` if this member has only the public key.
    pub(super) signing: Option<Signer>,
    pub(super) verifying: DecodingKey,
}

/// Loads a private key, a public one or both, which must match.
pub(super) fn load(
    algorithm: Algorithm,
    private: Option<&[u8]>,
    public: Option<&[u8]>,
) -> Result<Keys, String> {
    let missing = || "missing key data".to_owned();
    let private = private.filter(|bytes| !bytes.is_empty());
    let public = public.filter(|bytes| !bytes.is_empty());
    if algorithm.family() == AlgorithmFamily::Hmac {
        let secret = private.ok_or_else(missing)?;
        let (signing, verifying) =
            (EncodingKey::from_secret(secret), DecodingKey::from_secret(secret));
        return Ok(Keys { signing: Some(Signer::new(signing)), verifying });
    }
    let public = public.map(|pem| public_key(pem).ok_or("invalid public key")).transpose()?;
    let Some(private) = private else {
        let verifying = verifying(algorithm, &public.ok_or_else(missing)?);
        return Ok(Keys { signing: None, verifying });
    };
    let (signing, own) = private_key(algorithm, private)
        .ok_or_else(|| format!("invalid private key for {algorithm:?}"))?;
    if public.is_some_and(|public| public != own) {
        return Err("public and private keys don't match".to_owned());
    }
    Ok(Keys { signing: Some(Signer::new(signing)), verifying: verifying(algorithm, &own) })
}

fn verifying(algorithm: Algorithm, public: &[u8]) -> DecodingKey {
    match algorithm.family() {
        AlgorithmFamily::Ec => DecodingKey::from_ec_der(public),
        AlgorithmFamily::Ed => DecodingKey::from_ed_der(public),
        AlgorithmFamily::Rsa | AlgorithmFamily::Hmac => DecodingKey::from_rsa_der(public),
    }
}

/// The public key in a file, in the raw encoding of its algorithm: PKCS#1, a curve point, or 32
/// bytes.
pub(super) fn public_key(pem: &[u8]) -> Option<Vec<u8>> {
    if let Ok(certificate) = CertificateDer::from_pem_slice(pem) {
        let (_, certificate) = X509Certificate::from_der(&certificate).ok()?;
        return Some(certificate.public_key().subject_public_key.data.to_vec());
    }
    if let Ok(info) = SubjectPublicKeyInfoDer::from_pem_slice(pem) {
        let (_, info) = SubjectPublicKeyInfo::from_der(&info).ok()?;
        return Some(info.subject_public_key.data.to_vec());
    }
    let key = RsaPublicKey::from_pkcs1_pem(std::str::from_utf8(pem).ok()?).ok()?;
    Some(key.to_pkcs1_der().ok()?.as_bytes().to_vec())
}

/// The private key in a file, and its public key.
fn private_key(algorithm: Algorithm, pem: &[u8]) -> Option<(EncodingKey, Vec<u8>)> {
    let der = PrivateKeyDer::from_pem_slice(pem).ok()?;
    match algorithm.family() {
        AlgorithmFamily::Rsa => {
            let key = match &der {
                PrivateKeyDer::Pkcs1(der) => {
                    RsaPrivateKey::from_pkcs1_der(der.secret_pkcs1_der()).ok()?
                }
                other => RsaPrivateKey::from_pkcs8_der(other.secret_der()).ok()?,
            };
            // Signing with primes of very different sizes practically never ends.
            let bits = key.primes().iter().map(BigUint::bits);
            if bits.clone().max()? - bits.min()? > MAX_PRIME_BITS_DIFFERENCE {
                return None;
            }
            let public = key.to_public_key().to_pkcs1_der().ok()?.as_bytes().to_vec();
            let key = key.to_pkcs1_der().ok()?;
            Some((EncodingKey::from_rsa_der(key.as_bytes()), public))
        }
        AlgorithmFamily::Ec if algorithm == Algorithm::ES256 => {
            let key = match &der {
                PrivateKeyDer::Sec1(der) => {
                    p256::SecretKey::from_sec1_der(der.secret_sec1_der()).ok()?
                }
                other => p256::SecretKey::from_pkcs8_der(other.secret_der()).ok()?,
            };
            let public = key.public_key().to_sec1_bytes().to_vec();
            Some((EncodingKey::from_ec_der(key.to_pkcs8_der().ok()?.as_bytes()), public))
        }
        AlgorithmFamily::Ec => {
            let key = match &der {
                PrivateKeyDer::Sec1(der) => {
                    p384::SecretKey::from_sec1_der(der.secret_sec1_der()).ok()?
                }
                other => p384::SecretKey::from_pkcs8_der(other.secret_der()).ok()?,
            };
            let public = key.public_key().to_sec1_bytes().to_vec();
            Some((EncodingKey::from_ec_der(key.to_pkcs8_der().ok()?.as_bytes()), public))
        }
        AlgorithmFamily::Ed => {
            let key = SigningKey::from_pkcs8_der(der.secret_der()).ok()?;
            let public = key.verifying_key().to_bytes().to_vec();
            Some((EncodingKey::from_ed_der(der.secret_der()), public))
        }
        AlgorithmFamily::Hmac => None,
    }
}
