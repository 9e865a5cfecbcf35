//! Exec and attach. The engine returns a URL of its streaming server, which speaks the protocol of `kubectl exec`.
//!
//! The client uses SPDY, because the WebSocket protocols of older engines can't close standard input.

use super::connection::{CALL_TIMEOUT, Connection, STATUS_TIMEOUT};
use super::inventory::Inventory;
use super::{containers, requests};
use crate::error::Doing;
use crate::session::{Reader, Writer};
use crate::spdy::frame::{self, Frame};
use crate::spdy::headers;
use crate::{Container, ContainerState, Error, Exec, Result, Session, Size, engine};
use bytes::{Bytes, BytesMut};
use cri::pb;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use std::io::{self, Cursor};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::{mpsc, oneshot};

type Socket = TokioIo<Upgraded>;

// Ids of the streams. Those of a client are odd.
const STATUS: u32 = 1;
const STDIN: u32 = 3;
const STDOUT: u32 = 5;
const STDERR: u32 = 7;
const RESIZE: u32 = 9;
const BUFFER_BYTES: usize = 32 << 10;
const RESIZE_QUEUE: usize = 4;
/// Time between the end of a container's output and the engine's report of its exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

fn running(inventory: &Inventory, id: &str) -> Result<Container> {
    let container = inventory.container(id)?;
    match container.state {
        ContainerState::Running => Ok(container),
        state => Err(Error::State { id: id.into(), state: state.word(), wanted: "running" }),
    }
}

pub(super) async fn exec(inventory: &Inventory, id: &str, exec: Exec) -> Result<Session> {
    let (engine, container_id) = (&inventory.engine, running(inventory, id)?.id);
    if exec.command.is_empty() {
        return Err(Error::Invalid("you must specify at least one command".into()));
    }
    engine.info().await?.require(!exec.env.is_empty(), false, "variables for an exec")?;
    let (cmd, exec) = (exec.command.clone(), Exec { stderr: exec.stderr && !exec.tty, ..exec });
    let Exec { tty, stdin, stderr, .. } = exec;
    if let Some(timeout) = exec.timeout.filter(|_| !stdin && !tty) {
        let request =
            pb::ExecSyncRequest { container_id, cmd, timeout: requests::seconds(timeout) };
        return exec_sync(engine, request, timeout).await;
    }
    // The engine wants at least one stream.
    let request = pb::ExecRequest { container_id, cmd, tty, stdin, stdout: true, stderr };
    let url = engine.call(engine.client.runtime().exec(request)).await?.url;
    Ok(session(open(engine, &url, &exec).await?, &exec, async { None }))
}

/// Runs a command to its end. The engine kills it after the timeout.
async fn exec_sync(
    engine: &Connection,
    request: pb::ExecSyncRequest,
    timeout: Duration,
) -> Result<Session> {
    let timeout = CALL_TIMEOUT.saturating_add(timeout);
    let done = engine.call_within(timeout, engine.client.runtime().exec_sync(request)).await?;
    let (sender, exit) = oneshot::channel();
    let _ = sender.send(Ok(done.exit_code));
    let [stdout, stderr] =
        [done.stdout, done.stderr].map(|bytes| Some(Box::new(Cursor::new(bytes)) as Reader));
    Ok(Session { stdin: None, stdout, stderr, resize: mpsc::channel(1).0, exit })
}

pub(super) async fn attach(inventory: &Arc<Inventory>, id: &str, exec: Exec) -> Result<Session> {
    let (engine, Container { id, config, .. }) = (&inventory.engine, running(inventory, id)?);
    let (tty, stdin, stderr) = (config.tty, exec.stdin && config.stdin, exec.stderr && !config.tty);
    let request = pb::AttachRequest { container_id: id.clone(), tty, stdin, stdout: true, stderr };
    let url = engine.call(engine.client.runtime().attach(request)).await?.url;
    let (exec, inventory) = (Exec { tty, stdin, stderr, ..exec }, inventory.clone());
    let exit_code = async move {
        match containers::wait_for_exit(&inventory, &id, EXIT_TIMEOUT).await.ok()??.state {
            ContainerState::Exited(exit) => Some(exit.code),
            _ => None,
        }
    };
    Ok(session(open(engine, &url, &exec).await?, &exec, exit_code))
}

/// Connects and opens the streams.
async fn open(engine: &Connection, url: &str, exec: &Exec) -> Result<Socket> {
    let streams = [
        (STATUS, "error", true),
        (STDIN, "stdin", exec.stdin),
        (STDOUT, "stdout", true),
        (STDERR, "stderr", exec.stderr),
        (RESIZE, "resize", exec.tty),
    ];
    let opened = async {
        let (mut socket, mut encoder) = (upgrade(engine, url).await?, headers::Writer::new());
        for (stream, name, is_wanted) in streams {
            if !is_wanted {
                continue;
            }
            let block = encoder.write(&vec![("streamtype".into(), name.into())])?.into();
            send(&mut socket, &Frame::Open { stream, fin: false, block }).await?;
            // The server drops data for a stream that it has not replied to.
            until_reply(&mut socket).await?;
        }
        io::Result::Ok(socket)
    };
    let connecting = || "connect to the engine's streaming server".to_owned();
    tokio::time::timeout(STATUS_TIMEOUT, Box::pin(opened))
        .await
        .doing(connecting)?
        .doing(connecting)
}

async fn until_reply(socket: &mut Socket) -> io::Result<()> {
    loop {
        match frame::read(socket).await? {
            Some(Frame::Reply { .. }) => return Ok(()),
            Some(Frame::Ping(_) | Frame::Other) => {}
            _ => return Err(io::Error::other("a stream was refused")),
        }
    }
}

