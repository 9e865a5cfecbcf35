//! The shim: a process between the agent and one container, so that the container survives the
//! agent.
//!
//! It is this binary, started as `trireme shim DIR` in a session of its own. It starts the OCI
//! runtime, becomes the parent of the container's process (as *subreaper*: the kernel makes it the
//! parent of orphaned descendants), holds its standard streams, writes its log, serves requests on
//! a socket in DIR, and writes `exit.json` when the container has exited. Then it exits. If the
//! container is bound to the node's lease, its shim stops it when the lease expires
//! (`lease_watchdog.rs`), even if the agent is dead.
//!
//! Order of events: the agent writes `shim.json` and the bundle to DIR; the shim opens its
//! socket and reports that with one line on standard output; a `Start` request on the socket
//! runs the OCI runtime; after its exit the log is completed first, then `exit.json` is written,
//! then clients are notified.

pub mod client;
mod container;
mod launch;
mod lease_watchdog;
mod life_cycle;
mod output;
mod process;
pub mod protocol;
pub mod pty;
mod server;

use crate::oci::{cli::Cli, id_mapping::StagedMounts};
use crate::{lease, user_namespace};
use serde::{Deserialize, Serialize};
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// Settings of a shim; file `shim.json` in its directory.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Settings {
    /// Id of the container.
    pub id: String,
    /// Binary of the OCI runtime.
    pub runtime: PathBuf,
    /// Arguments of the OCI runtime before those of the shim.
    #[serde(default)]
    pub runtime_args: Vec<String>,
    /// Whether the OCI runtime is runsc.
    #[serde(default)]
    pub is_gvisor: bool,
    /// Mounts of a container in a user namespace.
    #[serde(default)]
    pub staged_mounts: Option<StagedMounts>,
    /// State directory of the OCI runtime.
    pub runtime_root: PathBuf,
    /// Directory that contains `config.json`.
    pub bundle: PathBuf,
    /// Whether the process gets a terminal.
    pub tty: bool,
    /// Whether standard input stays open for attached clients.
    pub stdin: bool,
    /// Whether standard input closes after the first attach.
    pub stdin_once: bool,
    /// Path of the log file; `None` discards the output.
    pub log_path: Option<PathBuf>,
    /// Size at which the log is rotated.
    pub log_max_bytes: u64,
    /// Maximum number of log files.
    pub log_max_files: usize,
    /// The container's cgroup, which counts OOM kills.
    pub cgroup: String,
    #[serde(default)]
    pub stop_signal: Option<i32>,
    /// File of the node's lease, and the binding to it.
    #[serde(default)]
    pub lease: Option<(PathBuf, lease::Bound)>,
}

impl Settings {
    pub(crate) fn cli(&self) -> Cli {
        Cli {
            program: self.runtime.clone(),
            args: self.runtime_args.clone(),
            root: self.runtime_root.clone(),
            is_gvisor: self.is_gvisor,
        }
    }
}

/// Process of the container; file `state.json` in the shim's directory.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ProcessRecord {
    /// Process id of the container's main process.
    pub pid: Option<i32>,
    /// Start time in nanoseconds since 1970; 0 if not started.
    pub started_at: i64,
}

/// Result of the container's creation, sent as one line on the shim's standard output.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum CreateResult {
    Created,
    /// The container could not be created, with the reason.
    Failed(String),
}

pub const SETTINGS_FILE: &str = "shim.json";
pub const PROCESS_FILE: &str = "state.json";
pub const EXIT_FILE: &str = "exit.json";
pub const SOCKET_FILE: &str = "shim.sock";

/// Argument instead of a directory: run as pause process, the init process of a pod's process
/// namespace.
pub(crate) const PAUSE_ARGUMENT: &str = "--pause";
/// Like [`PAUSE_ARGUMENT`], followed by the path of a network namespace to enter before becoming [`PAUSE_USER`].
pub(crate) const PAUSE_IN_ARGUMENT: &str = "--pause-in=";
/// User of upstream's pause image.
pub(crate) const PAUSE_USER: u32 = 65535;

/// Runs the subcommand `shim` with the arguments after it. Returns the exit code.
pub fn main(args: impl IntoIterator<Item = OsString>) -> i32 {
    let mut args = args.into_iter().peekable();
    if args.next_if(|first| first == user_namespace::HOLDER_ARGUMENT).is_some() {
        let user = args.next().map(PathBuf::from);
        return if user_namespace::hold(user.as_deref()) { pause() } else { 0 };
    }
    let (Some(dir), None) = (args.next(), args.next()) else {
        tracing::error!("usage: trireme shim DIRECTORY (started by the node agent only)");
        return 2;
    };
    if let Some(netns) = dir.to_str().and_then(|text| text.strip_prefix(PAUSE_IN_ARGUMENT)) {
        let entered = std::fs::File::open(netns).and_then(|netns| {
            nix::sched::setns(netns, nix::sched::CloneFlags::CLONE_NEWNET)?;
            Ok(nix::unistd::setuid(PAUSE_USER.into())?)
        });
        return entered.map_or(1, |()| pause());
    }
    if dir == PAUSE_ARGUMENT {
        return pause();
    }
    // Fails for a process group leader, which then has a session of its own already.
    let _ = nix::unistd::setsid();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let served = match (nix::sys::prctl::set_child_subreaper(true), runtime) {
        (Ok(()), Ok(runtime)) => runtime.block_on(life_cycle::run(Path::new(&dir))),
        (Err(error), _) => Err(error.into()),
        (_, Err(error)) => Err(error),
    };
    match served {
        Ok(()) => 0,
        Err(error) => {
            report(&CreateResult::Failed(error.to_string()));
            1
        }
    }
}

/// Runs as pause process: reaps orphaned processes until it is killed.
fn pause() -> i32 {
    use nix::sys::signal::{SigSet, Signal};
    use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
    let _ = nix::unistd::setsid();
    let mut signals = SigSet::empty();
    for signal in [Signal::SIGCHLD, Signal::SIGTERM, Signal::SIGINT] {
        signals.add(signal);
    }
    if signals.thread_block().is_err() {
        return 1;
    }
    loop {
        match signals.wait() {
            Ok(Signal::SIGCHLD) => {
                // For a process killed by a real-time signal, `waitpid` reaps it but returns
                // EINVAL.
                let reap = || waitpid(None, Some(WaitPidFlag::WNOHANG));
                while !matches!(reap(), Ok(WaitStatus::StillAlive) | Err(nix::Error::ECHILD)) {}
            }
            Ok(_) => return 0,
            Err(_) => return 1,
        }
    }
}

/// Sends the result of the creation to the agent and redirects standard output to `/dev/null`.
fn report(result: &CreateResult) {
    use std::io::Write;
    let mut line = serde_json::to_string(result).expect("strings only");
    line.push('\n');
    // Writing fails if the agent has exited already.
    let _ = std::io::stdout().write_all(line.as_bytes());
    let _ = std::io::stdout().flush();
    if let Ok(null) = std::fs::File::options().write(true).open("/dev/null") {
        let _ = nix::unistd::dup2_stdout(null);
    }
}

/// Current time in nanoseconds since 1970.
pub fn now_nanos() -> i64 {
    i64::try_from(jiff::Timestamp::now().as_nanosecond()).unwrap_or(i64::MAX)
}
