//! The components of a machine as static Pods, and their start and stop without an API server.
//!
//! `server.yaml` and `node.yaml` configure them as they do processes; manifests are derived from these files. The agent
//! restarts any container that exits, so the machine and the containers share [`DIR`], which a reboot empties:
//!
//! | file | meaning |
//! |---|---|
//! | `NAME.start` | id of the Pod that may run the component; the process of another Pod exits |
//! | `NAME.lock` | locked by the component's process, whose id the kernel tells in any PID namespace |
//! | `stopped` | the master's components must not start |
//!
//! A process takes its lock and then reads the other two. So once `stopped` exists and no lock is held, nothing opens
//! the store's files. A start writes a new id into the manifest, which makes a new Pod without a back-off.

mod manifest;

use anyhow::{Context, Result};
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use sha2::{Digest, Sha256};
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::files::{self, NODE_DIR};

/// With an underscore, because the directories beside it have the names of nodes.
const DIR: &str = "/run/trireme/static_pods";
const STOPPED: &str = "stopped";
/// Variable with the id of a Pod's start.
const START_VARIABLE: &str = "TRIREME_STATIC_POD";
/// Name of the nftables tables of the proxy's Pod. Host ports and masquerading are in those of the agent.
pub(crate) const PROXY_TABLE: &str = "trireme-services";
/// Time for a component to exit before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const STOPPED_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Bytes at the end of a log in which an error is looked for.
const LOG_TAIL_BYTES: u64 = 8192;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Component {
    Store,
    Apiserver,
    Controllers,
    Scheduler,
    #[value(skip)]
    Proxy,
}

impl Component {
    /// Components of a master; each needs only earlier ones.
    pub(crate) const MASTER: [Self; 4] =
        [Self::Store, Self::Apiserver, Self::Controllers, Self::Scheduler];

    /// Name of the Pod and of its container. It is kubeadm's, which monitoring charts select.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Store => "etcd",
            Self::Apiserver => "kube-apiserver",
            Self::Controllers => "kube-controller-manager",
            Self::Scheduler => "kube-scheduler",
            Self::Proxy => "kube-proxy",
        }
    }

    fn file(self, ending: &str) -> PathBuf {
        Path::new(DIR).join(self.name()).with_extension(ending)
    }

    /// The component's process, if it runs. That process must not call this: closing the file would end its lock.
    pub(crate) fn process(self) -> Option<Pid> {
        let mut lock = whole_file();
        fcntl(File::open(self.file("lock")).ok()?, FcntlArg::F_GETLK(&mut lock)).ok()?;
        (i32::from(lock.l_type) != libc::F_UNLCK && lock.l_pid > 0)
            .then(|| Pid::from_raw(lock.l_pid))
    }

    /// Waits until this process may be the component for the rest of its life; false if its Pod has been replaced.
    ///
    /// It must then exit by itself: the agent's SIGTERM is lost on a process 1 that had no handler yet.
    pub(crate) async fn occupy(self) -> Result<bool> {
        let Ok(id) = std::env::var(START_VARIABLE) else { return Ok(true) };
        let is_current =
            || std::fs::read_to_string(self.file("start")).is_ok_and(|current| current == id);
        let may_run = || (self == Self::Proxy || !is_stopped()) && is_current();
        if !may_run() {
            tracing::info!("{} is stopped; `trireme service start` replaces this pod", self.name());
        }
        let path = self.file("lock");
        while is_current() {
            let lock =
                File::create(&path).with_context(|| format!("creating {}", path.display()))?;
            if may_run() && fcntl(&lock, FcntlArg::F_SETLK(&whole_file())).is_ok() && may_run() {
                std::mem::forget(lock);
                return Ok(true);
            }
            drop(lock);
            tokio::time::sleep(STOPPED_POLL_INTERVAL).await;
        }
        Ok(false)
    }

    fn manifest_path(self) -> Result<PathBuf> {
        let given = files::read_flags("node")?["pod-manifest-path"].as_str().map(PathBuf::from);
        Ok(given
            .unwrap_or_else(|| root_dir().join("manifests"))
            .join(format!("trireme-{}.yaml", self.name())))
    }

    fn write_manifest(self, id: &str) -> Result<()> {
        let text = manifest::text(self, &files::read_flags(manifest::command(self))?, id)?;
        let path = self.manifest_path()?;
        if let Err(error) = files::write(&path, text.as_bytes()) {
            // A master with a full disk must still start.
            let Some(earlier) = manifest::start_id(&path) else { return Err(error) };
            tracing::warn!(error = format!("{error:#}"), "static pod keeps its earlier manifest");
            return files::write(&self.file("start"), earlier.as_bytes());
        }
        files::write(&self.file("start"), id.as_bytes())
    }

    /// End of the component's latest log since its start, without the runtime's prefixes.
    pub(super) fn log_tail(self) -> Option<String> {
        let modified = |path: &Path| path.metadata().and_then(|meta| meta.modified()).ok();
        let entries = |dir: PathBuf| std::fs::read_dir(dir).into_iter().flatten().flatten();
        let prefix = format!("kube-system_{}-", self.name());
        let pods = entries(root_dir().join("logs"))
            .filter(|pod| pod.file_name().to_string_lossy().starts_with(&prefix));
        let logs = pods.flat_map(|pod| entries(pod.path().join(self.name()))).map(|log| log.path());
        let start = modified(&self.file("start"))?;
        let latest =
            logs.max_by_key(|log| modified(log)).filter(|log| modified(log) > Some(start))?;
        let (mut file, mut tail) = (File::open(latest).ok()?, Vec::new());
        file.seek(SeekFrom::Start(file.metadata().ok()?.len().saturating_sub(LOG_TAIL_BYTES)))
            .ok()?;
        file.read_to_end(&mut tail).ok()?;
        Some(
            String::from_utf8_lossy(&tail)
                .split_inclusive('\n')
                .filter_map(|line| line.splitn(4, ' ').nth(3))
                .collect(),
        )
    }
}

