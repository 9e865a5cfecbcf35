//! Peer verification beyond rustls' chain validation.
//!
//! - A leaf certificate that is itself in the file of authorities is accepted even if it is a CA certificate, as
//!   created by `openssl req -x509`. Go does so too; rustls alone rejects a CA certificate as a leaf. Validity period
//!   and, for servers, host name are still verified.
//! - The certificate may be required to have one of a list of names.

use super::{provider, version1::upgraded};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::sync::Arc;

/// Accepted certificate names: one of them must match. Empty accepts every certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Allowed {
    /// Common names of the subject.
    pub common_names: Vec<String>,
    /// DNS names and IP addresses.
    pub hosts: Vec<String>,
}

impl Allowed {
    fn check(&self, leaf: &CertificateDer<'_>) -> Result<(), Error> {
        if self.common_names.is_empty() && self.hosts.is_empty() {
            return Ok(());
        }
        let parsed = ParsedCertificate::try_from(leaf)?;
        let is_host = |host: &String| {
            let name = ServerName::try_from(host.as_str());
            name.is_ok_and(|name| verify_server_name(&parsed, &name).is_ok())
        };
        let is_allowed = self.hosts.iter().any(is_host)
            || common_name(leaf).is_some_and(|name| self.common_names.contains(&name));
        let rejected = CertificateError::ApplicationVerificationFailure;
        if is_allowed { Ok(()) } else { Err(Error::InvalidCertificate(rejected)) }
    }
}

fn common_name(leaf: &CertificateDer<'_>) -> Option<String> {
    let (_, certificate) = x509_parser::parse_x509_certificate(leaf).ok()?;
    Some(certificate.subject().iter_common_name().last()?.as_str().ok()?.to_owned())
}

/// Wraps a client or server certificate verifier.
#[derive(Debug)]
pub(super) struct PeerVerifier<V: ?Sized> {
    authorities: Vec<CertificateDer<'static>>,
    allowed: Allowed,
    inner: Arc<V>,
}

impl<V: ?Sized> PeerVerifier<V> {
    pub(super) fn new(
        authorities: Vec<CertificateDer<'static>>,
        allowed: &Allowed,
        inner: Arc<V>,
    ) -> Self {
        Self { authorities, allowed: allowed.clone(), inner }
    }

    /// Whether rustls rejected a certificate that is itself trusted only because it is a CA certificate (an error
    /// without a variant of its own) or has an unknown issuer. rustls checks the validity period before either.
    fn is_trusted_leaf(&self, leaf: &CertificateDer<'_>, error: &Error) -> bool {
        let Error::InvalidCertificate(error) = error else { return false };
        matches!(error, CertificateError::Other(_) | CertificateError::UnknownIssuer)
            && self.authorities.iter().any(|trusted| upgraded(trusted).as_ref() == leaf.as_ref())
    }
}

impl ClientCertVerifier for PeerVerifier<dyn ClientCertVerifier> {
    fn offer_client_auth(&self) -> bool {
        self.inner.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let leaf = &upgraded(leaf);
        self.allowed.check(leaf)?;
        match self.inner.verify_client_cert(leaf, intermediates, now) {
            Err(error) if self.is_trusted_leaf(leaf, &error) => Ok(ClientCertVerified::assertion()),
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        provider::verify_tls12(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        provider::verify_tls13(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

impl ServerCertVerifier for PeerVerifier<dyn ServerCertVerifier> {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let leaf = &upgraded(leaf);
        self.allowed.check(leaf)?;
        match self.inner.verify_server_cert(leaf, intermediates, name, ocsp, now) {
            Err(error) if self.is_trusted_leaf(leaf, &error) => {
                verify_server_name(&ParsedCertificate::try_from(leaf)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        provider::verify_tls12(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        provider::verify_tls13(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
