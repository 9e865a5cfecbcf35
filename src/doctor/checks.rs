//! The checks, one per row.

use futures::FutureExt;
use futures::future::BoxFuture;
use std::io::Write;
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use super::{Finding, Purpose, millis};
use crate::dev::requirements;
use crate::machine::ports::{AGENT_PORT, API_PORT, CLIENT_PORT, PEER_PORT};
use crate::machine::{address, files};

/// A check.
pub(super) struct Check {
    pub name: &'static str,
    pub applies: fn(Purpose) -> bool,
    pub examine: fn(Purpose) -> BoxFuture<'static, Finding>,
}

/// All checks.
pub(super) const CHECKS: &[Check] = &[
    Check { name: "root", applies: |_| true, examine: |_| now(root) },
    Check { name: "address", applies: |_| true, examine: |_| now(own_address) },
    Check { name: "ports", applies: |_| true, examine: |purpose| now(move || ports(purpose)) },
    Check { name: "clock", applies: |_| true, examine: |_| now(clock) },
    Check { name: "disk", applies: |_| true, examine: |purpose| now(move || disk(purpose)) },
    Check { name: "fsync", applies: |purpose| purpose.master, examine: |_| now(fsync) },
    Check { name: "memory", applies: |_| true, examine: |_| now(memory) },
    Check {
        name: "containers",
        applies: |purpose| purpose.node,
        examine: |_| containers().boxed(),
    },
    Check { name: "cgroups", applies: |purpose| purpose.node, examine: |_| now(cgroups) },
    Check { name: "overlay", applies: |purpose| purpose.node, examine: |_| now(overlay) },
    Check { name: "MTU", applies: |purpose| purpose.node, examine: |_| now(mtu) },
    Check {
        name: "firewall",
        applies: |_| true,
        examine: |purpose| now(move || firewall(purpose)),
    },
    Check { name: "certificates", applies: |_| true, examine: |_| now(certificates) },
];

/// Minimum free disk space in MiB.
const MIN_DISK: u64 = 2048;
/// Percentage of free disk space below which a node accepts no Pods, unless `eviction-hard` is set.
const EVICTION_PERCENT: u64 = 10;
/// Minimum memory in MiB.
const MIN_MEMORY: u64 = 512;
/// Median fsync latency above which elections become likely.
const MAX_FSYNC_LATENCY: Duration = Duration::from_millis(10);
/// Number of measured writes.
const WRITES: usize = 20;
/// Minimum MTU, as required by IPv6.
const MIN_MTU: u32 = 1280;
/// Days before expiry at which a certificate should long have been renewed.
const MIN_DAYS_LEFT: i64 = 14;

