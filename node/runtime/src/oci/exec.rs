//! Exec: additional processes in a container. Attach: clients of the main process's streams.

use super::Inner;
use super::create::write_json;
use crate::error::Doing;
use crate::session::{Reader, Size, Writer};
use crate::shim::client::{self, Connection};
use crate::shim::protocol::{Frame, Request};
use crate::shim::pty::Pty;
use crate::{ContainerState, Error, Exec, Exit, Result, Session};
use futures::{SinkExt, StreamExt};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::process::Child;
use tokio::sync::{mpsc, oneshot};

/// Buffer size of a stream between an attached client and the shim.
const STREAM_BUFFER_BYTES: usize = 64 << 10;
/// Maximum number of queued terminal sizes.
const RESIZE_QUEUE: usize = 4;
/// Time for a process to exit after SIGTERM, and after SIGKILL, when its session was dropped.
const ABANDONED_EXIT_TIMEOUT: Duration = Duration::from_secs(1);

impl Inner {
    pub(super) async fn exec(&self, id: &str, exec: Exec) -> Result<Session> {
        let entry = self.entry(id)?;
        if entry.container.state != ContainerState::Running {
            let state = entry.container.state.word();
            return Err(Error::State { id: id.into(), state, wanted: "running" });
        }
        if exec.command.is_empty() {
            return Err(Error::Invalid("you must specify at least one command".into()));
        }
        let dir = self.dir(id);
        let name = format!("exec-{:08x}", rand::random::<u32>());
        let files = ExecFiles {
            cli: self.cli(id),
            container: id.to_owned(),
            process: dir.join(format!("{name}.json")),
            log: dir.join(format!("{name}.log")),
            pid: dir.join(format!("{name}.pid")),
        };
        write_json(&files.process, &exec_process(&dir, &exec)?)?;
        let (mut pty, mut slave) = (None, None);
        let stdio = if exec.tty {
            let (master, other) = Pty::open(exec.size).doing(|| "open a terminal".into())?;
            let stdio = other.stdio().doing(|| "open a terminal".into())?;
            (pty, slave) = (Some(master), Some(other));
            stdio
        } else {
            let piped = |requested| if requested { Stdio::piped() } else { Stdio::null() };
            [piped(exec.stdin), piped(exec.stdout), piped(exec.stderr)]
        };
        let child = files.cli.exec(id, &files.process, (&files.log, &files.pid), stdio);
        let child = child.doing(|| "start the OCI runtime".into())?;
        drop(slave);
        Ok(open_session(child, pty, &exec, files))
    }

    /// Attaches to a container's main process.
    pub(super) async fn attach(&self, id: &str, exec: Exec) -> Result<Session> {
        let entry = self.entry(id)?;
        let tty = entry.container.config.tty;
        if matches!(entry.container.state, ContainerState::Exited(_) | ContainerState::Unknown) {
            let state = entry.container.state.word();
            return Err(Error::State { id: id.into(), state, wanted: "running" });
        }
        let has_stderr = exec.stderr && !tty;
        let has_stdin = exec.stdin && entry.container.config.stdin;
        let request = Request::Attach { stdin: has_stdin, stdout: exec.stdout, stderr: has_stderr };
        let connection = client::open(&self.dir(id), &request).await;
        let connection = connection
            .map_err(|error| Error::Shim { id: id.to_owned(), reason: error.to_string() })?;
        let (stdin, stdin_end) = tokio::io::duplex(STREAM_BUFFER_BYTES);
        let (stdout, stdout_end) = tokio::io::duplex(STREAM_BUFFER_BYTES);
        let (stderr, stderr_end) = tokio::io::duplex(STREAM_BUFFER_BYTES);
        let (resize, sizes) = mpsc::channel(RESIZE_QUEUE);
        let (exit_sender, exit) = oneshot::channel();
        if let Some(size) = exec.size {
            let _ = resize.try_send(size);
        }
        let streams = ShimStreams { stdin: stdin_end, stdout: stdout_end, stderr: stderr_end };
        stdx::task::spawn("attach", async move {
            if let Some(exit) = copy_streams(connection, streams, sizes).await {
                // Fails if the session was dropped.
                let _ = exit_sender.send(Ok(exit.code));
            }
        });
        Ok(Session {
            stdin: exec.stdin.then(|| Box::new(stdin) as Writer),
            stdout: exec.stdout.then(|| Box::new(stdout) as Reader),
            stderr: has_stderr.then(|| Box::new(stderr) as Reader),
            resize,
            exit,
        })
    }
}

/// The OCI `process` object of an exec: the container's own with another command.
fn exec_process(dir: &Path, exec: &Exec) -> Result<Value> {
    let path = dir.join("config.json");
    let bytes = fs::read(&path).doing(|| format!("read {}", path.display()))?;
    let config: Value = serde_json::from_slice(&bytes)
        .map_err(|error| Error::Invalid(format!("{} is damaged: {error}", path.display())))?;
    let mut process = config["process"].clone();
    process["args"] = json!(exec.command);
    process["terminal"] = json!(exec.tty);
    if let Some(size) = exec.size.filter(|_| exec.tty) {
        // The initial size, for programs that read it at once. Later sizes are signalled by
        // SIGWINCH.
        process["consoleSize"] = json!({"width": size.width, "height": size.height});
    }
    if let Some(env) = process["env"].as_array_mut() {
        if exec.tty && !env.iter().any(|line| line.as_str().is_some_and(|l| l.starts_with("TERM=")))
        {
            env.push(json!("TERM=xterm"));
        }
        env.extend(exec.env.iter().map(|(name, value)| json!(format!("{name}={value}"))));
    }
    Ok(process)
}

