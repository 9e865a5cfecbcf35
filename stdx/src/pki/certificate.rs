//! Parsed certificates: subject, names, usages and validity.

use super::{Authority, CertSpec, Error};
use jiff::{SignedDuration, Timestamp};
use std::net::IpAddr;
use x509_parser::{certificate::X509Certificate, extensions::GeneralName, pem::Pem};

/// Fields of an X.509 certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// Common name.
    pub common_name: String,
    /// Organizations.
    pub organizations: Vec<String>,
    /// Common name of the issuer.
    pub issuer: String,
    /// DNS names.
    pub dns_names: Vec<String>,
    /// IP addresses.
    pub ips: Vec<IpAddr>,
    /// Extended key usage `serverAuth`.
    pub is_server: bool,
    /// Extended key usage `clientAuth`.
    pub is_client: bool,
    /// Whether it is a certificate authority.
    pub is_authority: bool,
    /// Start of validity.
    pub not_before: Timestamp,
    /// End of validity.
    pub not_after: Timestamp,
}

/// Parses the first certificate of a PEM text and passes it to `look`.
pub(super) fn parsed<T>(
    pem: &[u8],
    look: impl FnOnce(&X509Certificate<'_>) -> T,
) -> Result<T, Error> {
    let unreadable = || Error::Certificate(rcgen::Error::CouldNotParseCertificate);
    let blocks = Pem::iter_from_buffer(pem).filter_map(Result::ok);
    let block = blocks.into_iter().find(|block| block.label == "CERTIFICATE");
    let block = block.ok_or_else(unreadable)?;
    let certificate = block.parse_x509().map_err(|_| unreadable())?;
    Ok(look(&certificate))
}

impl Certificate {
    /// Parses the first certificate of a PEM text.
    pub fn from_pem(pem: &[u8]) -> Result<Self, Error> {
        parsed(pem, Self::of)
    }

    /// Parses a certificate as a TLS peer presents it.
    pub fn from_der(der: &[u8]) -> Option<Self> {
        x509_parser::parse_x509_certificate(der).ok().map(|(_, one)| Self::of(&one))
    }

    /// Parses all certificates of a PEM text.
    pub fn all_from_pem(pem: &[u8]) -> Result<Vec<Self>, Error> {
        let unreadable = || Error::Certificate(rcgen::Error::CouldNotParseCertificate);
        let read = |block: Result<Pem, _>| {
            let block = block.map_err(|_| unreadable())?;
            block.parse_x509().map(|one| Self::of(&one)).map_err(|_| unreadable())
        };
        Pem::iter_from_buffer(pem).map(read).collect()
    }

    pub(crate) fn of(certificate: &X509Certificate<'_>) -> Self {
        let subject = certificate.subject();
        let text = |name: &x509_parser::x509::X509Name<'_>| {
            name.iter_common_name().last().and_then(|name| name.as_str().ok()).map(str::to_owned)
        };
        let organizations = subject.iter_organization().filter_map(|one| one.as_str().ok());
        let (mut dns_names, mut ips) = (Vec::new(), Vec::new());
        let names = certificate.subject_alternative_name().ok().flatten();
        for name in names.iter().flat_map(|names| &names.value.general_names) {
            match name {
                GeneralName::DNSName(name) => dns_names.push((*name).to_owned()),
                GeneralName::IPAddress(bytes) => {
                    let four = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
                    ips.extend(four.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)));
                }
                _ => {}
            }
        }
        let usage = certificate.extended_key_usage().ok().flatten().map(|usage| usage.value);
        let time = |time: x509_parser::time::ASN1Time| {
            Timestamp::from_second(time.timestamp()).unwrap_or(Timestamp::MAX)
        };
        Self {
            common_name: text(subject).unwrap_or_default(),
            organizations: organizations.map(str::to_owned).collect(),
            issuer: text(certificate.issuer()).unwrap_or_default(),
            dns_names,
            ips,
            is_server: usage.is_some_and(|usage| usage.server_auth),
            is_client: usage.is_some_and(|usage| usage.client_auth),
            is_authority: certificate.is_ca(),
            not_before: time(certificate.validity().not_before),
            not_after: time(certificate.validity().not_after),
        }
    }

    /// Content of a new certificate with the same names and usages.
    pub fn spec(&self) -> CertSpec {
        CertSpec {
            cn: self.common_name.clone(),
            organizations: self.organizations.clone(),
            dns_names: self.dns_names.clone(),
            ips: self.ips.clone(),
            server: self.is_server,
            client: self.is_client,
        }
    }

    /// Time at which this fraction of the validity period has passed.
    pub fn at_lifetime_fraction(&self, fraction: f64) -> Timestamp {
        let lifetime = self.not_after.duration_since(self.not_before);
        let passed = SignedDuration::try_from_secs_f64(lifetime.as_secs_f64() * fraction);
        self.not_before + passed.unwrap_or(lifetime)
    }

    /// Time until expiry; negative once expired.
    pub fn remaining(&self, now: Timestamp) -> SignedDuration {
        self.not_after.duration_since(now)
    }
}

