//! DER encoding of certificate subjects.

use base64::{Engine, engine::general_purpose::STANDARD};
use rcgen::{KeyPair, SigningKey};
use x509_parser::{
    asn1_rs::{Any, BitString, FromDer, Oid, Sequence, Set, ToDer},
    oid_registry::{OID_X509_COMMON_NAME, OID_X509_ORGANIZATION_NAME},
};

/// Index of the subject in a `TBSCertificate`: version, serial number, algorithm, issuer and validity precede it.
const SUBJECT_INDEX: usize = 5;
/// Characters per line of PEM.
const PEM_LINE_LENGTH: usize = 64;

/// Encodes a subject with a common name and organizations.
pub(super) fn name(common_name: &str, organizations: &[String]) -> Option<Vec<u8>> {
    let mut parts = vec![part(&OID_X509_COMMON_NAME, common_name)?];
    for organization in organizations {
        parts.push(part(&OID_X509_ORGANIZATION_NAME, organization)?);
    }
    sequence(&parts)
}

fn part(kind: &Oid<'_>, text: &str) -> Option<Vec<u8>> {
    let attribute = sequence(&[kind.to_der_vec().ok()?, text.to_der_vec().ok()?])?;
    Set::new(attribute.into()).to_der_vec().ok()
}

/// Replaces the subject of a certificate and its public key, and signs it again; returns PEM.
pub(super) fn with_subject(
    certificate: &[u8],
    subject: &[u8],
    subject_key: &[u8],
    key: &KeyPair,
) -> Option<String> {
    let signed = elements(certificate)?;
    let &[content, algorithm, _] = signed.as_slice() else { return None };
    let mut content = elements(content)?;
    *content.get_mut(SUBJECT_INDEX)? = subject;
    *content.get_mut(SUBJECT_INDEX + 1)? = subject_key;
    let content = sequence(&content)?;
    let signature = key.sign(&content).ok()?;
    let signature = BitString::new(0, &signature).to_der_vec().ok()?;
    let text = STANDARD.encode(sequence(&[&content[..], algorithm, &signature[..]])?);
    let mut pem = "-----BEGIN CERTIFICATE-----\n".to_owned();
    for start in (0..text.len()).step_by(PEM_LINE_LENGTH) {
        pem += &text[start..text.len().min(start + PEM_LINE_LENGTH)];
        pem += "\n";
    }
    Some(pem + "-----END CERTIFICATE-----\n")
}

/// Elements of a sequence, each with its header.
pub(crate) fn elements(sequence: &[u8]) -> Option<Vec<&[u8]>> {
    let (_, all) = Any::from_der(sequence).ok()?;
    let mut rest = all.data;
    let mut found = Vec::new();
    while !rest.is_empty() {
        let (after, _) = Any::from_der(rest).ok()?;
        found.push(&rest[..rest.len() - after.len()]);
        rest = after;
    }
    Some(found)
}

/// An element without its header.
pub(super) fn content(element: &[u8]) -> Option<&[u8]> {
    Some(Any::from_der(element).ok()?.1.data)
}

pub(crate) fn sequence(elements: &[impl AsRef<[u8]>]) -> Option<Vec<u8>> {
    let content: Vec<u8> = elements.iter().flat_map(|one| one.as_ref()).copied().collect();
    Sequence::new(content.into()).to_der_vec().ok()
}
