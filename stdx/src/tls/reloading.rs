//! Certificates, keys and authorities that are reloaded when their files change. Renewed ones apply from the next
//! handshake on.

use super::{Error, provider};
use crate::reload::Reload;
use parking_lot::Mutex;
use rustls::client::ResolvesClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::CertifiedKey;
use rustls::{DigitallySignedStruct, DistinguishedName, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Certificate and private key.
#[derive(Debug)]
pub(super) struct ReloadingIdentity(pub(super) Reload<CertifiedKey, Error>);

impl ResolvesClientCert for ReloadingIdentity {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.0.get())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Verifies peers by authorities in files. Clients get no root hints, because the authorities may change.
#[derive(Debug)]
pub(super) struct ReloadingVerifier<V: ?Sized> {
    pub(super) verifier: Reload<Arc<V>, Error>,
    pub(super) is_mandatory: bool,
}

impl ClientCertVerifier for ReloadingVerifier<dyn ClientCertVerifier> {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.verifier.get().verify_client_cert(leaf, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verifier.get().verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verifier.get().verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.get().supported_verify_schemes()
    }
}

impl ServerCertVerifier for ReloadingVerifier<dyn ServerCertVerifier> {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.verifier.get().verify_server_cert(leaf, intermediates, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verifier.get().verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verifier.get().verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.get().supported_verify_schemes()
    }
}

/// Accepts any client certificate whose private key the client holds. The authentication layer verifies the
/// certificate later.
#[derive(Debug)]
pub(super) struct AcceptAnyClient;

impl ClientCertVerifier for AcceptAnyClient {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        provider::verify_tls12(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        provider::verify_tls13(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider::schemes()
    }
}

/// Rejects all servers, for clients without any authority.
#[derive(Debug)]
pub(super) struct RejectAllServers;

impl ServerCertVerifier for RejectAllServers {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Err(rustls::CertificateError::UnknownIssuer.into())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::CertificateError::UnknownIssuer.into())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::CertificateError::UnknownIssuer.into())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider::schemes()
    }
}

/// Time for which a successful verification is cached.
const VERIFICATION_TTL: Duration = Duration::from_secs(10);
/// Size limit of the cache; it is cleared when full.
const MAX_VERIFIED: usize = 10_000;

/// Cache of verified client certificates.
#[derive(Debug, Default)]
struct VerifiedCache {
    generation: u64,
    verified: HashMap<CertificateDer<'static>, Instant>,
}

/// Verifies client certificates after the handshake: [`super::ClientAuth::Requested`].
#[derive(Debug)]
pub struct ClientVerifier {
    pub(super) verifier: Reload<Arc<dyn ClientCertVerifier>, Error>,
    cache: Mutex<VerifiedCache>,
}

impl ClientVerifier {
    pub(super) fn new(verifier: Reload<Arc<dyn ClientCertVerifier>, Error>) -> Self {
        Self { verifier, cache: Mutex::default() }
    }

    /// Verifies a certificate chain, leaf first.
    pub fn verify(&self, chain: &[CertificateDer<'static>]) -> Result<(), rustls::Error> {
        let Some((leaf, intermediates)) = chain.split_first() else {
            return Err(rustls::Error::NoCertificatesPresented);
        };
        let (verifier, generation) = self.verifier.get_with_generation();
        {
            let mut cache = self.cache.lock();
            if cache.generation != generation {
                *cache = VerifiedCache { generation, ..VerifiedCache::default() };
            }
            if cache.verified.get(leaf).is_some_and(|at| at.elapsed() < VERIFICATION_TTL) {
                return Ok(());
            }
        }
        verifier.verify_client_cert(leaf, intermediates, UnixTime::now())?;
        let mut cache = self.cache.lock();
        if cache.generation == generation {
            if cache.verified.len() >= MAX_VERIFIED {
                cache.verified.clear();
            }
            cache.verified.insert(leaf.clone(), Instant::now());
        }
        Ok(())
    }
}