fn now(check: impl FnOnce() -> Finding + Send + 'static) -> BoxFuture<'static, Finding> {
    async move { check() }.boxed()
}

fn root() -> Finding {
    match nix::unistd::geteuid().is_root() {
        true => Finding::good("yes"),
        false => Finding::error("no", "run it with sudo"),
    }
}

fn own_address() -> Finding {
    match address::source_address(None) {
        Some(ip) => Finding::good(format!("{ip}; override it with --advertise-address")),
        None => Finding::warning(
            "no default route",
            "set --advertise-address to an address that other machines can reach",
        ),
    }
}

fn ports(purpose: Purpose) -> Finding {
    let of_master = [API_PORT, CLIENT_PORT, PEER_PORT];
    let mut requested: Vec<u16> = if purpose.master { of_master.to_vec() } else { Vec::new() };
    requested.extend(purpose.node.then_some(AGENT_PORT));
    let list = |ports: &[u16]| ports.iter().map(u16::to_string).collect::<Vec<_>>().join(", ");
    if files::is_member() {
        return Finding::good(format!("{} are for this machine's services", list(&requested)));
    }
    let is_taken = |port: &u16| {
        TcpListener::bind((Ipv4Addr::UNSPECIFIED, *port)).is_err()
            || TcpListener::bind((Ipv6Addr::UNSPECIFIED, *port))
                .is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
    };
    let taken: Vec<u16> = requested.iter().copied().filter(is_taken).collect();
    match taken.is_empty() {
        true => Finding::good(format!("{} are free", list(&requested))),
        false => Finding::error(
            format!("{} in use by another program", list(&taken)),
            format!("find it with: ss -ltnp 'sport = :{}'", taken[0]),
        ),
    }
}

/// Output of a command; `None` if it is not installed or fails.
fn output_of(command: &str, args: &[&str]) -> Option<String> {
    let output = Command::new(command).args(args).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn clock() -> Finding {
    let is_synchronised =
        output_of("timedatectl", &["show", "--property=NTPSynchronized", "--value"])
            .map(|it| it == "yes");
    match is_synchronised.or_else(|| output_of("chronyc", &["waitsync", "1"]).map(|_| true)) {
        Some(true) => Finding::good("synchronised"),
        Some(false) => Finding::warning(
            "not synchronised: certificates of other machines may not be valid yet",
            "apt-get install systemd-timesyncd, then: timedatectl set-ntp true",
        ),
        None => Finding::good("unknown: neither timedatectl nor chronyc is available"),
    }
}

/// The data directory, or its nearest existing ancestor.
fn data_dir() -> std::path::PathBuf {
    let state = files::state();
    state.ancestors().find(|path| path.is_dir()).unwrap_or(Path::new("/")).to_owned()
}

fn disk(purpose: Purpose) -> Finding {
    let dir = data_dir();
    let Ok(stat) = nix::sys::statvfs::statvfs(&dir) else {
        return Finding::error(
            format!("{} can't be read", dir.display()),
            "check the kernel log: dmesg",
        );
    };
    let free = stat.blocks_available().saturating_mul(stat.fragment_size()) >> 20;
    let percent = 100 * stat.blocks_available() / stat.blocks().max(1);
    let detail = format!("{free} MiB ({percent} %) free for {}", files::state().display());
    let config = std::fs::read_to_string(files::config("node.yaml")).unwrap_or_default();
    if free < MIN_DISK {
        Finding::warning(detail, format!("free at least {MIN_DISK} MiB"))
    } else if purpose.node && percent < EVICTION_PERCENT && !config.contains("eviction-hard") {
        Finding::warning(
            format!("{detail}: this node accepts no Pods"),
            format!(
                "free at least {EVICTION_PERCENT} %, or add `eviction-hard: nodefs.available<1Gi` to \
                 /etc/trireme/node.yaml and run: trireme service restart"
            ),
        )
    } else {
        Finding::good(detail)
    }
}

fn fsync() -> Finding {
    let measure = || -> std::io::Result<Duration> {
        let mut file = tempfile::tempfile_in(data_dir())?;
        let mut times = Vec::with_capacity(WRITES);
        for _ in 0..WRITES {
            let start = Instant::now();
            file.write_all(&[0; 4096])?;
            file.sync_data()?;
            times.push(start.elapsed());
        }
        times.sort();
        Ok(times[WRITES / 2])
    };
    match measure() {
        Ok(time) if time > MAX_FSYNC_LATENCY => Finding::warning(
            format!("fsync takes {}", millis(time)),
            "use an SSD for /var/lib/trireme: a slow disk delays all writes and causes leader elections",
        ),
        Ok(time) => Finding::good(format!("fsync takes {}", millis(time))),
        Err(error) => {
            Finding::error(format!("{}: {error}", data_dir().display()), "make the disk writable")
        }
    }
}

fn memory() -> Finding {
    let text = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    let total = total.and_then(|rest| rest.trim().trim_end_matches(" kB").parse::<u64>().ok());
    let total = total.unwrap_or_default() >> 10;
    match total < MIN_MEMORY {
        true => Finding::warning(
            format!("{total} MiB"),
            format!("at least {MIN_MEMORY} MiB are required"),
        ),
        false => Finding::good(format!("{total} MiB")),
    }
}

async fn containers() -> Finding {
    match requirements::check().await {
        Ok(()) => Finding::good("network namespaces and nftables work"),
        Err(error) => Finding::error(
            format!("{:#}", error.root_cause()),
            "apt-get install nftables; in a container or VPS, the host must allow namespaces",
        ),
    }
}

fn cgroups() -> Finding {
    let root = Path::new("/sys/fs/cgroup");
    let requested = ["cpu", "memory", "pids"];
    let (version, there): (u8, Vec<String>) =
        match std::fs::read_to_string(root.join("cgroup.controllers")) {
            Ok(list) if !list.trim().is_empty() => {
                (2, list.split_whitespace().map(str::to_owned).collect())
            }
            _ => (
                1,
                requested
                    .iter()
                    .filter(|name| root.join(name).is_dir())
                    .map(ToString::to_string)
                    .collect(),
            ),
        };
    let missing: Vec<&str> =
        requested.into_iter().filter(|name| !there.iter().any(|one| one == name)).collect();
    match missing.is_empty() {
        true => Finding::good(format!("version {version}")),
        false => Finding::warning(
            format!(
                "no controller {}: resource limits of containers have no effect",
                missing.join(", ")
            ),
            "add kernel parameters: cgroup_enable=memory swapaccount=1",
        ),
    }
}

fn overlay() -> Finding {
    let text = std::fs::read_to_string("/proc/filesystems").unwrap_or_default();
    let is_there = text.lines().any(|line| line.split_whitespace().last() == Some("overlay"));
    match is_there || output_of("modprobe", &["overlay"]).is_some() {
        true => Finding::good("the kernel has overlayfs"),
        false => {
            Finding::error("the kernel has no overlayfs", "use a kernel with CONFIG_OVERLAY_FS")
        }
    }
}

/// Interface of the default route of IPv4, or else of IPv6.
fn default_interface() -> Option<String> {
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let routes = read("/proc/net/route") + &read("/proc/net/ipv6_route");
    routes.lines().find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [name, "00000000", ..] | [_, "00", .., name] if name != "lo" => Some(name.to_owned()),
        _ => None,
    })
}

