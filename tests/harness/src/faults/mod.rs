//! Fault injection below store members: network, disk, fsync, clocks. All resources have
//! recognizable names and are removed on drop; those of killed test processes are removed at the
//! next start.

pub mod disk;
pub mod network;
pub mod process;

use anyhow::{Context, Result, bail};
use drill::target::{Fault, Target, TargetError};
use requirements::Requirement;
use std::path::Path;
use std::process::Stdio;
use std::time::Instant;
use tokio::process::Command;

/// Prefix of all resource names; a process ID follows.
pub const PREFIX: &str = "trireme-faults-";

/// Requirement of disks and block volumes.
pub const LOOP_DEVICES: Requirement =
    Requirement::Condition("loop devices", || Path::new("/dev/loop-control").exists());

/// Injects a fault as soon as the target admits it: on a busy machine, a slow master counts as unhealthy.
pub async fn inject(target: &dyn Target, fault: &Fault) -> Result<Instant> {
    let started = Instant::now();
    loop {
        match target.inject(fault).await {
            Err(TargetError::Refused(_)) if started.elapsed() < crate::WAIT_TIMEOUT => {}
            outcome => return Ok(outcome?),
        }
        tokio::time::sleep(crate::POLL_INTERVAL).await;
    }
}

/// Command without stdin.
pub(crate) fn command(program: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null());
    command
}

/// Runs a program; an error contains its output.
pub(crate) async fn run(program: &str, arguments: &[&str]) -> Result<()> {
    let outcome = command(program, arguments).output().await;
    let outcome = outcome.with_context(|| format!("running {program}"))?;
    if !outcome.status.success() {
        let output = String::from_utf8_lossy(&outcome.stderr).trim().to_owned();
        bail!("{program} {}: {output}", arguments.join(" "));
    }
    Ok(())
}

/// Runs a clean-up program and ignores its result.
fn wait_gone(program: &str, arguments: &[&str]) {
    let mut command = std::process::Command::new(program);
    let _ = command.args(arguments).stdin(Stdio::null()).output();
}

/// Whether a process exists.
fn is_alive(process: &str) -> bool {
    Path::new("/proc").join(process).exists()
}

/// Removes mounts, network namespaces and directories of killed test processes.
pub fn remove_leftovers() -> Result<()> {
    network::remove_leftovers()?;
    for entry in std::fs::read_dir(std::env::temp_dir())? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let process = name.strip_prefix(PREFIX).and_then(|rest| rest.split('-').next());
        if process.is_some_and(|process| !is_alive(process)) {
            disk::remove_leftovers(&entry.path())?;
            let _ = std::fs::remove_dir_all(entry.path());
        }
    }
    Ok(())
}
