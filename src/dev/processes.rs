//! Processes of a dev cluster: started in the namespaces of their hosts, supervised, stopped in order.

use anyhow::{Context, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::process::Command;
use tokio::sync::watch;

use super::layout::Dir;

/// Time for a process to stop after SIGTERM before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(8);
/// Name of the process that runs all simulated nodes.
pub(crate) const FLEET: &str = "nodes";

/// State of a process in `state.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Running {
    pub name: String,
    /// Process ID; `None` if it is not running.
    pub pid: Option<i32>,
    /// Whether the host is disconnected from the network.
    #[serde(default)]
    pub cut: bool,
}

/// A process and its command line.
struct Process {
    args: Vec<String>,
    /// Process ID while it is running.
    pid: watch::Sender<Option<i32>>,
    /// Whether it was told to stop.
    stopping: bool,
    cut: bool,
}

/// All processes of a cluster.
pub(crate) struct Processes {
    dir: Dir,
    /// Read at the start: once a rebuild has replaced the file, the kernel reports it as deleted.
    program: Option<std::path::PathBuf>,
    all: Mutex<BTreeMap<String, Process>>,
    /// Held while reading and writing the state, so that an older state never overwrites a newer one.
    saving: Mutex<()>,
}

impl Processes {
    /// Creates an empty table.
    pub(crate) fn new(dir: &Dir) -> Arc<Self> {
        let program = std::env::current_exe().ok();
        Arc::new(Self { dir: dir.clone(), program, all: Mutex::default(), saving: Mutex::new(()) })
    }

    /// Adds a process with its arguments and starts it.
    pub(crate) fn add(self: &Arc<Self>, name: &str, args: Vec<String>) -> Result<()> {
        let process = Process { args, pid: watch::Sender::new(None), stopping: false, cut: false };
        self.all.lock().insert(name.to_owned(), process);
        self.start(name).map(drop)
    }

    /// Whether a process was started and has exited.
    pub(crate) fn has_exited(&self, name: &str) -> bool {
        self.all.lock().get(name).is_some_and(|process| process.pid.borrow().is_none())
    }

    /// Names of all processes.
    pub(crate) fn names(&self) -> Vec<String> {
        self.all.lock().keys().cloned().collect()
    }

