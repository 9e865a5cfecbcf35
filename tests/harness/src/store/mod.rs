//! Cluster of three `trireme store` processes that tests kill, freeze, replace and restart: on
//! loopback, or each with its own network namespace, disk, or injected process faults.

mod requests;

use anyhow::{Context, Result, bail};
use drill::faults::Process;
use nix::sys::signal::Signal;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::faults::disk::Disk;
use crate::faults::network::Network;
use crate::faults::process::ProcessFaults;
use crate::faults::{self, PREFIX};
use crate::{binary, until, until_some};

/// Number of members.
pub const MEMBERS: usize = 3;
/// Timeout of a status request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// Log entries kept for lagging members; so few that some members need a snapshot.
const KEPT_ENTRIES: u32 = 100;
/// Prefix of directories that are kept after a failure.
const KEPT_PREFIX: &str = "trireme-failed-";

/// Resources that each member gets for itself.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Isolation {
    /// Network namespace.
    pub hosts: bool,
    /// Disk.
    pub disks: bool,
    /// Faults injected into its process.
    pub process_faults: bool,
}

/// A store program that takes etcd's flags.
#[derive(Debug, Clone)]
pub struct Program {
    pub path: PathBuf,
    /// Arguments before the flags of a member.
    pub arguments: Vec<String>,
}

/// A member's addresses and process.
struct Member {
    name: String,
    /// `host:port` for clients; a replacement keeps it.
    client: String,
    /// `host:port` for members; a replacement gets a new one.
    peer: String,
    process: Option<Child>,
    /// Whether it joins an existing cluster.
    joins: bool,
    replaced: u16,
}

/// Three members. Dropping them kills their processes; a panic keeps their directory.
pub struct Members {
    program: Program,
    dir: TempDir,
    members: Vec<Member>,
    // Dropped after the processes that use them.
    network: Option<Network>,
    disks: Vec<Disk>,
    process_faults: Vec<ProcessFaults>,
    /// Whether to keep the directory.
    is_kept: bool,
}

impl Members {
    /// Starts a cluster on loopback and waits for a leader.
    pub async fn start() -> Result<Self> {
        Self::with(Isolation::default()).await
    }

    /// Starts a cluster whose members have their own resources, and waits for a leader.
    pub async fn with(isolation: Isolation) -> Result<Self> {
        let arguments = vec!["store".into(), format!("--snapshot-catchup-entries={KEPT_ENTRIES}")];
        Self::of(Program { path: binary(), arguments }, &std::env::temp_dir(), isolation).await
    }

    /// Starts a cluster of any store program in a new directory below `root`, and waits for a leader.
    pub async fn of(program: Program, root: &Path, isolation: Isolation) -> Result<Self> {
        faults::remove_leftovers()?;
        // The process ID identifies the leftovers of a killed test.
        let dir = TempDir::with_prefix_in(format!("{PREFIX}{}-", std::process::id()), root)?;
        let network = if isolation.hosts { Some(Network::new(MEMBERS).await?) } else { None };
        let (disks, process_faults) = (Vec::new(), Vec::new());
        let mut members = Self {
            program,
            dir,
            members: Vec::new(),
            network,
            disks,
            process_faults,
            is_kept: false,
        };
        for at in 0..MEMBERS {
            if isolation.disks {
                members.disks.push(Disk::new(members.dir.path(), at).await?);
            }
            if isolation.process_faults {
                members.process_faults.push(ProcessFaults::new(members.dir.path(), at).await?);
            }
            let (client, peer) = match &members.network {
                Some(network) => (network.ip(at) + ":2379", network.ip(at) + ":2380"),
                None => (free_address()?, free_address()?),
            };
            let name = format!("m{at}");
            let (process, joins, replaced) = (None, false, 0);
            members.members.push(Member { name, client, peer, process, joins, replaced });
        }
        for at in 0..MEMBERS {
            members.start_member(at)?;
        }
        for at in 0..MEMBERS {
            until_some("a member knows the leader", || members.leader_by(at)).await;
        }
        Ok(members)
    }

    /// Disk of a member.
    pub fn disk(&self, at: usize) -> &Disk {
        &self.disks[at]
    }

    /// Injected faults of a member's process.
    pub fn process_faults(&self, at: usize) -> &ProcessFaults {
        &self.process_faults[at]
    }

    /// Network between the members.
    pub fn network(&self) -> &Network {
        self.network.as_ref().expect("members in network namespaces")
    }

    /// Data directory of a member.
    pub fn data_dir(&self, at: usize) -> PathBuf {
        match self.disks.get(at) {
            Some(disk) => disk.path().join("data"),
            None => self.dir.path().join(format!("m{at}")).join("data"),
        }
    }

