//! Life cycle of one container in its shim: create, start on request, reap, record the exit.

use super::output::Output;
use super::process::Process;
use super::pty::{Pty, Slave};
use super::{EXIT_FILE, PROCESS_FILE, ProcessRecord, Settings, now_nanos};
use crate::log::Stream;
use crate::oci::{CREATE_FAILED_EXIT_CODE, cli::Cli};
use crate::{Exit, cgroup, image, signal as signals};
use nix::sys::signal::Signal;
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid};
use nix::unistd::Pid;
use parking_lot::Mutex;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::net::unix::pipe;
use tokio::process::Child;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;

/// Time for the output streams to end after the main process has exited. After that, other
/// processes of the container that keep them open are killed.
const OUTPUT_END_TIMEOUT: Duration = Duration::from_millis(100);
/// Time for the output streams to end after all processes of the container have been killed.
const OUTPUT_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for clients to receive the last frames.
const CLIENT_CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
/// Interval at which the OCI runtime's pid file is read until it exists.
const PID_FILE_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Exit code of a process killed by SIGTERM.
const SIGTERM_EXIT_CODE: i32 = 143;
/// Exit code of a process whose exit status is lost.
const UNKNOWN_EXIT_CODE: i32 = 255;

/// State of a shim.
pub(super) struct Container {
    dir: PathBuf,
    pub(super) settings: Settings,
    cli: Cli,
    pub(super) output: Output,
    /// Exit status. Set when the log is complete and the exit is recorded on disk.
    pub(super) exit: watch::Sender<Option<Exit>>,
    /// Standard input of the process; `None` after it was closed.
    pub(super) input: tokio::sync::Mutex<Option<Input>>,
    pub(super) pty: Option<Pty>,
    /// The lock is held while the process is reaped and while it is signalled, so that no signal
    /// reaches another process with the same pid.
    process: Mutex<Process>,
    /// Held during `start`. The process may exit before the OCI runtime reports that it has been
    /// started.
    starting: tokio::sync::Mutex<()>,
    /// Whether the container is stopped because the node has lost its lease.
    pub(super) lease_lost: AtomicBool,
    /// Notifies the main loop of an exit that does not send SIGCHLD.
    exited: Notify,
    /// Tasks of client connections.
    pub(super) connections: TaskTracker,
    /// Whether the OCI runtime has deleted the container.
    pub(super) deleted: watch::Sender<bool>,
}

/// Standard input of the process.
pub(super) enum Input {
    Pipe(pipe::Sender),
    Terminal(Pty),
}

/// Creates the container. With a terminal only that is created, because the OCI runtime creates and
/// starts such a container in one step.
pub(super) async fn prepare(
    dir: &Path,
    settings: Settings,
) -> io::Result<(Container, Option<Slave>, Vec<OutputSource>)> {
    let cli = Cli::new(&settings.runtime, &settings.runtime_root);
    let mut container = Container {
        dir: dir.to_owned(),
        output: Output::open(&settings)?,
        cli,
        exit: watch::Sender::new(None),
        input: tokio::sync::Mutex::default(),
        pty: None,
        process: Mutex::new(Process::Absent),
        starting: tokio::sync::Mutex::default(),
        lease_lost: AtomicBool::new(false),
        exited: Notify::new(),
        connections: TaskTracker::new(),
        deleted: watch::Sender::new(false),
        settings,
    };
    if container.settings.tty {
        let (pty, slave) = Pty::open(None)?;
        container.input = tokio::sync::Mutex::new(Some(Input::Terminal(pty.clone())));
        container.pty = Some(pty.clone());
        return Ok((container, Some(slave), vec![OutputSource::Terminal(pty)]));
    }
    let stdin = if container.settings.stdin {
        let (read, write) = nix::unistd::pipe2(nix::fcntl::OFlag::O_CLOEXEC)?;
        let write = pipe::Sender::from_owned_fd(write)?;
        container.input = tokio::sync::Mutex::new(Some(Input::Pipe(write)));
        Stdio::from(read)
    } else {
        Stdio::null()
    };
    let (stdout, child_stdout) = output_pipe()?;
    let (stderr, child_stderr) = output_pipe()?;
    let pid_file = dir.join("pid");
    let settings = &container.settings;
    let stdio = [stdin, child_stdout, child_stderr];
    container.cli.create(&settings.id, &settings.bundle, &pid_file, stdio).await?;
    *container.process.lock() = Process::Alive { pid: read_pid(&pid_file)?, runtime: None };
    container.save_process(0)?;
    let sources = vec![
        OutputSource::Pipe(Stream::Stdout, stdout),
        OutputSource::Pipe(Stream::Stderr, stderr),
    ];
    Ok((container, None, sources))
}

/// An output stream of the process.
pub(super) enum OutputSource {
    Pipe(Stream, pipe::Receiver),
    Terminal(Pty),
}

/// Creates a pipe for output. Returns the shim's end and that of the process.
fn output_pipe() -> io::Result<(pipe::Receiver, Stdio)> {
    let (read, write) = nix::unistd::pipe2(nix::fcntl::OFlag::O_CLOEXEC)?;
    Ok((pipe::Receiver::from_owned_fd(read)?, write.into()))
}

