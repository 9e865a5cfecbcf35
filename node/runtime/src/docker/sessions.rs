//! Exec and attach.

use super::api::{REQUEST_TIMEOUT, model};
use super::streams::{self, Output};
use super::{Node, monitor};
use crate::session::{Reader, Writer};
use crate::{ContainerState, Error, Exec, Result, Session, Size};
use bollard::models::{ExecConfig, ExecInspectResponse};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::json;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncWriteExt, DuplexStream};
use tokio::net::unix::OwnedWriteHalf;
use tokio::sync::{mpsc, oneshot};

/// The engine always has keys that detach a terminal. Its default would hold back each Ctrl-P.
const DETACH_KEYS: &str = "ctrl-@,ctrl-_,ctrl-q,ctrl-_,ctrl-@,ctrl-q";
const PIPE_BYTES: usize = 64 << 10;
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(5);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time for the exit of a container after the end of its output.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The process at the other end of a session.
enum Process {
    /// With the id of the exec.
    Exec(String),
    /// With the id of the container.
    Main(String),
    /// An exec that has not started, with the reason.
    Failed(String),
}

pub(super) async fn exec(node: &Arc<Node>, id: &str, exec: Exec) -> Result<Session> {
    node.container_in(id, &ContainerState::Running)?;
    let config = model::<ExecConfig>(json!({
        "Cmd": exec.command, "Env": super::spec::environment(&exec.env), "Tty": exec.tty, "DetachKeys": DETACH_KEYS,
        "AttachStdin": exec.stdin, "AttachStdout": true, "AttachStderr": true,
    }))?;
    let id = node
        .engine
        .call("exec", |docker| async move { docker.create_exec(id, *config).await })
        .await?
        .id;
    let start = json!({"Tty": exec.tty}).to_string();
    let (mut output, input) =
        streams::open(&node.engine, "POST", &format!("/exec/{id}/start"), &start).await?;
    let has_started =
        poll(node, &id, |state| pid(&state).map(|_| true).or(state.exit_code.map(|_| false)));
    if !tokio::time::timeout(REQUEST_TIMEOUT, has_started)
        .await
        .map_err(|_| Error::Timeout("the exec"))??
    {
        // The engine sends the reason as output.
        let reason =
            streams::next(&mut output, exec.tty).await.ok().flatten().map(|(_, bytes)| bytes);
        let message = String::from_utf8_lossy(&reason.unwrap_or_default()).trim().to_owned();
        return Ok(connect(node, Process::Failed(message), &exec, (output, input)).await);
    }
    Ok(connect(node, Process::Exec(id), &exec, (output, input)).await)
}

pub(super) async fn attach(node: &Arc<Node>, id: &str, exec: Exec) -> Result<Session> {
    let config = node.container_in(id, &ContainerState::Running)?.config;
    let exec = Exec { tty: config.tty, stdin: exec.stdin && config.stdin, ..exec };
    let path = |streams: &str| {
        format!("/containers/{id}/attach?stream=1&{streams}&detachKeys={DETACH_KEYS}")
    };
    let (output, mut input) =
        streams::open(&node.engine, "POST", &path("stdout=1&stderr=1"), "").await?;
    if exec.stdin {
        // On a shared connection, the end of the input would end the output.
        input.forget();
        input = streams::open(&node.engine, "POST", &path("stdin=1"), "").await?.1;
    }
    Ok(connect(node, Process::Main(id.to_owned()), &exec, (output, input)).await)
}

