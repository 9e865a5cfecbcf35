//! Life cycle of one container in its shim: start on request, reap, record the exit.

use super::launch::{self, Streams};
use super::output::Output;
use super::process::Process;
use super::pty::Pty;
use super::{EXIT_FILE, PROCESS_FILE, ProcessRecord, Settings, now_nanos};
use crate::log::Stream;
use crate::oci::{CREATE_FAILED_EXIT_CODE, cli::Cli};
use crate::{Exit, cgroup, image};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use parking_lot::Mutex;
use rustix::process::{WaitOptions, wait};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::AsyncRead;
use tokio::net::unix::pipe;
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
    pty: OnceLock<Pty>,
    /// Tasks that read the output.
    readers: Mutex<Vec<JoinHandle<()>>>,
    /// The lock is held while the process is reaped and while it is signalled, so that no signal
    /// reaches another process with the same pid.
    process: Mutex<Process>,
    /// Held while the OCI runtime runs. Nothing is reaped meanwhile: the runtime has a waiter of its own, and the
    /// process may exit before its id is known.
    runtime_call: tokio::sync::Mutex<()>,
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

/// Opens the log and the standard input of a container.
pub(super) fn prepare(dir: &Path, settings: Settings) -> io::Result<Container> {
    let (mut stdin, mut input) = (Stdio::null(), None);
    if settings.stdin && !settings.tty {
        let (read, write) = launch::pipe(&settings)?;
        (stdin, input) = (read.into(), Some(Input::Pipe(pipe::Sender::from_owned_fd(write)?)));
    }
    Ok(Container {
        dir: dir.to_owned(),
        output: Output::open(&settings)?,
        cli: settings.cli(),
        exit: watch::Sender::new(None),
        input: input.into(),
        pty: OnceLock::new(),
        readers: Mutex::default(),
        process: Mutex::new(Process::Absent { stdin }),
        runtime_call: tokio::sync::Mutex::default(),
        lease_lost: AtomicBool::new(false),
        exited: Notify::new(),
        connections: TaskTracker::new(),
        deleted: watch::Sender::new(false),
        settings,
    })
}

impl Container {
    /// Waits until the container has exited, and deletes it. `children` receives `SIGCHLD`.
    pub(super) async fn supervise(&self, mut children: tokio::signal::unix::Signal) {
        let exit = loop {
            if let Some(exit) = self.reap().await {
                break exit;
            }
            tokio::select! {
                _ = children.recv() => {}
                () = self.exited.notified() => {}
            }
        };
        let readers = std::mem::take(&mut *self.readers.lock());
        self.finish(exit, readers).await;
    }

    /// Starts the process. A failure is recorded as its exit.
    pub(super) async fn start(self: &Arc<Self>) -> io::Result<()> {
        let _call = self.runtime_call.lock().await;
        if self.lease_lost.load(Ordering::Relaxed) {
            return Err(io::Error::other("the node has lost its lease"));
        }
        let stdin = self.process.lock().begin_start();
        let stdin = stdin.ok_or_else(|| io::Error::other("container was started before"))?;
        let launched = launch::launch(&self.settings, stdin).await;
        let launched =
            launched.and_then(|streams| Ok((streams, launch::read_pid(&self.settings)?)));
        let (streams, pid) = launched.inspect_err(|error| {
            let message = format!("OCI runtime create failed: {error}");
            self.set_exited(Exit { message, ..self.new_exit(CREATE_FAILED_EXIT_CODE, None) });
        })?;
        *self.process.lock() = Process::Alive { pid };
        match streams {
            Streams::Pipes { stdout, stderr } => {
                self.spawn_reader(Stream::Stdout, stdout);
                self.spawn_reader(Stream::Stderr, stderr);
            }
            Streams::Terminal(pty) => {
                self.spawn_reader(Stream::Stdout, self.pty.get_or_init(|| pty.clone()).clone());
                *self.input.lock().await = Some(Input::Terminal(pty));
            }
        }
        self.save_process(now_nanos())
    }

    /// Records an exit for which the shim gets no SIGCHLD.
    fn set_exited(&self, exit: Exit) {
        self.process.lock().set_exited(exit);
        self.exited.notify_one();
    }

    /// Reaps the main process and adopted orphans. Returns the exit status; `None` while the process runs.
    async fn reap(&self) -> Option<Exit> {
        let _no_call = self.runtime_call.lock().await;
        let mut process = self.process.lock();
        while let Ok(Some((child, status))) = wait(WaitOptions::NOHANG) {
            if process.pid() == Some(child.as_raw_nonzero().get()) {
                let signal = status.terminating_signal().map(u32::cast_signed);
                let code = status
                    .exit_status()
                    .map(u32::cast_signed)
                    .or(signal.map(|signal| 128 + signal));
                process.set_exited(self.new_exit(code.unwrap_or(UNKNOWN_EXIT_CODE), signal));
            }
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
        let is_kill = signal == nix::libc::SIGKILL;
        if is_kill {
            // Without waiting for a runtime that hangs.
            self.kill_now();
        }
        let _call = self.runtime_call.lock().await;
        let Process::Alive { pid } = *self.process.lock() else {
            if is_kill {
                // A container that is removed before its start.
                self.set_exited(self.new_exit(128 + signal, Some(signal)));
            }
            return Ok(());
        };
        match Signal::try_from(signal) {
            Ok(known) if is_kill || !self.cli.is_gvisor => {
                Ok(nix::sys::signal::kill(Pid::from_raw(pid), known)?)
            }
            // `nix` has no real-time signals, and gVisor's kernel has to deliver its own.
            _ => self.cli.kill(&self.settings.id, signal).await,
        }
    }

    /// Kills the main process from any thread, without waiting for other tasks of the shim.
    pub(super) fn kill_now(&self) {
        let process = self.process.lock();
        match *process {
            Process::Alive { pid } => {
                // Fails if the process has exited.
                let _ = nix::sys::signal::kill(Pid::from_raw(pid), Signal::SIGKILL);
            }
            // The process may run before the OCI runtime has told its id.
            Process::Starting => {
                if let Ok(cgroups) = cgroup::Hierarchy::detect() {
                    cgroups.remove(&self.settings.cgroup);
                }
            }
            Process::Absent { .. } | Process::Exited { .. } => {}
        }
    }

    /// Spawns a task that reads an output stream.
    fn spawn_reader(
        self: &Arc<Self>,
        stream: Stream,
        source: impl AsyncRead + Unpin + Send + 'static,
    ) {
        let container = self.clone();
        let read = async move { container.output.read(stream, source).await };
        self.readers.lock().push(stdx::task::spawn("output", read));
    }

    /// Sets the size of the terminal.
    pub(super) async fn resize(&self, size: crate::Size) {
        if let Some(pty) = self.pty.get()
            && let Err(error) = pty.resize(size, None).await
        {
            tracing::debug!(container = self.settings.id, %error, "failed to resize the terminal");
        }
    }

    /// Completes the log, records the exit, notifies clients, and deletes the container.
    async fn finish(&self, exit: Exit, readers: Vec<JoinHandle<()>>) {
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
