//! Command line of an OCI runtime, as understood by runc, crun, runsc and youki.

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
    pub(crate) program: PathBuf,
    /// Arguments before those of the driver.
    pub(crate) args: Vec<String>,
    pub(crate) root: PathBuf,
    /// Whether it is runsc, whose pid files name its own processes and not the container's.
    pub(crate) is_gvisor: bool,
}

impl Cli {
    /// A command with the global options.
    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.args(&self.args).arg("--root").arg(&self.root);
        command.args(self.is_gvisor.then_some("--network=host"));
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
    pub(crate) async fn supports_mount_option(&self, option: &str) -> bool {
        let text = self.run_command(&["features"]).await.unwrap_or_default();
        let features: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
        features["mountOptions"].as_array().into_iter().flatten().any(|known| known == option)
    }

    /// Creates and starts a container, with one process of the runtime instead of two. The container inherits `stdio`,
    /// or its terminal is sent to the socket `console`.
    pub(crate) fn run(
        &self,
        id: &str,
        bundle: &Path,
        pid_file: &Path,
        console: Option<&Path>,
        stdio: [Stdio; 3],
    ) -> io::Result<Child> {
        let mut command = self.command_with_log(bundle);
        command.args(["run", "--detach", "--bundle"]).arg(bundle).arg("--pid-file").arg(pid_file);
        if let Some(console) = console {
            command.arg("--console-socket").arg(console);
        }
        let [stdin, stdout, stderr] = stdio;
        command.arg(id).stdin(stdin).stdout(stdout).stderr(stderr).kill_on_drop(true).spawn()
    }

    /// Waits for the result of [`Self::run`].
    pub(crate) async fn until_started(&self, mut child: Child, bundle: &Path) -> io::Result<()> {
        let status = tokio::time::timeout(COMMAND_TIMEOUT, child.wait()).await;
        if status.map_err(|_| timed_out())??.success() {
            return Ok(());
        }
        Err(io::Error::other(self.last_error(bundle)))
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
        let flag = if self.is_gvisor { "--internal-pid-file" } else { "--pid-file" };
        command.arg(process).arg(flag).arg(pid_file).arg(id);
        let [stdin, stdout, stderr] = stdio;
        command.stdin(stdin).stdout(stdout).stderr(stderr).kill_on_drop(true).spawn()
    }

    /// Kills the process of an exec, by the content of its pid file.
    pub(crate) async fn kill_exec(&self, id: &str, pid: i32) -> io::Result<()> {
        if self.is_gvisor {
            return self.run_command(&["kill", "--pid", &pid.to_string(), id, "9"]).await.map(drop);
        }
        Ok(nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::SIGKILL)?)
    }

    /// Sends a signal to a container's main process.
    pub(crate) async fn kill(&self, id: &str, signal: i32) -> io::Result<()> {
        self.run_command(&["kill", id, &signal.to_string()]).await.map(drop)
    }

    /// Kills a container if it is running, and deletes it.
    pub(crate) async fn delete(&self, id: &str) -> io::Result<()> {
        match self.run_command(&["delete", "--force", id]).await {
            // The runtime was uninstalled after the container had ended.
            Err(error) if error.kind() == io::ErrorKind::NotFound && !self.has_state(id) => Ok(()),
            deleted => deleted.map(drop),
        }
    }

    /// Whether the runtime has files of a container.
    pub(crate) fn has_state(&self, id: &str) -> bool {
        let mut entries = std::fs::read_dir(&self.root).into_iter().flatten().flatten();
        entries.any(|entry| entry.file_name().to_string_lossy().starts_with(id))
    }

    /// Changes resource limits. `resources` is a file with an OCI `resources` object.
    pub(crate) async fn update(&self, id: &str, resources: &Path) -> io::Result<()> {
        let path = resources.to_string_lossy();
        self.run_command(&["update", "--resources", &path, id]).await.map(drop)
    }

    /// Output of `--version`.
    pub(crate) async fn version(&self) -> io::Result<String> {
        self.run_command(&["--version"]).await
    }

    /// Runs a command without standard streams for a container. Its error is the last message on
    /// standard error.
    async fn run_command(&self, args: &[&str]) -> io::Result<String> {
        let mut command = self.command();
        command.args(args).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let output = tokio::time::timeout(COMMAND_TIMEOUT, command.output()).await;
        let output = output.map_err(|_| timed_out())??;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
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