async fn connect(
    node: &Arc<Node>,
    process: Process,
    exec: &Exec,
    (output, input): (Output, OwnedWriteHalf),
) -> Session {
    let (node, tty) = (node.clone(), exec.tty);
    if let Some(size) = exec.size.filter(|_| tty) {
        process.resize(&node, size).await;
    }
    let pipe = |wanted: bool| {
        wanted
            .then(|| tokio::io::duplex(PIPE_BYTES))
            .map(|(from, to)| (Box::new(from) as Reader, to))
            .unzip()
    };
    let ((stdout, to_stdout), (stderr, to_stderr)) = (pipe(exec.stdout), pipe(exec.stderr && !tty));
    let ((resize, sizes), (mut report, exit)) = (mpsc::channel(4), oneshot::channel());
    stdx::task::spawn("docker-session", async move {
        let exited = Box::pin(async {
            relay(output, tty, [to_stdout, to_stderr]).await;
            process.exit_code(&node).await
        });
        tokio::select! {
            code = exited => drop(report.send(code)),
            () = report.closed() => process.abandon(&node).await,
            never = process.follow_sizes(&node, sizes), if tty => match never {},
        }
    });
    Session { stdin: exec.stdin.then(|| Box::new(input) as Writer), stdout, stderr, resize, exit }
}

/// Passes output on until its end. That of a stream without a reader is discarded.
async fn relay(mut output: Output, tty: bool, mut pipes: [Option<DuplexStream>; 2]) {
    while let Ok(Some((stream, bytes))) = streams::next(&mut output, tty).await {
        if let Some(pipe) = &mut pipes[stream as usize] {
            let _ = pipe.write_all(&bytes).await;
        }
    }
}

/// Inspects an exec until it has a result.
async fn poll<T>(
    node: &Node,
    id: &str,
    result: impl Fn(ExecInspectResponse) -> Option<T>,
) -> Result<T> {
    let mut interval = MIN_POLL_INTERVAL;
    loop {
        let state =
            node.engine.call("exec", |docker| async move { docker.inspect_exec(id).await }).await?;
        if let Some(result) = result(state) {
            return Ok(result);
        }
        tokio::time::sleep(interval).await;
        interval = (interval * 3 / 2).min(MAX_POLL_INTERVAL);
    }
}

fn pid(state: &ExecInspectResponse) -> Option<Pid> {
    state.pid.filter(|pid| *pid > 1)?.try_into().ok().map(Pid::from_raw)
}

impl Process {
    async fn exit_code(&self, node: &Node) -> Result<i32> {
        match self {
            Self::Exec(id) => poll(node, id, |state| state.exit_code?.try_into().ok()).await,
            Self::Failed(reason) => Err(Error::Oci { operation: "exec", message: reason.clone() }),
            Self::Main(id) => {
                let exited = tokio::time::timeout(EXIT_TIMEOUT, monitor::exit_code(node, id)).await;
                exited.map_err(|_| Error::Oci {
                    operation: "attach",
                    message: "the engine has closed the stream".into(),
                })
            }
        }
    }

    /// Kills an exec, which the engine would let run. The OCI runtime has made it the leader of a process group.
    async fn abandon(&self, node: &Node) {
        if let Self::Exec(id) = self
            && let Ok(state) = poll(node, id, Some).await
            && let (Some(pid), Some(true), Some(container)) =
                (pid(&state), state.running, state.container_id)
            && std::fs::read_to_string(format!("/proc/{pid}/cgroup"))
                .is_ok_and(|groups| groups.contains(&container))
        {
            let _ = killpg(pid, Signal::SIGKILL);
        }
    }

    async fn follow_sizes(&self, node: &Node, mut sizes: mpsc::Receiver<Size>) -> Infallible {
        while let Some(size) = sizes.recv().await {
            self.resize(node, size).await;
        }
        std::future::pending().await
    }

    async fn resize(&self, node: &Node, Size { width, height }: Size) {
        let path = match self {
            Self::Failed(_) => return,
            Self::Exec(id) => format!("/exec/{id}/resize?w={width}&h={height}"),
            Self::Main(id) => format!("/containers/{id}/resize?w={width}&h={height}"),
        };
        if let Err(error) = streams::open(&node.engine, "POST", &path, "").await {
            tracing::debug!(path, error = stdx::chain(&error), "terminal not resized");
        }
    }
}
