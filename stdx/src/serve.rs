//! The accept loop of every HTTPS server: TLS, HTTP/1.1 with upgrades and HTTP/2 on one port, graceful shutdown.
//!
//! A connection is closed if its TLS handshake takes longer than [`HANDSHAKE_TIMEOUT`] or no complete HTTP/1 request head
//! arrives within [`REQUEST_HEAD_TIMEOUT`]. The number of open connections per endpoint is limited; further ones wait. At shutdown
//! the listener closes first, then open requests may finish within [`DRAIN_TIMEOUT`]. New connections finish their
//! handshake and get [`FIRST_REQUEST_TIMEOUT`] for a request.

mod address;
mod connection_limit;
mod date;
mod protocol_timeout;
mod write_coalescing;

pub use address::{Address, Listener};

use crate::Shutdown;
use bytes::Bytes;
use connection_limit::ConnectionLimit;
use http::{Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use protocol_timeout::ProtocolTimeout;
use rustls_pki_types::CertificateDer;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::task::TaskTracker;
use write_coalescing::{CoalescedWrites, PendingRequests};

/// Timeout of a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of an HTTP/1 request head, from the start of the connection or the last response on. It is the keep-alive
/// timeout too, as in Go's `net/http`.
const REQUEST_HEAD_TIMEOUT: Duration = Duration::from_secs(90);
/// Time for open requests to finish at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for a new connection to deliver its first request at shutdown. The client may have sent it already, and
/// couldn't tell whether it was executed.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// HTTP/2 streams per connection: each watch is a stream, and nodes hold many.
const MAX_STREAMS: u32 = 4096;
/// HTTP/2 flow-control window of a stream and of a connection, in bytes.
const WINDOW_SIZE: u32 = 1 << 20;
/// Size limit of a message's headers in bytes, as in Go's `net/http`.
pub const MAX_HEADER_BYTES: u32 = 1 << 20;
/// Limit on the header lines of an HTTP/1 message; each group of an impersonated user is one. hyper allocates room for
/// all of them for every message.
pub const MAX_HEADERS: usize = 4096;

/// Error of a request or response body.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;
/// Body of a response.
pub type Body = UnsyncBoxBody<Bytes, BoxError>;

/// Remote end of a connection.
#[derive(Clone, Debug, Default)]
pub struct PeerInfo {
    /// Remote address; `None` for Unix sockets and connections within the process.
    pub addr: Option<SocketAddr>,
    /// Whether the connection uses TLS.
    pub is_secure: bool,
    /// Client certificate chain, leaf first; empty without one. Verified unless the server only
    /// [requests](crate::tls::ClientAuth::Requested) certificates.
    pub certs: Arc<Vec<CertificateDer<'static>>>,
}

/// A body with this content.
pub fn full(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into()).map_err(|never: Infallible| match never {}).boxed_unsync()
}

/// An empty body.
pub fn empty() -> Body {
    Empty::new().map_err(|never: Infallible| match never {}).boxed_unsync()
}

/// Has no effect; for callers written against 0.1.0.
#[derive(Debug)]
pub struct DeferredPing;

impl DeferredPing {
    /// Returns the connection as it is.
    #[deprecated(note = "pings are acknowledged at once")]
    #[allow(clippy::new_ret_no_self, reason = "a released name")]
    pub fn new<I>(inner: I, _is_http2: Arc<AtomicBool>) -> I {
        inner
    }
}

/// A listener.
pub trait Accept: Send + 'static {
    /// A connection.
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static;

    /// Accepts a connection; returns it with its remote address.
    fn next(&self) -> impl Future<Output = io::Result<(Self::Stream, Option<SocketAddr>)>> + Send;

    /// Peeks at the first byte that the client sends; `None` if the listener can't peek.
    fn first_byte(stream: &Self::Stream) -> impl Future<Output = io::Result<Option<u8>>> + Send {
        _ = stream;
        async { Ok(None) }
    }
}

/// Transport security of a port.
#[derive(Clone)]
pub enum Security {
    /// Plain text only.
    Plain,
    /// TLS only.
    Tls(Arc<rustls::ServerConfig>),
    /// TLS or plain text, detected by the first byte of each connection; TLS if it [can't be
    /// peeked](Accept::first_byte).
    Either(Arc<rustls::ServerConfig>),
}

impl From<Option<Arc<rustls::ServerConfig>>> for Security {
    fn from(tls: Option<Arc<rustls::ServerConfig>>) -> Self {
        tls.map_or(Self::Plain, Self::Tls)
    }
}

/// First byte of a TLS connection: content type `handshake` (RFC 8446, 5.1).
const HANDSHAKE_RECORD: u8 = 22;

impl Accept for TcpListener {
    type Stream = TcpStream;

    async fn next(&self) -> io::Result<(TcpStream, Option<SocketAddr>)> {
        let (stream, addr) = self.accept().await?;
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "TCP_NODELAY not set");
        }
        Ok((stream, Some(addr)))
    }

    async fn first_byte(stream: &TcpStream) -> io::Result<Option<u8>> {
        let mut first = [0];
        let read = stream.peek(&mut first).await?;
        Ok((read > 0).then_some(first[0]))
    }
}

impl Accept for UnixListener {
    type Stream = UnixStream;

    async fn next(&self) -> io::Result<(UnixStream, Option<SocketAddr>)> {
        Ok((self.accept().await?.0, None))
    }
}

/// Serves connections until shutdown, then drains. `name` identifies the endpoint in the log.
pub async fn listen<L, S, F>(
    name: &'static str,
    listener: L,
    security: impl Into<Security>,
    shutdown: Shutdown,
    service: S,
) where
    L: Accept,
    S: Fn(PeerInfo, Request<Incoming>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    let limit = ConnectionLimit::from_open_files();
    accept(name, listener, limit, security.into(), shutdown, service).await;
}

