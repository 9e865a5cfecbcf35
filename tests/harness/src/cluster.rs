//! A cluster of real processes: one `trireme dev` and the hosts that it starts.

use anyhow::{Context, Result, bail};
use client::Client;
use drill::faults::dev::DevCluster;
use drill::target::{Fault, FaultKind, MAX_DURATION};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::io::Write as _;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

use crate::exit_guard::ExitGuard;
use crate::{Kubectl, Load, POLL_INTERVAL, Slot};

/// Time for `trireme dev` to stop after `SIGTERM`.
const STOP_TIMEOUT: Duration = Duration::from_secs(40);

/// Size, container runtime and flags of a cluster.
#[derive(Debug, Clone)]
pub struct Options {
    pub masters: usize,
    pub nodes: usize,
    /// `oci` or `simulated`.
    pub runtime: &'static str,
    /// Additional flags of `trireme dev`.
    pub flags: Vec<String>,
    /// Socket for `sd_notify`, as systemd sets it.
    pub notify_socket: Option<PathBuf>,
}

impl Default for Options {
    fn default() -> Self {
        Self { masters: 3, nodes: 2, runtime: "oci", flags: Vec::new(), notify_socket: None }
    }
}

impl Options {
    /// Three masters and simulated nodes.
    pub fn simulated(nodes: usize) -> Self {
        Self { nodes, runtime: "simulated", ..Self::default() }
    }

    /// Selects the timeouts of Kubernetes, for tests that lose no node: with those of `trireme dev`, a node that a busy
    /// machine delays by 2.5 s counts as lost.
    pub fn with_upstream_profile(mut self) -> Self {
        self.flags.push("--profile=upstream".into());
        self
    }
}

/// A running cluster. Dropping it stops it, too; [`stop`](Self::stop) also checks that it stops cleanly.
pub struct Cluster {
    /// Kept after a panic.
    dir: TempDir,
    options: Options,
    dev: Option<Child>,
    /// Line in which `dev` reports its start time: `ready in 1.2 s (API 0.8 s): …`.
    pub ready_line: String,
    exit_guard: Option<ExitGuard>,
    slot: Option<Slot>,
}

/// Path of the binary under test: `$TRIREME`, or the one in the target directory of the running test.
pub fn binary() -> PathBuf {
    if let Some(path) = std::env::var_os("TRIREME") {
        return path.into();
    }
    let test = std::env::current_exe().expect("a running program has a path");
    let folder = test.ancestors().find(|path| path.join("trireme").is_file());
    folder.map(|path| path.join("trireme")).unwrap_or_else(|| {
        panic!("no trireme near {}: build it first (make build), or set TRIREME", test.display())
    })
}

impl Cluster {
    /// Starts a cluster in a new directory and waits until it is ready.
    pub async fn start(options: Options) -> Result<Self> {
        let dir = TempDir::with_prefix("trireme-suite-")?;
        let ready_line = String::new();
        let mut cluster =
            Self { dir, options, dev: None, ready_line, exit_guard: None, slot: None };
        cluster.boot().await?;
        Ok(cluster)
    }

    /// Starts a test's own cluster, in an [isolated](Slot::isolated) slot. It lacks the metrics addon, whose Pod
    /// would appear in the middle of the test.
    pub async fn isolated(mut options: Options) -> Result<Self> {
        options.flags.push("--server-flag=--disable=metrics".into());
        let slot = Slot::isolated(Load::Light).await?;
        let mut cluster = Self::start(options).await?;
        cluster.slot = Some(slot);
        Ok(cluster)
    }

