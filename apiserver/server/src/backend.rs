//! Connections from this server to others: admission and conversion webhooks, aggregated API servers, and Pods
//! behind Services.
//!
//! A [`Backend`] names a server by URL or by Service. Masters need no route into the Pod network: a Pod is reached
//! through the agent of its node, which connects to its address ([`pipe`]). Connections are TLS with HTTP/1.1 and are kept
//! for later requests ([`pool`]), because webhooks run at every write.
//!
//! Servers that flags name, for authentication, authorization and audit, have their own clients: [`webhook`], [`https`].

pub(crate) mod agents;
pub(crate) mod front_proxy;
pub(crate) mod http_proxy;
pub(crate) mod https;
pub(crate) mod pipe;
pub(crate) mod pool;
pub(crate) mod service;
pub(crate) mod webhook;

use bytes::Bytes;
use hyper_util::rt::TokioIo;
use rustls_pki_types::ServerName;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;

use self::agents::Agents;
use self::front_proxy::Identity;

pub(crate) use self::pool::Pool;

/// Time to open a TCP connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Bytes in both directions.
pub(crate) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// Place of a server.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Place {
    /// A host, by name or address.
    Host { host: String, port: u16 },
    /// A port of a Service.
    Service { namespace: String, name: String, port: u16 },
}

/// A server that is called over TLS.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Backend {
    pub place: Place,
    /// Authorities of its certificate as PEM; the system's when there are none.
    pub ca: Bytes,
    /// Its certificate is not verified (`insecureSkipTLSVerify`).
    pub insecure: bool,
    /// This server shows the client certificate of the front proxy.
    pub front_proxy: bool,
}

/// Reason why a backend gave no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{0}")]
    Url(String),
    #[error("service {0:?} not found")]
    NoService(String),
    #[error("no endpoints available for service {0:?}")]
    NoEndpoints(String),
    #[error("service {service:?} has no port {port}")]
    NoPort { service: String, port: u16 },
    #[error("dial tcp {address}: {why}")]
    Connect { address: String, why: String },
    #[error("{0}")]
    Tls(String),
    #[error("{0}")]
    Http(#[from] hyper::Error),
    #[error("{0}")]
    Request(String),
    #[error("response body exceeds {0} bytes")]
    TooLarge(usize),
    #[error("address not allowed")]
    NotAllowed,
    #[error("context deadline exceeded")]
    Timeout,
}

impl Backend {
    /// Reads the client configuration of a webhook: `url` or `service`, with `caBundle`. Returns the path too.
    pub(crate) fn from_client_config(config: &serde_json::Value) -> Result<(Self, String), Error> {
        use base64::Engine;
        let bundle = api::fields::text(config, "/caBundle");
        let ca = base64::engine::general_purpose::STANDARD.decode(bundle);
        let ca = ca.map_err(|error| Error::Tls(format!("caBundle: {error}")))?;
        let with = |place, path| {
            (Self { place, ca: ca.into(), insecure: false, front_proxy: false }, path)
        };
        let service = |path: &str| api::fields::text(config, &format!("/service/{path}"));
        if api::fields::has(config, "/service") {
            let port = api::fields::integer(config, "/service/port");
            let port = port.and_then(|port| u16::try_from(port).ok()).unwrap_or(443);
            let (namespace, name) = (service("namespace").to_owned(), service("name").to_owned());
            let path = service("path");
            let path = if path.is_empty() { "/".to_owned() } else { path.to_owned() };
            return Ok(with(Place::Service { namespace, name, port }, path));
        }
        let text = api::fields::text(config, "/url");
        let url =
            url::Url::parse(text).map_err(|error| Error::Url(format!("{text:?}: {error}")))?;
        let host = url.host_str().ok_or_else(|| Error::Url(format!("{text:?} has no host")))?;
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let port = url.port_or_known_default().unwrap_or(443);
        let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(with(Place::Host { host, port }, format!("{}{query}", url.path())))
    }

    /// Name that the backend's certificate must have; also the `Host` header.
    pub(crate) fn server_name(&self) -> String {
        match &self.place {
            Place::Host { host, .. } => host.clone(),
            Place::Service { namespace, name, .. } => format!("{name}.{namespace}.svc"),
        }
    }

    /// Name and port, as in URLs.
    pub(crate) fn authority(&self) -> String {
        let (Place::Host { port, .. } | Place::Service { port, .. }) = &self.place;
        host_and_port(&self.server_name(), *port)
    }

    /// TLS settings, with this client certificate.
    fn tls(&self, identity: Option<&Identity>) -> Result<Arc<ClientConfig>, Error> {
        let failed = |error: stdx::tls::Error| Error::Tls(stdx::chain(&error));
        if self.insecure && !self.front_proxy {
            return Ok(Arc::new(stdx::tls::unverified::config(&["http/1.1"])));
        }
        let identity = identity.map(|(cert, key)| (&cert[..], &key[..]));
        if self.insecure {
            return stdx::tls::unverified::config_with(identity, &["http/1.1"]).map_err(failed);
        }
        if self.ca.is_empty() {
            return stdx::tls::client_of_system(&[], identity, &["http/1.1"]).map_err(failed);
        }
        stdx::tls::client_from_pem(&self.ca, identity, &["http/1.1"]).map_err(failed)
    }

