//! Certificate signing requests (PKCS #10): creating, parsing and signing them.
//!
//! The signature of a request proves possession of the private key and is verified here. The certificate gets the
//! request's subject and subject alternative names, but only the usages and lifetime that the signer grants.

use crate::pki::{Authority, CertSpec, Error, signature};
use rcgen::{
    CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose, PublicKeyData, SanType,
};
use std::{net::IpAddr, time::Duration};
use x509_parser::{
    certification_request::X509CertificationRequest,
    extensions::{GeneralName, ParsedExtension},
    pem::parse_x509_pem,
    prelude::FromDer,
    x509::{AttributeTypeAndValue, X509Name},
};

/// Time by which `notBefore` precedes the signing, for hosts whose clocks lag. Less for short-lived certificates,
/// which are renewed after a fraction of their lifetime.
const BACKDATE: Duration = Duration::from_secs(300);
/// Largest fraction of the lifetime, as a divisor, that may lie before the signing.
const MAX_BACKDATE_DIVISOR: u32 = 10;

/// Key usages and extended key usages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    DigitalSignature,
    /// Also called non-repudiation.
    ContentCommitment,
    KeyEncipherment,
    DataEncipherment,
    KeyAgreement,
    CertSign,
    CrlSign,
    EncipherOnly,
    DecipherOnly,
    Any,
    ServerAuth,
    ClientAuth,
    CodeSigning,
    EmailProtection,
    TimeStamping,
    OcspSigning,
}

/// Generates a key and a request with this subject and these names; returns (request, key) as PEM. The subject may
/// have at most one organization.
pub fn create(spec: &CertSpec) -> Result<(String, String), Error> {
    let key = KeyPair::generate()?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    if spec.organizations.len() > 1 {
        return Err(Error::Subject);
    }
    for organization in &spec.organizations {
        params.distinguished_name.push(DnType::OrganizationName, organization);
    }
    params.distinguished_name.push(DnType::CommonName, &spec.cn);
    for name in &spec.dns_names {
        let name = name.as_str().try_into().map_err(|_| Error::Name(name.clone()))?;
        params.subject_alt_names.push(SanType::DnsName(name));
    }
    params.subject_alt_names.extend(spec.ips.iter().map(|ip| SanType::IpAddress(*ip)));
    Ok((params.serialize_request(&key)?.pem()?, key.serialize_pem()))
}

/// A parsed request with a valid signature.
pub struct Request {
    /// Common name of the subject; empty when there is none.
    pub common_name: String,
    /// Organizations of the subject.
    pub organizations: Vec<String>,
    /// DNS names.
    pub dns_names: Vec<String>,
    /// Email addresses.
    pub emails: Vec<String>,
    /// IP addresses.
    pub ips: Vec<IpAddr>,
    /// URIs.
    pub uris: Vec<String>,
    /// Subject as DER, copied to the certificate unchanged.
    subject: Vec<u8>,
    public_key: RequestedKey,
}

/// A `SubjectPublicKeyInfo` as DER, which [`Authority::sign`] copies to the certificate: rcgen can't encode P-521.
struct RequestedKey(Vec<u8>);

impl PublicKeyData for RequestedKey {
    fn subject_public_key_info(&self) -> Vec<u8> {
        self.0.clone()
    }

    // These two only fill the field that the copy replaces.
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        &rcgen::PKCS_ECDSA_P256_SHA256
    }
}

impl Request {
    /// Parses a PEM request and verifies its signature.
    pub fn parse(pem: &str) -> Result<Self, Error> {
        let unreadable = || Error::Certificate(rcgen::Error::CouldNotParseCertificationRequest);
        let (_, block) = parse_x509_pem(pem.as_bytes()).map_err(|_| unreadable())?;
        let parsed = X509CertificationRequest::from_der(&block.contents);
        let (_, parsed) = parsed.map_err(|_| unreadable())?;
        let forged = rcgen::Error::InvalidCertificationRequestSignature;
        let info = &parsed.certification_request_info;
        // x509-parser also knows SHA-1, which Go accepts in requests.
        if !signature::is_signed_by(&block.contents, &info.subject_pki) {
            parsed.verify_signature().map_err(|_| Error::Certificate(forged))?;
        }
        let mut request = Self {
            common_name: texts(info.subject.iter_common_name())?.pop().unwrap_or_default(),
            organizations: texts(info.subject.iter_organization())?,
            dns_names: Vec::new(),
            emails: Vec::new(),
            ips: Vec::new(),
            uris: Vec::new(),
            subject: info.subject.as_raw().to_vec(),
            public_key: RequestedKey(info.subject_pki.raw.to_vec()),
        };
        for extension in parsed.requested_extensions().into_iter().flatten() {
            if let ParsedExtension::SubjectAlternativeName(names) = extension {
                names.general_names.iter().try_for_each(|name| request.add(name))?;
            }
        }
        Ok(request)
    }

