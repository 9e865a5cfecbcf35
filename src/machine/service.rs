//! Services of a machine: systemd units, background processes without systemd, or [static Pods](static_pods).

pub(crate) mod fault;

use anyhow::{Context, Result, bail};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use std::{
    fs::OpenOptions,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use super::files::{self, CONFIG_DIR, Flags, LOG_DIR, RUN_DIR};
use super::static_pods::{self, Component};

/// Exists if the machine was booted with systemd.
const SYSTEMD: &str = "/run/systemd/system";
/// Installation path of the packages.
const PACKAGED_PROGRAM: &str = "/usr/bin/trireme";
/// Time for a background process to exit before it is killed; as in systemd.
const STOP_TIMEOUT: Duration = Duration::from_secs(90);
/// Interval between two checks whether a process has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Lines at the end of a log in which an error is looked for.
const MAX_ERROR_LINES: usize = 20;

/// Services that `init` or `join` has set up.
pub(super) fn set_up() -> Vec<Service> {
    [Service::Server, Service::Node].into_iter().filter(|one| one.is_set_up()).collect()
}

/// Whether any service is running.
pub(super) fn is_any_running() -> bool {
    [Service::Server, Service::Node].into_iter().any(Service::is_running)
}

/// Starts and observes the services of a machine.
pub(crate) trait ServiceManager {
    /// Writes the config file of a service and starts it.
    fn start(&self, service: Service, flags: Flags) -> Result<()>;

    /// Whether a service exited after it was started.
    fn has_failed(&self, service: Service) -> bool;

    /// Error message for a service that did not become ready.
    fn failure(&self, service: Service) -> String;
}

/// Service manager of this machine.
pub(super) struct System;

impl ServiceManager for System {
    fn start(&self, service: Service, flags: Flags) -> Result<()> {
        files::write_flags(Path::new(CONFIG_DIR), service.command(), flags)?;
        service.start()
    }

    fn has_failed(&self, service: Service) -> bool {
        if service.is_static_pods() {
            let is_abandoned = || static_pods::is_stopped() || self.has_failed(Service::Node);
            let has_error =
                |one: &Component| one.log_tail().is_some_and(|log| final_error(&log).is_some());
            return static_pods::missing().iter().any(|one| has_error(one) || is_abandoned());
        }
        match Path::new(SYSTEMD).exists() {
            // systemd restarts the service for ever, so its unit is seldom `failed`.
            true => matches!(service.property("SubState").as_str(), "failed" | "auto-restart"),
            false => !service.is_running(),
        }
    }

    fn failure(&self, service: Service) -> String {
        let text = format!("the {service:?} service is not ready; see: {}", service.log_command());
        match service.exit_reason() {
            Some(reason) => format!("{text}\nit exited with: {reason}"),
            None => text,
        }
    }
}

/// A service of a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Service {
    Server,
    Node,
}

