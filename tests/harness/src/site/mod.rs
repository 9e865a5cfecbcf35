//! Isolated machines on this kernel: each has its own root file system, network, processes, cgroups and host name. A
//! router connects their two network segments.

use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::Write;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicU32, Ordering};
use tokio::process::{Child, Command};

use crate::{Load, Slot, until_some};

/// Script that runs as process 1 of a machine.
const SCRIPT: &str = include_str!("machine.sh");
/// Shell code that creates a machine's cgroup. In cgroup v1, a cpuset takes no process until it has processors.
const CREATE_CGROUP: &str = "mkdir -p $at; cp $root/cpuset.cpus $root/cpuset.mems $at; ";

/// Network and files of the machines; dropping it removes them.
pub struct Site {
    dir: PathBuf,
    /// Process ID and serial number, in the names of this site's network namespaces and cgroups.
    id: String,
    _slot: Slot,
}

/// A running machine.
pub struct Machine {
    /// Host name.
    pub name: String,
    pub ip: Ipv4Addr,
    /// Directory with its files on this host.
    pub dir: PathBuf,
    netns: String,
    /// Process 1 in this host's PID namespace.
    init: Pid,
    unshare: Child,
}

/// Runs a shell command on this host.
async fn host(line: &str) -> Result<String> {
    let output = Command::new("bash").args(["-euo", "pipefail", "-c", line]).output().await?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{line}: {error}");
    Ok(String::from_utf8(output.stdout)?)
}

impl Site {
    /// Waits for a [`Slot`] and creates the network: the router is a namespace with a bridge for each segment.
    pub async fn new() -> Result<Self> {
        static CREATED: AtomicU32 = AtomicU32::new(0);
        let _slot = Slot::take(Load::Heavy).await?;
        let id = format!("{}-{}", std::process::id(), CREATED.fetch_add(1, Ordering::Relaxed));
        // Not removed by `tempfile`, which would descend into mounted file systems.
        let dir = tempfile::TempDir::with_prefix("trireme-suite-site-")?.keep();
        std::fs::write(dir.join("machine.sh"), SCRIPT)?;
        let site = Self { dir, id, _slot };
        let router = site.netns("router");
        host(&format!("ip netns add {router}; ip -n {router} link set lo up")).await?;
        for segment in [1, 2] {
            host(&format!(
                "ip -n {router} link add s{segment} type bridge; ip -n {router} link set s{segment} up; \
                 ip -n {router} addr add 10.77.{segment}.254/24 dev s{segment}"
            ))
            .await?;
        }
        let forward = "echo 1 > /proc/sys/net/ipv4/ip_forward";
        host(&format!("ip netns exec {router} sh -c '{forward}'")).await?;
        Ok(site)
    }

    fn netns(&self, name: &str) -> String {
        format!("trireme-{}-{name}", self.id)
    }

    /// Destroys a machine with its disk, and starts an empty one with its name and address.
    pub async fn wipe(&self, machine: Machine) -> Result<Machine> {
        let erase = format!("rm -rf --one-file-system '{}'", machine.dir.display());
        self.start_again(machine, &erase).await
    }

    /// Cuts a machine's power and boots it from its disk, with an empty `/run` and a new network stack. No service starts.
    pub async fn power_cycle(&self, machine: Machine) -> Result<Machine> {
        // Its /etc is in memory.
        machine.run("cp -a /etc/trireme /tmp/etc-trireme").await?;
        let machine = self.start_again(machine, "true").await?;
        machine.run("mv /tmp/etc-trireme /etc/trireme").await?;
        Ok(machine)
    }

    /// Kills a machine, runs a command on this host, and starts the machine again.
    async fn start_again(&self, mut machine: Machine, meanwhile: &str) -> Result<Machine> {
        machine.kill()?;
        machine.unshare.wait().await?;
        let (Machine { name, ip, netns, .. }, router) = (&machine, self.netns("router"));
        host(&format!(
            "ip -n {router} link del {name}; ip netns del {netns}; {meanwhile}; \
             find /sys/fs/cgroup -depth -type d -path '*/{netns}/*' -exec rmdir {{}} + || true"
        ))
        .await?;
        let (name, [.., segment, number]) = (name.clone(), ip.octets());
        drop(machine);
        self.machine(&name, segment, number).await
    }

    /// Gives a machine the address `fd00:77:SEGMENT::NUMBER` and a default route for it.
    pub async fn add_ipv6(&self, machine: &Machine) -> Result<()> {
        let (netns, router) = (&machine.netns, self.netns("router"));
        let [.., segment, number] = machine.ip.octets();
        let gateway = format!("fd00:77:{segment}::254");
        let commands = format!(
            "ip netns exec {router} sh -c 'echo 1 > /proc/sys/net/ipv6/conf/all/forwarding'; \
             ip -n {router} addr replace {gateway}/64 dev s{segment} nodad; \
             ip -n {netns} addr add fd00:77:{segment}::{number}/64 dev eth0 nodad; \
             ip -n {netns} -6 route add default via {gateway}"
        );
        host(&commands).await.map(drop)
    }

