//! Exchanges with an upstream resolver over UDP, TCP or TLS. Connections are reused.

use hickory_proto::op::{Message, ResponseCode};
use parking_lot::Mutex;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::Instant;
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};

/// Maximum size of a response over UDP.
const MAX_UDP_BYTES: usize = 4096;
pub(super) const MAX_IDLE_CONNECTIONS: usize = 64;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Limits for the reuse of connections.
#[derive(Clone, Copy)]
pub(super) struct Reuse {
    pub(super) idle_timeout: Duration,
    pub(super) max_idle: usize,
}

pub(super) struct Transport {
    pub(super) address: SocketAddr,
    tls: Option<(TlsConnector, ServerName<'static>)>,
    reuse: Reuse,
    /// Connections with the time of their last use.
    idle: Mutex<Vec<(Box<dyn Stream>, Instant)>>,
}

impl Transport {
    pub(super) fn new(
        address: SocketAddr,
        tls: Option<(TlsConnector, ServerName<'static>)>,
        reuse: Reuse,
    ) -> Self {
        Self { address, tls, reuse, idle: Mutex::default() }
    }

    /// Sends a query and waits for the response.
    pub(super) async fn exchange(
        &self,
        query: &Message,
        is_tcp: bool,
        timeout: Duration,
    ) -> io::Result<Message> {
        let exchange = async {
            if is_tcp || self.tls.is_some() {
                Box::pin(self.over_stream(query)).await
            } else {
                self.over_udp(query).await
            }
        };
        // Go's words, which the patterns of `errors` in existing Corefiles look for.
        let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, "i/o timeout");
        tokio::time::timeout(timeout, exchange).await.map_err(timed_out)?
    }

    async fn over_udp(&self, query: &Message) -> io::Result<Message> {
        let any: IpAddr = if self.address.is_ipv4() { [0; 4].into() } else { [0; 16].into() };
        let socket = UdpSocket::bind((any, 0)).await?;
        socket.connect(self.address).await?;
        socket.send(&query.to_vec().map_err(io::Error::other)?).await?;
        let mut buffer = vec![0; MAX_UDP_BYTES];
        loop {
            let length = socket.recv(&mut buffer).await?;
            // Other packets may be forged.
            if let Ok(response) = decode(query, &buffer[..length]) {
                return Ok(response);
            }
        }
    }

    async fn over_stream(&self, query: &Message) -> io::Result<Message> {
        let idle = {
            let mut idle = self.idle.lock();
            idle.retain(|(_, used)| used.elapsed() < self.reuse.idle_timeout);
            idle.pop()
        };
        // The resolver may have closed an idle connection.
        if let Some((stream, _)) = idle
            && let Ok(response) = self.send(stream, query).await
        {
            return Ok(response);
        }
        let tcp = TcpStream::connect(self.address).await?;
        tcp.set_nodelay(true)?;
        let stream: Box<dyn Stream> = match &self.tls {
            Some((connector, name)) => Box::new(connector.connect(name.clone(), tcp).await?),
            None => Box::new(tcp),
        };
        self.send(stream, query).await
    }

    async fn send(&self, mut stream: Box<dyn Stream>, query: &Message) -> io::Result<Message> {
        let bytes = query.to_vec().map_err(io::Error::other)?;
        let length = u16::try_from(bytes.len()).map_err(io::Error::other)?;
        stream.write_all(&[&length.to_be_bytes(), bytes.as_slice()].concat()).await?;
        stream.flush().await?;
        let mut response = vec![0; usize::from(stream.read_u16().await?)];
        stream.read_exact(&mut response).await?;
        let response = decode(query, &response)?;
        let mut idle = self.idle.lock();
        if idle.len() < self.reuse.max_idle {
            idle.push((stream, Instant::now()));
        }
        Ok(response)
    }
}

fn decode(query: &Message, bytes: &[u8]) -> io::Result<Message> {
    let response = Message::from_vec(bytes).map_err(io::Error::other)?;
    // Some resolvers refuse a query without repeating it.
    let is_refusal = response.queries.is_empty() && response.response_code == ResponseCode::Refused;
    if response.id != query.id || (response.queries != query.queries && !is_refusal) {
        return Err(io::Error::other("response does not match the query"));
    }
    Ok(response)
}
