//! Server on the shim's socket: one request per connection.

use super::SOCKET_FILE;
use super::container::{Container, Input};
use super::protocol::{Codec, Frame, Request};
use futures::{SinkExt, StreamExt};
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;
use tokio_util::codec::Framed;

/// Delay after a failed `accept`, which usually means that descriptors are exhausted.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

type Connection = Framed<UnixStream, Codec>;

/// Binds the socket. The path goes through an open directory descriptor, because socket paths are
/// limited to 108 bytes.
pub(super) fn bind(dir: &Path) -> io::Result<UnixListener> {
    let handle = std::fs::File::open(dir)?;
    let path = format!("/proc/self/fd/{}/{SOCKET_FILE}", handle.as_raw_fd());
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    UnixListener::bind(path)
}

/// Accepts connections until the shim exits.
pub(super) async fn serve(listener: UnixListener, container: Arc<Container>) {
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                let id = &container.settings.id;
                tracing::warn!(container = id, %error, "failed to accept a connection to the shim");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        let served = container.clone();
        container.connections.spawn(async move {
            let id = served.settings.id.clone();
            if let Err(error) = serve_connection(Framed::new(stream, Codec), served).await {
                tracing::debug!(container = id, %error, "connection to the shim failed");
            }
        });
    }
}

async fn serve_connection(mut framed: Connection, container: Arc<Container>) -> io::Result<()> {
    let Some(Frame::Request(json)) = framed.next().await.transpose()? else {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "no request"));
    };
    match serde_json::from_slice(&json)? {
        Request::Start => reply(&mut framed, container.start().await).await,
        Request::Kill(signal) => reply(&mut framed, container.kill(signal).await).await,
        Request::Wait => {
            framed.send(wait_for_exit(&container).await?).await?;
            // The sender lives as long as `container`.
            let _ = container.deleted.subscribe().wait_for(|deleted| *deleted).await;
            Ok(())
        }
        Request::Attach { stdin, stdout, stderr } => {
            let output = container.output.subscribe(stdout, stderr);
            attach(framed, container, stdin, output).await
        }
    }
}

/// Sends the result of a request.
async fn reply(framed: &mut Connection, done: io::Result<()>) -> io::Result<()> {
    let text = done.map_or_else(|error| error.to_string(), |()| String::new());
    framed.send(Frame::Reply(text)).await
}

/// Waits for the container's exit. Returns the frame with its status.
async fn wait_for_exit(container: &Container) -> io::Result<Frame> {
    let mut exit = container.exit.subscribe();
    let exit = exit.wait_for(Option::is_some).await.map_err(io::Error::other)?;
    Ok(Frame::Exit(serde_json::to_vec(&*exit)?.into()))
}

/// Copies input and output until the client disconnects or the container exits.
async fn attach(
    framed: Connection,
    container: Arc<Container>,
    stdin: bool,
    mut output: mpsc::Receiver<Frame>,
) -> io::Result<()> {
    let (mut sink, mut source) = framed.split();
    let outputs = async {
        while let Some(frame) = output.recv().await {
            sink.send(frame).await?;
        }
        sink.send(wait_for_exit(&container).await?).await
    };
    let inputs = async {
        while let Some(frame) = source.next().await.transpose()? {
            match frame {
                Frame::Stdin(bytes) if stdin => input(&container, &bytes).await?,
                Frame::StdinEnd if stdin && container.settings.stdin_once => {
                    *container.input.lock().await = None;
                }
                Frame::Resize(size) => container.resize(size).await,
                _ => {}
            }
        }
        io::Result::Ok(())
    };
    tokio::select! {
        done = outputs => done,
        done = inputs => {
            if stdin && container.settings.stdin_once {
                *container.input.lock().await = None;
            }
            done
        }
    }
}

/// Writes to the standard input of the process.
async fn input(container: &Container, bytes: &[u8]) -> io::Result<()> {
    match container.input.lock().await.as_mut() {
        Some(Input::Pipe(pipe)) => pipe.write_all(bytes).await,
        Some(Input::Terminal(pty)) => pty.write_all(bytes).await,
        None => Ok(()),
    }
}
