//! Certificates of X.509 version 1, which `openssl x509 -req` writes without extensions. Go accepts them; rustls doesn't.
//!
//! Such a certificate says the same as one of version 3 without extensions. A leaf is therefore [`upgraded`] before
//! rustls validates its chain, validity and revocation, and [`EitherVersion`] checks the issuer's signature against the
//! original bytes. Without extensions it is no authority and has no host name.

use crate::pki::der::{elements, sequence};
use crate::pki::signature::Algorithm;
use rustls_pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};

/// The field `version` with the value v3; version 1 omits it.
const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];
/// Fields of every version: serial number, algorithm, issuer, validity, subject and key.
const BASIC_FIELDS: usize = 6;

/// A certificate of version 1 as version 3; any other unchanged.
pub(super) fn upgraded<'a>(certificate: &'a CertificateDer<'_>) -> CertificateDer<'a> {
    let fields = || elements(elements(certificate)?.first()?);
    match fields().is_some_and(|fields| fields.len() == BASIC_FIELDS) {
        true => without_extensions(certificate),
        false => CertificateDer::from(&certificate[..]),
    }
}

/// The basic fields as version 3, for checks that need only the key. A malformed certificate stays as it is.
pub(super) fn without_extensions<'a>(certificate: &'a CertificateDer<'_>) -> CertificateDer<'a> {
    let rebuild = || {
        let [content, algorithm, signature] = elements(certificate)?[..] else { return None };
        let mut fields = elements(content)?;
        if fields.first()?.first() == VERSION_3.first() {
            fields.remove(0);
        }
        fields.truncate(BASIC_FIELDS);
        fields.insert(0, VERSION_3);
        sequence(&[&sequence(&fields)?[..], algorithm, signature])
    };
    rebuild().map_or_else(|| CertificateDer::from(&certificate[..]), CertificateDer::from)
}

/// The signed part of an [`upgraded`] certificate as its issuer wrote it.
fn original(content: &[u8]) -> Option<Vec<u8>> {
    let fields = elements(content)?;
    let basic = fields.strip_prefix(&[VERSION_3]).filter(|basic| basic.len() == BASIC_FIELDS)?;
    sequence(basic)
}

/// Verifies the signature of a certificate that may have been [`upgraded`].
#[derive(Debug)]
pub(super) struct EitherVersion(pub(super) Algorithm);

impl SignatureVerificationAlgorithm for EitherVersion {
    fn verify_signature(
        &self,
        key: &[u8],
        content: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let verify = |content: &[u8]| self.0.verify_signature(key, content, signature);
        verify(content).or_else(|invalid| verify(&original(content).ok_or(invalid)?))
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}
