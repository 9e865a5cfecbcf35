//! TLS without server verification: for probes (Pods have self-signed certificates, and probes send nothing secret),
//! for fetching an authority that is then compared with a known hash, and for registries with `skip_verify`.

use super::provider;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::sync::Arc;

/// Accepts every server certificate.
#[derive(Debug)]
struct AcceptAnyServer;

impl ServerCertVerifier for AcceptAnyServer {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        provider::verify_tls12(message, cert, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        provider::verify_tls13(message, cert, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider::schemes()
    }
}

/// A verifier that accepts every server certificate.
pub fn verifier() -> Arc<dyn ServerCertVerifier> {
    Arc::new(AcceptAnyServer)
}

/// Client configuration that accepts every server certificate; `identity` is (certificate, key) as PEM.
pub fn config_with(
    identity: Option<(&[u8], &[u8])>,
    alpn: &[&str],
) -> Result<Arc<ClientConfig>, super::Error> {
    let mut config = super::client_from_pem(&[], identity, alpn)?.as_ref().clone();
    config.dangerous().set_certificate_verifier(verifier());
    Ok(Arc::new(config))
}

/// Client configuration that accepts every server certificate.
pub fn config(alpn: &[&str]) -> ClientConfig {
    super::install_provider();
    let mut config = ClientConfig::builder()
        .dangerous()
        .with_custom_certificate_verifier(verifier())
        .with_no_client_auth();
    config.alpn_protocols = alpn.iter().map(|name| name.as_bytes().to_vec()).collect();
    config
}
