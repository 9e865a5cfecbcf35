//! Network namespaces without a name, which can't outlive the benchmark's processes.

use anyhow::{Context, Result, ensure};
use nix::sched::{CloneFlags, setns, unshare};
use std::fs::File;
use std::io::{Seek, Write};
use std::os::fd::AsRawFd;
use std::process::Command;

/// A network namespace with loopback.
pub(super) struct Namespace(File);

impl Namespace {
    pub(super) fn new() -> Result<Self> {
        on_thread(|| {
            unshare(CloneFlags::CLONE_NEWNET).context("creating a network namespace")?;
            ip("link set lo up")?;
            Ok(Self(File::open("/proc/thread-self/ns/net")?))
        })
    }

    /// Path for `ip link ... netns PATH` and `nsenter --net=PATH`.
    pub(super) fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd())
    }

    /// Calls a function inside. Its sockets, threads and processes stay there.
    pub(super) fn enter<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        on_thread(|| {
            setns(&self.0, CloneFlags::CLONE_NEWNET)?;
            work()
        })
    }

    /// Runs a future on a new runtime inside.
    pub(super) fn block_on<T: Send, F: Future<Output = Result<T>>>(
        &self,
        work: impl FnOnce() -> F + Send,
    ) -> Result<T> {
        self.enter(|| tokio::runtime::Runtime::new()?.block_on(work()))
    }

    /// Calls [`ip`] inside.
    pub(super) fn ip(&self, commands: &str) -> Result<()> {
        self.enter(|| ip(commands))
    }
}

/// Runs commands of `ip`, one per line, in the namespace of this thread.
pub(super) fn ip(commands: &str) -> Result<()> {
    let mut input = tempfile::tempfile()?;
    writeln!(input, "{commands}")?;
    input.rewind()?;
    let output = Command::new("ip").args(["-batch", "-"]).stdin(input).output();
    let output = output.context("starting ip")?;
    ensure!(output.status.success(), "ip: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

fn on_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let result = std::thread::scope(|scope| scope.spawn(work).join());
    result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
