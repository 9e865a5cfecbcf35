//! States of a container's main process.

use crate::Exit;
use std::process::Stdio;

/// The main process of a container, as known to its shim.
#[derive(Debug)]
pub(super) enum Process {
    /// Not started; with its end of the standard input.
    Absent { stdin: Stdio },
    /// Being started by the OCI runtime.
    Starting,
    /// Running, or not yet reaped.
    Alive { pid: i32 },
    /// Exited and reaped, so the pid may be reused. `pid` is `None` if the process never existed.
    Exited { pid: Option<i32>, exit: Exit },
}

impl Process {
    /// The pid that the process has or had.
    pub(super) fn pid(&self) -> Option<i32> {
        match self {
            Self::Alive { pid, .. } => Some(*pid),
            Self::Exited { pid, .. } => *pid,
            Self::Absent { .. } | Self::Starting => None,
        }
    }

    /// Returns the standard input for the process; `None` if it was started or killed before.
    pub(super) fn begin_start(&mut self) -> Option<Stdio> {
        let Self::Absent { stdin } = self else { return None };
        let stdin = std::mem::replace(stdin, Stdio::null());
        *self = Self::Starting;
        Some(stdin)
    }

    pub(super) fn exit(&self) -> Option<&Exit> {
        match self {
            Self::Exited { exit, .. } => Some(exit),
            _ => None,
        }
    }

    /// Records the exit, unless one is recorded.
    pub(super) fn set_exited(&mut self, exit: Exit) {
        if self.exit().is_none() {
            *self = Self::Exited { pid: self.pid(), exit };
        }
    }
}