/// Index of the authority in a PEM bundle that signed the first certificate of `pem`.
pub fn issuer_index(authorities: &[u8], pem: &[u8]) -> Option<usize> {
    let mut blocks = Pem::iter_from_buffer(authorities).filter_map(Result::ok);
    blocks.position(|block| {
        let Ok(authority) = block.parse_x509() else { return false };
        let signed = parsed(pem, |certificate| {
            certificate.issuer().as_raw() == authority.subject().as_raw()
                && super::signature::is_signed_by(certificate.as_raw(), authority.public_key())
        });
        signed.unwrap_or(false)
    })
}

/// Splits a PEM bundle into one text per certificate.
pub fn split(pem: &str) -> Vec<String> {
    const END: &str = "-----END CERTIFICATE-----";
    let parts = pem.split_inclusive(END).filter(|part| part.contains(END));
    parts.map(|part| format!("{}\n", part.trim_start())).collect()
}

impl Authority {
    /// Whether this authority signed the first certificate of a PEM text.
    pub fn has_issued(&self, pem: &[u8]) -> bool {
        issuer_index(self.cert_pem.as_bytes(), pem) == Some(0)
    }
}

/// Whether a private key matches a certificate.
pub(super) fn matches_key(cert_pem: &[u8], key_pem: &str) -> bool {
    let Ok(key) = rcgen::KeyPair::from_pem(key_pem) else { return false };
    let public = rcgen::PublicKeyData::subject_public_key_info(&key);
    parsed(cert_pem, |certificate| certificate.public_key().raw == public).unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn authority() -> Authority {
        Authority::create("authority").expect("an authority")
    }

    fn spec() -> CertSpec {
        CertSpec {
            cn: "user".into(),
            organizations: vec!["one".into(), "two".into()],
            dns_names: vec!["a.example".into()],
            ips: vec![[10, 0, 0, 1].into(), "fd00::1".parse().expect("an address")],
            server: true,
            client: false,
        }
    }

    #[test]
    fn a_renewed_certificate_has_the_same_fields() {
        let authority = authority();
        let first = authority.issue(&spec()).expect("a certificate");
        let read = Certificate::from_pem(first.cert_pem.as_bytes()).expect("readable");
        assert_eq!(read.issuer, "authority");
        let second = authority.issue(&read.spec()).expect("a certificate");
        assert_eq!(Certificate::from_pem(second.cert_pem.as_bytes()).expect("readable"), read);
        assert_ne!(first.key_pem, second.key_pem);
    }

    #[test]
    fn an_authority_recognises_certificates_it_has_issued() {
        let (ours, other) = (authority(), authority());
        let issued = ours.issue(&spec()).expect("a certificate");
        assert!(ours.has_issued(issued.cert_pem.as_bytes()));
        assert!(!other.has_issued(issued.cert_pem.as_bytes()), "the same name, another key");
    }
}