/// Reads a pid file of the OCI runtime.
fn read_pid(path: &Path) -> io::Result<i32> {
    let text = std::fs::read_to_string(path)?;
    text.trim().parse().map_err(|_| io::Error::other(format!("invalid pid file: {text:?}")))
}

impl Container {
    /// Reads the output until the container has exited, and deletes it. `children` receives `SIGCHLD`.
    pub(super) async fn supervise(
        self: Arc<Self>,
        sources: Vec<OutputSource>,
        mut children: tokio::signal::unix::Signal,
    ) {
        let readers = sources.into_iter().map(|source| self.clone().spawn_reader(source));
        let readers = readers.collect();
        let exit = loop {
            if let Some(exit) = self.reap() {
                break exit;
            }
            tokio::select! {
                _ = children.recv() => {}
                () = self.exited.notified() => {}
            }
        };
        self.finish(exit, readers).await;
    }

    /// Starts the process. `slave` is the terminal, which is available only once.
    pub(super) async fn start(self: &Arc<Self>, slave: Option<Slave>) -> io::Result<()> {
        if self.lease_lost.load(Ordering::Relaxed) {
            return Err(io::Error::other("the node has lost its lease"));
        }
        match slave {
            None if self.settings.tty => Err(io::Error::other("container was started before")),
            None => {
                let _starting = self.starting.lock().await;
                self.cli.start(&self.settings.id).await?;
                self.save_process(now_nanos())
            }
            Some(slave) => self.start_in_foreground(&slave).await,
        }
    }

    /// Creates and starts a container with a terminal. Waits until the process exists.
    async fn start_in_foreground(self: &Arc<Self>, slave: &Slave) -> io::Result<()> {
        let pid_file = self.dir.join("pid");
        let settings = &self.settings;
        let mut child = self.cli.run(&settings.id, &settings.bundle, &pid_file, slave.stdio()?)?;
        let runtime = child.id().and_then(|pid| i32::try_from(pid).ok());
        let runtime = runtime.ok_or_else(|| io::Error::other("the OCI runtime has no pid"))?;
        *self.process.lock() = Process::Creating { runtime };
        let pid = loop {
            if let Ok(pid) = read_pid(&pid_file) {
                break pid;
            }
            if child.try_wait()?.is_some() {
                let reason = self.cli.last_error(&settings.bundle);
                let message = format!("OCI runtime create failed: {reason}");
                let exit = Exit { message, ..self.new_exit(CREATE_FAILED_EXIT_CODE, None) };
                self.set_exited(exit);
                return Err(io::Error::other(reason));
            }
            tokio::time::sleep(PID_FILE_POLL_INTERVAL).await;
        };
        *self.process.lock() = Process::Alive { pid, runtime: Some(runtime) };
        let saved = self.save_process(now_nanos());
        let container = self.clone();
        stdx::task::spawn("foreground", async move { container.wait_for_runtime(child).await });
        saved
    }

    /// Waits for the OCI runtime in the foreground, which exits with the code of the process.
    async fn wait_for_runtime(&self, mut child: Child) {
        let (code, signal) = match child.wait().await {
            Ok(status) => (status.code().unwrap_or(UNKNOWN_EXIT_CODE), status.signal()),
            Err(_) => (UNKNOWN_EXIT_CODE, None),
        };
        let signal = signal.or_else(|| (code > 128 && code < 193).then_some(code - 128));
        self.set_exited(self.new_exit(code, signal));
    }

    /// Records an exit for which the shim gets no SIGCHLD.
    fn set_exited(&self, exit: Exit) {
        self.process.lock().set_exited(exit);
        self.exited.notify_one();
    }

    /// Reaps the main process. Returns its exit status; `None` while it runs. Other children have
    /// waiters of their own.
    fn reap(&self) -> Option<Exit> {
        let mut process = self.process.lock();
        if let Process::Alive { pid, runtime: None } = *process
            && let Some((code, signal)) = wait_without_blocking(Pid::from_raw(pid))
        {
            process.set_exited(self.new_exit(code, signal));
        }
        process.exit().cloned()
    }

    /// Exit status of a process that has just exited.
    fn new_exit(&self, code: i32, signal: Option<i32>) -> Exit {
        let lease_lost = self.lease_lost.load(Ordering::Relaxed);
        // An interrupted process has not completed its work, even if it exits with 0 on SIGTERM.
        let code = if lease_lost && code == 0 { SIGTERM_EXIT_CODE } else { code };
        let oom = cgroup::Hierarchy::detect().map(|tree| tree.oom_kills(&self.settings.cgroup));
        Exit {
            code,
            signal,
            oom_killed: code != 0 && oom.unwrap_or_default() > 0,
            lease_lost,
            finished_at: now_nanos(),
            message: String::new(),
        }
    }

