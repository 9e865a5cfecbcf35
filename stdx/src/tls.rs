//! TLS configurations loaded from files, with errors that name the file.
//!
//! Certificates, keys, authorities and revocation lists are reloaded when their files change. Sessions with client
//! certificates are not resumed: resumption skips certificate verification.

mod cipher_suites;
mod peer_verifier;
mod provider;
mod reloading;
mod secp521r1;
mod sni;
pub mod unverified;
mod version1;

use crate::reload::Reload;
pub use peer_verifier::Allowed;
use peer_verifier::PeerVerifier;
use provider::{PROVIDER, certified_key};
pub use reloading::ClientVerifier;
use reloading::{AcceptAnyClient, RejectAllServers, ReloadingIdentity, ReloadingVerifier};
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
pub use sni::SniCertificate;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Errors of loading TLS configurations.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file could not be read or is not valid PEM.
    #[error("{path}: not a readable PEM file")]
    Pem {
        /// Path of the file, or a description of PEM text that came from elsewhere.
        path: String,
        source: rustls_pki_types::pem::Error,
    },
    /// The certificate, key or protocol settings are invalid.
    #[error("invalid TLS settings")]
    Tls(#[from] rustls::Error),
    /// Unknown cipher suite.
    #[error("unexpected TLS cipher suite {0:?}")]
    CipherSuite(String),
    /// The client authority holds no valid certificate.
    #[error("invalid client authority")]
    Verifier(#[from] rustls::server::VerifierBuilderError),
}

/// Client certificate policy of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// Not requested.
    #[default]
    None,
    /// Requested, verified if presented. Clients may authenticate by token instead.
    Optional,
    /// Requested but not verified during the handshake: see [`ServerTls::client_verifier`].
    Requested,
    /// Required and verified.
    Required,
}

/// Files and options of a server's TLS configuration.
#[derive(Clone, Debug, Default)]
pub struct ServerTls {
    /// Certificate chain, PEM.
    pub cert: PathBuf,
    /// Private key, PEM.
    pub key: PathBuf,
    /// Authorities of client certificates.
    pub client_ca: Option<PathBuf>,
    /// Client certificate policy.
    pub client_auth: ClientAuth,
    /// ALPN protocols, for example `h2` and `http/1.1`.
    pub alpn: Vec<&'static str>,
}

/// TLS protocol version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    Tls12,
    Tls13,
}

/// Further restrictions on accepted connections.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Certificate revocation list, PEM or DER.
    pub crl: Option<PathBuf>,
    /// Minimum version.
    pub min_version: Version,
    /// Maximum version.
    pub max_version: Version,
    /// Cipher suites by name; all supported ones if empty.
    pub cipher_suites: Vec<String>,
    /// Names accepted in client certificates.
    pub allowed: Allowed,
}

impl Default for Limits {
    fn default() -> Self {
        let (min_version, max_version) = (Version::Tls12, Version::Tls13);
        Self {
            crl: None,
            min_version,
            max_version,
            cipher_suites: Vec::new(),
            allowed: Allowed::default(),
        }
    }
}

/// Files and options of a client's TLS configuration.
#[derive(Clone, Debug, Default)]
pub struct ClientTls {
    /// Authorities of server certificates.
    pub ca: Option<PathBuf>,
    /// Client certificate.
    pub cert: Option<PathBuf>,
    /// Private key of the client certificate.
    pub key: Option<PathBuf>,
    /// ALPN protocols.
    pub alpn: Vec<&'static str>,
    /// Names accepted in server certificates, in addition to verification of the requested host name.
    pub allowed: Allowed,
}

/// Installs the process-wide crypto provider; idempotent.
pub fn install_provider() {
    if CryptoProvider::clone(&PROVIDER).install_default().is_err() {
        tracing::trace!("TLS provider already installed");
    }
}

impl ServerTls {
    /// Loads the configuration.
    pub fn load(&self) -> Result<Arc<ServerConfig>, Error> {
        self.load_limited(&Limits::default())
    }

    /// Loads the configuration with further restrictions.
    pub fn load_limited(&self, limits: &Limits) -> Result<Arc<ServerConfig>, Error> {
        self.load_with_sni(limits, &[])
    }

