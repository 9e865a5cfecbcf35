//! Watches and logs over WebSocket: the body of the ordinary response, in messages. Upstream: `handlers/watch.go` and
//! `wsstream/stream.go`.

use api::status::Status;
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::{Buf, Bytes, BytesMut};
use futures::{SinkExt, StreamExt};
use http::{HeaderValue, Request, Response, StatusCode, header, request::Parts};
use http_body_util::BodyExt;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use std::time::Duration;
use stdx::serve::Body;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{
    CloseFrame, Role, WebSocketConfig, frame::coding::CloseCode,
};
use tokio_tungstenite::tungstenite::{self, Message, handshake::server::create_response};

use crate::forward::protocols;

const BINARY: &str = "binary.k8s.io";
const BASE64: &str = "base64.binary.k8s.io";
/// Size limit of the client's messages, which are ignored.
const MAX_MESSAGE_BYTES: usize = 64 << 10;
/// Small, because each watch has one.
const READ_BUFFER_BYTES: usize = 1 << 10;
/// Time that a client has to confirm the end of the stream.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A valid request for a WebSocket that has no response yet.
pub(crate) struct Handshake {
    accepted: Response<()>,
    protocols: Vec<String>,
    upgrade: OnUpgrade,
}

impl Handshake {
    /// Takes the handshake out of a request, which leaves an ordinary one; `None` if it is one already.
    pub(crate) fn take(parts: &mut Parts) -> Result<Option<Self>, Status> {
        let upgrade = parts.headers.get(header::UPGRADE);
        if !upgrade.is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b"websocket")) {
            return Ok(None);
        }
        let mut request = Request::from_parts(parts.clone(), ());
        let accepted =
            create_response(&request).map_err(|error| Status::bad_request(&error.to_string()))?;
        parts.headers.remove(header::UPGRADE);
        parts.headers.remove(header::ACCEPT_ENCODING);
        Ok(Some(Self {
            accepted,
            protocols: protocols(&parts.headers),
            upgrade: hyper::upgrade::on(&mut request),
        }))
    }

    /// Sends each event of a watch as a message. Any subprotocol is confirmed, and has no effect.
    pub(crate) fn watch(self, response: Response<Body>) -> Response<Body> {
        let media_type =
            response.headers().get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let is_protobuf = media_type.is_some_and(|name| name.contains("protobuf"));
        self.accept(response, if is_protobuf { Framing::LengthPrefixed } else { Framing::Lines })
    }

    /// Sends a log in the first subprotocol of the client that is supported.
    pub(super) fn log(mut self, response: Response<Body>) -> Result<Response<Body>, Status> {
        let is_supported = |name: &String| name == BINARY || name == BASE64;
        if !self.protocols.is_empty() && !self.protocols.iter().any(is_supported) {
            let text = format!(
                "requested protocol(s) are not supported: [{}]; supports [{BINARY} {BASE64}]",
                self.protocols.join(" ")
            );
            return Err(Status::new(403, "Forbidden", &text));
        }
        self.protocols.retain(is_supported);
        let is_base64 = self.protocols.first().is_some_and(|name| name == BASE64);
        Ok(self.accept(response, if is_base64 { Framing::Base64 } else { Framing::Binary }))
    }

    /// Upgrades the connection, unless the request has failed.
    fn accept(self, response: Response<Body>, framing: Framing) -> Response<Body> {
        if response.status() != StatusCode::OK {
            return response;
        }
        let Self { mut accepted, protocols, upgrade } = self;
        if let Some(Ok(name)) = protocols.first().map(HeaderValue::try_from) {
            accepted.headers_mut().insert(header::SEC_WEBSOCKET_PROTOCOL, name);
        }
        let (body, trail) = (response.into_body(), crate::audit::current());
        stdx::task::spawn("websocket-response", async move {
            let Ok(upgraded) = upgrade.await else { return };
            send(upgraded, body, framing).await;
            drop(trail);
        });
        accepted.map(|()| stdx::serve::empty())
    }
}

/// Division of a body into messages.
#[derive(Clone, Copy)]
enum Framing {
    /// A text message for each line.
    Lines,
    /// A binary message for each record, without its length.
    LengthPrefixed,
    Binary,
    Base64,
}

impl Framing {
    /// The empty message with which a log starts.
    fn first(self) -> Option<Message> {
        match self {
            Self::Lines | Self::LengthPrefixed => None,
            Self::Binary => Some(Message::Binary(Bytes::new())),
            Self::Base64 => Some(Message::text("")),
        }
    }

    /// Removes a message from the buffer, if it is complete.
    fn next(self, buffer: &mut BytesMut) -> Option<Message> {
        Some(match self {
            _ if buffer.is_empty() => return None,
            Self::Lines => {
                let end = memchr::memchr(b'\n', buffer)? + 1;
                Message::text(String::from_utf8_lossy(&buffer.split_to(end)).into_owned())
            }
            Self::LengthPrefixed => {
                let (length, rest) = buffer.split_first_chunk()?;
                let length = rest.get(..u32::from_be_bytes(*length) as usize)?.len();
                buffer.advance(size_of::<u32>());
                Message::Binary(buffer.split_to(length).freeze())
            }
            Self::Binary => Message::Binary(buffer.split().freeze()),
            Self::Base64 => Message::text(STANDARD.encode(buffer.split())),
        })
    }
}

/// Sends a body until it ends or the client disconnects.
async fn send(upgraded: Upgraded, mut body: Body, framing: Framing) {
    let config = WebSocketConfig::default()
        .read_buffer_size(READ_BUFFER_BYTES)
        .max_frame_size(Some(MAX_MESSAGE_BYTES))
        .max_message_size(Some(MAX_MESSAGE_BYTES));
    let socket =
        WebSocketStream::from_raw_socket(TokioIo::new(upgraded), Role::Server, Some(config));
    let (mut sink, mut source) = socket.await.split();
    // Reading answers pings and the client's close.
    let mut reading = std::pin::pin!(async { while let Some(Ok(_)) = source.next().await {} });
    let writing = async {
        if let Some(first) = framing.first() {
            sink.send(first).await?;
        }
        let mut buffer = BytesMut::new();
        let code = loop {
            match body.frame().await {
                Some(Ok(frame)) => buffer.extend_from_slice(&frame.into_data().unwrap_or_default()),
                Some(Err(_)) => break CloseCode::Error,
                None => break CloseCode::Normal,
            }
            while let Some(message) = framing.next(&mut buffer) {
                sink.feed(message).await?;
            }
            sink.flush().await?;
        };
        sink.send(Message::Close(Some(CloseFrame { code, reason: "".into() }))).await?;
        Ok::<(), tungstenite::Error>(())
    };
    tokio::select! {
        () = &mut reading => {}
        _ = writing => { let _ = tokio::time::timeout(CLOSE_TIMEOUT, reading).await; }
    }
}
