//! exec and attach.

use http::Response;
use runtime::{Runtime, Session, Size};
use std::sync::Arc;
use std::time::Duration;
use stdx::serve::Body;
use tokio::sync::mpsc;

use super::channels::{self, Channels, OutputChannel, QUEUE_LENGTH};
use super::request::{Request, plain};
use super::spdy::{Connection, Stream};
use super::upgrade::{self, Protocol};
use super::{ContainerTarget, websocket};

const OPEN_STREAMS_TIMEOUT: Duration = Duration::from_secs(30);
const TERMINAL_SIZE_TIMEOUT: Duration = Duration::from_millis(200);
/// Time that a client has to close the connection after it has got the status.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A new process.
    Exec,
    /// The container's own process.
    Attach,
}

/// Upgrades the connection and runs the session on it.
pub(super) fn serve(
    kind: Kind,
    request: Request,
    target: ContainerTarget,
    runtime: Arc<dyn Runtime>,
) -> Response<Body> {
    let exec = channels::parse_query(&request.query);
    if kind == Kind::Exec && exec.command.is_empty() {
        return plain(400, "you must specify at least one command for the container");
    }
    if !(exec.stdin || exec.stdout || exec.stderr) {
        return plain(400, "you must specify at least one of stdin, stdout, stderr");
    }
    let Some(container_id) = target.container_id.filter(|_| target.is_running) else {
        return plain(400, &format!("container {} is not running", target.name));
    };
    let chosen = upgrade::choose(&request.headers);
    let Some(protocol) = chosen else {
        return plain(400, "unable to upgrade: a WebSocket or SPDY/3.1 upgrade is needed");
    };
    let (response, upgraded) = match upgrade::accept(request, &protocol) {
        Ok(accepted) => accepted,
        Err(response) => return response,
    };
    stdx::task::spawn("exec", async move {
        let Ok(upgraded) = upgraded.await else { return };
        let begin = async |exec: runtime::Exec| match kind {
            Kind::Exec => runtime.exec(&container_id, exec).await,
            Kind::Attach => runtime.attach(&container_id, exec).await,
        };
        match protocol {
            Protocol::WebSocket { subprotocol, base64 } => {
                let mut channels = websocket::channels(
                    websocket::open(upgraded).await,
                    &exec,
                    subprotocol,
                    base64,
                );
                let exec = with_terminal_size(exec, &mut channels).await;
                run(begin(exec).await, channels).await;
            }
            Protocol::Spdy { .. } => {
                let connection = Connection::new(hyper_util::rt::TokioIo::new(upgraded));
                let expected = [
                    ("error", true),
                    ("stdin", exec.stdin),
                    ("stdout", exec.stdout),
                    ("stderr", exec.stderr),
                    ("resize", exec.tty),
                ];
                let Some((connection, streams)) = accept_streams(connection, &expected).await
                else {
                    return;
                };
                let (mut channels, writing) = over_spdy(streams);
                let exec = with_terminal_size(exec, &mut channels).await;
                run(begin(exec).await, channels).await;
                let _ = writing.await;
                let _ = tokio::time::timeout(CLOSE_TIMEOUT, connection.closed()).await;
            }
            Protocol::Tunnel => {}
        }
    });
    response
}

/// Waits for the size of the client's terminal, which the client sends first, so that the process
/// starts with it.
async fn with_terminal_size(mut exec: runtime::Exec, channels: &mut Channels) -> runtime::Exec {
    if exec.tty {
        let first = tokio::time::timeout(TERMINAL_SIZE_TIMEOUT, channels.resize.recv()).await;
        exec.size = first.ok().flatten();
    }
    exec
}

/// Runs a session, or sends the error of its start to the client.
async fn run(session: runtime::Result<Session>, channels: Channels) {
    match session {
        Ok(session) => channels::run_session(session, channels).await,
        Err(error) => {
            let _ = channels
                .out
                .send((OutputChannel::Error, channels::start_error_status(&error)))
                .await;
        }
    }
}

/// Accepts the streams of a session.
async fn accept_streams(
    mut connection: Connection,
    expected: &[(&str, bool)],
) -> Option<(Connection, Vec<Stream>)> {
    let count = expected.iter().filter(|(_, is_expected)| *is_expected).count();
    let opened = tokio::time::timeout(OPEN_STREAMS_TIMEOUT, async {
        let mut streams = Vec::with_capacity(count);
        while streams.len() < count {
            let stream = connection.accept().await?;
            stream.reply().await.ok()?;
            streams.push(stream);
        }
        Some(streams)
    });
    let streams = opened.await.ok()??;
    Some((connection, streams))
}

/// Passes on terminal sizes, of which a stream has one per line.
async fn forward_sizes(mut stream: Stream, resize: mpsc::Sender<Size>) {
    while let Some(bytes) = stream.incoming.recv().await {
        let lines = bytes.split(|byte| *byte == b'\n');
        for size in lines.filter_map(channels::parse_size) {
            let _ = resize.send(size).await;
        }
    }
}

/// Connects SPDY streams with channels. The task ends when all output is sent.
fn over_spdy(streams: Vec<Stream>) -> (Channels, tokio::task::JoinHandle<()>) {
    let (out, mut outgoing) = mpsc::channel::<(OutputChannel, bytes::Bytes)>(QUEUE_LENGTH);
    let mut stdin = mpsc::channel(1).1;
    let (resize_in, resize) = mpsc::channel::<Size>(QUEUE_LENGTH);
    let mut senders = Vec::new();
    for stream in streams {
        let kind = stream.header("streamtype").to_owned();
        match kind.as_str() {
            "stdout" => senders.push((OutputChannel::Stdout, stream.sender())),
            "stderr" => senders.push((OutputChannel::Stderr, stream.sender())),
            "error" => senders.push((OutputChannel::Error, stream.sender())),
            "stdin" => stdin = stream.incoming,
            "resize" => {
                stdx::task::spawn("spdy-resize", forward_sizes(stream, resize_in.clone()));
            }
            _ => {}
        }
    }
    let writing = stdx::task::spawn("spdy-output", async move {
        while let Some((to, bytes)) = outgoing.recv().await {
            let last = to == OutputChannel::Error;
            let sender = senders.iter().find(|(kind, _)| *kind == to);
            if let Some((_, sender)) = sender
                && sender.send(bytes).await.is_err()
            {
                return;
            }
            if last {
                break;
            }
        }
        for (_, sender) in &senders {
            sender.finish().await;
        }
    });
    (Channels { stdin, resize, out }, writing)
}