    /// Sends a signal to the main process. Succeeds if it has exited.
    pub(super) async fn kill(&self, signal: i32) -> io::Result<()> {
        let Ok(known) = Signal::try_from(signal) else {
            // `nix` has no real-time signals.
            let is_alive = matches!(*self.process.lock(), Process::Alive { .. });
            return if is_alive { self.cli.kill(&self.settings.id, signal).await } else { Ok(()) };
        };
        let mut process = self.process.lock();
        match *process {
            Process::Alive { pid, .. } => match nix::sys::signal::kill(Pid::from_raw(pid), known) {
                Err(nix::Error::ESRCH) => Ok(()),
                sent => Ok(sent?),
            },
            Process::Absent if known == Signal::SIGKILL => {
                // A container with a terminal that is removed before its start.
                process.set_exited(self.new_exit(128 + signal, Some(signal)));
                self.exited.notify_one();
                Ok(())
            }
            Process::Absent | Process::Creating { .. } | Process::Exited { .. } => Ok(()),
        }
    }

    /// Kills the main process from any thread, without waiting for other tasks of the shim.
    pub(super) fn kill_now(&self) {
        if let Process::Alive { pid, .. } = *self.process.lock() {
            // Fails if the process has exited.
            let _ = nix::sys::signal::kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
    }

    /// Spawns a task that reads an output stream.
    fn spawn_reader(self: Arc<Self>, source: OutputSource) -> JoinHandle<()> {
        stdx::task::spawn("output", async move {
            match source {
                OutputSource::Pipe(stream, pipe) => self.output.read(stream, pipe).await,
                OutputSource::Terminal(pty) => self.output.read(Stream::Stdout, pty).await,
            }
        })
    }

    /// Sets the size of the terminal.
    pub(super) async fn resize(&self, size: crate::Size) {
        let runtime = self.process.lock().foreground_runtime();
        if let Some(pty) = &self.pty
            && let Err(error) = pty.resize(size, runtime).await
        {
            tracing::debug!(container = self.settings.id, %error, "failed to resize the terminal");
        }
    }

    /// Completes the log, records the exit, notifies clients, and deletes the container.
    async fn finish(&self, exit: Exit, readers: Vec<JoinHandle<()>>) {
        // Clients that are notified of the exit read the start time from disk.
        drop(self.starting.lock().await);
        let mut deleted = false;
        let has_run = self.process.lock().pid().is_some();
        if has_run {
            let mut readers = futures::future::join_all(readers);
            if tokio::time::timeout(OUTPUT_END_TIMEOUT, &mut readers).await.is_err() {
                // Other processes of the container hold its output open. Deleting it kills them.
                deleted = self.delete().await;
                let _ = tokio::time::timeout(OUTPUT_DRAIN_TIMEOUT, readers).await;
            }
        }
        let json = serde_json::to_vec(&exit).expect("plain fields");
        if let Err(error) = image::replace_unsynced(&self.dir.join(EXIT_FILE), &json) {
            let error = stdx::chain(&error);
            tracing::error!(container = self.settings.id, error, "failed to record the exit");
        }
        self.output.close();
        self.exit.send_replace(Some(exit));
        if !deleted {
            self.delete().await;
        }
        self.deleted.send_replace(true);
        self.connections.close();
        let _ = tokio::time::timeout(CLIENT_CLOSE_TIMEOUT, self.connections.wait()).await;
    }

    /// Kills the remaining processes of the container and deletes it. Returns whether that
    /// succeeded.
    async fn delete(&self) -> bool {
        let deleted = self.cli.delete(&self.settings.id).await;
        if let Err(error) = &deleted {
            tracing::debug!(container = self.settings.id, %error, "failed to delete the container");
        }
        deleted.is_ok()
    }

    /// Records pid and start time on disk.
    fn save_process(&self, started_at: i64) -> io::Result<()> {
        let record = ProcessRecord { pid: self.process.lock().pid(), started_at };
        let json = serde_json::to_vec(&record)?;
        image::replace_unsynced(&self.dir.join(PROCESS_FILE), &json).map_err(io::Error::other)
    }
}

/// Reaps a child that has exited. Returns its exit code and signal; `None` while it runs.
fn wait_without_blocking(pid: Pid) -> Option<(i32, Option<i32>)> {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    if waitid(Id::Pid(pid), flags) == Err(nix::Error::EINVAL) {
        // For a process killed by a real-time signal, `nix` returns an error instead of the signal.
        let signal = signals::zombie_status(pid.as_raw()).and_then(|status| status.signal());
        let _ = waitpid(pid, Some(WaitPidFlag::WNOHANG));
        return Some((signal.map_or(UNKNOWN_EXIT_CODE, |signal| 128 + signal), signal));
    }
    match waitpid(pid, Some(WaitPidFlag::WNOHANG)) {
        Ok(WaitStatus::Exited(_, code)) => Some((code, None)),
        Ok(WaitStatus::Signaled(_, signal, _)) => Some((128 + signal as i32, Some(signal as i32))),
        Err(nix::Error::ECHILD) => Some((UNKNOWN_EXIT_CODE, None)),
        _ => None,
    }
}