    /// Starts a machine with the address `10.77.SEGMENT.NUMBER`.
    pub async fn machine(&self, name: &str, segment: u8, number: u8) -> Result<Machine> {
        let (netns, router) = (self.netns(name), self.netns("router"));
        let ip = Ipv4Addr::new(10, 77, segment, number);
        let dir = self.dir.join(name);
        std::fs::create_dir_all(&dir)?;
        host(&format!(
            "ip netns add {netns}; ip -n {netns} link set lo up; \
             ip -n {netns} link add eth0 type veth peer name {name} netns {router}; \
             ip -n {router} link set {name} master s{segment} up; ip -n {netns} addr add {ip}/24 dev eth0; \
             ip -n {netns} link set eth0 up; ip -n {netns} route add default via 10.77.{segment}.254"
        ))
        .await?;
        let start = format!(
            "{}exec nsenter --net=/run/netns/{netns} unshare --mount --uts --ipc --pid --cgroup --fork --kill-child \
             bash {}/machine.sh {} {name}",
            in_cgroup(&netns, CREATE_CGROUP),
            self.dir.display(),
            dir.display()
        );
        let mut unshare = Command::new("bash");
        // unshare prints an error when the machine is killed.
        unshare.args(["-c", &start]).stdin(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
        let unshare = unshare.spawn()?;
        let parent = unshare.id().context("unshare has a process ID")?;
        let init = until_some(&format!("machine {name} is up"), || async {
            let children = format!("/proc/{parent}/task/{parent}/children");
            let pid: i32 = std::fs::read_to_string(children).ok()?.trim().parse().ok()?;
            root(pid).join("run/up").exists().then_some(Pid::from_raw(pid))
        })
        .await;
        Ok(Machine { name: name.to_owned(), ip, dir, netns, init, unshare })
    }
}

/// Root file system of a process.
fn root(pid: i32) -> PathBuf {
    Path::new("/proc").join(pid.to_string()).join("root")
}

/// Shell code that moves the shell into a machine's cgroup in every hierarchy.
fn in_cgroup(name: &str, first: &str) -> String {
    format!(
        "roots=/sys/fs/cgroup; [ -f $roots/cgroup.controllers ] || roots='/sys/fs/cgroup/*'; \
         for root in $roots; do at=$root/{name}; {first}echo $$ > $at/cgroup.procs || true; done 2>/dev/null; "
    )
}

impl Machine {
    /// Shell command on this machine.
    pub fn command(&self, line: &str) -> Command {
        let enter = format!(
            "{}exec nsenter -t {} --all --root --wdns=/ env -i PATH=/usr/sbin:/usr/bin HOME=/root bash -euo pipefail -c \"$0\"",
            in_cgroup(&self.netns, ""),
            self.init
        );
        let mut command = Command::new("bash");
        command.args(["-c", &enter, line]).stdin(Stdio::null());
        command
    }

    /// Runs a shell command; returns its stdout.
    pub async fn run(&self, line: &str) -> Result<String> {
        let output = self.command(line).output().await?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{}: {line}: {error}", self.name);
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Runs a shell command that must fail; returns its stdout and stderr.
    pub async fn fail(&self, line: &str) -> Result<String> {
        let output = self.command(line).output().await?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(!output.status.success(), "{}: {line} succeeded: {text}", self.name);
        Ok(text)
    }

    /// Runs a shell command with `input` on stdin.
    pub async fn pipe(&self, line: &str, input: &str) -> Result<String> {
        std::fs::write(self.dir.join("tmp/input"), input)?;
        self.run(&format!("{line} < /tmp/input")).await
    }

    /// Path of its root file system on this host.
    pub fn root(&self) -> PathBuf {
        root(self.init.as_raw())
    }

    /// Simulates power loss: kills all processes at once.
    pub fn kill(&self) -> Result<()> {
        Ok(kill(self.init, Signal::SIGKILL)?)
    }

    /// Kills all processes and waits until they are gone.
    pub async fn shut_off(mut self) -> Result<()> {
        self.kill()?;
        self.unshare.wait().await?;
        Ok(())
    }

    /// Connects or disconnects the network.
    pub async fn set_cable(&self, plugged: bool) -> Result<()> {
        let state = if plugged { "up" } else { "down" };
        let router = self.netns.replace(&self.name, "router");
        host(&format!("ip -n {router} link set {} {state}", self.name)).await.map(drop)
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let logs = crate::logs::tails(&self.dir.join("var/log/trireme"));
            let _ = writeln!(std::io::stderr(), "{logs}");
        }
        // Fails if the machine was killed before.
        let _ = self.kill();
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        let clean = format!(
            "for ns in $(ip netns list | grep -o '^trireme-{id}-[^ ]*'); do ip netns del $ns; done; \
             for tries in 1 2 3 4 5; do \
               find /sys/fs/cgroup -depth -type d -path '*/trireme-{id}-*' -exec rmdir {{}} + 2>/dev/null && break; sleep 0.2; \
             done; rm -rf --one-file-system {dir}",
            id = self.id,
            dir = self.dir.display()
        );
        // Leftovers are harmless: they are in a temporary directory.
        let _ = std::process::Command::new("bash").args(["-c", &clean]).status();
    }
}
