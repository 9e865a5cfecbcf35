//! Syntax of the settings that name the API servers.

use anyhow::{Context, Result, ensure};
use std::net::{IpAddr, SocketAddr};

use crate::machine::ports::API_PORT;

/// Annotation of ConfigMap `kube-public/cluster-info` with the URLs of all [`Endpoint`]s, separated by commas.
pub(crate) const ENDPOINTS_ANNOTATION: &str = "trireme.dev/endpoints";
/// Limit of `tls-san`; every handshake carries the names.
const MAX_NAMES: usize = 100;

/// Host and port at which clients reach the API servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    /// DNS name or IP address, without brackets.
    pub host: String,
    pub port: u16,
}

impl Endpoint {
    pub(crate) fn url(&self) -> String {
        match self.host.contains(':') {
            true => format!("https://[{}]:{}", self.host, self.port),
            false => format!("https://{}:{}", self.host, self.port),
        }
    }
}

impl std::str::FromStr for Endpoint {
    type Err = anyhow::Error;

    /// Parses `HOST[:PORT]`, or an HTTPS URL of that.
    fn from_str(text: &str) -> Result<Self> {
        let (rest, default_port) = match text.strip_prefix("https://") {
            Some(rest) => (rest.trim_end_matches('/'), 443),
            None => (text, API_PORT),
        };
        let invalid = || format!("{text:?} is not HOST or HOST:PORT");
        let (host, port) = if let Ok(address) = rest.parse::<SocketAddr>() {
            (address.ip().to_string(), address.port())
        } else if let Ok(ip) = rest.trim_matches(['[', ']']).parse::<IpAddr>() {
            (ip.to_string(), default_port)
        } else {
            let (host, port) = match rest.split_once(':') {
                Some((host, port)) => (host, port.parse().ok().with_context(invalid)?),
                None => (rest, default_port),
            };
            ensure!(is_dns_name(host), invalid());
            (host.to_lowercase(), port)
        };
        ensure!(port != 0, invalid());
        Ok(Self { host, port })
    }
}

/// Parses an address that a machine could have on its network.
pub(crate) fn virtual_address(text: &str) -> Result<IpAddr> {
    let address = text.parse::<IpAddr>().ok().map(|address| address.to_canonical());
    let address = address.with_context(|| {
        format!("{text:?} is not an IP address; for a DNS name or a load balancer, use control-plane-endpoint")
    })?;
    let is_special = match address {
        IpAddr::V4(address) => address.is_broadcast() || address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    ensure!(
        !(is_special
            || address.is_loopback()
            || address.is_unspecified()
            || address.is_multicast()),
        "{address} is reserved: choose an unused address of the masters' network"
    );
    Ok(address)
}

/// Parses DNS names, which may begin with `*.`, and IP addresses, separated by commas.
pub(crate) fn certificate_names(text: &str) -> Result<Vec<String>> {
    let names: Vec<&str> = text.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
    ensure!(names.len() <= MAX_NAMES, "more than {MAX_NAMES} names");
    let parse = |name: &str| {
        if let Ok(address) = name.parse::<IpAddr>() {
            return Ok(address.to_string());
        }
        let is_valid = is_dns_name(name.strip_prefix("*.").unwrap_or(name));
        ensure!(is_valid, "{name:?} is neither a DNS name nor an IP address");
        Ok(name.to_lowercase())
    };
    names.into_iter().map(parse).collect()
}

/// Whether TLS clients accept a name. One that ends in a number is a mistyped address.
fn is_dns_name(name: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.trim_matches('-') == label
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let last = name.rsplit('.').next().unwrap_or(name);
    name.len() <= 253
        && name.split('.').all(is_label)
        && !last.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_host_with_an_optional_port() {
        for (text, url) in [
            ("API.example.test", "https://api.example.test:6443"),
            ("lb:8443", "https://lb:8443"),
            ("https://lb/", "https://lb:443"),
            ("192.0.2.1", "https://192.0.2.1:6443"),
            ("fd00::1", "https://[fd00::1]:6443"),
            ("[fd00::1]:1", "https://[fd00::1]:1"),
        ] {
            assert_eq!(text.parse::<Endpoint>().unwrap().url(), url);
        }
        for text in ["", "a:0", "a:65536", "http://a", "a/b", "*.a", "192.0.2.300", "-a"] {
            assert!(text.parse::<Endpoint>().is_err(), "{text}");
        }
    }

    #[test]
    fn names_are_normalised_and_reserved_addresses_rejected() {
        assert_eq!(certificate_names("*.A.test, fd00:0::1,").unwrap(), ["*.a.test", "fd00::1"]);
        assert!(certificate_names("a b").is_err() && certificate_names(&"a,".repeat(101)).is_err());
        for text in
            ["127.0.0.1", "0.0.0.0", "224.0.0.1", "fe80::1", "::ffff:127.0.0.1", "192.0.2.1/24"]
        {
            assert!(virtual_address(text).is_err(), "{text}");
        }
    }
}