    /// Loads the configuration with further restrictions, and further certificates for clients that ask for their names.
    pub fn load_with_sni(
        &self,
        limits: &Limits,
        sni: &[SniCertificate],
    ) -> Result<Arc<ServerConfig>, Error> {
        install_provider();
        let provider = limits.provider()?;
        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&limits.versions())?;
        let ca = self.client_ca.as_ref().filter(|_| self.client_auth != ClientAuth::None);
        let builder = match ca {
            None => builder.with_no_client_auth(),
            Some(_) if self.client_auth == ClientAuth::Requested => {
                builder.with_client_cert_verifier(Arc::new(AcceptAnyClient))
            }
            Some(ca) => {
                let verifier = client_verifier(ca, limits, provider.clone())?;
                let is_mandatory = self.client_auth == ClientAuth::Required;
                let authorities: ReloadingVerifier<dyn ClientCertVerifier> =
                    ReloadingVerifier { verifier, is_mandatory };
                builder.with_client_cert_verifier(Arc::new(authorities))
            }
        };
        let named = sni.iter().map(|one| Ok((one.names.clone(), identity(&one.cert, &one.key)?)));
        let named = named.collect::<Result<_, Error>>()?;
        let default = identity(&self.cert, &self.key)?;
        let mut config = builder.with_cert_resolver(Arc::new(sni::Certificates { default, named }));
        if ca.is_some() {
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        config.alpn_protocols = self.alpn.iter().map(|name| name.as_bytes().to_vec()).collect();
        Ok(Arc::new(config))
    }

    /// Verifier for client certificates received with [`ClientAuth::Requested`]; `None` without authorities.
    pub fn client_verifier(&self) -> Result<Option<ClientVerifier>, Error> {
        install_provider();
        let limits = Limits::default();
        let Some(ca) = &self.client_ca else { return Ok(None) };
        Ok(Some(ClientVerifier::new(client_verifier(ca, &limits, limits.provider()?)?)))
    }
}

/// Loads a certificate and its key.
fn identity(cert: &Path, key: &Path) -> Result<ReloadingIdentity, Error> {
    let files = vec![cert.to_owned(), key.to_owned()];
    let (cert, key) = (cert.to_owned(), key.to_owned());
    let load = move || {
        crate::pki::pair::load(&cert, || {
            let (cert, key) = (read(&cert)?, read(&key)?);
            Ok(certified_key(certificates(&cert)?, private_key(&key)?)?)
        })
    };
    Ok(ReloadingIdentity(Reload::new(files, load)?))
}

/// Verifies client certificates against the authorities and the revocation list.
fn client_verifier(
    ca: &Path,
    limits: &Limits,
    provider: Arc<CryptoProvider>,
) -> Result<Reload<Arc<dyn ClientCertVerifier>, Error>, Error> {
    let files = std::iter::once(ca.to_owned()).chain(limits.crl.clone()).collect();
    let (ca, crl, allowed) = (ca.to_owned(), limits.crl.clone(), limits.allowed.clone());
    Reload::new(files, move || {
        let ca = read(&ca)?;
        let roots = Arc::new(roots(&ca)?);
        let mut verifier = WebPkiClientVerifier::builder_with_provider(roots, provider.clone());
        if let Some(crl) = &crl {
            // Authorities without a revocation list in the file revoke nothing.
            verifier = verifier
                .with_crls(revocations(crl)?)
                .only_check_end_entity_revocation()
                .allow_unknown_revocation_status();
        }
        let verifier: Arc<dyn ClientCertVerifier> = verifier.build()?;
        let verifier = PeerVerifier::new(certificates(&ca)?, &allowed, verifier);
        Ok(Arc::new(verifier) as Arc<dyn ClientCertVerifier>)
    })
}

impl Limits {
    fn versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        let all = [(Version::Tls12, &TLS12), (Version::Tls13, &TLS13)];
        let fits = |version: Version| self.min_version <= version && version <= self.max_version;
        all.into_iter().filter(|(version, _)| fits(*version)).map(|(_, version)| version).collect()
    }

    fn provider(&self) -> Result<Arc<CryptoProvider>, Error> {
        let mut provider = CryptoProvider::clone(&PROVIDER);
        cipher_suites::restrict(&mut provider.cipher_suites, &self.cipher_suites)?;
        Ok(Arc::new(provider))
    }
}

/// Loads certificate revocation lists.
fn revocations(path: &Path) -> Result<Vec<CertificateRevocationListDer<'static>>, Error> {
    let bytes = read(path)?;
    if !bytes.starts_with(b"-----") {
        return Ok(vec![CertificateRevocationListDer::from(bytes)]);
    }
    let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(&bytes).collect();
    lists.map_err(|source| Error::Pem { path: path.display().to_string(), source })
}