fn mtu() -> Finding {
    let Some(name) = default_interface() else {
        return Finding::good("no default route");
    };
    let text = std::fs::read_to_string(format!("/sys/class/net/{name}/mtu"));
    let mtu: u32 = text.ok().and_then(|text| text.trim().parse().ok()).unwrap_or_default();
    let detail = format!("{mtu} on {name}, also used for Pods");
    match mtu < MIN_MTU {
        true => Finding::warning(
            detail,
            format!("ip link set {name} mtu 1500, if the network supports it"),
        ),
        false => Finding::good(detail),
    }
}

fn firewall(purpose: Purpose) -> Finding {
    let Some(rules) = output_of("nft", &["list", "chains"]) else {
        return Finding::good("no nftables rules found");
    };
    let forwarding = (purpose.node && drops(&rules, "forward")).then_some(
        "; forwarded packets are dropped by default, so the node adds rules for those of Pods",
    );
    let forwarding = forwarding.unwrap_or_default();
    if !drops(&rules, "input") {
        return Finding::good(format!("incoming packets are accepted by default{forwarding}"));
    }
    let mut ports = Vec::new();
    if purpose.master {
        ports.push(format!("{API_PORT}, {CLIENT_PORT}, {PEER_PORT}"));
    }
    if purpose.node {
        ports.push(AGENT_PORT.to_string());
    }
    Finding::warning(
        format!("incoming packets are dropped by default{forwarding}"),
        format!(
            "allow TCP {} and UDP {} (Pod network across routers) from other machines of the cluster",
            ports.join(", "),
            network::TUNNEL_PORT
        ),
    )
}

/// Whether a chain at a hook has policy drop.
fn drops(chains: &str, hook: &str) -> bool {
    chains
        .lines()
        .any(|line| line.contains(&format!("hook {hook}")) && line.contains("policy drop"))
}

fn certificates() -> Finding {
    let Ok(days) = crate::certs::min_days_left() else {
        return Finding::warning("some certificates are unreadable", "see: trireme certs check");
    };
    match days {
        None => Finding::good("none yet"),
        Some(days) if days < MIN_DAYS_LEFT => Finding::warning(
            format!("the next one expires in {days} days"),
            "list them with trireme certs check, renew them with trireme certs rotate",
        ),
        Some(days) => Finding::good(format!("valid for {days} days, renewed automatically")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_input_chain_with_policy_drop_is_detected() {
        let chain = |policy: &str| {
            format!(
                "table inet filter {{\n\tchain input {{\n\t\ttype filter hook input priority filter; policy {policy};\n\t}}\n}}"
            )
        };
        assert!(drops(&chain("drop"), "input"));
        assert!(!drops(&chain("accept"), "input"));
        assert!(!drops(&chain("drop"), "forward"));
    }
}