    /// Adds a subject alternative name. Types that Kubernetes does not know are dropped.
    fn add(&mut self, name: &GeneralName<'_>) -> Result<(), Error> {
        match name {
            GeneralName::DNSName(name) => self.dns_names.push((*name).to_owned()),
            GeneralName::RFC822Name(mail) => self.emails.push((*mail).to_owned()),
            GeneralName::URI(uri) => self.uris.push((*uri).to_owned()),
            GeneralName::IPAddress(bytes) => {
                let four = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
                let ip = four.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
                self.ips.push(ip.map_err(|_| Error::Name(format!("{bytes:?}")))?);
            }
            GeneralName::Invalid(_, bytes) => {
                return Err(Error::Name(String::from_utf8_lossy(bytes).into_owned()));
            }
            _ => {}
        }
        Ok(())
    }

    /// Subject alternative names for the certificate.
    fn alternative_names(&self) -> Result<Vec<SanType>, Error> {
        let mut all = Vec::new();
        for name in &self.dns_names {
            all.push(SanType::DnsName(name.as_str().try_into()?));
        }
        for mail in &self.emails {
            all.push(SanType::Rfc822Name(mail.as_str().try_into()?));
        }
        all.extend(self.ips.iter().map(|ip| SanType::IpAddress(*ip)));
        for uri in &self.uris {
            all.push(SanType::URI(uri.as_str().try_into()?));
        }
        Ok(all)
    }

    /// Signs a certificate that expires after `lifetime`, or with the authority if that is sooner; returns PEM.
    pub fn sign(
        &self,
        authority: &Authority,
        usages: &[Usage],
        lifetime: Duration,
    ) -> Result<String, Error> {
        let now = std::time::Duration::from_millis(
            u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or(0),
        );
        let mut params = CertificateParams::default();
        params.subject_alt_names = self.alternative_names()?;
        let is_empty = X509Name::from_der(&self.subject)
            .is_ok_and(|(_, subject)| subject.iter_attributes().next().is_none());
        if is_empty {
            // An empty subject makes the subject alternative names critical (RFC 5280, 4.2.1.6).
            params.distinguished_name = rcgen::DistinguishedName::new();
        }
        grant(&mut params, usages);
        let epoch = rcgen::date_time_ymd(1970, 1, 1);
        let backdate = BACKDATE.min(lifetime / MAX_BACKDATE_DIVISOR);
        params.not_before = epoch + now.saturating_sub(backdate);
        params.not_after = (epoch + now + lifetime).min(epoch + authority.not_after()?);
        authority.sign(&params, &self.public_key, &self.subject)
    }
}

/// Decodes names of a subject. Rejects undecodable ones: another program might decode them.
fn texts<'a, 'b: 'a>(
    names: impl Iterator<Item = &'a AttributeTypeAndValue<'b>>,
) -> Result<Vec<String>, Error> {
    names.map(|one| one.as_str().map(str::to_owned).map_err(|_| Error::Subject)).collect()
}

