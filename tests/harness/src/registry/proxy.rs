//! Proxy in front of a registry that records requests, interrupts downloads and requires tokens.

use anyhow::Result;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::StreamExt;
use http::header::{AUTHORIZATION, RANGE, WWW_AUTHENTICATE};
use http::{Request, Response, StatusCode};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Body, Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Token that the proxy issues.
const TOKEN: &str = "a-token-of-the-proxy";
/// Response body.
type Answer = BoxBody<Bytes, io::Error>;

/// Behaviour of a proxy.
#[derive(Clone, Debug)]
pub struct Rules {
    /// Address of the registry.
    pub upstream: SocketAddr,
    /// Number of bytes after which a blob's connection is closed.
    pub cut_after: Option<usize>,
    /// Credentials for a token; `None` if requests need no token.
    pub token_for: Option<(String, String)>,
}

/// A running proxy; dropping it closes its connections.
pub struct Proxy {
    /// Listening address.
    pub address: SocketAddr,
    requests: Arc<Mutex<Vec<String>>>,
    _task: JoinSet<()>,
}

impl Proxy {
    /// Starts a proxy on the IP address of its registry.
    pub async fn start(rules: Rules) -> Result<Self> {
        let listener = TcpListener::bind((rules.upstream.ip(), 0)).await?;
        let address = listener.local_addr()?;
        let requests = Arc::new(Mutex::new(Vec::new()));
        let mut task = JoinSet::new();
        let (rules, noted) = (Arc::new(rules), requests.clone());
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(stream, address, rules.clone(), noted.clone()));
            }
        });
        Ok(Self { address, requests, _task: task })
    }

    /// Requests so far, as `METHOD PATH RANGE`.
    pub fn requests(&self) -> Vec<String> {
        self.requests.lock().clone()
    }
}

async fn serve(
    stream: TcpStream,
    address: SocketAddr,
    rules: Arc<Rules>,
    noted: Arc<Mutex<Vec<String>>>,
) {
    let service = service_fn(move |request| {
        let (rules, noted) = (rules.clone(), noted.clone());
        async move { answer(&rules, &noted, address, request).await }
    });
    let server = hyper::server::conn::http1::Builder::new();
    // Errors are expected: the proxy interrupts downloads.
    let _ = server.serve_connection(TokioIo::new(stream), service).await;
}

async fn answer(
    rules: &Rules,
    noted: &Mutex<Vec<String>>,
    address: SocketAddr,
    mut request: Request<Incoming>,
) -> Result<Response<Answer>, io::Error> {
    let header = |name| {
        let value = request.headers().get(name).and_then(|value| value.to_str().ok());
        value.unwrap_or_default().to_owned()
    };
    let (auth, range) = (header(AUTHORIZATION), header(RANGE));
    noted.lock().push(format!("{} {} {range}", request.method(), request.uri().path()));
    if let Some((name, password)) = &rules.token_for {
        let good = format!("Basic {}", STANDARD.encode(format!("{name}:{password}")));
        if request.uri().path() == "/token" {
            let (status, text) = match auth == good {
                true => (StatusCode::OK, format!("{{\"token\": \"{TOKEN}\"}}")),
                false => (StatusCode::UNAUTHORIZED, String::new()),
            };
            return Ok(plain(status, text));
        }
        if auth != format!("Bearer {TOKEN}") {
            let mut refusal = plain(StatusCode::UNAUTHORIZED, String::new());
            let challenge = format!("Bearer realm=\"http://{address}/token\",service=\"proxy\"");
            let challenge = challenge.parse().map_err(io::Error::other)?;
            refusal.headers_mut().insert(WWW_AUTHENTICATE, challenge);
            return Ok(refusal);
        }
        request.headers_mut().remove(AUTHORIZATION);
    }
    let is_blob = request.uri().path().contains("/blobs/");
    let response = forward(rules.upstream, request).await.map_err(io::Error::other)?;
    let (head, body) = response.into_parts();
    let body = match rules.cut_after.filter(|_| is_blob) {
        Some(limit) => cut(body, limit),
        None => body.map_err(io::Error::other).boxed(),
    };
    Ok(Response::from_parts(head, body))
}

fn plain(status: StatusCode, text: String) -> Response<Answer> {
    let mut response = Response::new(Full::from(text).map_err(|never| match never {}).boxed());
    *response.status_mut() = status;
    response
}

async fn forward(to: SocketAddr, request: Request<Incoming>) -> Result<Response<Incoming>> {
    let stream = TokioIo::new(TcpStream::connect(to).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?)
}

/// Body that fails after `limit` bytes.
fn cut(body: Incoming, limit: usize) -> Answer {
    let whole = body.size_hint().exact();
    let mut left = limit;
    let frames = body.into_data_stream().flat_map(move |data| {
        let data = data.map_err(io::Error::other).map(|data| data.slice(..data.len().min(left)));
        left -= data.as_ref().map_or(0, Bytes::len);
        let end = (left == 0).then(|| Err(io::Error::other("cut")));
        futures::stream::iter([data.map(Frame::data)].into_iter().chain(end))
    });
    let breaks = whole.is_none_or(|whole| whole > limit as u64);
    let frames = frames.filter(move |frame| futures::future::ready(breaks || frame.is_ok()));
    BodyExt::boxed(StreamBody::new(frames))
}