impl Service {
    /// Subcommand, which is also the name of the config file.
    pub(crate) fn command(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Node => "node",
        }
    }

    fn is_static_pods(self) -> bool {
        self == Self::Server && static_pods::is_enabled()
    }

    fn unit(self) -> String {
        format!("trireme-{}.service", self.command())
    }

    /// Text of the systemd unit for this program.
    fn unit_text(self, program: &Path) -> String {
        let text = match self {
            Self::Server => include_str!("../../packaging/systemd/trireme-server.service"),
            Self::Node => include_str!("../../packaging/systemd/trireme-node.service"),
        };
        text.replace(PACKAGED_PROGRAM, &program.to_string_lossy())
    }

    /// Log file on machines without systemd.
    fn log(self) -> PathBuf {
        Path::new(LOG_DIR).join(format!("{}.log", self.command()))
    }

    fn pid_file(self) -> PathBuf {
        Path::new(RUN_DIR).join(format!("{}.pid", self.command()))
    }

    /// Command that shows the log of the service.
    pub(super) fn log_command(self) -> String {
        if self.is_static_pods() {
            return "tail /var/log/pods/kube-system_{etcd,kube}-*/*/*.log".to_owned();
        }
        if Path::new(SYSTEMD).exists() {
            format!("journalctl -u {}", self.unit())
        } else {
            format!("tail {}", self.log().display())
        }
    }

    /// Starts the service, now and at boot.
    pub(super) fn start(self) -> Result<()> {
        if self.is_static_pods() {
            static_pods::start()?;
            return if Self::Node.is_running() { Ok(()) } else { Self::Node.start() };
        }
        let program = std::env::current_exe().context("finding the path of this program")?;
        if Path::new(SYSTEMD).exists() { self.enable(&program) } else { self.spawn(&program) }
    }

    fn enable(self, program: &Path) -> Result<()> {
        let unit = self.unit();
        let is_packaged = program == Path::new(PACKAGED_PROGRAM)
            && ["/lib/systemd/system", "/usr/lib/systemd/system"]
                .iter()
                .any(|dir| Path::new(dir).join(&unit).exists());
        if !is_packaged {
            let path = self.unit_file();
            stdx::pki::write_public(&path, self.unit_text(program).as_bytes())
                .with_context(|| format!("writing {}", path.display()))?;
            systemctl(&["daemon-reload"])?;
        }
        // Do not wait for systemd: the caller waits for readiness and reports more.
        systemctl(&["enable", "--quiet", &unit])?;
        systemctl(&["restart", "--no-block", &unit])
    }

    /// Path of the systemd unit if the program was not installed from a package.
    fn unit_file(self) -> PathBuf {
        Path::new("/etc/systemd/system").join(self.unit())
    }

    /// Removes the systemd unit unless it belongs to a package.
    pub(super) fn remove_unit(self) -> Result<()> {
        match std::fs::remove_file(self.unit_file()) {
            Ok(()) => systemctl(&["daemon-reload"]),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            Err(error) => {
                Err(error).with_context(|| format!("removing {}", self.unit_file().display()))
            }
        }
    }

    /// Starts a background process that outlives this one.
    #[allow(clippy::disallowed_methods, reason = "waits for the kernel, milliseconds at most")]
    fn spawn(self, program: &Path) -> Result<()> {
        let log = self.log();
        stdx::file::create_private_dir(Path::new(LOG_DIR))
            .with_context(|| format!("creating {LOG_DIR}"))?;
        let output = OpenOptions::new().create(true).append(true).open(&log);
        let output = output.with_context(|| format!("opening {}", log.display()))?;
        let config = files::config(&format!("{}.yaml", self.command()));
        let mut command = Command::new(program);
        command.arg(self.command()).arg("--detached").arg("--config").arg(config);
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        let child =
            command.spawn().with_context(|| format!("starting trireme {}", self.command()))?;
        // The service is recognized by its command line, which it has only once the kernel has loaded the program.
        let pid = Pid::from_raw(i32::try_from(child.id())?);
        while !has_exited(pid) && !self.is_command_of(pid) {
            std::thread::sleep(Duration::from_millis(1));
        }
        stdx::pki::write_public(&self.pid_file(), pid.to_string().as_bytes())
            .with_context(|| format!("writing {}", self.pid_file().display()))
    }

    /// Process ID of the background process, if it is running.
    fn process(self) -> Option<Pid> {
        let pid: i32 = std::fs::read_to_string(self.pid_file()).ok()?.trim().parse().ok()?;
        Some(Pid::from_raw(pid)).filter(|pid| self.is_command_of(*pid))
    }

    /// Whether a process runs this service's subcommand.
    fn is_command_of(self, pid: Pid) -> bool {
        command_line(pid).get(1).map(Vec::as_slice) == Some(self.command().as_bytes())
    }

    /// Whether `init` or `join` set up this service.
    pub(super) fn is_set_up(self) -> bool {
        files::config(&format!("{}.yaml", self.command())).exists()
    }

    /// Whether the service is running, or about to be restarted.
    pub(super) fn is_running(self) -> bool {
        if self.is_static_pods() {
            return static_pods::missing() != Component::MASTER
                || (self.is_set_up() && !static_pods::is_stopped() && Self::Node.is_running());
        }
        match Path::new(SYSTEMD).exists() {
            true => matches!(
                self.property("ActiveState").as_str(),
                "active" | "activating" | "deactivating"
            ),
            false => self.process().is_some_and(|pid| !has_exited(pid)),
        }
    }

    /// Property of the systemd unit; empty if it can't be read.
    fn property(self, name: &str) -> String {
        output(Command::new("systemctl").args([
            "show",
            "--value",
            "--property",
            name,
            &self.unit(),
        ]))
    }

    /// Error with which the service exited, unless it has logged something since.
    pub(super) fn exit_reason(self) -> Option<String> {
        if self.is_static_pods() {
            let reason = |one: Component| {
                Some(format!("{}: {}", one.name(), final_error(&one.log_tail()?)?))
            };
            return static_pods::missing()
                .into_iter()
                .find_map(reason)
                .or_else(|| Some(format!("node: {}", Self::Node.exit_reason()?)));
        }
        let (lines, unit) = (format!("-n{MAX_ERROR_LINES}"), self.unit());
        let log = match Path::new(SYSTEMD).exists() {
            true => output(
                Command::new("journalctl").arg(lines).args(["-ocat", "-t", "trireme", "-u", &unit]),
            ),
            false => output(Command::new("tail").arg(lines).arg(self.log())),
        };
        final_error(&log).map(str::to_owned)
    }

    /// Whether the service is running, and not merely being retried after an error.
    pub(super) fn is_up(self) -> bool {
        if self.is_static_pods() {
            return static_pods::missing().is_empty();
        }
        if !Path::new(SYSTEMD).exists() {
            return self.is_running();
        }
        match self.property("SubState").as_str() {
            "running" => true,
            "start" => self.property("NRestarts") == "0" || self.exit_reason().is_none(),
            _ => false,
        }
    }

    /// Stops the service until it is started again or the machine reboots.
    pub(super) async fn stop(self) -> Result<()> {
        fault::end_before_stop().await;
        if self.is_static_pods() {
            return static_pods::stop().await;
        }
        match Path::new(SYSTEMD).exists() {
            true => systemctl(&["stop", &self.unit()]),
            false => self.terminate().await,
        }
    }

    /// Stops the service as a crash would. Without a quorum, a server would wait for its open requests to time out.
    pub(super) async fn kill(self) -> Result<()> {
        fault::end_before_stop().await;
        let pids: Vec<Pid> = if self.is_static_pods() {
            static_pods::hold()?;
            Component::MASTER.into_iter().filter_map(Component::process).collect()
        } else if Path::new(SYSTEMD).exists() {
            self.property("MainPID").parse().into_iter().map(Pid::from_raw).collect()
        } else {
            self.process().into_iter().collect()
        };
        // 0 stands for no process, and to `kill` for the caller's group.
        for pid in pids.into_iter().filter(|pid| pid.as_raw() > 0) {
            if kill(pid, Signal::SIGKILL).is_ok() {
                stdx::wait::holds(STOP_TIMEOUT, || has_exited(pid)).await;
            }
        }
        self.stop().await
    }

    /// Stops and disables the service.
    pub(super) async fn disable(self) -> Result<()> {
        fault::end_before_stop().await;
        if self.is_static_pods() {
            static_pods::stop().await?;
        }
        if Path::new(SYSTEMD).exists() {
            let unit = self.unit();
            let known = Command::new("systemctl").args(["cat", &unit]).output();
            if known.is_ok_and(|known| known.status.success()) {
                systemctl(&["disable", "--now", "--quiet", &unit])?;
            }
            return Ok(());
        }
        self.terminate().await
    }

    /// Terminates the background process.
    async fn terminate(self) -> Result<()> {
        let Some(pid) = self.process() else { return Ok(()) };
        kill(pid, Signal::SIGTERM).context("stopping a service")?;
        let exited = async || {
            while !has_exited(pid) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        if tokio::time::timeout(STOP_TIMEOUT, exited()).await.is_err() {
            kill(pid, Signal::SIGKILL).context("killing a service")?;
            exited().await;
        }
        let _ = std::fs::remove_file(self.pid_file());
        Ok(())
    }
}

