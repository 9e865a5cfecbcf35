//! The server's side of a WebSocket handshake (RFC 6455, 4.2).

use crate::response::{Response, set};
use api::status::Status;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use client::remote::Connection;
use futures::future::BoxFuture;
use http::{StatusCode, header, request::Parts};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use std::{sync::Arc, time::Duration};
use stdx::Shutdown;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

/// Browsers can't set headers on a WebSocket; upstream's `authentication/request/websocket` has this subprotocol.
const BEARER_PREFIX: &str = "base64url.bearer.authorization.k8s.io.";
/// Limit on a message of the page.
const MAX_MESSAGE_BYTES: usize = 1 << 20;
/// Heartbeats also keep proxies from closing an idle socket.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) type Socket = WebSocketStream<Box<dyn Connection>>;

pub(crate) fn is_requested(head: &Parts) -> bool {
    let upgrade = head.headers.get(header::UPGRADE);
    upgrade.is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

fn protocols(head: &Parts) -> impl Iterator<Item = &str> {
    let lists = head.headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter();
    lists.filter_map(|list| list.to_str().ok()).flat_map(|list| list.split(',')).map(str::trim)
}

/// The session's secret; empty without one.
pub(crate) fn secret(head: &Parts) -> String {
    let encoded = protocols(head).find_map(|name| name.strip_prefix(BEARER_PREFIX));
    let bytes = encoded.and_then(|encoded| URL_SAFE_NO_PAD.decode(encoded).ok());
    String::from_utf8(bytes.unwrap_or_default()).unwrap_or_default()
}

pub(crate) struct Handshake {
    accept_key: String,
    offered: Vec<String>,
    upgrade: OnUpgrade,
    permit: OwnedSemaphorePermit,
    ended: Shutdown,
}

impl Handshake {
    /// The socket takes one of `sockets`, and is closed when `ended` is triggered.
    pub(crate) fn new(
        head: &mut Parts,
        sockets: &Arc<Semaphore>,
        ended: Shutdown,
    ) -> Result<Self, Status> {
        let key = head.headers.get(header::SEC_WEBSOCKET_KEY);
        let Some((key, upgrade)) = key.zip(head.extensions.remove::<OnUpgrade>()) else {
            return Err(Status::bad_request("invalid WebSocket handshake"));
        };
        let Ok(permit) = sockets.clone().try_acquire_owned() else {
            return Err(Status::too_many_requests("too many open tabs and terminals", 5));
        };
        let offered = protocols(head).map(str::to_owned).collect();
        Ok(Self { accept_key: derive_accept_key(key.as_bytes()), offered, upgrade, permit, ended })
    }

    pub(crate) fn accept(
        self,
        protocol: &str,
        serve: impl FnOnce(Socket) -> BoxFuture<'static, ()> + Send + 'static,
    ) -> Result<Response, Status> {
        let Self { accept_key, offered, upgrade, permit, ended } = self;
        if !offered.iter().any(|name| name == protocol) {
            return Err(Status::bad_request(&format!("subprotocol {protocol} is required")));
        }
        stdx::task::spawn("dashboard-socket", async move {
            let Ok(upgraded) = upgrade.await else { return };
            let connection: Box<dyn Connection> = Box::new(TokioIo::new(upgraded));
            let limits = WebSocketConfig::default()
                .max_message_size(Some(MAX_MESSAGE_BYTES))
                .max_frame_size(Some(MAX_MESSAGE_BYTES));
            let socket = Socket::from_raw_socket(connection, Role::Server, Some(limits)).await;
            ended.guard(serve(socket)).await;
            drop(permit);
        });
        let mut response = Response::default();
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        set(&mut response, header::CONNECTION, "Upgrade");
        set(&mut response, header::UPGRADE, "websocket");
        set(&mut response, header::SEC_WEBSOCKET_ACCEPT, &accept_key);
        set(&mut response, header::SEC_WEBSOCKET_PROTOCOL, protocol);
        Ok(response)
    }
}