impl ClientTls {
    /// Loads the configuration.
    pub fn load(&self) -> Result<Arc<ClientConfig>, Error> {
        install_provider();
        let builder = ClientConfig::builder();
        let builder = match &self.ca {
            None => builder.with_root_certificates(RootCertStore::empty()),
            Some(ca) => {
                let (file, allowed) = (ca.clone(), self.allowed.clone());
                let load = move || server_verifier(RootCertStore::empty(), &read(&file)?, &allowed);
                let verifier = Reload::new(vec![ca.clone()], load)?;
                let authorities: ReloadingVerifier<dyn ServerCertVerifier> =
                    ReloadingVerifier { verifier, is_mandatory: true };
                builder.dangerous().with_custom_certificate_verifier(Arc::new(authorities))
            }
        };
        let mut config = match self.cert.as_ref().zip(self.key.as_ref()) {
            None => builder.with_no_client_auth(),
            Some((cert, key)) => builder.with_client_cert_resolver(Arc::new(identity(cert, key)?)),
        };
        config.resumption = Resumption::disabled();
        config.alpn_protocols = self.alpn.iter().map(|name| name.as_bytes().to_vec()).collect();
        Ok(Arc::new(config))
    }

    /// Files that the configuration is loaded from.
    pub fn files(&self) -> Vec<PathBuf> {
        [&self.ca, &self.cert, &self.key].into_iter().flatten().cloned().collect()
    }
}

/// Client configuration from PEM text; `identity` is (certificate, key).
pub fn client_from_pem(
    ca: &[u8],
    identity: Option<(&[u8], &[u8])>,
    alpn: &[&str],
) -> Result<Arc<ClientConfig>, Error> {
    from_pem(RootCertStore::empty(), ca, identity, alpn)
}

/// Client configuration that trusts the system's authorities and those in `ca`.
pub fn client_of_system(
    ca: &[u8],
    identity: Option<(&[u8], &[u8])>,
    alpn: &[&str],
) -> Result<Arc<ClientConfig>, Error> {
    let mut system = RootCertStore::empty();
    // System authorities that rustls can't parse are skipped.
    system.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    from_pem(system, ca, identity, alpn)
}

fn from_pem(
    system: RootCertStore,
    ca: &[u8],
    identity: Option<(&[u8], &[u8])>,
    alpn: &[&str],
) -> Result<Arc<ClientConfig>, Error> {
    install_provider();
    let builder = ClientConfig::builder()
        .dangerous()
        .with_custom_certificate_verifier(server_verifier(system, ca, &Allowed::default())?);
    let mut config = match identity {
        None => builder.with_no_client_auth(),
        Some((cert, key)) => {
            let identity = certified_key(certificates(cert)?, private_key(key)?)?;
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
        }
    };
    config.alpn_protocols = alpn.iter().map(|name| name.as_bytes().to_vec()).collect();
    Ok(Arc::new(config))
}

/// Verifies servers by `roots` and the authorities in `ca`. Without any authority, all servers are rejected.
fn server_verifier(
    mut roots: RootCertStore,
    ca: &[u8],
    allowed: &Allowed,
) -> Result<Arc<dyn ServerCertVerifier>, Error> {
    roots.extend(self::roots(ca)?.roots);
    if roots.is_empty() {
        return Ok(Arc::new(RejectAllServers));
    }
    let verifier: Arc<dyn ServerCertVerifier> =
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), PROVIDER.clone()).build()?;
    Ok(Arc::new(PeerVerifier::new(certificates(ca)?, allowed, verifier)))
}

/// Certificates of a PEM text.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    CertificateDer::pem_slice_iter(pem)
        .collect::<Result<_, _>>()
        .map_err(|source| Error::Pem { path: "certificate".into(), source })
}

/// Private key of a PEM text.
fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, Error> {
    PrivateKeyDer::from_pem_slice(pem)
        .map_err(|source| Error::Pem { path: "private key".into(), source })
}

/// Authorities of a PEM text.
fn roots(pem: &[u8]) -> Result<RootCertStore, Error> {
    let mut store = RootCertStore::empty();
    for certificate in certificates(pem)? {
        store.add(certificate)?;
    }
    Ok(store)
}

/// Reads a file; the error names it.
fn read(path: &Path) -> Result<Vec<u8>, Error> {
    std::fs::read(path).map_err(|error| Error::Pem {
        path: path.display().to_string(),
        source: rustls_pki_types::pem::Error::Io(error),
    })
}

#[cfg(test)]
mod tests;
