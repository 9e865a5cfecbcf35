//! PEM blocks, and the parts of X.509 certificates that validation needs.

use base64::{Engine, engine::general_purpose::STANDARD};
use x509_parser::prelude::{FromDer, X509Certificate, X509CertificationRequest};

pub(crate) struct Block<'a> {
    /// Type of the block, such as `CERTIFICATE`.
    pub(crate) label: &'a str,
    pub(crate) has_headers: bool,
    pub(crate) der: Vec<u8>,
}

/// Returns the valid blocks of a text. As in Go's `pem.Decode`, their boundaries are whole lines.
pub(crate) fn blocks(text: &str) -> Vec<Block<'_>> {
    let (mut found, mut open, mut encoded, mut has_headers) =
        (Vec::new(), None, String::new(), false);
    for line in text.lines().map(str::trim_end) {
        let boundary = |prefix: &str| line.strip_prefix(prefix)?.strip_suffix("-----");
        if let Some(label) = boundary("-----BEGIN ") {
            (open, encoded, has_headers) = (Some(label), String::new(), false);
        } else if let Some(label) = boundary("-----END ") {
            if open.take() == Some(label)
                && let Ok(der) = STANDARD.decode(&encoded)
            {
                found.push(Block { label, has_headers, der });
            }
        } else if encoded.is_empty() && line.contains(':') {
            has_headers = true;
        } else {
            encoded.extend(line.split_whitespace());
        }
    }
    found
}

/// Whether the contents of a block are one certificate.
pub(crate) fn is_certificate(der: &[u8]) -> bool {
    X509Certificate::from_der(der).is_ok_and(|(rest, _)| rest.is_empty())
}

/// Whether the contents of a block are one PKCS #10 request.
pub(crate) fn is_request(der: &[u8]) -> bool {
    X509CertificationRequest::from_der(der).is_ok_and(|(rest, _)| rest.is_empty())
}

/// Whether a certificate belongs to a certificate authority.
pub(crate) fn is_authority(der: &[u8]) -> bool {
    X509Certificate::from_der(der).is_ok_and(|(_, certificate)| certificate.is_ca())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_have_labels_and_contents() {
        let text = "x\n-----BEGIN A-----\nAAEC\n-----END A-----\n-----BEGIN B-----\nk: v\n\nAA==\n\
                    -----END B-----\n-----BEGIN C-----\n?\n-----END C-----\n";
        let found = blocks(text);
        let found: Vec<_> =
            found.iter().map(|b| (b.label, b.has_headers, b.der.as_slice())).collect();
        assert_eq!(found, [("A", false, &[0, 1, 2][..]), ("B", true, &[0])]);
        assert!(blocks(&text.replace('\n', " ")).is_empty());
    }

    #[test]
    fn an_authority_has_the_constraint() {
        let authority = stdx::pki::Authority::create("authority").expect("an authority");
        let issued = authority.issue(&stdx::pki::CertSpec::default()).expect("a certificate");
        let [authority, leaf] =
            [authority.cert_pem(), issued.cert_pem.as_str()].map(|pem| blocks(pem).remove(0).der);
        assert!(is_authority(&authority));
        assert!(is_certificate(&leaf) && !is_authority(&leaf));
        assert!(!is_certificate(&authority[..authority.len() - 1]));
    }
}
