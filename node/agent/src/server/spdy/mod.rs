//! Server side of SPDY/3.1, with which Kubernetes clients multiplex streams over an upgraded
//! connection.
//!
//! Supported is what the clients' library (spdystream) uses: streams opened by the client, data,
//! half-close, reset and ping. Like that library, this has no flow control.

use bytes::{Bytes, BytesMut};
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf};
use tokio::sync::{Mutex, mpsc};

use runtime::spdy::frame::{self, Frame};
use runtime::spdy::headers::{self, Headers};

const WRITE_QUEUE_LENGTH: usize = 64;
/// Data frames that a stream can queue before the whole connection waits for its reader.
const STREAM_QUEUE_LENGTH: usize = 64;
const ACCEPT_QUEUE_LENGTH: usize = 64;
const MAX_STREAMS: usize = 4096;
/// Status `REFUSED_STREAM` of a reset.
const REFUSED_STREAM: u32 = 3;

pub(super) struct Connection {
    accept: mpsc::Receiver<Stream>,
    out: mpsc::Sender<Frame>,
}

pub(super) struct Stream {
    id: u32,
    headers: Headers,
    /// Data from the client, until its half-close.
    pub incoming: mpsc::Receiver<Bytes>,
    out: mpsc::Sender<Frame>,
    replies: Arc<Mutex<headers::Writer>>,
}

/// The sending half of a stream.
#[derive(Clone)]
pub(super) struct Sender {
    id: u32,
    out: mpsc::Sender<Frame>,
}

impl Connection {
    /// Starts the tasks of a connection, which end with it.
    pub(super) fn new<T>(stream: T) -> Self
    where
        T: AsyncRead + AsyncWrite + Send + 'static,
    {
        let (read_half, mut writer) = tokio::io::split(stream);
        let (out, mut frames) = mpsc::channel::<Frame>(WRITE_QUEUE_LENGTH);
        stdx::task::spawn("spdy-write", async move {
            let mut buffer = BytesMut::new();
            while let Some(frame) = frames.recv().await {
                frame::write(&frame, &mut buffer);
                while let Ok(frame) = frames.try_recv() {
                    frame::write(&frame, &mut buffer);
                }
                if writer.write_all(&buffer).await.is_err() || writer.flush().await.is_err() {
                    return;
                }
                buffer.clear();
            }
            let _ = writer.shutdown().await;
        });
        let (accepted, accept) = mpsc::channel(ACCEPT_QUEUE_LENGTH);
        let reader =
            FrameReader { reader: read_half, out: out.clone(), accepted, streams: HashMap::new() };
        stdx::task::spawn("spdy-read", async move {
            if let Err(error) = reader.run().await {
                tracing::debug!(%error, "SPDY connection ended early");
            }
        });
        Self { accept, out }
    }

    /// Returns the next stream that the client opens; `None` when the connection is closed.
    pub(super) async fn accept(&mut self) -> Option<Stream> {
        self.accept.recv().await
    }

    /// Waits until the client has closed the connection.
    pub(super) async fn closed(&self) {
        self.out.closed().await;
    }
}

/// Reads frames and passes their data to the streams.
struct FrameReader<R> {
    reader: ReadHalf<R>,
    out: mpsc::Sender<Frame>,
    accepted: mpsc::Sender<Stream>,
    streams: HashMap<u32, mpsc::Sender<Bytes>>,
}

impl<R: AsyncRead + AsyncWrite> FrameReader<R> {
    async fn run(mut self) -> io::Result<()> {
        let mut headers = headers::Reader::new();
        let replies = Arc::new(Mutex::new(headers::Writer::new()));
        let mut reader = tokio::io::BufReader::new(&mut self.reader);
        while let Some(frame) = frame::read(&mut reader).await? {
            match frame {
                Frame::Open { stream, fin, block } => {
                    let headers = headers.read(&block)?;
                    if self.streams.len() >= MAX_STREAMS {
                        let _ =
                            self.out.send(Frame::Reset { stream, status: REFUSED_STREAM }).await;
                        continue;
                    }
                    let (sender, incoming) = mpsc::channel(STREAM_QUEUE_LENGTH);
                    if !fin {
                        self.streams.insert(stream, sender);
                    }
                    let (out, replies) = (self.out.clone(), replies.clone());
                    let opened = Stream { id: stream, headers, incoming, out, replies };
                    if self.accepted.send(opened).await.is_err() {
                        return Ok(());
                    }
                }
                Frame::Data { stream, fin, bytes } => {
                    if let Some(sender) = self.streams.get(&stream)
                        && !bytes.is_empty()
                    {
                        // Fails when the stream is not read any more.
                        let _ = sender.send(bytes).await;
                    }
                    if fin {
                        self.streams.remove(&stream);
                    }
                }
                Frame::Reset { stream, .. } => {
                    self.streams.remove(&stream);
                }
                Frame::Ping(id) if id % 2 == 1 => {
                    let _ = self.out.send(Frame::Ping(id)).await;
                }
                Frame::Goaway => return Ok(()),
                Frame::Ping(_) | Frame::Reply { .. } | Frame::Other => {}
            }
        }
        Ok(())
    }
}

impl Stream {
    /// Value of a header; empty without it.
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value)
    }

    /// Accepts the stream.
    pub(super) async fn reply(&self) -> io::Result<()> {
        // The lock covers sending: blocks must go out in the order in which they were compressed.
        let mut replies = self.replies.lock().await;
        let block = replies.write(&Headers::new())?.into();
        let sent = self.out.send(Frame::Reply { stream: self.id, block }).await;
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    pub(super) fn sender(&self) -> Sender {
        Sender { id: self.id, out: self.out.clone() }
    }
}

impl Sender {
    /// Sends data. Fails when the connection is closed.
    pub(super) async fn send(&self, bytes: Bytes) -> io::Result<()> {
        let sent = self.out.send(Frame::Data { stream: self.id, fin: false, bytes }).await;
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    /// Half-closes the stream.
    pub(super) async fn finish(&self) {
        let last = Frame::Data { stream: self.id, fin: true, bytes: Bytes::new() };
        let _ = self.out.send(last).await;
    }

    /// Sends everything from a reader, then half-closes the stream.
    pub(super) async fn send_all<R: AsyncRead + Unpin>(&self, mut from: R) -> io::Result<()> {
        let mut buffer = BytesMut::with_capacity(32 << 10);
        loop {
            buffer.reserve(16 << 10);
            if from.read_buf(&mut buffer).await? == 0 {
                break;
            }
            self.send(buffer.split().freeze()).await?;
        }
        self.finish().await;
        Ok(())
    }
}
