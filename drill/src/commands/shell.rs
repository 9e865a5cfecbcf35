//! Runs a user's commands. The commands of a fault run under a shell that outlives the drill, and ends the fault.

use crate::error::{Error, Result, within};
use crate::target::Fault;
use serde::Deserialize;
use std::os::unix::fs::FileExt;
use std::{fs::File, io, process::Stdio, time::Duration};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

const FAULT_TIMEOUT_SECONDS: &str = "120";
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes at the end of a failed command's output that its error shows.
const MAX_OUTPUT: usize = 1000;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FaultCommands {
    start: String,
    pub end: Option<String>,
}

/// A fault of one host.
pub(super) struct Running {
    shell: Child,
    /// A file, because a server that a command starts would keep a pipe open.
    output: File,
    name: String,
}

impl Running {
    pub(super) fn spawn(commands: &FaultCommands, fault: &Fault, host: &str) -> io::Result<Self> {
        let output = tempfile::tempfile()?;
        let shell = Command::new("sh")
            .args(["-c", include_str!("fault.sh"), "fault", &commands.start])
            .args([commands.end.as_deref().unwrap_or(":"), FAULT_TIMEOUT_SECONDS])
            .env("DRILL_HOST", host)
            .env("DRILL_ROLE", fault.role.map(|role| role.to_string()).unwrap_or_default())
            .env("DRILL_SECONDS", fault.duration.as_millis().div_ceil(1000).max(1).to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(output.try_clone()?)
            .process_group(0)
            .spawn()?;
        Ok(Self { shell, output, name: format!("{} of {host}", fault.kind) })
    }

    pub(super) async fn started(&mut self) -> Result<(), String> {
        let mut line = String::new();
        if let Some(stdout) = &mut self.shell.stdout {
            BufReader::new(stdout).read_line(&mut line).await.map_err(|error| error.to_string())?;
        }
        self.outcome("start", line.trim().parse().ok())
    }

    pub(super) async fn end(&mut self) -> Result<(), String> {
        // Closes the standard input first.
        let status = self.shell.wait().await.map_err(|error| error.to_string())?;
        self.outcome("end", status.code())
    }

    fn outcome(&self, command: &str, code: Option<i32>) -> Result<(), String> {
        let problem = match code {
            Some(0) => return Ok(()),
            Some(code) => format!("exited with {code}"),
            None => "was killed".to_owned(),
        };
        let mut bytes = [0; MAX_OUTPUT];
        let size = self.output.metadata().map_or(0, |metadata| metadata.len());
        let length =
            self.output.read_at(&mut bytes, size.saturating_sub(MAX_OUTPUT as u64)).unwrap_or(0);
        let output = String::from_utf8_lossy(&bytes[..length]);
        Err(format!("the {command} command for the {} {problem}: {}", self.name, output.trim()))
    }
}

/// Output of a command.
pub(super) async fn query(command: &str) -> Result<String> {
    let running =
        Command::new("sh").args(["-c", command]).stdin(Stdio::null()).kill_on_drop(true).output();
    let output =
        within(QUERY_TIMEOUT, async { running.await.map_err(|error| Error::failed(&error)) })
            .await?;
    let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
    match output.status.success() {
        true => Ok(text(&output.stdout)),
        false => {
            Err(Error::Failed(format!("`{command}`: {}: {}", output.status, text(&output.stderr))))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::target::{FaultKind, MAX_DURATION};

    #[tokio::test]
    async fn a_fault_ends_without_the_drill_even_if_its_start_failed() {
        let dir = tempfile::tempdir().unwrap();
        let end = Some(format!("touch {}/$DRILL_HOST", dir.path().display()));
        let commands = FaultCommands { start: "echo no route; exit 7".into(), end };
        let fault =
            Fault { kind: FaultKind::Cut, hosts: Vec::new(), role: None, duration: MAX_DURATION };
        let mut running = Running::spawn(&commands, &fault, "a").unwrap();
        assert!(running.started().await.unwrap_err().ends_with("cut of a exited with 7: no route"));
        assert!(!dir.path().join("a").exists());
        drop(running);
        drop(Running::spawn(&commands, &fault, "b").unwrap());
        let _hung_drill =
            Running::spawn(&commands, &Fault { duration: Duration::ZERO, ..fault }, "c").unwrap();
        stdx::wait::wait_until("the faults end", || dir.path().read_dir().unwrap().count() == 3)
            .await;
    }
}
