//! Process-level setup: network namespace, session and parent-death signal. Applied before any thread starts, because
//! namespaces are per thread.

use anyhow::{Context, Result, bail};
use nix::sched::{CloneFlags, setns};
use nix::sys::signal::Signal;
use nix::unistd::{Pid, getppid};
use std::fs::File;
use std::path::PathBuf;

/// Hidden flags that `trireme dev` and `trireme service` set for the processes that they start.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ProcessFlags {
    /// Path of the network namespace to run in.
    #[arg(long, global = true, hide = true, value_name = "PATH")]
    pub netns: Option<PathBuf>,
    /// Exit when the parent process with this ID exits.
    #[arg(long, global = true, hide = true, value_name = "PID")]
    pub die_with: Option<i32>,
    /// Start a new session, to survive the end of the terminal.
    #[arg(long, global = true, hide = true)]
    pub detached: bool,
}

/// Enters the network namespace, and sets the parent-death signal and the provider of TLS.
///
/// Also disables transparent huge pages, which multiply the memory of a heap with many small objects. Child processes
/// inherit this; the container shim reverts it.
pub(crate) fn apply(flags: &ProcessFlags) -> Result<()> {
    let _ = nix::sys::prctl::set_thp_disable(true);
    stdx::tls::install_provider();
    if let Some(parent) = flags.die_with {
        nix::sys::prctl::set_pdeathsig(Signal::SIGTERM)
            .context("setting the parent-death signal")?;
        if getppid() != Pid::from_raw(parent) {
            bail!("the parent process has already exited");
        }
    }
    if flags.detached {
        nix::unistd::setsid().context("creating a session")?;
    }
    if let Some(path) = &flags.netns {
        let file = File::open(path)
            .with_context(|| format!("opening network namespace {}", path.display()))?;
        setns(file, CloneFlags::CLONE_NEWNET)
            .with_context(|| format!("entering network namespace {}", path.display()))?;
    }
    Ok(())
}

/// Makes the kernel kill any container before this process and its children, such as shims, with the kubelet's
/// `oom_score_adj`. A value that the service manager has set stays.
pub(crate) fn protect_from_oom_killer() {
    const FILE: &str = "/proc/self/oom_score_adj";
    if std::fs::read_to_string(FILE).is_ok_and(|score| score.trim() == "0")
        && let Err(error) = std::fs::write(FILE, "-999")
    {
        tracing::info!(%error, "oom_score_adj not lowered; that needs CAP_SYS_RESOURCE");
    }
}

/// Notifies systemd that the service is ready; does nothing without systemd.
pub(crate) fn notify_ready() {
    if let Err(error) = sd_notify::notify(&[sd_notify::NotifyState::Ready]) {
        tracing::warn!(%error, "readiness notification to systemd failed");
    }
}