async fn accept<L, S, F>(
    name: &'static str,
    listener: L,
    mut limit: ConnectionLimit,
    security: Security,
    shutdown: Shutdown,
    service: S,
) where
    L: Accept,
    S: Fn(PeerInfo, Request<Incoming>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    // Triggered after the listener is closed, so that a client that is sent away can't come back.
    let (draining, open_connections) = (Shutdown::new(), TaskTracker::new());
    loop {
        let Some(slot) = shutdown.guard(limit.acquire(name)).await else { break };
        let Some(accepted) = shutdown.guard(listener.next()).await else { break };
        let (stream, addr) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // Out of file descriptors or memory: retry after a delay.
                tracing::warn!(%error, "accept failed");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        let (security, service) = (security.clone(), service.clone());
        let (draining, tracked) = (draining.child(), open_connections.token());
        crate::task::spawn("connection", async move {
            // In a box: the state of TLS is large, and would be part of this task for as long as it runs.
            let handshake = Box::pin(open::<L>(stream, security));
            match tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await {
                Ok(Ok(Accepted::Plain(stream))) => {
                    let peer = PeerInfo { addr, is_secure: false, certs: Arc::default() };
                    connection(stream, peer, draining, service).await;
                }
                Ok(Ok(Accepted::Tls(stream))) => {
                    let certs = stream.get_ref().1.peer_certificates().unwrap_or_default();
                    let certs = certs.iter().map(|cert| cert.clone().into_owned()).collect();
                    let peer = PeerInfo { addr, is_secure: true, certs: Arc::new(certs) };
                    connection(stream, peer, draining, service).await;
                }
                Ok(Err(error)) => rejected(name, addr, &error),
                Err(_) => tracing::debug!(name, ?addr, "TLS handshake timed out"),
            }
            drop((slot, tracked));
        });
    }
    drop(listener);
    draining.trigger();
    open_connections.close();
    if tokio::time::timeout(DRAIN_TIMEOUT, open_connections.wait()).await.is_err() {
        tracing::debug!("open requests aborted at shutdown");
    }
}

/// Logs a rejected connection with etcd's message. A connection closed before the handshake, such as a TCP health
/// check, is logged at debug level.
fn rejected(name: &str, addr: Option<SocketAddr>, error: &io::Error) {
    let addr = addr.map(|addr| addr.to_string());
    match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
            tracing::debug!(addr, %error, "rejected connection on {name} endpoint");
        }
        _ => tracing::warn!(addr, %error, "rejected connection on {name} endpoint"),
    }
}

/// A connection after the TLS handshake, if any.
enum Accepted<S> {
    Plain(S),
    Tls(Box<TlsStream<S>>),
}

/// Performs the TLS handshake if the connection uses TLS.
async fn open<L: Accept>(stream: L::Stream, security: Security) -> io::Result<Accepted<L::Stream>> {
    let tls = match security {
        Security::Plain => None,
        Security::Tls(tls) => Some(tls),
        Security::Either(tls) => {
            let first = L::first_byte(&stream).await?;
            first.is_none_or(|first| first == HANDSHAKE_RECORD).then_some(tls)
        }
    };
    match tls {
        None => Ok(Accepted::Plain(stream)),
        Some(tls) => Ok(Accepted::Tls(Box::new(TlsAcceptor::from(tls).accept(stream).await?))),
    }
}

/// Serves HTTP on a connection until it closes. It stops taking requests when `draining` is triggered.
async fn connection<I, S, F>(stream: I, peer: PeerInfo, draining: Shutdown, service: S)
where
    I: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    S: Fn(PeerInfo, Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(REQUEST_HEAD_TIMEOUT)
        .max_headers(MAX_HEADERS)
        .max_buf_size(MAX_HEADER_BYTES as usize);
    builder
        .http2()
        .auto_date_header(false)
        .max_header_list_size(MAX_HEADER_BYTES)
        .max_concurrent_streams(MAX_STREAMS)
        .initial_stream_window_size(WINDOW_SIZE)
        .initial_connection_window_size(WINDOW_SIZE)
        .keep_alive_interval(Some(Duration::from_secs(20)))
        .timer(TokioTimer::new());
    let pending = PendingRequests::default();
    let stream =
        CoalescedWrites::new(ProtocolTimeout::new(stream, REQUEST_HEAD_TIMEOUT), pending.clone());
    let first_request_due = Instant::now() + FIRST_REQUEST_TIMEOUT;
    let has_request = Arc::new(Notify::new());
    let arrived = has_request.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        arrived.notify_one();
        // In a box: hyper and Tokio would move all its bytes several times, and keep them for a streamed body.
        let response = Box::pin(service(peer.clone(), request));
        let one = pending.add();
        async move {
            let mut response = response.await;
            drop(one);
            date::add(response.headers_mut());
            Ok::<_, Infallible>(response)
        }
    });
    let mut serving = pin!(builder.serve_connection_with_upgrades(TokioIo::new(stream), service));
    let stopping = async {
        draining.triggered().await;
        _ = tokio::time::timeout_at(first_request_due, has_request.notified()).await;
    };
    let result = tokio::select! {
        biased;
        // The closure hides the connection's type, with which the compiler can't prove that this future is `Send`.
        result = poll_fn(|cx| serving.as_mut().poll(cx)) => result,
        () = stopping => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = result {
        tracing::debug!(error = %error, "connection failed");
    }
}

#[cfg(test)]
mod tests;
