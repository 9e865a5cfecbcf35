//! Distributes a container's output to its log and to attached clients.

use super::Settings;
use super::protocol::Frame;
use crate::log::{Stream, Writer};
use bytes::Bytes;
use parking_lot::Mutex;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::mpsc;

/// Maximum number of frames queued for an attached client.
const CLIENT_QUEUE_FRAMES: usize = 64;
/// A client that accepts no output for this long is disconnected. Until then it slows the container
/// down, as a terminal does.
const CLIENT_SEND_TIMEOUT: Duration = Duration::from_secs(10);

const READ_BUFFER_BYTES: usize = 32 << 10;

/// An attached client.
struct Client {
    stdout: bool,
    stderr: bool,
    frames: mpsc::Sender<Frame>,
}

/// The log and the attached clients of a container.
pub(super) struct Output {
    /// Id of the container.
    id: String,
    log: Mutex<Option<Writer>>,
    clients: Mutex<Vec<Client>>,
}

impl Output {
    /// Opens the log.
    pub(super) fn open(settings: &Settings) -> io::Result<Self> {
        let log = settings
            .log_path
            .as_ref()
            .map(|path| Writer::open(path, settings.log_max_bytes, settings.log_max_files));
        let (id, log) = (settings.id.clone(), Mutex::new(log.transpose()?));
        Ok(Self { id, log, clients: Mutex::default() })
    }

    /// Subscribes a client to output streams.
    pub(super) fn subscribe(&self, stdout: bool, stderr: bool) -> mpsc::Receiver<Frame> {
        let (frames, queue) = mpsc::channel(CLIENT_QUEUE_FRAMES);
        self.clients.lock().push(Client { stdout, stderr, frames });
        queue
    }

    /// Reads an output stream until its end.
    pub(super) async fn read(&self, stream: Stream, mut source: impl AsyncRead + Unpin) {
        // Not initialised, so that the buffer of a quiet container takes no memory.
        let mut buffer = Vec::with_capacity(READ_BUFFER_BYTES);
        loop {
            buffer.clear();
            match source.read_buf(&mut buffer).await {
                Ok(0) => break,
                Ok(count) => self.distribute(stream, &buffer[..count]).await,
                Err(error) => {
                    tracing::warn!(container = self.id, %error, "failed to read output");
                    break;
                }
            }
        }
        self.log(|log| log.finish(stream));
    }

    /// Writes a chunk to the log and to all clients of the stream.
    async fn distribute(&self, stream: Stream, bytes: &[u8]) {
        self.log(|log| log.write(stream, bytes));
        let receivers: Vec<mpsc::Sender<Frame>> = {
            let mut clients = self.clients.lock();
            clients.retain(|client| !client.frames.is_closed());
            let wants = |client: &&Client| match stream {
                Stream::Stdout => client.stdout,
                Stream::Stderr => client.stderr,
            };
            clients.iter().filter(wants).map(|client| client.frames.clone()).collect()
        };
        if receivers.is_empty() {
            return;
        }
        let bytes = Bytes::copy_from_slice(bytes);
        for frames in receivers {
            let frame = match stream {
                Stream::Stdout => Frame::Stdout(bytes.clone()),
                Stream::Stderr => Frame::Stderr(bytes.clone()),
            };
            if tokio::time::timeout(CLIENT_SEND_TIMEOUT, frames.send(frame)).await.is_err() {
                self.clients.lock().retain(|client| !client.frames.same_channel(&frames));
            }
        }
    }

    /// Disconnects all clients after they have received what is queued.
    pub(super) fn close(&self) {
        self.clients.lock().clear();
    }

    /// Writes to the log. Errors such as a full disk lose output but never stop the container.
    fn log(&self, work: impl FnOnce(&mut Writer) -> io::Result<()>) {
        if let Some(log) = self.log.lock().as_mut()
            && let Err(error) = work(log)
        {
            tracing::warn!(container = self.id, %error, "failed to write the container's log");
        }
    }
}
