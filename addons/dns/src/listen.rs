//! Sockets for DNS over UDP and TCP.

use crate::message::{self, InvalidRequest, Request};
use crate::zone::{self, Zone};
use arc_swap::ArcSwap;
use futures::FutureExt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use stdx::Shutdown;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;

/// Maximum size of a query over UDP.
const MAX_UDP_REQUEST_BYTES: usize = 4096;
/// Maximum number of concurrent TCP connections. Further ones wait.
const MAX_CONNECTIONS: usize = 1000;
/// Time after which a TCP connection without a query is closed.
const TCP_IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay after a failed `accept`, which usually means that descriptors are exhausted.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Zones of one port, the most specific ones first. They are replaced when the Corefile changes;
/// the sockets stay open.
pub(crate) type Zones = Arc<ArcSwap<Vec<Zone>>>;

/// Serves zones at a port until the shutdown.
pub(crate) fn serve(udp: UdpSocket, tcp: TcpListener, zones: Zones, shutdown: Shutdown) {
    let udp = Arc::new(udp);
    let readers = std::thread::available_parallelism().map_or(1, usize::from);
    for _ in 0..readers {
        let (socket, zones, stop) = (udp.clone(), zones.clone(), shutdown.clone());
        stdx::task::spawn("dns-udp", async move { stop.guard(serve_udp(socket, zones)).await });
    }
    stdx::task::spawn("dns-tcp", async move { shutdown.guard(serve_tcp(tcp, zones)).await });
}

async fn serve_udp(socket: Arc<UdpSocket>, zones: Zones) {
    let mut buffer = vec![0; MAX_UDP_REQUEST_BYTES];
    loop {
        let (length, client) = match socket.recv_from(&mut buffer).await {
            Ok(received) => received,
            Err(error) => {
                // For example an ICMP error for an earlier response, whose client has closed its
                // socket.
                tracing::debug!(%error, "failed to receive a UDP packet");
                continue;
            }
        };
        let mut response = match message::decode(&buffer[..length], canonical(client), false) {
            Ok(request) => resolve(zones.clone(), request),
            Err(InvalidRequest::Ignored) => continue,
            Err(InvalidRequest::Rejected(response)) => async { Some(response) }.boxed(),
        };
        // Responses from memory are sent immediately. Others are awaited in a separate task, so
        // that they do not block further queries.
        match (&mut response).now_or_never() {
            Some(bytes) => send(&socket, bytes, client).await,
            None => {
                let socket = socket.clone();
                stdx::task::spawn("dns-query", async move {
                    send(&socket, response.await, client).await
                });
            }
        }
    }
}

async fn send(socket: &UdpSocket, bytes: Option<Vec<u8>>, client: SocketAddr) {
    let Some(bytes) = bytes else { return };
    if let Err(error) = socket.send_to(&bytes, client).await {
        tracing::debug!(%client, %error, "failed to send a DNS response");
    }
}

async fn serve_tcp(listener: TcpListener, zones: Zones) {
    let free = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let Ok(permit) = free.clone().acquire_owned().await else { return };
        match listener.accept().await {
            Ok((stream, client)) => {
                let zones = zones.clone();
                stdx::task::spawn("dns-connection", async move {
                    if let Err(error) = serve_connection(stream, canonical(client), zones).await {
                        tracing::debug!(%client, %error, "DNS connection failed");
                    }
                    drop(permit);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a DNS connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

/// Serves the queries of a connection one after the other.
async fn serve_connection(
    mut stream: TcpStream,
    client: SocketAddr,
    zones: Zones,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    loop {
        let next = async {
            let length = stream.read_u16().await?;
            let mut query = vec![0; usize::from(length)];
            stream.read_exact(&mut query).await.map(|_| query)
        };
        let query = match tokio::time::timeout(TCP_IDLE_TIMEOUT, next).await {
            Err(_) => return Ok(()),
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            Ok(query) => query?,
        };
        let bytes = match message::decode(&query, client, true) {
            Ok(request) => resolve(zones.clone(), request).await,
            Err(InvalidRequest::Ignored) => return Ok(()),
            Err(InvalidRequest::Rejected(response)) => Some(response),
        };
        let Some(bytes) = bytes else { continue };
        let length = u16::try_from(bytes.len()).map_err(io::Error::other)?;
        stream.write_all(&[&length.to_be_bytes(), bytes.as_slice()].concat()).await?;
    }
}

/// Resolves a query and encodes the response.
fn resolve(zones: Zones, request: Request) -> futures::future::BoxFuture<'static, Option<Vec<u8>>> {
    async move { zone::serve(&zones.load_full(), request).await }.boxed()
}

/// Converts an IPv4-mapped address, as reported by a socket for IPv4 and IPv6.
fn canonical(client: SocketAddr) -> SocketAddr {
    SocketAddr::new(client.ip().to_canonical(), client.port())
}