fn whole_file() -> libc::flock {
    libc::flock {
        l_type: libc::F_WRLCK as libc::c_short,
        l_whence: 0,
        l_start: 0,
        l_len: 0,
        l_pid: 0,
    }
}

fn root_dir() -> PathBuf {
    files::read_flags("node").unwrap_or_default()["root-dir"].as_str().unwrap_or(NODE_DIR).into()
}

/// Whether this machine runs its components as static Pods.
pub(crate) fn is_enabled() -> bool {
    match files::read_flags("node") {
        Ok(flags) => flags["static-pods"] == true,
        // A typo in the file must not start a second master beside the Pods.
        Err(_) => Path::new(DIR).exists(),
    }
}

/// Whether a Pod is a component of this master.
pub(super) fn is_of_master(namespace: &str, pod: &str) -> bool {
    let name = files::own_name().unwrap_or_default();
    is_enabled()
        && namespace == "kube-system"
        && Component::MASTER.iter().any(|one| pod == format!("{}-{name}", one.name()))
}

pub(super) fn is_stopped() -> bool {
    Path::new(DIR).join(STOPPED).exists()
}

/// Components of the master that don't run.
pub(super) fn missing() -> Vec<Component> {
    Component::MASTER.into_iter().filter(|one| one.process().is_none()).collect()
}

/// Excludes other processes that write manifests until the result is dropped.
fn lock_dir() -> Result<File> {
    let locked = || -> std::io::Result<File> {
        stdx::file::create_private_dir(Path::new(DIR))?;
        let dir = File::open(DIR)?;
        dir.lock()?;
        Ok(dir)
    };
    locked().with_context(|| format!("locking {DIR}"))
}

/// Keeps components of the master that exit from starting again, until [`start`] or a reboot.
pub(crate) fn hold() -> Result<()> {
    let _lock = lock_dir()?;
    files::write(&Path::new(DIR).join(STOPPED), b"")
}

/// Gives the components of the master that don't run new Pods.
pub(super) fn start() -> Result<()> {
    let _lock = lock_dir()?;
    replace_missing()?;
    if is_stopped() {
        std::fs::remove_file(Path::new(DIR).join(STOPPED))
            .with_context(|| format!("removing {DIR}/{STOPPED}"))?;
    }
    Ok(())
}

fn replace_missing() -> Result<()> {
    let id = jiff::Timestamp::now().to_string();
    missing().into_iter().try_for_each(|one| one.write_manifest(&id))
}

/// Stops the components of the master, the store last. This needs no agent.
pub(super) async fn stop() -> Result<()> {
    hold()?;
    for component in Component::MASTER.into_iter().rev() {
        let (start, mut signalled) = (Instant::now(), None);
        while let Some(pid) = component.process() {
            let signal =
                if start.elapsed() < STOP_TIMEOUT { Signal::SIGTERM } else { Signal::SIGKILL };
            if signalled.replace((pid, signal)) != Some((pid, signal)) {
                match kill(pid, signal) {
                    Err(nix::Error::ESRCH) => {}
                    sent => sent.with_context(|| format!("stopping {}", component.name()))?,
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Writes the manifests before an agent starts. A master's running components stay; the proxy stays unless the program
/// or its flags have changed.
pub(crate) fn prepare(has_proxy: bool) -> Result<()> {
    let _lock = lock_dir()?;
    if files::config("server.yaml").exists()
        && !is_stopped()
        && let Err(error) = replace_missing()
    {
        // The node's other Pods need their agent.
        tracing::error!(error = format!("{error:#}"), "static pods of the master not started");
    }
    if !has_proxy {
        let path = Component::Proxy.manifest_path()?;
        return if path.exists() { Ok(std::fs::remove_file(path)?) } else { Ok(()) };
    }
    let program = std::fs::metadata("/proc/self/exe").context("reading this program")?;
    let inputs =
        format!("{} {:?} {}", program.len(), program.modified()?, files::read_flags("node")?);
    Component::Proxy.write_manifest(&format!("{:x}", Sha256::digest(inputs)))
}
