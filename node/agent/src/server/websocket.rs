//! exec and attach over WebSocket: each message begins with the number of its channel. Protocol
//! version 5 can close a channel.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::{SinkExt, StreamExt};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use runtime::{Exec, Size};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, frame::coding::CloseCode};

use super::channels::{self, Channels, OutputChannel, QUEUE_LENGTH};

// Channel numbers.
const STDIN: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const ERROR: u8 = 3;
const RESIZE: u8 = 4;
/// Version 5: the next byte is the number of a closed channel.
const CLOSE: u8 = 255;

/// Subprotocols of exec and attach, the newest first, and whether their messages are text in base64.
pub(super) const PROTOCOLS: [(&str, bool); 5] = [
    ("v5.channel.k8s.io", false),
    ("v4.channel.k8s.io", false),
    ("v4.base64.channel.k8s.io", true),
    ("channel.k8s.io", false),
    ("base64.channel.k8s.io", true),
];
/// Subprotocol for SPDY frames in WebSocket messages.
pub(super) const TUNNEL: &str = "SPDY/3.1+portforward.k8s.io";

/// Time that a client has to close the connection after it has got the status.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
const TUNNEL_BUFFER_BYTES: usize = 64 << 10;

pub(super) type Socket = WebSocketStream<TokioIo<Upgraded>>;

pub(super) async fn open(upgraded: Upgraded) -> Socket {
    WebSocketStream::from_raw_socket(TokioIo::new(upgraded), Role::Server, None).await
}

/// Connects a socket with channels. The task ends with the session or with the connection.
pub(super) fn channels(
    mut socket: Socket,
    exec: &Exec,
    subprotocol: Option<&str>,
    base64: bool,
) -> Channels {
    let (stdin_in, stdin) = mpsc::channel(QUEUE_LENGTH);
    let (resize_in, resize) = mpsc::channel(QUEUE_LENGTH);
    let (out, outgoing) = mpsc::channel(QUEUE_LENGTH);
    let incoming = Incoming { stdin: Some(stdin_in), resize: resize_in };
    // Only the names of version 4 and later begin with their version.
    let format =
        Format { base64, has_status: subprotocol.is_some_and(|name| name.starts_with('v')) };
    let lowest = match (exec.stdout, exec.stderr) {
        (true, _) => STDOUT,
        (false, true) => STDERR,
        (false, false) => ERROR,
    };
    stdx::task::spawn("websocket", async move {
        // Clients of upstream take this empty message as the start of the session.
        if socket.send(encode(lowest, &[], base64)).await.is_ok() {
            run(socket, incoming, outgoing, format).await;
        }
    });
    Channels { stdin, resize, out }
}

/// Receives the messages of the client.
struct Incoming {
    stdin: Option<mpsc::Sender<Bytes>>,
    resize: mpsc::Sender<Size>,
}

impl Incoming {
    async fn deliver(&mut self, channel: u8, bytes: Bytes) {
        match channel {
            STDIN => {
                if let Some(stdin) = &self.stdin
                    && !bytes.is_empty()
                    && stdin.send(bytes).await.is_err()
                {
                    self.stdin = None;
                }
            }
            RESIZE => {
                if let Some(size) = channels::parse_size(&bytes) {
                    // Fails for sessions without a terminal.
                    let _ = self.resize.send(size).await;
                }
            }
            CLOSE if bytes.first() == Some(&STDIN) => self.stdin = None,
            _ => {}
        }
    }
}

async fn run(
    socket: Socket,
    mut incoming: Incoming,
    mut outgoing: mpsc::Receiver<(OutputChannel, Bytes)>,
    format: Format,
) {
    let (mut sink, mut source) = socket.split();
    let reading = async {
        while let Some(Ok(message)) = source.next().await {
            if let Some((channel, bytes)) = decode(message, format.base64) {
                incoming.deliver(channel, bytes).await;
            }
        }
    };
    let writing = async {
        while let Some((channel, bytes)) = outgoing.recv().await {
            let Some(message) = format.message(channel, &bytes) else { break };
            if sink.send(message).await.is_err() || channel == OutputChannel::Error {
                break;
            }
        }
        let _ = sink.send(normal_close()).await;
    };
    let mut reading = std::pin::pin!(reading);
    tokio::select! {
        () = &mut reading => return,
        () = writing => {}
    }
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, reading).await;
}

/// Differences between the subprotocols.
#[derive(Clone, Copy)]
struct Format {
    base64: bool,
    /// The error channel carries a Status. Otherwise it has the text of a failure, and nothing on success.
    has_status: bool,
}

impl Format {
    fn message(self, channel: OutputChannel, bytes: &[u8]) -> Option<Message> {
        Some(match channel {
            OutputChannel::Stdout => encode(STDOUT, bytes, self.base64),
            OutputChannel::Stderr => encode(STDERR, bytes, self.base64),
            OutputChannel::Error if self.has_status => encode(ERROR, bytes, self.base64),
            OutputChannel::Error => {
                let status: serde_json::Value = serde_json::from_slice(bytes).ok()?;
                encode(ERROR, status["message"].as_str()?.as_bytes(), self.base64)
            }
        })
    }
}

pub(super) fn normal_close() -> Message {
    Message::Close(Some(CloseFrame { code: CloseCode::Normal, reason: "".into() }))
}

/// Channel and content of a message; `None` for control messages and malformed ones.
pub(super) fn decode(message: Message, base64: bool) -> Option<(u8, Bytes)> {
    let bytes = (message.is_binary() || message.is_text()).then(|| message.into_data())?;
    let (&channel, rest) = bytes.split_first()?;
    Some(match base64 {
        true => (channel.checked_sub(b'0')?, STANDARD.decode(rest).ok()?.into()),
        false => (channel, bytes.slice(1..)),
    })
}

/// A message on a channel. Text protocols count channels from the character `0`.
pub(super) fn encode(number: u8, bytes: &[u8], base64: bool) -> Message {
    if base64 {
        return Message::text(format!("{}{}", char::from(b'0' + number), STANDARD.encode(bytes)));
    }
    let mut all = Vec::with_capacity(bytes.len() + 1);
    all.push(number);
    all.extend_from_slice(bytes);
    Message::binary(all)
}

/// Byte stream over binary messages.
pub(super) fn tunnel(socket: Socket) -> DuplexStream {
    let (ours, theirs) = tokio::io::duplex(TUNNEL_BUFFER_BYTES);
    stdx::task::spawn("websocket-tunnel", async move {
        let (from, to) = tokio::io::split(ours);
        copy_messages(socket, from, to).await;
    });
    theirs
}

async fn copy_messages<R, W>(socket: Socket, mut from: R, mut to: W)
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let (mut sink, mut source) = socket.split();
    let reading = async {
        while let Some(Ok(message)) = source.next().await {
            match message {
                Message::Binary(bytes) if to.write_all(&bytes).await.is_err() => {
                    return;
                }
                Message::Close(_) => return,
                _ => {}
            }
        }
    };
    let writing = async {
        let mut buffer = bytes::BytesMut::new();
        loop {
            buffer.reserve(16 << 10);
            match from.read_buf(&mut buffer).await {
                Ok(0) | Err(_) => break,
                Ok(_) => {
                    if sink.send(Message::Binary(buffer.split().freeze())).await.is_err() {
                        return;
                    }
                }
            }
        }
        let _ = sink.send(Message::Close(None)).await;
    };
    tokio::select! {
        () = reading => {}
        () = writing => {}
    }
}