async fn upgrade(engine: &Connection, url: &str) -> io::Result<Socket> {
    let url: hyper::Uri = url.parse().map_err(io::Error::other)?;
    let host = url.authority().filter(|_| url.scheme_str() == Some("http"));
    let host =
        host.ok_or_else(|| io::Error::other("streaming with TLS is not supported"))?.as_str();
    let address =
        tokio::net::lookup_host(host).await?.next().ok_or(io::ErrorKind::AddrNotAvailable)?;
    // The address is on the loopback interface of the engine's network namespace.
    let pid = tokio::net::UnixStream::connect(&engine.socket).await?.peer_cred()?.pid();
    let netns = pid.filter(|pid| *pid > 0).map(|pid| format!("/proc/{pid}/ns/net").into());
    let stream = engine::netns::connect_to(netns, address).await?;
    stream.set_nodelay(true)?;
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.map_err(io::Error::other)?;
    stdx::task::spawn("cri-upgrade", connection.with_upgrades());
    let request = hyper::Request::post(url.path())
        .header("host", host)
        .header("connection", "Upgrade")
        .header("upgrade", "SPDY/3.1")
        .header("x-stream-protocol-version", "v4.channel.k8s.io");
    let request = request.body(String::new()).map_err(io::Error::other)?;
    let response = sender.send_request(request).await.map_err(io::Error::other)?;
    if response.status() != hyper::StatusCode::SWITCHING_PROTOCOLS {
        return Err(io::Error::other(format!("status {}", response.status())));
    }
    hyper::upgrade::on(response).await.map(TokioIo::new).map_err(io::Error::other)
}

async fn send(socket: &mut (impl AsyncWriteExt + Unpin), frame: &Frame) -> io::Result<()> {
    let mut bytes = BytesMut::new();
    frame::write(frame, &mut bytes);
    socket.write_all(&bytes).await
}

/// Relays the streams. `own_code` may replace the exit code of a session that has ended well.
fn session(
    socket: Socket,
    exec: &Exec,
    own_code: impl Future<Output = Option<i32>> + Send + 'static,
) -> Session {
    let [(stdin, input), (stdout, output), (stderr, errors)] =
        [(); 3].map(|()| tokio::io::duplex(BUFFER_BYTES));
    let ((resize, sizes), (mut sender, exit)) = (mpsc::channel(RESIZE_QUEUE), oneshot::channel());
    if let Some(size) = exec.size {
        let _ = resize.try_send(size);
    }
    let (reader, writer) = tokio::io::split(socket);
    let inputs = send_inputs(writer, (input, exec.stdin), (sizes, exec.tty));
    stdx::task::spawn("cri-stream", async move {
        let inputs = async {
            // A process may exit without reading its input.
            let _ = inputs.await;
            std::future::pending::<()>().await;
        };
        let status = tokio::select! {
            status = receive_outputs(reader, output, errors) => status,
            () = inputs => return,
            () = sender.closed() => return,
        };
        let _ = sender.send(match exit_code(&status) {
            Ok(code) => Ok(own_code.await.unwrap_or(code)),
            failed => failed,
        });
    });
    Session {
        stdin: exec.stdin.then(|| Box::new(stdin) as Writer),
        stdout: exec.stdout.then(|| Box::new(stdout) as Reader),
        stderr: exec.stderr.then(|| Box::new(stderr) as Reader),
        resize,
        exit,
    }
}

async fn send_inputs(
    mut socket: WriteHalf<Socket>,
    (mut stdin, mut has_input): (DuplexStream, bool),
    (mut sizes, is_terminal): (mpsc::Receiver<Size>, bool),
) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let (stream, bytes) = tokio::select! {
            biased;
            Some(Size { width, height }) = sizes.recv() => {
                (RESIZE, Bytes::from(json!({"Width": width, "Height": height}).to_string()))
            }
            count = stdin.read(&mut buffer), if has_input => (STDIN, Bytes::copy_from_slice(&buffer[..count?])),
            else => return Ok(()),
        };
        has_input &= !bytes.is_empty();
        if stream == STDIN || is_terminal {
            send(&mut socket, &Frame::Data { stream, fin: bytes.is_empty(), bytes }).await?;
        }
    }
}

/// Copies the output, and returns the `Status` object that follows it; null if the connection ends before.
async fn receive_outputs(
    mut socket: ReadHalf<Socket>,
    mut stdout: DuplexStream,
    mut stderr: DuplexStream,
) -> Value {
    while let Ok(Some(frame)) = frame::read(&mut socket).await {
        // Writes fail if the caller does not want the stream.
        match frame {
            Frame::Data { stream: STDOUT, bytes, .. } => drop(stdout.write_all(&bytes).await),
            Frame::Data { stream: STDERR, bytes, .. } => drop(stderr.write_all(&bytes).await),
            Frame::Data { stream: STATUS, bytes, .. } => {
                return serde_json::from_slice(&bytes).unwrap_or_default();
            }
            _ => {}
        }
    }
    Value::Null
}

fn exit_code(status: &Value) -> Result<i32> {
    if status["status"] == "Success" {
        return Ok(0);
    }
    let mut causes = status["details"]["causes"].as_array().into_iter().flatten();
    let code = causes.find(|cause| cause["reason"] == "ExitCode");
    let message = status["message"].as_str().unwrap_or("the engine has closed the connection");
    code.and_then(|code| code["message"].as_str()?.parse().ok())
        .ok_or_else(|| Error::Engine(message.into()))
}