    /// Starts `dev` on this cluster's data directory.
    pub async fn boot(&mut self) -> Result<()> {
        let mut child = Command::new(binary())
            .args(["dev", "--api-port=0"])
            .arg(format!("--masters={}", self.options.masters))
            .arg(format!("--nodes={}", self.options.nodes))
            .arg(format!("--runtime={}", self.options.runtime))
            .arg(format!("--data-dir={}", self.dir().display()))
            // Pods must not query the DNS servers of this machine.
            .arg("--node-flag=--resolv-conf=/dev/null")
            // The addon's Pod would appear in the middle of a test; `--dashboard=true` asks for it.
            .env("TRIREME_DASHBOARD", "false")
            .args(&self.options.flags)
            .envs(self.options.notify_socket.iter().map(|path| ("NOTIFY_SOCKET", path)))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context("starting trireme dev")?;
        // On threads: a shared cluster outlives the Tokio runtime of the test that starts it.
        let mut stderr = child.stderr.take().context("stderr is piped")?;
        let errors = std::thread::spawn(move || {
            let mut bytes = Vec::new();
            let _ = stderr.read_to_end(&mut bytes);
            String::from_utf8_lossy(&bytes).into_owned()
        });
        let mut stdout = BufReader::new(child.stdout.take().context("stdout is piped")?);
        self.exit_guard = Some(ExitGuard::start(self.dev.insert(child), self.dir.path())?);
        let first_line = tokio::task::spawn_blocking(move || {
            let mut line = String::new();
            stdout.read_line(&mut line).map(|_| line)
        });
        let line = first_line.await??;
        if !line.starts_with("ready") {
            let errors = errors.join().unwrap_or_default();
            bail!("trireme dev did not get ready: {line:?}\n{errors}{}", self.logs());
        }
        self.ready_line = line.trim_end().to_owned();
        Ok(())
    }

    /// Data directory.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// kubectl with all masters in its kubeconfig.
    pub fn kubectl(&self) -> Kubectl {
        Kubectl::new(self.dir().join("kubeconfig"))
    }

    /// Client that fails over between all masters.
    pub fn client(&self) -> Result<Client> {
        Ok(Client::from_kubeconfig(self.dir().join("kubeconfig"))?)
    }

    /// Client of the cluster's load-balanced address alone.
    pub fn client_of_front(&self) -> Result<Client> {
        let mut config = client::kubeconfig::load(&self.dir().join("kubeconfig"))?;
        config.servers.truncate(1);
        Ok(Client::remote(config)?)
    }

    /// URL of a master's API server.
    pub fn url_of(&self, master: &str) -> Result<String> {
        let note: Value = serde_json::from_slice(&std::fs::read(self.dir().join("cluster.json"))?)?;
        let hosts = note["hosts"].as_array().context("no hosts")?;
        let host = hosts.iter().find(|host| host["name"] == master);
        let host = host.with_context(|| format!("no host {master}"))?;
        let ip = host["ip"].as_str().context("no address")?;
        let port = u16::try_from(host["port"].as_u64().context("no port")?)?;
        Ok(format!("https://{}", std::net::SocketAddr::new(ip.parse()?, port)))
    }

    /// IPv4 address of this machine on the cluster's bridge; without root, loopback.
    pub fn gateway(&self) -> Result<std::net::IpAddr> {
        let note: Value = serde_json::from_slice(&std::fs::read(self.dir().join("cluster.json"))?)?;
        if note["namespaces"] == false {
            return Ok(std::net::Ipv4Addr::LOCALHOST.into());
        }
        let subnet = note["subnet"].as_u64().context("no subnet")?;
        Ok(format!("10.199.{subnet}.1").parse()?)
    }

    /// Client of a single master.
    pub fn client_of(&self, master: &str) -> Result<Client> {
        let url = self.url_of(master)?;
        let mut config = client::kubeconfig::load(&self.dir().join("kubeconfig"))?;
        config.servers = vec![url.parse().context("the master's address")?];
        Ok(Client::remote(config)?)
    }