/// First line of the error that ends a log. Hints follow an error in a flag or config file.
fn final_error(log: &str) -> Option<&str> {
    // Entries begin with their time, or are JSON.
    let is_entry =
        |line: &str| line.starts_with(|first: char| first.is_ascii_digit() || first == '{');
    log.lines()
        .rev()
        .take_while(|line| !is_entry(line))
        .find_map(|line| line.strip_prefix("error: "))
}

/// Arguments of a process, with its program first; none if it has exited or is being loaded.
fn command_line(pid: Pid) -> Vec<Vec<u8>> {
    let text = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let arguments = text.split(|byte| *byte == 0).filter(|argument| !argument.is_empty());
    arguments.map(<[u8]>::to_vec).collect()
}

/// Whether a process has exited; zombies count as exited.
fn has_exited(pid: Pid) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"));
    stat.map_or(true, |stat| stat.rsplit(") ").next().is_some_and(|rest| rest.starts_with('Z')))
}

/// Standard output of a command; empty if it can't be run.
fn output(command: &mut Command) -> String {
    let stdout = command.output().map(|output| output.stdout).unwrap_or_default();
    String::from_utf8_lossy(&stdout).trim().to_owned()
}

fn systemctl(args: &[&str]) -> Result<()> {
    let done = Command::new("systemctl").args(args).output().context("running systemctl")?;
    if !done.status.success() {
        let stderr = String::from_utf8_lossy(&done.stderr);
        bail!("systemctl {}: {}", args.join(" "), stderr.trim());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_final_error_may_have_hints_but_no_entries_after_it() {
        let log = "error: old\nerror: invalid value\n\nFor more information, try '--help'.";
        assert_eq!(final_error(log), Some("invalid value"));
        for entry in ["2026-01-01T00:00:00Z  INFO starting", r#"{"level":"info"}"#] {
            assert_eq!(final_error(&format!("{log}\n{entry}")), None);
        }
    }
}
