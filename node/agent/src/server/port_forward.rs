//! port-forward, with a pair of SPDY streams (data, error) per connection, over HTTP or WebSocket;
//! and plain connections for the API server's proxy subresources.

use bytes::Bytes;
use http::{HeaderValue, Response, header};
use runtime::Runtime;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use stdx::serve::Body;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::request::{Request, plain};
use super::spdy::{Connection, Stream};
use super::upgrade::{self, Protocol};
use super::{ContainerTarget, port_channels, websocket};

/// `Upgrade` protocol of the API server's proxies: the bytes of one connection.
pub(super) const PIPE: &str = "trireme-pipe";
/// Response for a Pod that has not started yet.
const NO_SANDBOX: &str = "the pod has no sandbox yet";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Upgrades the connection and forwards until the client closes it.
pub(super) fn serve(
    request: Request,
    target: ContainerTarget,
    runtime: Arc<dyn Runtime>,
) -> Response<Body> {
    let Some(sandbox_id) = target.sandbox_id else { return plain(404, NO_SANDBOX) };
    let Some(protocol) = upgrade::choose(&request.headers) else {
        return plain(400, "unable to upgrade: a WebSocket or SPDY/3.1 upgrade is needed");
    };
    let ports = match protocol {
        Protocol::WebSocket { base64, .. } => match port_channels::ports(&request.query, base64) {
            Ok(ports) => ports,
            Err(text) => return plain(400, &text),
        },
        _ => Vec::new(),
    };
    let (response, upgraded) = match upgrade::accept(request, &protocol) {
        Ok(accepted) => accepted,
        Err(response) => return response,
    };
    stdx::task::spawn("port-forward", async move {
        let Ok(upgraded) = upgraded.await else { return };
        let connection = match protocol {
            Protocol::Tunnel => Connection::new(websocket::tunnel(websocket::open(upgraded).await)),
            Protocol::WebSocket { base64, .. } => {
                let socket = websocket::open(upgraded).await;
                return port_channels::run(socket, &ports, base64, &sandbox_id, &*runtime).await;
            }
            Protocol::Spdy { .. } => Connection::new(hyper_util::rt::TokioIo::new(upgraded)),
        };
        accept_pairs(connection, &sandbox_id, runtime).await;
    });
    response
}

/// Accepts streams until the client disconnects, and forwards each pair of data and error stream.
async fn accept_pairs(mut connection: Connection, sandbox: &str, runtime: Arc<dyn Runtime>) {
    let mut waiting: HashMap<String, Stream> = HashMap::new();
    while let Some(stream) = connection.accept().await {
        if stream.reply().await.is_err() {
            return;
        }
        let request = format!("{}/{}", stream.header("requestid"), stream.header("port"));
        let Some(other) = waiting.remove(&request) else {
            waiting.insert(request, stream);
            continue;
        };
        let (data, error) = match stream.header("streamtype") {
            "data" => (stream, other),
            _ => (other, stream),
        };
        let (sandbox, runtime) = (sandbox.to_owned(), runtime.clone());
        stdx::task::spawn("forwarded-connection", forward(data, error, sandbox, runtime));
    }
}

/// Forwards one connection. Errors go to the error stream.
async fn forward(mut data: Stream, error: Stream, sandbox: String, runtime: Arc<dyn Runtime>) {
    let (sender, failed) = (data.sender(), error.sender());
    let port = data.header("port").to_owned();
    let forwarded = async {
        let number: u16 = port.parse().map_err(|_| format!("{port:?} is not a port"))?;
        let connected = runtime.port_forward(&sandbox, number).await;
        let stream = connected.map_err(|error| stdx::chain(&error))?;
        let (from, mut to) = tokio::io::split(stream);
        let upward = async {
            while let Some(bytes) = data.incoming.recv().await {
                to.write_all(&bytes).await?;
            }
            to.shutdown().await
        };
        let (up, down) = tokio::join!(upward, sender.send_all(from));
        match (up, down) {
            (Err(error), _) | (_, Err(error)) => {
                tracing::debug!(port = number, %error, "forwarded connection failed")
            }
            _ => {}
        }
        Ok::<(), String>(())
    };
    if let Err(text) = forwarded.await {
        let text = format!("error forwarding port {port} to pod: {text}");
        let _ = failed.send(Bytes::from(text)).await;
        sender.finish().await;
    }
    failed.finish().await;
}

/// Connects the API server to a port of a Pod, from outside and at the Pod's address. A port on the
/// Pod's loopback interface, such as one behind an authenticating sidecar, is for port-forward alone.
pub(super) async fn pipe(request: Request, target: ContainerTarget, port: u16) -> Response<Body> {
    let Some(ip) = target.pod_ip else { return plain(502, "the pod has no reachable address") };
    let address = SocketAddr::new(ip, port);
    let mut stream = match tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await
    {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => {
            return plain(502, &format!("dial tcp {address}: connect: {}", error.kind()));
        }
        Err(_) => return plain(502, &format!("dial tcp {address}: i/o timeout")),
    };
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "TCP_NODELAY not set");
    }
    let mut response = Response::new(stdx::serve::empty());
    *response.status_mut() = http::StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static(PIPE));
    stdx::task::spawn("pod-pipe", async move {
        let Ok(upgraded) = request.upgrade.await else { return };
        let mut upgraded = hyper_util::rt::TokioIo::new(upgraded);
        let _ = tokio::io::copy_bidirectional(&mut upgraded, &mut stream).await;
    });
    response
}