    /// Runs a `trireme` subcommand on this cluster; returns its stdout.
    pub async fn trireme(&self, args: &[&str]) -> Result<String> {
        let output = tokio::process::Command::new(binary())
            .args(args)
            .arg(format!("--data-dir={}", self.dir().display()))
            .output()
            .await
            .context("running trireme")?;
        if !output.status.success() {
            bail!("trireme {}: {}", args.join(" "), String::from_utf8_lossy(&output.stderr));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Runs `trireme host ACTION NAME`: kill, stop, start, cut or heal.
    pub async fn host(&self, action: &str, name: &str) -> Result<()> {
        self.trireme(&["host", action, name]).await.map(|_| ())
    }

    /// This cluster as the target of a drill.
    pub fn target(&self) -> DevCluster {
        DevCluster::new(self.dir())
    }

    /// Starts a drill's fault, which lasts until the returned target is healed or dropped; also returns its start.
    pub async fn inject(&self, kind: FaultKind, host: &str) -> Result<(DevCluster, Instant)> {
        let target = self.target();
        let fault =
            Fault { kind, hosts: vec![host.to_owned()], role: None, duration: MAX_DURATION };
        let began = crate::faults::inject(&target, &fault).await?;
        Ok((target, began))
    }

    /// Output of `trireme status -o json`.
    pub async fn status(&self) -> Result<Value> {
        Ok(serde_json::from_str(&self.trireme(&["status", "-o", "json"]).await?)?)
    }

    /// Name of the master whose store member is the Raft leader.
    pub async fn leader(&self) -> Result<String> {
        let status = self.status().await?;
        let members = status["members"].as_array().context("no members")?;
        let leader = members.iter().find(|member| member["role"] == "leader");
        let name = leader.and_then(|member| member["name"].as_str());
        Ok(name.with_context(|| format!("no leader: {status}"))?.to_owned())
    }

    /// Names of all masters.
    pub fn masters(&self) -> Vec<String> {
        (1..=self.options.masters).map(|at| format!("master-{at}")).collect()
    }

    /// Process ID of a host.
    pub async fn pid(&self, host: &str) -> Result<i32> {
        let status = self.status().await?;
        let all = ["members", "nodes"].iter().filter_map(|group| status[*group].as_array());
        let found = all.flatten().find(|one| one["name"] == host);
        let pid = found.and_then(|one| one["pid"].as_i64());
        Ok(i32::try_from(pid.with_context(|| format!("{host} is not running"))?)?)
    }

    /// Kills `dev` with `SIGKILL`, which leaves its hosts and mounts behind.
    pub fn kill_dev(&mut self) -> Result<()> {
        if let Some(mut dev) = self.dev.take() {
            dev.kill().context("killing dev")?;
            dev.wait().context("waiting for dev")?;
        }
        Ok(())
    }

    /// Stops the cluster; fails if `dev` exits with an error or not in time.
    pub async fn stop(&mut self) -> Result<()> {
        let Some(dev) = &mut self.dev else { return Ok(()) };
        terminate(dev).context("stopping dev")?;
        let exited = async {
            loop {
                if let Some(status) = dev.try_wait()? {
                    return std::io::Result::<ExitStatus>::Ok(status);
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let exited = tokio::time::timeout(STOP_TIMEOUT, exited).await;
        let status = exited.with_context(|| format!("dev still runs after {STOP_TIMEOUT:?}"))??;
        self.dev = None;
        self.exit_guard = None;
        if !status.success() {
            bail!("dev failed to stop cleanly: {status}");
        }
        Ok(())
    }

    /// Last lines of every host's log, to explain a failure.
    pub fn logs(&self) -> String {
        crate::logs::tails(&self.dir().join("logs"))
    }
}

/// Sends `SIGTERM`.
fn terminate(process: &Child) -> Result<()> {
    Ok(kill(Pid::from_raw(i32::try_from(process.id())?), Signal::SIGTERM)?)
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let panicking = std::thread::panicking();
        if let Some(mut dev) = self.dev.take() {
            if panicking {
                let _ = writeln!(std::io::stderr(), "{}", self.logs());
            }
            // Cleanly at first: `dev` removes its namespaces and mounts.
            let end = Instant::now() + STOP_TIMEOUT;
            if matches!(dev.try_wait(), Ok(None)) && terminate(&dev).is_ok() {
                while matches!(dev.try_wait(), Ok(None)) && Instant::now() < end {
                    std::thread::park_timeout(POLL_INTERVAL);
                }
            }
            let _ = dev.kill();
            let _ = dev.wait();
        }
        self.dir.disable_cleanup(panicking);
    }
}
