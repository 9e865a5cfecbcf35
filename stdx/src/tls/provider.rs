//! The cryptography of all TLS connections: ring, extended to the certificates that Go accepts.

use super::secp521r1;
use super::version1::{EitherVersion, without_extensions};
use crate::pki::signature::{self, Algorithm};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::sign::CertifiedKey;
use rustls::{DigitallySignedStruct, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use std::sync::{Arc, LazyLock};

pub(super) static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    let mut provider = crypto::ring::default_provider();
    provider.signature_verification_algorithms =
        extended(provider.signature_verification_algorithms);
    provider.key_provider = &secp521r1::Keys;
    provider.kx_groups.push(&secp521r1::Group);
    Arc::new(provider)
});

/// Adds to ring's tables. They are built once, and leaked because rustls takes static ones.
fn extended(ring: WebPkiSupportedAlgorithms) -> WebPkiSupportedAlgorithms {
    let all =
        signature::algorithms().map(|one| &*Box::leak(Box::new(EitherVersion(one))) as Algorithm);
    // TLS 1.3 takes the first algorithm of a scheme. In TLS 1.2 a scheme fixes only the hash.
    let mut mapping = ring.mapping.to_vec();
    for (scheme, algorithms) in &mut mapping {
        let added = match scheme {
            SignatureScheme::ECDSA_NISTP256_SHA256 => signature::P521_SHA256,
            SignatureScheme::ECDSA_NISTP384_SHA384 => signature::P521_SHA384,
            _ => continue,
        };
        *algorithms = [*algorithms, &[added]].concat().leak();
    }
    const SHA512: &[Algorithm] =
        &[signature::P521_SHA512, signature::P384_SHA512, signature::P256_SHA512];
    mapping.push((SignatureScheme::ECDSA_NISTP521_SHA512, SHA512));
    WebPkiSupportedAlgorithms { all: all.collect::<Vec<_>>().leak(), mapping: mapping.leak() }
}

/// Signature schemes that peers may use.
pub(super) fn schemes() -> Vec<SignatureScheme> {
    PROVIDER.signature_verification_algorithms.supported_schemes()
}

/// Verifies that the peer of a TLS 1.2 handshake holds the key of `leaf`.
pub(super) fn verify_tls12(
    message: &[u8],
    leaf: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let algorithms = &PROVIDER.signature_verification_algorithms;
    crypto::verify_tls12_signature(message, &without_extensions(leaf), signature, algorithms)
}

/// Verifies that the peer of a TLS 1.3 handshake holds the key of `leaf`.
pub(super) fn verify_tls13(
    message: &[u8],
    leaf: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let algorithms = &PROVIDER.signature_verification_algorithms;
    crypto::verify_tls13_signature(message, &without_extensions(leaf), signature, algorithms)
}

/// Pairs a chain with the key of its leaf; fails for another key.
pub(super) fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, Error> {
    let leaf = chain.iter().take(1).map(|leaf| without_extensions(leaf).into_owned()).collect();
    Ok(CertifiedKey::new(chain, CertifiedKey::from_der(leaf, key, &PROVIDER)?.key))
}
