//! Serving certificates chosen by the name that the client asks for. Upstream: `dynamiccertificates/named_certificates.go`.

use super::reloading::ReloadingIdentity;
use crate::pki::Certificate;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::{net::IpAddr, path::PathBuf, str::FromStr, sync::Arc};

/// A further serving certificate, written `CERT,KEY` or `CERT,KEY:NAME,NAME`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SniCertificate {
    /// Certificate chain, PEM.
    pub cert: PathBuf,
    /// Private key, PEM.
    pub key: PathBuf,
    /// Server names, which may start with `*.`; the certificate's own if empty.
    pub names: Vec<String>,
}

impl FromStr for SniCertificate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let list = |text: &str| -> Vec<String> {
            text.split(',').map(|one| one.trim().to_owned()).collect()
        };
        let (files, names) =
            text.split_once(':').map_or((text, Vec::new()), |(files, names)| (files, list(names)));
        if names.iter().any(String::is_empty) {
            return Err("empty names list is not allowed".to_owned());
        }
        if let Some(address) = names.iter().find(|name| name.parse::<IpAddr>().is_ok()) {
            return Err(format!(
                "{address} is no DNS name: clients that connect to an address get the default certificate"
            ));
        }
        match &list(files)[..] {
            [cert, key] => Ok(Self { cert: cert.into(), key: key.into(), names }),
            _ => Err("expected comma separated certificate and key file paths".to_owned()),
        }
    }
}

/// The certificates of a server. An exact name precedes a wildcard, a configured name precedes a certificate's own, and
/// then the first certificate wins.
#[derive(Debug)]
pub(super) struct Certificates {
    pub(super) default: ReloadingIdentity,
    pub(super) named: Vec<(Vec<String>, ReloadingIdentity)>,
}

impl Certificates {
    fn find(&self, name: &str) -> Option<Arc<CertifiedKey>> {
        let is_in = |names: &[String]| names.iter().any(|one| one.eq_ignore_ascii_case(name));
        if let Some((_, identity)) = self.named.iter().find(|(names, _)| is_in(names)) {
            return Some(identity.0.get());
        }
        let unnamed = self.named.iter().filter(|(names, _)| names.is_empty());
        unnamed
            .map(|(_, identity)| identity.0.get())
            .find(|key| own_names(key).is_some_and(|names| is_in(&names)))
    }
}

fn own_names(key: &CertifiedKey) -> Option<Vec<String>> {
    let (_, leaf) = x509_parser::parse_x509_certificate(key.cert.first()?).ok()?;
    let Certificate { mut dns_names, common_name, .. } = Certificate::of(&leaf);
    dns_names.push(common_name);
    Some(dns_names)
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let named = hello.server_name().and_then(|name| {
            let domain = name.trim_start_matches(|letter| letter != '.');
            self.find(name).or_else(|| self.find(&format!("*{domain}")))
        });
        Some(named.unwrap_or_else(|| self.default.0.get()))
    }
}