    /// Starts a member on its existing data.
    pub fn start_member(&mut self, at: usize) -> Result<()> {
        let home = self.dir.path().join(format!("m{at}"));
        std::fs::create_dir_all(&home)?;
        let log = std::fs::File::options().create(true).append(true).open(self.log_file(at))?;
        let Member { name, client, peer, joins, .. } = &self.members[at];
        let initial: Vec<String> = self
            .members
            .iter()
            .map(|member| format!("{}=http://{}", member.name, member.peer))
            .collect();
        let mut command = match &self.network {
            Some(network) => {
                let launcher = network.launcher(at);
                let mut command = Command::new(&launcher[0]);
                command.args(&launcher[1..]).arg(&self.program.path);
                command
            }
            None => Command::new(&self.program.path),
        };
        if let Some(faults) = self.process_faults.get(at) {
            command.envs(faults.environment.clone());
        }
        let child = command
            .args(&self.program.arguments)
            .arg(format!("--name={name}"))
            .arg(format!("--data-dir={}", self.data_dir(at).display()))
            .arg(format!("--listen-client-urls=http://{client}"))
            .arg(format!("--advertise-client-urls=http://{client}"))
            .arg(format!("--listen-peer-urls=http://{peer}"))
            .arg(format!("--initial-advertise-peer-urls=http://{peer}"))
            .arg(format!("--initial-cluster={}", initial.join(",")))
            .arg(format!("--initial-cluster-state={}", if *joins { "existing" } else { "new" }))
            .current_dir(&home)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("starting {}", self.program.path.display()))?;
        self.members[at].process = Some(child);
        Ok(())
    }

    /// Kills a member with `SIGKILL`.
    pub async fn kill(&mut self, at: usize) -> Result<()> {
        let mut child = self.members[at].process.take().context("it is not running")?;
        if let Some(status) = child.try_wait()? {
            bail!("member {at} has exited by itself: {status}");
        }
        child.kill().await.context("killing a member")
    }

    /// Stops all members with `SIGTERM`.
    pub async fn stop(&mut self) -> Result<()> {
        for at in 0..MEMBERS {
            self.signal(at, Signal::SIGTERM)?;
            self.until_exited(at).await?;
        }
        Ok(())
    }

    /// Kills a member, which may have exited already.
    pub async fn reap(&mut self, at: usize) -> Result<()> {
        let Some(mut child) = self.members[at].process.take() else { return Ok(()) };
        if child.try_wait()?.is_some() {
            return Ok(());
        }
        child.kill().await.context("killing a member")
    }

    /// Waits until a member exits by itself.
    pub async fn until_exited(&mut self, at: usize) -> Result<()> {
        until("a member exits by itself", || {
            let exited = self.exited().contains(&at);
            async move { exited }
        })
        .await;
        self.reap(at).await
    }

    /// Removes a member from the cluster and adds a new one with an empty disk and the same client
    /// address.
    pub async fn replace(&mut self, at: usize, id: u64) -> Result<()> {
        self.remove(at, id).await?;
        self.reap(at).await?;
        std::fs::remove_dir_all(self.data_dir(at))?;
        let peer = match &self.network {
            Some(network) => format!("{}:{}", network.ip(at), 2381 + self.members[at].replaced),
            None => free_address()?,
        };
        let member = &mut self.members[at];
        member.replaced += 1;
        member.name = format!("m{at}-{}", member.replaced);
        member.peer = peer;
        member.joins = true;
        self.add(at).await?;
        self.start_member(at)
    }

    /// Freezes a member with `SIGSTOP`.
    pub fn freeze(&self, at: usize) -> Result<()> {
        self.signal(at, Signal::SIGSTOP)
    }

    /// Continues a frozen member.
    pub fn resume(&self, at: usize) -> Result<()> {
        self.signal(at, Signal::SIGCONT)
    }

    fn signal(&self, at: usize, signal: Signal) -> Result<()> {
        Process::find(self.pid(at)?)
            .context("it has exited")?
            .signal(signal)
            .context("signalling a member")
    }

    /// Process ID of a running member.
    pub fn pid(&self, at: usize) -> Result<i32> {
        let child = self.members[at].process.as_ref().context("it is not running")?;
        Ok(i32::try_from(child.id().context("it has exited")?)?)
    }

    pub fn client_url(&self, at: usize) -> String {
        format!("http://{}", self.members[at].client)
    }

    /// Members that exited by themselves.
    pub fn exited(&mut self) -> Vec<usize> {
        let exited = |member: &mut Member| {
            member.process.as_mut().is_some_and(|child| !matches!(child.try_wait(), Ok(None)))
        };
        self.members.iter_mut().enumerate().filter_map(|(at, m)| exited(m).then_some(at)).collect()
    }

    fn log_file(&self, at: usize) -> PathBuf {
        self.dir.path().join(format!("m{at}.log"))
    }

    /// Log of a member.
    pub fn log(&self, at: usize) -> String {
        std::fs::read_to_string(self.log_file(at)).unwrap_or_default()
    }

    /// Last lines of all members' logs.
    pub fn logs(&self) -> String {
        (0..self.members.len()).map(|at| crate::logs::tail(&self.log_file(at))).collect()
    }

    /// Keeps the directory and prints the logs on drop, as after a panic.
    pub fn keep(&mut self) {
        self.is_kept = true;
    }
}

impl Drop for Members {
    fn drop(&mut self) {
        let is_kept = self.is_kept || std::thread::panicking();
        if is_kept {
            let _ = writeln!(std::io::stderr(), "{}", self.logs());
        }
        for member in &mut self.members {
            if let Some(child) = &mut member.process {
                let _ = child.start_kill();
            }
        }
        self.disks.clear();
        self.dir.disable_cleanup(is_kept);
        if is_kept {
            // Renamed, as leftovers are removed at the next start.
            let dir = self.dir.path();
            let name = dir.file_name().unwrap_or_default().to_string_lossy();
            let kept = dir.with_file_name(name.replace(PREFIX, KEPT_PREFIX));
            let _ = std::fs::rename(dir, &kept);
            let _ = writeln!(std::io::stderr(), "kept: {}", kept.display());
        }
    }
}

/// Free address on a loopback IP of this process. On a shared IP, an outgoing connection could take
/// the port while its member is down.
fn free_address() -> Result<String> {
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    let host = format!("127.{}.{middle}.{low}", 64 + high % 64);
    let listener = std::net::TcpListener::bind((host.as_str(), 0))?;
    Ok(listener.local_addr()?.to_string())
}
