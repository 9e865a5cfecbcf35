//! The pause process: keeps the process namespace of a pod with `shareProcessNamespace` alive and
//! reaps its orphaned processes.
//!
//! Other namespaces can be pinned without a process; a process namespace ends with its first
//! process.

use crate::error::Doing;
use crate::{Result, shim};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

/// File in a sandbox's directory to which the namespace is bound.
pub(super) const NAMESPACE_FILE: &str = "pid";
/// File in a sandbox's directory with the process id.
const PID_FILE: &str = "pause.pid";

/// Starts the pause process in a new process namespace and pins the namespace. Returns its process
/// id.
///
/// Must run on a thread that exits afterwards: `unshare` affects all later child processes of the
/// thread.
pub(super) fn start(dir: &Path, program: &[String]) -> Result<u32> {
    let Some((program, args)) = program.split_first() else {
        return Err(crate::Error::Invalid("no shim command configured".into()));
    };
    unshare(CloneFlags::CLONE_NEWPID).doing(|| "create a process namespace".into())?;
    let child = Command::new(program)
        .args(args)
        .arg(shim::PAUSE_ARGUMENT)
        .current_dir("/")
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .doing(|| format!("start {program}"))?;
    record(dir, child.id())
}

/// Pins the namespace of a pause process, and records and returns its id.
pub(super) fn record(dir: &Path, pid: u32) -> Result<u32> {
    crate::user_namespace::pin(format!("/proc/{pid}/ns/pid").as_ref(), &dir.join(NAMESPACE_FILE))?;
    let file = dir.join(PID_FILE);
    fs::write(&file, pid.to_string()).doing(|| format!("write {}", file.display()))?;
    Ok(pid)
}

/// Kills the pause process of a sandbox, and with it all processes in the namespace.
pub(super) fn stop(dir: &Path) {
    let pid = fs::read_to_string(dir.join(PID_FILE)).ok().and_then(|text| text.parse().ok());
    let Some(pid) = pid else { return };
    // The pid may have been reused; the namespace identifies the process.
    let inode = |path: &Path| fs::metadata(path).map(|meta| meta.ino()).ok();
    let pinned = inode(&dir.join(NAMESPACE_FILE));
    if pinned.is_some() && pinned == inode(Path::new(&format!("/proc/{pid}/ns/pid"))) {
        let pid = Pid::from_raw(pid);
        if let Err(error) = kill(pid, Signal::SIGKILL) {
            tracing::debug!(%pid, %error, "failed to kill a pause process");
        }
        // Reaps it if it is a child of this process.
        let _ = nix::sys::wait::waitpid(pid, None);
    }
}