/// Temporary files of one exec.
struct ExecFiles {
    cli: super::cli::Cli,
    container: String,
    process: PathBuf,
    log: PathBuf,
    /// Pid file written by the OCI runtime.
    pid: PathBuf,
}

impl Drop for ExecFiles {
    fn drop(&mut self) {
        for path in [&self.process, &self.log, &self.pid] {
            // They may be gone already, with the container.
            let _ = fs::remove_file(path);
        }
    }
}

/// Connects the streams of a process to a session.
fn open_session(mut child: Child, pty: Option<Pty>, exec: &Exec, files: ExecFiles) -> Session {
    let (resize, sizes) = mpsc::channel(RESIZE_QUEUE);
    let (exit_sender, exit) = oneshot::channel();
    let (stdin, stdout, stderr): (Option<Writer>, Option<Reader>, Option<Reader>) = match &pty {
        Some(pty) => {
            (exec.stdin.then(|| Box::new(pty.clone()) as Writer), Some(Box::new(pty.clone())), None)
        }
        None => (
            child.stdin.take().map(|pipe| Box::new(pipe) as Writer),
            child.stdout.take().map(|pipe| Box::new(pipe) as Reader),
            child.stderr.take().map(|pipe| Box::new(pipe) as Reader),
        ),
    };
    stdx::task::spawn("exec", supervise(child, pty, sizes, exit_sender, files));
    Session { stdin, stdout, stderr, resize, exit }
}

/// Waits for the process to exit. Kills it when the session is dropped.
async fn supervise(
    mut child: Child,
    pty: Option<Pty>,
    mut sizes: mpsc::Receiver<Size>,
    mut exit: oneshot::Sender<Result<i32>>,
    files: ExecFiles,
) {
    let runtime = child.id().and_then(|pid| i32::try_from(pid).ok());
    let mut is_resizable = true;
    let status = loop {
        tokio::select! {
            status = child.wait() => break status,
            () = exit.closed() => {
                kill_abandoned(child, runtime, &files).await;
                return;
            }
            size = sizes.recv(), if is_resizable => match (size, &pty) {
                (Some(size), Some(pty)) => {
                    if let Err(error) = pty.resize(size, runtime).await {
                        tracing::debug!(%error, "failed to resize the terminal of an exec");
                    }
                }
                (None, _) => is_resizable = false,
                _ => {}
            },
        }
    };
    let result = match status {
        Ok(status) => exit_code(status, &files.log),
        Err(error) => Err(error).doing(|| "wait for the process".into()),
    };
    // Fails if the session was dropped.
    let _ = exit.send(result);
}

/// Ends a process after its session was dropped: SIGTERM, then SIGKILL.
async fn kill_abandoned(mut child: Child, runtime: Option<i32>, files: &ExecFiles) {
    // The OCI runtime forwards SIGTERM to the process and exits with it. runsc would exit alone.
    if let Some(pid) = runtime.filter(|_| !files.cli.is_gvisor) {
        let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::SIGTERM);
    }
    if tokio::time::timeout(ABANDONED_EXIT_TIMEOUT, child.wait()).await.is_ok() {
        return;
    }
    // As long as the runtime runs, the process has not been reaped, so its pid is not reused.
    let pid = fs::read_to_string(&files.pid).ok().and_then(|text| text.trim().parse().ok());
    if let Some(pid) = pid {
        let _ = files.cli.kill_exec(&files.container, pid).await;
        let _ = tokio::time::timeout(ABANDONED_EXIT_TIMEOUT, child.wait()).await;
    }
}

/// The exit code, or the reason why the process could not be started.
fn exit_code(status: ExitStatus, log: &Path) -> Result<i32> {
    use std::os::unix::process::ExitStatusExt;
    if !status.success()
        && let Some(message) = super::cli::last_error(log)
    {
        let operation = "failed to exec in container: OCI runtime exec failed";
        return Err(Error::Oci { operation, message });
    }
    Ok(status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(255))
}

/// The shim's side of an attached client's streams.
struct ShimStreams {
    stdin: DuplexStream,
    stdout: DuplexStream,
    stderr: DuplexStream,
}

/// Copies data between an attached client and the shim. Returns the exit status of the container;
/// `None` if either side disconnected before.
async fn copy_streams(
    connection: Connection,
    streams: ShimStreams,
    mut sizes: mpsc::Receiver<Size>,
) -> Option<Exit> {
    let (mut sink, mut source) = connection.split();
    let ShimStreams { mut stdin, mut stdout, mut stderr } = streams;
    let inputs = async {
        let mut buffer = vec![0; 16 << 10];
        let (mut has_input, mut is_resizable) = (true, true);
        while has_input || is_resizable {
            let frame = tokio::select! {
                read = stdin.read(&mut buffer), if has_input => match read {
                    Ok(count) if count > 0 => Frame::Stdin(buffer[..count].to_vec().into()),
                    _ => { has_input = false; Frame::StdinEnd }
                },
                size = sizes.recv(), if is_resizable => match size {
                    Some(size) => Frame::Resize(size),
                    None => { is_resizable = false; continue }
                },
            };
            sink.send(frame).await?;
        }
        std::future::pending::<std::io::Result<()>>().await
    };
    let outputs = async {
        while let Some(Ok(frame)) = source.next().await {
            let written = match frame {
                Frame::Stdout(bytes) => stdout.write_all(&bytes).await,
                Frame::Stderr(bytes) => stderr.write_all(&bytes).await,
                Frame::Exit(json) => return serde_json::from_slice(&json).ok(),
                _ => Ok(()),
            };
            if written.is_err() {
                return None;
            }
        }
        None
    };
    tokio::select! {
        exit = outputs => exit,
        _ = inputs => None,
    }
}
