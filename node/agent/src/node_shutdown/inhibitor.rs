//! Delay of the machine's shutdown by an inhibitor lock of systemd-logind
//! (<https://systemd.io/INHIBITOR_LOCKS/>), through systemd's own programs.

use async_trait::async_trait;
use std::io::{Error, Result};
use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;
use stdx::FailureLog;
use stdx::backoff::Backoff;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, ChildStdin, Command};

const BUS_SOCKET: &str = "/run/dbus/system_bus_socket";
/// Service, object and interface of logind.
const MANAGER: [&str; 3] =
    ["org.freedesktop.login1", "/org/freedesktop/login1", "org.freedesktop.login1.Manager"];
const SIGNAL: &str = "type='signal',sender='org.freedesktop.login1',member='PrepareForShutdown'";
/// The last file by name counts, and Debian's `unattended-upgrades` has one with the same setting.
const DROP_IN: &str = "/run/systemd/logind.conf.d/zz-trireme.conf";
/// Reads of the maximum delay while logind reloads its settings.
const RELOAD_CHECKS: usize = 10;
const RETRY_DELAY: Duration = Duration::from_millis(500);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Delays a shutdown until it is dropped.
pub(crate) type Lock = Box<dyn Send>;

/// The manager of the machine's shutdown.
#[async_trait]
pub(crate) trait Inhibitor: std::fmt::Debug + Send + Sync {
    /// Takes a lock that lasts up to `max_delay` into a shutdown; returns it when one begins.
    async fn announced(&self, max_delay: Duration) -> Lock;

    /// Waits until no shutdown is under way.
    async fn cancelled(&self);
}

#[derive(Debug)]
pub(crate) struct Logind;

#[async_trait]
impl Inhibitor for Logind {
    async fn announced(&self, max_delay: Duration) -> Lock {
        // A machine without D-Bus is no failure to repeat in the log.
        if !Path::new(BUS_SOCKET).exists() {
            tracing::warn!("no graceful node shutdown without D-Bus: {BUS_SOCKET} does not exist");
        }
        while !Path::new(BUS_SOCKET).exists() {
            tokio::time::sleep(MAX_RETRY_DELAY).await;
        }
        let mut failures = FailureLog::new("inhibitor lock for graceful node shutdown");
        let mut backoff = Backoff::new(RETRY_DELAY, MAX_RETRY_DELAY);
        loop {
            let on_locked = || {
                failures.succeeded();
                backoff.reset();
            };
            match hold_lock(max_delay, on_locked).await {
                Ok(lock) => return lock,
                Err(error) => failures.failed(error),
            }
            backoff.sleep().await;
        }
    }

    async fn cancelled(&self) {
        let mut failures = FailureLog::new("watch of the node's shutdown");
        let mut backoff = Backoff::new(RETRY_DELAY, MAX_RETRY_DELAY);
        while let Err(error) = until_shutting_down_is(false).await {
            failures.failed(error);
            backoff.sleep().await;
        }
        failures.succeeded();
    }
}

/// Holds a lock until a shutdown begins.
async fn hold_lock(max_delay: Duration, on_locked: impl FnOnce()) -> Result<Lock> {
    if is_shutting_down().await? {
        // logind gives no more locks.
        return Ok(Box::new(()));
    }
    // A short delay is better than none.
    if let Err(error) = allow_delay(max_delay).await {
        tracing::warn!(%error, needed = ?max_delay, "logind may cut a graceful node shutdown short");
    }
    let (mut holder, input) = take_lock().await?;
    on_locked();
    tokio::select! {
        begun = until_shutting_down_is(true) => begun?,
        status = holder.wait() => return Err(Error::other(format!("systemd-inhibit: {}", status?))),
    }
    Ok(Box::new((holder, input)))
}

