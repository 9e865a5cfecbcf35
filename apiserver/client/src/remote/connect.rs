//! Connections: TCP, TLS and HTTP/2.

use super::{Tls, read_to_end::ReadToEnd};
use crate::{Error, error::Cause, kubeconfig};
use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use rustls_pki_types::ServerName;
use std::{path::PathBuf, sync::Arc, time::Duration};
use stdx::reload::Reload;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::{Instant, timeout},
};
use tokio_rustls::TlsConnector;
use tokio_util::sync::CancellationToken;
use url::{Host, Url};

/// Timeout of a TCP connection: a host without power doesn't refuse it.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of the TLS and HTTP/2 handshakes.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time without a frame after which a connection is pinged.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// Time after which an unanswered ping closes the connection.
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// HTTP/2 flow-control window per stream.
const STREAM_WINDOW: u32 = 1 << 20;
/// HTTP/2 flow-control window per connection: larger, so that one slow reader doesn't block others.
const CONNECTION_WINDOW: u32 = 8 << 20;

pub(super) type Sender = SendRequest<Full<Bytes>>;

/// Interval between checks of the credential files.
const CREDENTIALS_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Opens connections.
pub(super) struct Connector {
    settings: Reload<Arc<rustls::ClientConfig>, Error>,
    /// Generation of the settings, and the time of the last check.
    generation: Mutex<(u64, Option<Instant>)>,
    server_name: Option<String>,
}

impl Connector {
    /// Fails if the settings can't be loaded.
    pub(super) fn new(tls: Tls) -> Result<Self, Error> {
        let settings = Reload::new(files(&tls)?, move || load(&tls))?;
        Ok(Self { settings, generation: Mutex::default(), server_name: None })
    }

    /// With settings that never change.
    pub(super) fn fixed(settings: Arc<rustls::ClientConfig>) -> Result<Self, Error> {
        let settings = Reload::new(Vec::new(), move || Ok(settings.clone()))?;
        Ok(Self { settings, generation: Mutex::default(), server_name: None })
    }

    /// Sets the name in the masters' certificates; without one it is the host of each URL.
    pub(super) fn expecting(self, server_name: Option<String>) -> Self {
        Self { server_name, ..self }
    }

    /// Number of changes of the credential files. A connection of an older generation uses outdated
    /// credentials.
    pub(super) fn generation(&self) -> u64 {
        let mut known = self.generation.lock();
        if known.1.is_none_or(|at| at.elapsed() >= CREDENTIALS_CHECK_INTERVAL) {
            *known = (self.settings.get_with_generation().1, Some(Instant::now()));
        }
        known.0
    }

    /// Connects to a master. The connection ends when `cut` is cancelled.
    pub(super) async fn connect(&self, url: &Url, cut: CancellationToken) -> Result<Sender, Cause> {
        let stream = ReadToEnd(tcp(url).await?);
        timeout(HANDSHAKE_TIMEOUT, async {
            if url.scheme() == "http" {
                return http2(stream, cut).await;
            }
            let connector = TlsConnector::from(Arc::clone(&*self.settings.get()));
            let name = self.name_of(url)?;
            http2(connector.connect(name, stream).await?, cut).await
        })
        .await
        .map_err(|_| "handshake timed out")?
    }

    pub(super) async fn connect_http1(&self, url: &Url) -> Result<Box<dyn Connection>, Cause> {
        let stream = ReadToEnd(tcp(url).await?);
        if url.scheme() == "http" {
            return Ok(Box::new(stream));
        }
        let mut settings = rustls::ClientConfig::clone(&self.settings.get());
        settings.alpn_protocols = vec![b"http/1.1".to_vec()];
        let handshake = TlsConnector::from(Arc::new(settings)).connect(self.name_of(url)?, stream);
        let stream = timeout(HANDSHAKE_TIMEOUT, handshake).await;
        Ok(Box::new(stream.map_err(|_| "handshake timed out")??))
    }

    /// Name that the master's certificate must have.
    fn name_of(&self, url: &Url) -> Result<ServerName<'static>, Cause> {
        let host = self.server_name.as_deref().map(Host::Domain).or(url.host());
        Ok(match host.ok_or("the URL names no host")? {
            Host::Domain(name) => ServerName::try_from(name.to_owned())?,
            Host::Ipv4(ip) => ServerName::IpAddress(std::net::IpAddr::V4(ip).into()),
            Host::Ipv6(ip) => ServerName::IpAddress(std::net::IpAddr::V6(ip).into()),
        })
    }
}

/// A connection to a master, with or without TLS.
pub trait Connection: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Connection for T {}

async fn tcp(url: &Url) -> Result<TcpStream, Cause> {
    let host = url.host().ok_or("the URL names no host")?;
    let port = url.port_or_known_default().ok_or("the URL names no port")?;
    let stream = timeout(CONNECT_TIMEOUT, async {
        match &host {
            Host::Domain(name) => TcpStream::connect((*name, port)).await,
            Host::Ipv4(ip) => TcpStream::connect((*ip, port)).await,
            Host::Ipv6(ip) => TcpStream::connect((*ip, port)).await,
        }
    })
    .await
    .map_err(|_| "connection timed out")??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Files that the settings are loaded from.
fn files(tls: &Tls) -> Result<Vec<PathBuf>, Error> {
    Ok(match tls {
        Tls::Pem { .. } | Tls::Unverified => Vec::new(),
        Tls::Files(files) => files.files(),
        Tls::Kubeconfig(path) => kubeconfig::files(path)?,
    })
}

fn load(tls: &Tls) -> Result<Arc<rustls::ClientConfig>, Error> {
    match tls {
        Tls::Files(files) => {
            let files = stdx::tls::ClientTls { alpn: vec!["h2"], ..files.clone() };
            Ok(files.load()?)
        }
        Tls::Kubeconfig(path) => load(&kubeconfig::load(path)?.tls),
        Tls::Pem { ca, identity } => {
            let identity = identity.as_ref().map(|(cert, key)| (cert.as_slice(), key.as_slice()));
            Ok(stdx::tls::client_from_pem(ca, identity, &["h2"])?)
        }
        Tls::Unverified => Ok(Arc::new(stdx::tls::unverified::config(&["h2"]))),
    }
}

/// Runs HTTP/2 over a stream until it ends or is cancelled.
async fn http2<I>(stream: I, cut: CancellationToken) -> Result<Sender, Cause>
where
    I: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (sender, connection) = Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        // hyper takes a connection for idle if it accepts no more requests and has one stream left.
        .keep_alive_while_idle(true)
        .handshake(TokioIo::new(stream))
        .await?;
    stdx::task::spawn("client-connection", async move {
        // A graceful stop of the master ends the connection too, after all pending responses.
        if let Some(Err(error)) = cut.run_until_cancelled(connection).await {
            tracing::debug!(error = stdx::chain(&error), "connection to a master ended");
        }
    });
    Ok(sender)
}
