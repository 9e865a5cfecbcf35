//! Connections to members' peer addresses, and probes of those addresses.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use rustls::pki_types::ServerName;
use tokio::{
    net::{TcpStream, UnixStream, lookup_host},
    time::timeout,
};
use tokio_rustls::TlsConnector;

use crate::{Io, Network, wire::invalid};

/// Time for name resolution, the connection and the TLS handshake, each.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Connects to one member.
#[derive(Clone)]
pub(crate) struct Connector {
    pub(crate) urls: Vec<String>,
    pub(crate) tls: Option<Arc<rustls::ClientConfig>>,
    /// Replaces the operating system's network.
    pub(crate) network: Option<Arc<dyn Network>>,
}

/// Result of a connection attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Probe {
    /// A process accepts connections.
    Listening,
    /// The host answers, and refuses connections at all addresses.
    Refused,
    /// The host does not answer, or its address is not known.
    NoAnswer,
}

impl Connector {
    /// Connects to the first address that accepts.
    pub(crate) async fn connect(&self) -> io::Result<Box<dyn Io>> {
        let mut failure = invalid("a member without addresses");
        for url in &self.urls {
            match self.connect_to(url).await {
                Ok(stream) => return Ok(stream),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    async fn connect_to(&self, url: &str) -> io::Result<Box<dyn Io>> {
        if let Some(path) = path(url) {
            let stream = with_timeout(UnixStream::connect(path)).await?;
            return self.secure(stream, "localhost".to_owned()).await;
        }
        let (host, port) = host_port(url)?;
        if let Some(network) = &self.network {
            return with_timeout(network.connect(&host, port)).await;
        }
        let stream = with_timeout(TcpStream::connect((host.as_str(), port))).await?;
        stream.set_nodelay(true)?;
        self.secure(stream, host).await
    }

    /// Adds TLS, if members use it.
    async fn secure<S: Io + 'static>(&self, stream: S, host: String) -> io::Result<Box<dyn Io>> {
        let Some(tls) = &self.tls else { return Ok(Box::new(stream)) };
        let name = ServerName::try_from(host).map_err(io::Error::other)?;
        let stream = with_timeout(TlsConnector::from(tls.clone()).connect(name, stream)).await?;
        Ok(Box::new(stream))
    }

    /// Tries all addresses without sending anything.
    pub(crate) async fn probe(&self) -> Probe {
        let mut found = Probe::NoAnswer;
        for url in &self.urls {
            if let Some(network) = &self.network {
                return probe_on(network.as_ref(), url).await;
            }
            if let Some(path) = path(url) {
                return probe_by(UnixStream::connect(path)).await;
            }
            let Ok(addresses) = resolve(url).await else { return Probe::NoAnswer };
            for address in addresses {
                found = probe_by(TcpStream::connect(address)).await;
                if found != Probe::Refused {
                    return found;
                }
            }
        }
        found
    }
}

async fn probe_by<T>(connecting: impl Future<Output = io::Result<T>>) -> Probe {
    match with_timeout(connecting).await {
        Ok(_) => Probe::Listening,
        Err(error) => match error.kind() {
            // The handshake was complete when a dying process closed the port; the next probe is refused.
            io::ErrorKind::ConnectionReset => Probe::Listening,
            // The Unix socket of a process that is gone may have been deleted.
            io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound => Probe::Refused,
            _ => Probe::NoAnswer,
        },
    }
}

/// Path of the Unix socket in a peer URL.
fn path(url: &str) -> Option<&str> {
    url.strip_prefix("unix://").or_else(|| url.strip_prefix("unixs://"))
}

async fn probe_on(network: &dyn Network, url: &str) -> Probe {
    let Ok((host, port)) = host_port(url) else { return Probe::NoAnswer };
    probe_by(network.connect(&host, port)).await
}

async fn resolve(url: &str) -> io::Result<Vec<SocketAddr>> {
    let (host, port) = host_port(url)?;
    Ok(with_timeout(lookup_host((host.as_str(), port))).await?.collect())
}

async fn with_timeout<T>(step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    match timeout(CONNECT_TIMEOUT, step).await {
        Ok(result) => result,
        Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "timeout")),
    }
}

/// Returns the host and port of a peer URL.
pub(crate) fn host_port(url: &str) -> io::Result<(String, u16)> {
    let uri: http::Uri =
        url.parse().map_err(|error| invalid(&format!("peer URL {url}: {error}")))?;
    let host = uri.host().ok_or_else(|| invalid(&format!("peer URL {url} has no host")))?;
    let port = uri.port_u16().ok_or_else(|| invalid(&format!("peer URL {url} has no port")))?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    Ok((host.to_owned(), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_port_that_closes_during_a_probe_has_answered() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let probe = probe_by(TcpStream::connect(listener.local_addr().unwrap()));
        let (probe, ()) = futures::future::join(probe, async { drop(listener) }).await;
        assert_ne!(probe, Probe::NoAnswer);
    }
}
