//! Signals to a process that may exit at any time.

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use std::io;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A process, as distinct from a later one with its ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    pid: i32,
    /// Start in clock ticks since the boot.
    started: u64,
}

impl Process {
    /// Finds a process that has not exited.
    pub fn find(pid: i32) -> Option<Self> {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        // Fields from the third on, as in proc_pid_stat(5).
        let fields: Vec<&str> = stat.rsplit(") ").next()?.split(' ').collect();
        // The other threads of a zombie still hold its ports and locks.
        let has_exited = *fields.first()? == "Z" && *fields.get(17)? == "1";
        (!has_exited).then_some(Self { pid, started: fields.get(19)?.parse().ok()? })
    }

    pub fn is_alive(self) -> bool {
        Self::find(self.pid) == Some(self)
    }

    /// Sends a signal, unless the process has exited.
    pub fn signal(self, signal: Signal) -> io::Result<()> {
        match self.is_alive().then(|| kill(Pid::from_raw(self.pid), signal)) {
            None | Some(Ok(()) | Err(Errno::ESRCH)) => Ok(()),
            Some(Err(errno)) => Err(errno.into()),
        }
    }

    /// Sends SIGTERM, and SIGKILL after a timeout; returns once the process has exited.
    pub async fn terminate(self, timeout: Duration) -> io::Result<()> {
        let deadline = tokio::time::Instant::now() + timeout;
        self.signal(Signal::SIGTERM)?;
        while self.is_alive() {
            if tokio::time::Instant::now() > deadline {
                self.signal(Signal::SIGKILL)?;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;

    #[tokio::test]
    async fn a_later_process_with_the_same_id_gets_no_signal() {
        let mut child = std::process::Command::new("sleep").arg("100").spawn().unwrap();
        let process = Process::find(child.id().cast_signed()).unwrap();
        Process { started: process.started - 1, ..process }.signal(Signal::SIGKILL).unwrap();
        process.terminate(Duration::from_secs(60)).await.unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(Signal::SIGTERM as i32));
        // To kill(2), these are groups of processes.
        assert_eq!([0, -1].map(Process::find), [None; 2]);
    }
}