    /// Starts a process that is not running.
    pub(crate) fn start(self: &Arc<Self>, name: &str) -> Result<i32> {
        let mut all = self.all.lock();
        let process = all.get_mut(name).with_context(|| format!("unknown process {name:?}"))?;
        if let Some(pid) = *process.pid.borrow() {
            bail!("{name} is already running (process {pid})");
        }
        let log = self.dir.log(name);
        std::fs::create_dir_all(self.dir.file("logs"))?;
        let log = OpenOptions::new().create(true).append(true).open(&log);
        let log = log.with_context(|| format!("opening the log of {name}"))?;
        let program = self.program.as_ref().context("finding the path of this program")?;
        let mut command = Command::new(program);
        command.args(&process.args).arg(format!("--die-with={}", std::process::id()));
        let (open_files, _) = runtime::open_files::of_containers()?;
        command.env(runtime::open_files::SOFT_LIMIT_VARIABLE, open_files.to_string());
        let netns = self.dir.netns(name);
        if network::netns::exists(&netns) {
            command.arg(format!("--netns={}", netns.display()));
        }
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).process_group(0);
        let mut child = command.spawn().with_context(|| format!("starting {name}"))?;
        let pid = i32::try_from(child.id().context("process exited immediately")?)?;
        process.stopping = false;
        process.pid.send_replace(Some(pid));
        drop(all);
        let (this, name) = (self.clone(), name.to_owned());
        stdx::task::spawn("process", async move {
            let ended = child.wait().await;
            this.ended(&name, ended);
        });
        self.save()?;
        Ok(pid)
    }

    fn ended(&self, name: &str, status: std::io::Result<std::process::ExitStatus>) {
        let requested = {
            let mut all = self.all.lock();
            let Some(process) = all.get_mut(name) else { return };
            process.pid.send_replace(None);
            process.stopping
        };
        if !requested {
            let how = status.map_or_else(|error| error.to_string(), |status| status.to_string());
            crate::terminal::note(format!(
                "{name} exited ({how}); log: {}; restart it with: trireme host start {name} \
                 --data-dir {}",
                self.dir.log(name).display(),
                self.dir.path().display()
            ));
        }
        if let Err(error) = self.save() {
            tracing::warn!(error = format!("{error:#}"), "writing state.json failed");
        }
    }

    /// Sends a signal and waits for the process to exit; kills it after a timeout.
    pub(crate) async fn end(&self, name: &str, signal: Signal) -> Result<()> {
        let mut pid = {
            let mut all = self.all.lock();
            let process = all.get_mut(name).with_context(|| format!("unknown process {name:?}"))?;
            process.stopping = true;
            process.pid.subscribe()
        };
        let Some(id) = *pid.borrow() else { bail!("{name} is not running") };
        kill(Pid::from_raw(id), signal).with_context(|| format!("signalling {name}"))?;
        let gone = pid.wait_for(Option::is_none);
        if tokio::time::timeout(STOP_TIMEOUT, gone).await.is_err() {
            tracing::warn!(name, "process did not stop in time, killing it");
            kill(Pid::from_raw(id), Signal::SIGKILL).with_context(|| format!("killing {name}"))?;
            let _ = pid.wait_for(Option::is_none).await;
        }
        Ok(())
    }

    /// Stops all processes: nodes first, while masters can still record their status.
    pub(crate) async fn end_all(&self) {
        let (masters, others): (Vec<_>, Vec<_>) =
            self.names().into_iter().partition(|name| name.starts_with("master"));
        let (engines, nodes) = others.into_iter().partition(|name| name.ends_with("-engine"));
        for group in [nodes, engines, masters] {
            let ends = group.iter().map(|name| self.end(name, Signal::SIGTERM));
            for (name, ended) in group.iter().zip(futures::future::join_all(ends).await) {
                if let Err(error) = ended {
                    tracing::debug!(
                        name,
                        error = format!("{error:#}"),
                        "stopping a process failed"
                    );
                }
            }
        }
    }

    /// Records whether a host is disconnected.
    pub(crate) fn set_cut(&self, name: &str, cut: bool) -> Result<()> {
        if let Some(process) = self.all.lock().get_mut(name) {
            process.cut = cut;
        }
        self.save()
    }

    /// State of all processes.
    pub(crate) fn running(&self) -> Vec<Running> {
        let all = self.all.lock();
        let one = |(name, process): (&String, &Process)| Running {
            name: name.clone(),
            pid: *process.pid.borrow(),
            cut: process.cut,
        };
        all.iter().map(one).collect()
    }

    fn save(&self) -> Result<()> {
        let _saving = self.saving.lock();
        let text = serde_json::to_vec_pretty(&self.running())?;
        Ok(stdx::pki::write_public(&self.dir.file("state.json"), &text)?)
    }
}

/// Reads `state.json`; empty if it does not exist.
pub(crate) fn read(dir: &Dir) -> Result<Vec<Running>> {
    match std::fs::read(dir.file("state.json")) {
        Ok(text) => Ok(serde_json::from_slice(&text).unwrap_or_default()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error).context("reading state.json"),
    }
}

/// Kills processes of a previous run, identified by this directory in their command line.
pub(crate) fn kill_stale(dir: &Dir) -> Result<()> {
    for process in read(dir)? {
        let Some(pid) = process.pid else { continue };
        let command = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let path = dir.path().to_string_lossy();
        if String::from_utf8_lossy(&command).contains(&*path) {
            tracing::info!(name = process.name, pid, "killing a process of a previous run");
            kill(Pid::from_raw(pid), Signal::SIGKILL)
                .context("killing a process of a previous run")?;
        }
    }
    Ok(())
}
