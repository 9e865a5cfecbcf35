//! Command line of an OCI runtime, as understood by runc, crun and youki.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, Command};

/// Timeout of a runtime command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// Name of the runtime's log file in the bundle.
const LOG_FILE: &str = "runtime.log";

/// An OCI runtime with its state directory.
#[derive(Clone, Debug)]
pub(crate) struct Cli {
    program: PathBuf,
    root: PathBuf,
}

impl Cli {
    pub(crate) fn new(program: &Path, root: &Path) -> Self {
        Self { program: program.to_owned(), root: root.to_owned() }
    }

    pub(crate) fn program(&self) -> &Path {
        &self.program
    }

    /// A command with the global options.
    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("--root").arg(&self.root);
        // The variable is meant for the agent. With it, runc would wait until the container reports
        // readiness to systemd.
        command.env_remove("NOTIFY_SOCKET");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command
    }

    /// A command that logs to a bundle.
    fn command_with_log(&self, bundle: &Path) -> Command {
        let mut command = self.command();
        command.arg("--log").arg(bundle.join(LOG_FILE)).args(["--log-format", "json"]);
        command
    }

    /// Whether the runtime knows a mount option. It would ignore another one on a bind mount.
    pub(crate) async fn supports_mount_option(&self, option: &str) -> io::Result<bool> {
        let mut command = self.command();
        let output = command.arg("features").stdout(Stdio::piped()).kill_on_drop(true).output();
        let output =
            tokio::time::timeout(COMMAND_TIMEOUT, output).await.map_err(|_| timed_out())??;
        let features: serde_json::Value =
            serde_json::from_slice(&output.stdout).unwrap_or_default();
        Ok(features["mountOptions"].as_array().into_iter().flatten().any(|known| known == option))
    }

    /// Creates a container, whose process waits for `start`. It inherits `stdio`.
    pub(crate) async fn create(
        &self,
        id: &str,
        bundle: &Path,
        pid_file: &Path,
        stdio: [Stdio; 3],
    ) -> io::Result<()> {
        let mut command = self.command_with_log(bundle);
        command.args(["create", "--bundle"]).arg(bundle).arg("--pid-file").arg(pid_file).arg(id);
        let [stdin, stdout, stderr] = stdio;
        let mut child = command.stdin(stdin).stdout(stdout).stderr(stderr).spawn()?;
        drop(command);
        let Ok(status) = tokio::time::timeout(COMMAND_TIMEOUT, child.wait()).await else {
            child.start_kill()?;
            return Err(timed_out());
        };
        if status?.success() {
            return Ok(());
        }
        Err(io::Error::other(self.last_error(bundle)))
    }

    /// Creates and starts a container with a terminal. The runtime stays in the foreground until
    /// the container exits.
    pub(crate) fn run(
        &self,
        id: &str,
        bundle: &Path,
        pid_file: &Path,
        stdio: [Stdio; 3],
    ) -> io::Result<Child> {
        let mut command = self.command_with_log(bundle);
        command.args(["run", "--bundle"]).arg(bundle).arg("--pid-file").arg(pid_file).arg(id);
        let [stdin, stdout, stderr] = stdio;
        command.stdin(stdin).stdout(stdout).stderr(stderr).spawn()
    }

    /// Runs an additional process in a container. `process` is a file with its OCI `process`
    /// object.
    pub(crate) fn exec(
        &self,
        id: &str,
        process: &Path,
        (log, pid_file): (&Path, &Path),
        stdio: [Stdio; 3],
    ) -> io::Result<Child> {
        let mut command = self.command();
        command.arg("--log").arg(log).args(["--log-format", "json", "exec", "--process"]);
        command.arg(process).arg("--pid-file").arg(pid_file).arg(id);
        let [stdin, stdout, stderr] = stdio;
        command.stdin(stdin).stdout(stdout).stderr(stderr).kill_on_drop(true).spawn()
    }

    pub(crate) async fn start(&self, id: &str) -> io::Result<()> {
        self.run_command(&["start", id]).await
    }

    /// Sends a signal to a container's main process.
    pub(crate) async fn kill(&self, id: &str, signal: i32) -> io::Result<()> {
        self.run_command(&["kill", id, &signal.to_string()]).await
    }

    /// Kills a container if it is running, and deletes it.
    pub(crate) async fn delete(&self, id: &str) -> io::Result<()> {
        self.run_command(&["delete", "--force", id]).await
    }

    /// Changes resource limits. `resources` is a file with an OCI `resources` object.
    pub(crate) async fn update(&self, id: &str, resources: &Path) -> io::Result<()> {
        let path = resources.to_string_lossy();
        self.run_command(&["update", "--resources", &path, id]).await
    }

    /// Output of `--version`.
    pub(crate) async fn version(&self) -> io::Result<String> {
        let output = Command::new(&self.program).arg("--version").output().await?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Runs a command without standard streams for a container. Its error is the last message on
    /// standard error.
    async fn run_command(&self, args: &[&str]) -> io::Result<()> {
        let mut command = self.command();
        command.args(args).stderr(Stdio::piped()).kill_on_drop(true);
        let output = tokio::time::timeout(COMMAND_TIMEOUT, command.output()).await;
        let output = output.map_err(|_| timed_out())??;
        if output.status.success() {
            return Ok(());
        }
        Err(io::Error::other(message(&String::from_utf8_lossy(&output.stderr))))
    }

    /// The last error in the log of a bundle.
    pub(crate) fn last_error(&self, bundle: &Path) -> String {
        last_error(&bundle.join(LOG_FILE))
            .unwrap_or_else(|| format!("{} failed without a message", self.program.display()))
    }
}

fn timed_out() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the OCI runtime timed out")
}

/// The last error in a runtime's log file.
pub(crate) fn last_error(log: &Path) -> Option<String> {
    let text = std::fs::read_to_string(log).ok()?;
    let error = text.lines().rev().find_map(|line| {
        let line: serde_json::Value = serde_json::from_str(line).ok()?;
        let level = line.get("level")?.as_str()?;
        matches!(level, "error" | "fatal" | "panic")
            .then(|| line.get("msg")?.as_str().map(str::to_owned))?
    })?;
    Some(error.trim().to_owned())
}

/// Extracts the message from a runtime's output on standard error.
fn message(stderr: &str) -> String {
    let last = stderr.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or("no message");
    match last.split_once("msg=\"") {
        Some((_, rest)) => rest.trim_end_matches('"').replace("\\\"", "\""),
        None => last.trim().to_owned(),
    }
}