    /// Opens a connection and completes the TLS handshake.
    async fn connect(&self, agents: &Agents, tls: Arc<ClientConfig>) -> Result<Box<dyn Io>, Error> {
        let stream = match &self.place {
            Place::Host { host, port } => tcp_or_tunnel(host, *port).await?,
            Place::Service { namespace, name, port } => {
                service::connect(agents, namespace, name, *port).await?
            }
        };
        let name = self.server_name();
        let name = match name.parse::<IpAddr>() {
            Ok(address) => ServerName::from(address),
            Err(_) => ServerName::try_from(name).map_err(|error| Error::Tls(error.to_string()))?,
        };
        let secured = TlsConnector::from(tls).connect(name, stream).await;
        Ok(Box::new(secured.map_err(|error| Error::Tls(format!("tls: {error}")))?))
    }
}

/// Completes a TLS handshake without verifying the certificate.
pub(crate) async fn unverified(io: Box<dyn Io>) -> Result<Box<dyn Io>, Error> {
    let config = Arc::new(stdx::tls::unverified::config(&["http/1.1"]));
    let name = ServerName::from(IpAddr::from([0, 0, 0, 0]));
    let secured = TlsConnector::from(config).connect(name, io).await;
    Ok(Box::new(secured.map_err(|error| Error::Tls(format!("tls: {error}")))?))
}

/// A name or address as in a URL.
fn url_host(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

pub(crate) fn host_and_port(host: &str, port: u16) -> String {
    format!("{}:{port}", url_host(host))
}

/// Connects to the host of an HTTPS URL, through the environment's proxy if that applies.
async fn tcp_or_tunnel(host: &str, port: u16) -> Result<Box<dyn Io>, Error> {
    let (mut connector, address) = (http_proxy::Connector::from_env(), host_and_port(host, port));
    let uri = format!("https://{address}").parse().ok();
    let Some(uri) = uri.filter(|uri| connector.proxy(uri).is_some()) else {
        return tcp(host, port).await;
    };
    match tokio::time::timeout(CONNECT_TIMEOUT, tower::Service::call(&mut connector, uri)).await {
        Ok(Ok(stream)) => Ok(Box::new(stream.into_inner())),
        Ok(Err(error)) => Err(Error::Connect { address, why: error.to_string() }),
        Err(_) => Err(Error::Connect { address, why: "proxyconnect: i/o timeout".to_owned() }),
    }
}

/// Opens a TCP connection.
pub(crate) async fn tcp(host: &str, port: u16) -> Result<Box<dyn Io>, Error> {
    let address = || host_and_port(host, port);
    let connected = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect((host, port))).await;
    let stream = match connected {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => {
            let why = format!("connect: {}", reason(&error));
            return Err(Error::Connect { address: address(), why });
        }
        Err(_) => return Err(Error::Connect { address: address(), why: "i/o timeout".to_owned() }),
    };
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "TCP_NODELAY not set");
    }
    Ok(Box::new(stream))
}

/// Text of a connection error, as Go has it.
fn reason(error: &std::io::Error) -> String {
    use std::io::ErrorKind::{
        ConnectionRefused, ConnectionReset, HostUnreachable, NetworkUnreachable,
    };
    let text = match error.kind() {
        ConnectionRefused => "connection refused",
        ConnectionReset => "connection reset by peer",
        HostUnreachable => "no route to host",
        NetworkUnreachable => "network is unreachable",
        _ => return error.to_string(),
    };
    text.to_owned()
}

/// Speaks HTTP/1.1 over a connection.
pub(crate) async fn handshake(
    io: Box<dyn Io>,
) -> Result<hyper::client::conn::http1::SendRequest<stdx::serve::Body>, Error> {
    let mut builder = hyper::client::conn::http1::Builder::new();
    builder.max_headers(stdx::serve::MAX_HEADERS);
    let (sender, connection) = builder.handshake(TokioIo::new(io)).await?;
    stdx::task::spawn("backend-connection", async move {
        if let Err(error) = connection.with_upgrades().await {
            tracing::debug!(%error, "connection to a backend ended early");
        }
    });
    Ok(sender)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_webhook_is_named_by_service_or_url() {
        let service = json!({"service": {"namespace": "a", "name": "b", "path": "/c"}});
        let (backend, path) = Backend::from_client_config(&service).expect("a service");
        let place = Place::Service { namespace: "a".into(), name: "b".into(), port: 443 };
        assert_eq!((backend.place.clone(), path.as_str()), (place, "/c"));
        assert_eq!(backend.server_name(), "b.a.svc");
        let url = json!({"url": "https://[::1]:8443/x?y=z"});
        let (backend, path) = Backend::from_client_config(&url).expect("a URL");
        assert_eq!(backend.place, Place::Host { host: "::1".into(), port: 8443 });
        assert_eq!(path, "/x?y=z");
        assert!(Backend::from_client_config(&json!({"url": "nonsense"})).is_err());
    }
}
