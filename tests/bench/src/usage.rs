//! Resource usage of processes.

use anyhow::Result;
use nix::{time::ClockId, unistd::Pid};
use std::time::Duration;

/// Resource usage of processes since their start.
#[derive(Clone, Copy, Default)]
pub(crate) struct Usage {
    /// CPU time in microseconds.
    pub(crate) processor_micros: u64,
    /// Bytes written to disk.
    pub(crate) written: u64,
    /// Current resident memory in bytes.
    pub(crate) memory: u64,
}

impl Usage {
    /// Sum over processes.
    pub(crate) fn of(pids: impl IntoIterator<Item = i32>) -> Result<Self> {
        let mut all = Self::default();
        for pid in pids {
            let used = Duration::from(ClockId::pid_cpu_clock_id(Pid::from_raw(pid))?.now()?);
            all.processor_micros += u64::try_from(used.as_micros())?;
            let io = std::fs::read_to_string(format!("/proc/{pid}/io"))?;
            let written = io.lines().find_map(|line| line.strip_prefix("write_bytes: "));
            all.written += written.and_then(|bytes| bytes.parse::<u64>().ok()).unwrap_or(0);
            all.memory += harness::resident(pid)?;
        }
        Ok(all)
    }
}
