//! Signature algorithms of certificates: ring's, and the further pairs of curve and hash that Go's `crypto/x509` accepts.

use super::der;
use p256::ecdsa::signature::{self, hazmat::PrehashVerifier};
use rustls_pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id,
};
use sha2::{Digest, Sha256, Sha384, Sha512};
use x509_parser::x509::SubjectPublicKeyInfo;

/// An algorithm in the form of rustls.
pub(crate) type Algorithm = &'static dyn SignatureVerificationAlgorithm;

pub(crate) const P521_SHA512: Algorithm = &Ecdsa(Curve::P521, Hash::Sha512);
pub(crate) const P521_SHA384: Algorithm = &Ecdsa(Curve::P521, Hash::Sha384);
pub(crate) const P521_SHA256: Algorithm = &Ecdsa(Curve::P521, Hash::Sha256);
pub(crate) const P384_SHA512: Algorithm = &Ecdsa(Curve::P384, Hash::Sha512);
pub(crate) const P256_SHA512: Algorithm = &Ecdsa(Curve::P256, Hash::Sha512);

/// All supported algorithms.
pub(crate) fn algorithms() -> impl Iterator<Item = Algorithm> {
    let ring = rustls::crypto::ring::default_provider().signature_verification_algorithms.all;
    ring.iter().copied().chain([P521_SHA512, P521_SHA384, P521_SHA256, P384_SHA512, P256_SHA512])
}

/// Whether a certificate or a certificate request, DER, is signed by this key.
pub(crate) fn is_signed_by(signed: &[u8], key: &SubjectPublicKeyInfo<'_>) -> bool {
    let verify = || {
        let [content, algorithm, signature] = der::elements(signed)?[..] else { return None };
        let wanted = (der::content(algorithm)?, der::content(der::elements(key.raw)?.first()?)?);
        let algorithm = algorithms()
            .find(|one| (&*one.signature_alg_id(), &*one.public_key_alg_id()) == wanted)?;
        // A bit string starts with its number of unused bits.
        let signature = der::content(signature)?.strip_prefix(&[0])?;
        algorithm.verify_signature(&key.subject_public_key.data, content, signature).ok()
    };
    verify().is_some()
}

#[derive(Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Debug)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

#[derive(Debug)]
struct Ecdsa(Curve, Hash);

impl Ecdsa {
    fn verify(&self, key: &[u8], message: &[u8], signature: &[u8]) -> signature::Result<()> {
        let hash = match self.1 {
            Hash::Sha256 => Sha256::digest(message).to_vec(),
            Hash::Sha384 => Sha384::digest(message).to_vec(),
            Hash::Sha512 => Sha512::digest(message).to_vec(),
        };
        match self.0 {
            Curve::P256 => p256::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(&hash, &p256::ecdsa::Signature::from_der(signature)?),
            Curve::P384 => p384::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(&hash, &p384::ecdsa::Signature::from_der(signature)?),
            Curve::P521 => {
                // The crate rejects SHA-256 as too short. Leading zeros leave the number as it is.
                let hash = [vec![0; Sha512::output_size() - hash.len()], hash].concat();
                p521::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                    .verify_prehash(&hash, &p521::ecdsa::Signature::from_der(signature)?)
            }
        }
    }
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        self.verify(key, message, signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match self.1 {
            Hash::Sha256 => alg_id::ECDSA_SHA256,
            Hash::Sha384 => alg_id::ECDSA_SHA384,
            Hash::Sha512 => alg_id::ECDSA_SHA512,
        }
    }
}
