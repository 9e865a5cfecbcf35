//! Check that a peer's certificate names the address from which it connects, by the rules of etcd's `checkCertSAN`
//! (`client/pkg/transport/listener_tls.go`).

use std::{collections::HashSet, net::IpAddr};

use parking_lot::Mutex;
use stdx::{FailureLog, serve::PeerInfo};
use tokio::net::lookup_host;
use tonic::Status;
use x509_parser::extensions::GeneralName;

/// Accepted pairs of address and certificate that are kept.
const MAX_ACCEPTED: usize = 256;

pub(super) struct SourceAddressCheck {
    /// Kept so that an election does not wait for DNS.
    accepted: Mutex<HashSet<(IpAddr, Vec<u8>)>>,
    failures: Mutex<FailureLog>,
}

impl SourceAddressCheck {
    pub(super) fn new() -> Self {
        let failures = Mutex::new(FailureLog::new("verification of a peer's address"));
        Self { accepted: Mutex::default(), failures }
    }

    pub(super) async fn check(&self, peer: &PeerInfo) -> Result<(), Status> {
        let (Some(address), Some(leaf)) = (peer.addr, peer.certs.first()) else { return Ok(()) };
        let source = address.ip().to_canonical();
        let pair = (source, leaf.to_vec());
        if self.accepted.lock().contains(&pair) {
            return Ok(());
        }
        let names = names(leaf).ok_or_else(|| Status::unauthenticated("unreadable certificate"))?;
        if !names.is_empty() && !is_named(source, &names).await {
            let message = format!(
                "the peer certificate is valid for {}, not {source}: add the address to it, or set \
                 --peer-skip-client-san-verification",
                names.join(", ")
            );
            self.failures.lock().failed(&message);
            return Err(Status::unauthenticated(message));
        }
        let mut accepted = self.accepted.lock();
        if accepted.len() >= MAX_ACCEPTED {
            accepted.clear();
        }
        accepted.insert(pair);
        Ok(())
    }
}

/// DNS names and IP addresses of a certificate; `None` if it is malformed.
fn names(leaf: &[u8]) -> Option<Vec<String>> {
    let (_, certificate) = x509_parser::parse_x509_certificate(leaf).ok()?;
    let extension = certificate.subject_alternative_name().ok()?;
    let names = extension.iter().flat_map(|extension| &extension.value.general_names);
    let texts = names.filter_map(|name| match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            Some(address.ok()?.to_canonical().to_string())
        }
        _ => None,
    });
    Some(texts.collect())
}

async fn is_named(source: IpAddr, names: &[String]) -> bool {
    if names.contains(&source.to_string()) {
        return true;
    }
    if names.iter().all(|name| name.parse::<IpAddr>().is_ok()) {
        return false;
    }
    for name in names {
        if !name.starts_with('*')
            && let Ok(mut addresses) = lookup_host((name.as_str(), 0)).await
            && addresses.any(|address| address.ip() == source)
        {
            return true;
        }
    }
    let host = stdx::simulated::blocking(move || dns_lookup::lookup_addr(&source).ok()).await;
    host.ok().flatten().is_some_and(|host| names.iter().any(|name| covers(name, &host)))
}

/// Whether a name in a certificate, which may be a wildcard, covers the result of a reverse lookup.
fn covers(name: &str, host: &str) -> bool {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    host == name || (name.starts_with("*.") && host.ends_with(&name[1..]))
}

#[cfg(test)]
mod tests {
    use stdx::pki::{Authority, CertSpec};

    use super::*;

    async fn check(source: &str, ips: &[&str], dns_names: &[&str]) -> Result<(), Status> {
        let issued = Authority::create("peers").unwrap().issue(&CertSpec {
            cn: "peer".to_owned(),
            organizations: Vec::new(),
            dns_names: dns_names.iter().map(ToString::to_string).collect(),
            ips: ips.iter().map(|ip| ip.parse().unwrap()).collect(),
            server: false,
            client: true,
        });
        let certs = stdx::tls::certificates(issued.unwrap().cert_pem.as_bytes()).unwrap().into();
        let peer = PeerInfo { addr: Some(source.parse().unwrap()), is_secure: true, certs };
        SourceAddressCheck::new().check(&peer).await
    }

    #[tokio::test]
    async fn a_certificate_with_names_must_name_the_source() {
        check("127.0.0.1:1", &[], &[]).await.unwrap();
        check("[::ffff:127.0.0.1]:1", &["127.0.0.1"], &[]).await.unwrap();
        check("127.0.0.1:1", &["127.0.0.2"], &["localhost"]).await.unwrap();
        let rejected = check("127.0.0.1:1", &["127.0.0.2"], &[]).await.unwrap_err();
        assert!(rejected.message().contains("valid for 127.0.0.2, not 127.0.0.1"), "{rejected}");
    }

    #[test]
    fn a_wildcard_covers_the_hosts_below_its_domain() {
        assert!(covers("*.store.test", "M1.store.test."));
        assert!(!covers("*.store.test", "m1.otherstore.test"));
        assert!(!covers("store.test", "m1.store.test"));
    }
}