/// Replaces the requested usages by the granted ones.
fn grant(params: &mut CertificateParams, usages: &[Usage]) {
    params.is_ca = IsCa::ExplicitNoCa;
    params.use_authority_key_identifier_extension = true;
    params.key_usages.clear();
    params.extended_key_usages.clear();
    for usage in usages {
        match usage {
            Usage::DigitalSignature => params.key_usages.push(KeyUsagePurpose::DigitalSignature),
            Usage::ContentCommitment => params.key_usages.push(KeyUsagePurpose::ContentCommitment),
            Usage::KeyEncipherment => params.key_usages.push(KeyUsagePurpose::KeyEncipherment),
            Usage::DataEncipherment => params.key_usages.push(KeyUsagePurpose::DataEncipherment),
            Usage::KeyAgreement => params.key_usages.push(KeyUsagePurpose::KeyAgreement),
            Usage::CertSign => params.key_usages.push(KeyUsagePurpose::KeyCertSign),
            Usage::CrlSign => params.key_usages.push(KeyUsagePurpose::CrlSign),
            Usage::EncipherOnly => params.key_usages.push(KeyUsagePurpose::EncipherOnly),
            Usage::DecipherOnly => params.key_usages.push(KeyUsagePurpose::DecipherOnly),
            Usage::Any => params.extended_key_usages.push(ExtendedKeyUsagePurpose::Any),
            Usage::ServerAuth => {
                params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
            }
            Usage::ClientAuth => {
                params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
            }
            Usage::CodeSigning => {
                params.extended_key_usages.push(ExtendedKeyUsagePurpose::CodeSigning);
            }
            Usage::EmailProtection => {
                params.extended_key_usages.push(ExtendedKeyUsagePurpose::EmailProtection);
            }
            Usage::TimeStamping => {
                params.extended_key_usages.push(ExtendedKeyUsagePurpose::TimeStamping);
            }
            Usage::OcspSigning => {
                params.extended_key_usages.push(ExtendedKeyUsagePurpose::OcspSigning);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::DnValue;
    use x509_parser::certificate::X509Certificate;

    fn request(names: &[(DnType, DnValue)]) -> String {
        let mut params = CertificateParams::new(vec!["a.example".to_owned()]).expect("a name");
        params.distinguished_name = DistinguishedName::new();
        for (kind, name) in names {
            params.distinguished_name.push(kind.clone(), name.clone());
        }
        let key = KeyPair::generate().expect("a key");
        params.serialize_request(&key).expect("a request").pem().expect("text")
    }

    /// `/CN=jbeda/O=app1/O=app2`: rcgen accepts a repeated attribute type only in two notations.
    fn jbeda() -> String {
        let organization = DnType::CustomDnType(vec![2, 5, 4, 10]);
        request(&[
            (DnType::CommonName, "jbeda".into()),
            (DnType::OrganizationName, "app1".into()),
            (organization, "app2".into()),
        ])
    }

    /// Signs a request and passes the certificate to `look`.
    fn signed(pem: &str, lifetime: Duration, look: impl Fn(&X509Certificate<'_>)) {
        let request = Request::parse(pem).expect("a request");
        let authority = Authority::create("authority").expect("an authority");
        let usages = [Usage::DigitalSignature, Usage::ClientAuth];
        let pem = request.sign(&authority, &usages, lifetime).expect("a certificate");
        let (_, block) = parse_x509_pem(pem.as_bytes()).expect("pem");
        let (_, issuer) = parse_x509_pem(authority.cert_pem().as_bytes()).expect("pem");
        let issuer = issuer.parse_x509().expect("a certificate");
        let certificate = block.parse_x509().expect("a certificate");
        certificate.verify_signature(Some(issuer.public_key())).expect("a good signature");
        look(&certificate);
    }

    #[test]
    fn a_certificate_has_the_requested_names_and_the_granted_usages() {
        let pem = jbeda();
        let request = Request::parse(&pem).expect("a request");
        assert_eq!(request.common_name, "jbeda");
        assert_eq!(request.organizations, ["app1", "app2"]);
        assert_eq!(request.dns_names, ["a.example"]);
        signed(&pem, Duration::from_secs(3600), |certificate| {
            assert_eq!(certificate.subject().to_string(), "CN=jbeda, O=app1, O=app2");
            assert_eq!(certificate.issuer().to_string(), "CN=authority");
            let validity = certificate.validity();
            let seconds = validity.not_after.timestamp() - validity.not_before.timestamp();
            assert_eq!(seconds, 3600 + 300);
            let extended = certificate.extended_key_usage().expect("readable").expect("there");
            assert!(extended.value.client_auth && !extended.value.server_auth);
            let names = certificate.subject_alternative_name().expect("readable").expect("there");
            assert_eq!(names.value.general_names, [GeneralName::DNSName("a.example")]);
            assert!(!names.critical && !certificate.is_ca());
        });
    }

    #[test]
    fn a_created_request_has_the_names_of_its_spec() {
        let spec = CertSpec {
            cn: "system:node:n1".into(),
            organizations: vec!["system:nodes".into()],
            dns_names: vec!["n1".into()],
            ips: vec![[10, 0, 0, 1].into()],
            ..CertSpec::default()
        };
        let (request, key) = create(&spec).expect("a request");
        let request = Request::parse(&request).expect("readable");
        assert_eq!((&request.common_name, &request.organizations), (&spec.cn, &spec.organizations));
        assert_eq!((&request.dns_names, &request.ips), (&spec.dns_names, &spec.ips));
        assert!(key.contains("PRIVATE KEY"));
    }

    #[test]
    fn an_empty_subject_makes_alternative_names_critical() {
        signed(&request(&[]), Duration::from_secs(3600), |certificate| {
            assert_eq!(certificate.subject().to_string(), "");
            let names = certificate.subject_alternative_name().expect("readable").expect("there");
            assert!(names.critical);
        });
    }

    #[test]
    fn no_certificate_outlives_its_authority() {
        let century = Duration::from_secs(100 * 365 * 24 * 3600);
        signed(&jbeda(), century, |certificate| {
            let ten_years = 10 * 366 * 24 * 3600;
            let validity = certificate.validity();
            assert!(validity.not_after.timestamp() - validity.not_before.timestamp() < ten_years);
        });
    }

    #[test]
    fn undecodable_requests_are_rejected() {
        assert!(Request::parse("nothing").is_err());
        let group = "system:masters".encode_utf16().flat_map(u16::to_be_bytes).collect();
        let group = rcgen::string::BmpString::from_utf16be(group).expect("text");
        let hidden = request(&[(DnType::OrganizationName, DnValue::BmpString(group))]);
        assert!(matches!(Request::parse(&hidden), Err(Error::Subject)));
    }
}
