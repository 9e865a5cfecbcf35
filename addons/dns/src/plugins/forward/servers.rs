//! The servers of a `forward` directive: addresses, files such as `/etc/resolv.conf`, and TLS.

use super::transport::{Reuse, Transport};
use crate::corefile::{CorefileError, Directive};
use std::net::{IpAddr, SocketAddr, SocketAddrV6};
use std::path::Path;
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};

/// Maximum number of servers of one directive.
const MAX_SERVERS: usize = 15;
const DNS_PORT: u16 = 53;
const TLS_PORT: u16 = 853;

pub(super) fn read(
    directive: &Directive,
    directory: &Path,
    reuse: Reuse,
) -> Result<Vec<Transport>, CorefileError> {
    directive.arg(1, "a server or a file such as /etc/resolv.conf")?;
    let option = |name: &str| directive.body.iter().rfind(|option| option.name == name);
    let common_name = option("tls_servername").map(|option| option.arg(0, "a name")).transpose()?;
    let mut servers = Vec::new();
    for text in &directive.args[1..] {
        match text.split_once("://").unwrap_or(("dns", text)) {
            ("dns", plain) => {
                let all = address(plain, DNS_PORT)
                    .map_or_else(|| listed(directive, plain), |one| Ok(vec![one]))?;
                servers.extend(all.into_iter().map(|address| Transport::new(address, None, reuse)));
            }
            ("tls", server) => {
                let (address, name) = tls_server(server, common_name)
                    .ok_or_else(|| directive.invalid("address or server name in", text))?;
                let connector =
                    connector(option("tls").map_or(&[], |option| &option.args), directory);
                let connector = connector.map_err(|cause| {
                    option("tls").unwrap_or(directive).error(format!("tls: {cause}"))
                })?;
                servers.push(Transport::new(address, Some((connector, name)), reuse));
            }
            _ => {
                return Err(
                    directive.error(format!("forward: {text}: supported are dns:// and tls://"))
                );
            }
        }
    }
    if servers.len() > MAX_SERVERS {
        return Err(directive.error(format!("forward: more than {MAX_SERVERS} servers")));
    }
    Ok(servers)
}

/// Parses an address with or without a port. A link-local one names its interface: `fe80::1%eth0`.
fn address(text: &str, port: u16) -> Option<SocketAddr> {
    if let Ok(address) = text.parse() {
        return Some(address);
    }
    let (host, port) = match text.split_once("]:") {
        Some((host, port)) => (host, port.parse().ok()?),
        None => (text, port),
    };
    let host = host.trim_matches(['[', ']']);
    let Some((ip, interface)) = host.split_once('%') else {
        return Some(SocketAddr::new(host.parse::<IpAddr>().ok()?, port));
    };
    let scope = interface.parse().ok().or_else(|| nix::net::if_::if_nametoindex(interface).ok())?;
    Some(SocketAddrV6::new(ip.parse().ok()?, port, 0, scope).into())
}

/// Parses `ADDRESS[%NAME][:PORT]`.
fn tls_server(text: &str, common_name: Option<&str>) -> Option<(SocketAddr, ServerName<'static>)> {
    let (address, name) = match text.split_once('%') {
        Some((host, rest)) => {
            let (name, port) = rest.split_at(rest.find([']', ':']).unwrap_or(rest.len()));
            (address(&[host, port].concat(), TLS_PORT)?, Some(name))
        }
        None => (address(text, TLS_PORT)?, common_name),
    };
    let name = name.map_or_else(|| address.ip().to_string(), str::to_owned);
    Some((address, name.try_into().ok()?))
}

/// Loads the files of `tls [CERT KEY] [CA]`. Without a CA, those of the system are trusted.
fn connector(paths: &[String], directory: &Path) -> Result<TlsConnector, String> {
    let read = |path: &String| {
        std::fs::read(directory.join(path)).map_err(|error| format!("{path}: {error}"))
    };
    let files: Vec<Vec<u8>> = paths.iter().map(read).collect::<Result<_, _>>()?;
    let config = match files.as_slice() {
        [] => stdx::tls::client_of_system(&[], None, &[]),
        [ca] => stdx::tls::client_from_pem(ca, None, &[]),
        [cert, key] => stdx::tls::client_of_system(&[], Some((cert, key)), &[]),
        [cert, key, ca] => stdx::tls::client_from_pem(ca, Some((cert, key)), &[]),
        _ => return Err("expected [CERT KEY] [CA]".into()),
    };
    config.map(TlsConnector::from).map_err(|error| stdx::chain(&error))
}

/// Reads the servers of a file in the format of `/etc/resolv.conf`.
fn listed(directive: &Directive, path: &str) -> Result<Vec<SocketAddr>, CorefileError> {
    let file = std::fs::read_to_string(path).map_err(|error| {
        directive
            .error(format!("forward: {path:?} is neither an address nor a readable file: {error}"))
    })?;
    let listed = file.lines().filter_map(|line| line.trim().strip_prefix("nameserver"));
    let listed = listed.filter_map(|rest| address(rest.split_whitespace().next()?, DNS_PORT));
    // The node's loopback and link are not those of a pod.
    let (local, found): (Vec<SocketAddr>, Vec<SocketAddr>) = listed.partition(|server| {
        server.ip().is_loopback()
            || matches!(server.ip(), IpAddr::V6(ip) if ip.is_unicast_link_local())
    });
    if found.is_empty() {
        tracing::warn!(
            file = path,
            ?local,
            "no usable upstream resolver; only local names can be resolved"
        );
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_both_families_are_parsed() {
        for (text, expected) in [
            ("fd00::1", "[fd00::1]:53"),
            ("[fd00::1]", "[fd00::1]:53"),
            ("[fe80::1%lo]:54", "[fe80::1%1]:54"),
        ] {
            assert_eq!(address(text, DNS_PORT).unwrap().to_string(), expected);
        }
        for (text, expected) in [
            ("192.0.2.1%a.test:54", "192.0.2.1:54 a.test"),
            ("[fd00::1%a.test]:54", "[fd00::1]:54 a.test"),
            ("fd00::1", "[fd00::1]:853 fd00::1"),
        ] {
            let (address, name) = tls_server(text, None).unwrap();
            assert_eq!(format!("{address} {}", name.to_str()), expected);
        }
    }
}
