//! A containerd or dockerd for one node of a dev cluster or for one test, apart from the machine's own engine.
//!
//! The engine has its own socket, directories, cgroup, and network and mount namespaces. It shares the process and
//! cgroup namespaces with its caller, so the process ids and cgroups that it reports are valid there. Containers keep
//! running when it ends, and the next start finds them.

mod containerd;
mod dockerd;
mod namespaces;

use crate::error::Doing;
use crate::{Error, Result, cgroup, mounts};
use serde::{Deserialize, Serialize};
use std::convert::Infallible;
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const START_TIMEOUT: Duration = Duration::from_secs(120);
/// Time for killed processes to leave their cgroup.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Settings of an engine.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PrivateEngine {
    /// The driver that uses it: `cri` for containerd, `docker` for dockerd.
    pub driver: String,
    /// Directory of its configuration, images and containers.
    pub dir: PathBuf,
    /// Directory of its sockets, whose paths are limited to about 100 bytes.
    pub run_dir: PathBuf,
    /// Cgroup of the engine and its shims. [`Self::remove`] kills everything in it.
    pub cgroup: String,
    /// Network namespace, which the engine may change; `None` creates an empty one.
    pub netns: Option<PathBuf>,
    /// Further directories in which engine and caller see each other's mounts. They must not contain each other.
    pub shared: Vec<PathBuf>,
    /// Directories that the engine sees even if they are in one that it has its own version of, such as `/run`.
    pub visible: Vec<PathBuf>,
}

impl PrivateEngine {
    /// Finds the engine of a driver on the PATH.
    pub fn program(driver: &str) -> Result<PathBuf> {
        let (name, package) = match driver {
            "cri" => ("containerd", "containerd"),
            "docker" => ("dockerd", "docker.io"),
            other => return Err(Error::Invalid(format!("runtime {other:?} has no engine"))),
        };
        let path = std::env::var_os("PATH").unwrap_or_default();
        let found =
            std::env::split_paths(&path).map(|dir| dir.join(name)).find(|path| path.is_file());
        found.ok_or_else(|| {
            Error::Unsupported(format!("{name} is not installed: apt-get install {package}"))
        })
    }

    pub fn socket(&self) -> PathBuf {
        self.run_dir.join("engine.sock")
    }

    /// Starts the engine as a child process that logs to `engine.log` in its directory.
    pub fn spawn(&self) -> Result<Child> {
        let start = || {
            let mut command = self.enter()?;
            let path = self.dir.join("engine.log");
            let log = File::options().create(true).append(true).open(&path);
            let log = log.doing(|| format!("open {}", path.display()))?;
            let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn();
            let mut child = child.doing(|| "start the engine".into())?;
            self.add_to_cgroup(child.id()).inspect_err(|_| drop(child.kill()))?;
            Ok(child)
        };
        let started = std::thread::scope(|scope| scope.spawn(start).join());
        started.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Replaces this process by the engine.
    pub fn exec(&self) -> Result<Infallible> {
        self.add_to_cgroup(std::process::id())?;
        Err(self.enter()?.exec()).doing(|| "start the engine".into())
    }

    /// Waits until the socket accepts connections.
    pub async fn until_listening(&self) -> Result<()> {
        let listening = async {
            while tokio::net::UnixStream::connect(self.socket()).await.is_err() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let listening = tokio::time::timeout(START_TIMEOUT, listening).await;
        listening.map_err(|_| Error::Timeout("the start of the engine"))
    }

    /// Leaves what a reboot would: kills the cgroup, undoes the mounts and deletes the run directory. Idempotent.
    pub async fn remove(&self) -> Result<()> {
        let (cgroups, group) = self.cgroups()?;
        let killed = async {
            while cgroups.exists(group) {
                cgroups.remove(group);
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let killed = tokio::time::timeout(KILL_TIMEOUT, killed).await;
        killed.map_err(|_| Error::Timeout("killing the engine's processes"))?;
        for dir in self.shared_dirs() {
            let unmounted = mounts::unmount_below(&dir).and_then(|()| mounts::unmount(&dir));
            unmounted.doing(|| format!("unmount {}", dir.display()))?;
        }
        mounts::remove_tree(&self.run_dir).doing(|| format!("remove {}", self.run_dir.display()))
    }

    fn cgroups(&self) -> Result<(cgroup::Hierarchy, &str)> {
        if self.cgroup.trim_matches('/').is_empty() {
            return Err(Error::Invalid("an engine needs a cgroup of its own".into()));
        }
        Ok((cgroup::Hierarchy::detect().doing(|| "find cgroups".into())?, &self.cgroup))
    }

    fn add_to_cgroup(&self, pid: u32) -> Result<()> {
        let (cgroups, group) = self.cgroups()?;
        cgroups
            .add_process(&format!("{group}/engine"), pid)
            .doing(|| format!("join cgroup {group}"))
    }

    /// The engine's own mounts propagate too, so that it finds them after a restart in a new namespace.
    fn shared_dirs(&self) -> Vec<PathBuf> {
        let is_apart = |own: &&PathBuf| !self.shared.iter().any(|dir| own.starts_with(dir));
        [&self.dir, &self.run_dir]
            .into_iter()
            .filter(is_apart)
            .chain(&self.shared)
            .cloned()
            .collect()
    }

    /// Moves this thread into the engine's namespaces and returns the engine's command.
    fn enter(&self) -> Result<Command> {
        let program = Self::program(&self.driver)?;
        for dir in [&self.dir, &self.run_dir] {
            stdx::file::create_private_dir(dir).doing(|| format!("create {}", dir.display()))?;
        }
        let (flag, file, text) = match self.driver.as_str() {
            "docker" => ("--config-file", "daemon.json", dockerd::configuration(self)),
            _ => ("--config", "config.toml", containerd::configuration(self)),
        };
        let file = self.dir.join(file);
        std::fs::write(&file, text).doing(|| format!("write {}", file.display()))?;
        namespaces::enter(self, stdx::file::parent(&program))?;
        let mut command = Command::new(program);
        command.arg(flag).arg(file).current_dir("/").env_remove("NOTIFY_SOCKET");
        Ok(command)
    }
}