/// Starts a process that has the lock until its input is closed, also by the death of the agent.
async fn take_lock() -> Result<(Child, ChildStdin)> {
    let why = "--why=Pods need time to stop";
    let arguments = ["--what=shutdown", "--mode=delay", "--who=trireme", why, "cat"];
    let mut holder = spawn("systemd-inhibit", &arguments)?;
    // `cat` runs, and so echoes, only with the lock.
    if let (Some(mut input), Some(output)) = (holder.stdin.take(), &mut holder.stdout)
        && input.write_all(b"\n").await.is_ok()
        && output.read_u8().await.is_ok()
    {
        return Ok((holder, input));
    }
    Err(failure("systemd-inhibit", &holder.wait_with_output().await?))
}

/// Raises logind's limit on delays, 5 s by default, until the next boot.
async fn allow_delay(delay: Duration) -> Result<()> {
    if allowed_delay().await? >= delay {
        return Ok(());
    }
    let text = format!("[Login]\nInhibitDelayMaxSec={}\n", delay.as_secs_f64().ceil());
    let path = Path::new(DROP_IN);
    std::fs::create_dir_all(stdx::file::parent(path))
        .and_then(|()| stdx::file::replace_unsynced(path, text.as_bytes(), 0o644))
        .map_err(|error| Error::other(format!("write {DROP_IN}: {error}")))?;
    output("systemctl", &["kill", "--signal=HUP", "systemd-logind.service"]).await?;
    for _ in 0..RELOAD_CHECKS {
        if allowed_delay().await? >= delay {
            return Ok(());
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    Err(Error::other(format!("another file overrides InhibitDelayMaxSec of {DROP_IN}")))
}

async fn allowed_delay() -> Result<Duration> {
    property("InhibitDelayMaxUSec").await.map(Duration::from_micros)
}

async fn is_shutting_down() -> Result<bool> {
    property("PreparingForShutdown").await
}

/// Waits for a state of logind. A signal is only a reason to read it, so a forged one stops no Pod.
async fn until_shutting_down_is(expected: bool) -> Result<()> {
    // The unit leaves the children of a killed agent running, for the sake of containers.
    let arguments = ["--pdeathsig=KILL", "busctl", "monitor", "--match", SIGNAL];
    let mut monitor = spawn("setpriv", &arguments)?;
    let pipes = monitor.stdout.take().zip(monitor.stderr.take());
    let (mut signals, mut log) = pipes.ok_or_else(|| Error::other("busctl has no output"))?;
    let (mut signal, mut logged) = (Vec::with_capacity(4096), Vec::with_capacity(4096));
    while is_shutting_down().await? != expected {
        signal.clear();
        // busctl logs a line once it listens; a change before that has no signal here.
        let read = tokio::select! {
            biased;
            read = log.read_buf(&mut logged) => read?,
            read = signals.read_buf(&mut signal) => read?,
        };
        if read == 0 {
            let status = monitor.wait().await?;
            return Err(failure(
                "busctl monitor",
                &Output { status, stdout: signal, stderr: logged },
            ));
        }
    }
    Ok(())
}

/// Reads a property of logind, which busctl prints after its type: `b false`.
async fn property<T: std::str::FromStr>(name: &str) -> Result<T> {
    let [service, object, interface] = MANAGER;
    let text = output("busctl", &["get-property", service, object, interface, name]).await?;
    let value = text.split_whitespace().nth(1).and_then(|value| value.parse().ok());
    value.ok_or_else(|| Error::other(format!("unexpected value of logind's {name}: {text:?}")))
}

async fn output(program: &str, arguments: &[&str]) -> Result<String> {
    let output = spawn(program, arguments)?.wait_with_output().await?;
    if !output.status.success() {
        return Err(failure(program, &output));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn spawn(program: &str, arguments: &[&str]) -> Result<Child> {
    let mut command = Command::new(program);
    // With the socket, systemd's programs report their exit in the name of the unit.
    command.args(arguments).env_remove("NOTIFY_SOCKET").kill_on_drop(true);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().map_err(|error| Error::other(format!("start {program}: {error}")))
}

fn failure(program: &str, output: &Output) -> Error {
    let log = String::from_utf8_lossy(&output.stderr);
    Error::other(format!("{program}: {}: {}", output.status, log.trim()))
}
