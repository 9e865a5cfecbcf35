//! Directory layout of a dev cluster, and the persisted plan of its hosts and addresses.
//!
//! ```text
//! DIR/cluster.json     plan of the cluster; written once, read by later starts
//!    /state.json       state of the processes
//!    /creating         marker of an unfinished first start
//!    /lock             locked by the current run
//!    /control.sock     requests of `trireme host`
//!    /kubeconfig       user admin
//!    /pki/             certificate authorities
//!    /master-1/        config file, data and certificates, per host
//!    /logs/master-1.log
//! ```

use anyhow::{Context, Result, bail};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::fs::DirEntry;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use stdx::PerFamily;

use crate::cloud_provider::CloudProvider;
use crate::machine::ip_families::IpFamilies;
use crate::machine::ports::{AGENT_PORT, API_PORT, CLIENT_PORT, PEER_PORT, url};

/// Value of `kind` in `cluster.json`.
const KIND: &str = "trireme-dev-cluster";
/// Version of the directory layout. Newer versions are rejected.
const FORMAT: u32 = 2;
/// Version of a cluster without IPv6, which earlier releases can run.
const IPV4_FORMAT: u32 = 1;
/// Name of the file with the cluster's plan.
const CLUSTER_FILE: &str = "cluster.json";
/// Name of the marker of an unfinished first start.
pub(super) const MARKER: &str = "creating";

/// Plan of a cluster, persisted in `cluster.json`.
#[derive(Debug, Clone, Serialize, Deserialize, PartialEq, Eq)]
pub(crate) struct Cluster {
    /// Always [`KIND`].
    pub kind: String,
    /// Version of the directory layout.
    pub format: u32,
    /// Whether hosts have their own network namespaces; otherwise all share loopback.
    pub namespaces: bool,
    /// Container runtime of the nodes.
    pub runtime: String,
    /// Third octet of the hosts' subnet, 10.199.N.0/24; unused on loopback.
    pub subnet: u8,
    #[serde(default)]
    pub ip_family: IpFamilies,
    pub hosts: Vec<Host>,
    /// Port of the load balancer in front of the API servers.
    pub front: u16,
    #[serde(default)]
    pub cloud: CloudProvider,
}

/// Role of a host.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Role {
    /// Runs the control plane.
    Master,
    /// Runs Pods.
    Node,
}

/// A host of the cluster.
#[derive(Debug, Clone, Serialize, Deserialize, PartialEq, Eq)]
pub(crate) struct Host {
    pub name: String,
    pub role: Role,
    /// Address of the primary IP family.
    pub ip: IpAddr,
    /// Port of the API server (master) or the agent (node).
    pub port: u16,
    /// Port for etcd clients; masters only.
    pub client_port: u16,
    /// Port for other store members; masters only.
    pub peer_port: u16,
}

impl Host {
    /// HTTPS URL of the API server or agent.
    pub(crate) fn url(&self) -> String {
        url(self.ip, self.port)
    }

    /// URL for etcd clients.
    pub(crate) fn client_url(&self) -> String {
        url(self.ip, self.client_port)
    }

    pub(crate) fn addr(&self) -> IpAddr {
        self.ip
    }
}

/// Data directory of a dev cluster.
#[derive(Debug, Clone)]
pub(crate) struct Dir {
    path: PathBuf,
}

impl Dir {
    /// Makes the path absolute. The directory need not exist.
    pub(crate) fn new(path: &Path) -> Result<Self> {
        let path = std::path::absolute(path).context("resolving the path of the data directory")?;
        Ok(Self { path })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Path of a file in the directory.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Subdirectory of a host.
    pub(crate) fn host(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Log file of a host.
    pub(crate) fn log(&self, name: &str) -> PathBuf {
        self.path.join("logs").join(format!("{name}.log"))
    }

    /// Short identifier derived from the path, unique per directory: for interfaces, namespaces and cgroups.
    pub(crate) fn id(&self) -> String {
        use std::os::unix::ffi::OsStrExt;
        let digest = Sha256::digest(self.path.as_os_str().as_bytes());
        digest[..3].iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Directory for state that does not survive a reboot.
    pub(crate) fn run_dir(&self) -> PathBuf {
        Path::new("/run/trireme").join(self.id())
    }

    /// Path of a host's network namespace.
    pub(crate) fn netns(&self, host: &str) -> PathBuf {
        self.run_dir().join("hosts").join(host)
    }

    /// Parent of all cgroups of this cluster.
    pub(crate) fn cgroup(&self) -> String {
        format!("/trireme/{}", self.id())
    }

    /// Reads the cluster's plan; `None` if the directory is empty or does not exist.
    pub(crate) fn read(&self) -> Result<Option<Cluster>> {
        let file = self.file(CLUSTER_FILE);
        let text = match std::fs::read_to_string(&file) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                self.check_empty()?;
                return Ok(None);
            }
            Err(error) => return Err(error).context(format!("reading {}", file.display())),
        };
        let value: serde_json::Value = serde_json::from_str(&text)
            .with_context(|| format!("{} is invalid; use another --data-dir", file.display()))?;
        if value["kind"] != KIND {
            bail!(
                "{} does not belong to a trireme dev cluster; use another --data-dir",
                file.display()
            );
        }
        let format = value["format"].as_u64().unwrap_or(0);
        if format > u64::from(FORMAT) {
            bail!(
                "{} was created by a newer trireme (format {format}, supported: {FORMAT}); \
                 use that version or another --data-dir",
                self.path.display()
            );
        }
        let cluster = serde_json::from_value(value)
            .with_context(|| format!("{} is invalid; use another --data-dir", file.display()))?;
        Ok(Some(cluster))
    }

    /// Rejects a directory with foreign files.
    fn check_empty(&self) -> Result<()> {
        let entries = match std::fs::read_dir(&self.path) {
            Ok(entries) => entries,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            Err(error) => {
                return Err(error).context(format!("reading {}", self.path.display()));
            }
        };
        let is_own =
            |entry: &DirEntry| ["lock", MARKER].iter().any(|own| entry.file_name() == *own);
        let strange = entries.flatten().find(|entry| !is_own(entry));
        match strange {
            None => Ok(()),
            Some(entry) => bail!(
                "{} contains other files, such as {}; use an empty or new --data-dir",
                self.path.display(),
                entry.file_name().to_string_lossy()
            ),
        }
    }

    /// Persists the cluster's plan.
    pub(crate) fn write(&self, cluster: &Cluster) -> Result<()> {
        let text = serde_json::to_vec_pretty(cluster)?;
        stdx::pki::write_public(&self.file(CLUSTER_FILE), &text)
            .with_context(|| format!("writing to {}", self.path.display()))
    }

    /// Reads the cluster's plan; fails if there is none.
    pub(crate) fn cluster(&self) -> Result<Cluster> {
        let path = self.path.display();
        match self.read()? {
            Some(cluster) => Ok(cluster),
            None => bail!("no cluster in {path}: start one with `trireme dev --data-dir {path}`"),
        }
    }
}

impl Cluster {
    /// Plans a new cluster. `port` returns free ports on loopback.
    pub(crate) fn plan(
        masters: usize,
        nodes: usize,
        runtime: &str,
        namespaces: bool,
        subnet: u8,
        front: u16,
        mut port: impl FnMut() -> Result<u16>,
    ) -> Result<Self> {
        let mut hosts = Vec::with_capacity(masters + nodes);
        let network = |last: usize| -> Result<IpAddr> {
            Ok(Ipv4Addr::new(10, 199, subnet, u8::try_from(last)?).into())
        };
        for at in 1..=masters {
            let name = format!("master-{at}");
            hosts.push(if namespaces {
                Host {
                    name,
                    role: Role::Master,
                    ip: network(10 + at)?,
                    port: API_PORT,
                    client_port: CLIENT_PORT,
                    peer_port: PEER_PORT,
                }
            } else {
                let ip = Ipv4Addr::LOCALHOST.into();
                let (port, client_port, peer_port) = (port()?, port()?, port()?);
                Host { name, role: Role::Master, ip, port, client_port, peer_port }
            });
        }
        let own = namespaces && runtime != "simulated";
        for at in 1..=nodes {
            let (ip, port) = match (own, namespaces) {
                (true, _) => (network(100 + at)?, AGENT_PORT),
                // Simulated nodes share one process on the host's own network.
                (false, true) => (network(1)?, port()?),
                (false, false) => (Ipv4Addr::LOCALHOST.into(), port()?),
            };
            let name = format!("node-{at}");
            hosts.push(Host { name, role: Role::Node, ip, port, client_port: 0, peer_port: 0 });
        }
        let (kind, runtime) = (KIND.to_owned(), runtime.to_owned());
        Ok(Self {
            cloud: CloudProvider::of_new_cluster(),
            kind,
            format: IPV4_FORMAT,
            ip_family: IpFamilies::Ipv4,
            namespaces,
            runtime,
            subnet,
            hosts,
            front,
        })
    }

    /// Gives the hosts of an IPv4 cluster the addresses of these families.
    pub(super) fn with_families(mut self, ip_family: IpFamilies) -> Self {
        if ip_family != IpFamilies::Ipv4 {
            (self.format, self.ip_family) = (FORMAT, ip_family);
            for host in &mut self.hosts {
                host.ip = of_families(ip_family, host.ip).primary();
            }
        }
        self
    }

    /// Addresses of a host in all families of the cluster.
    pub(crate) fn addresses_of(&self, host: &Host) -> PerFamily<IpAddr> {
        of_families(self.ip_family, host.ip)
    }

    /// Addresses with this number in the hosts' subnets; the bridge has number 1.
    pub(crate) fn addresses(&self, number: u8) -> PerFamily<IpAddr> {
        of_families(self.ip_family, Ipv4Addr::new(10, 199, self.subnet, number).into())
    }

    /// Subnets of the hosts.
    pub(crate) fn subnets(&self) -> PerFamily<IpNet> {
        let subnets = self.addresses(0).iter().map(|ip| IpNet::new_assert(ip, prefix_length(ip)));
        PerFamily::first_of(subnets).expect("a cluster has a family")
    }

    pub(crate) fn masters(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter().filter(|host| host.role == Role::Master)
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter().filter(|host| host.role == Role::Node)
    }

    /// Whether all nodes run in one process without containers.
    pub(crate) fn simulated(&self) -> bool {
        self.runtime == "simulated"
    }

    /// Primary address of the bridge between hosts.
    pub(crate) fn gateway(&self) -> IpAddr {
        self.addresses(1).primary()
    }
}

/// Prefix length of the hosts' subnet with this address.
pub(super) fn prefix_length(ip: IpAddr) -> u8 {
    if ip.is_ipv4() { 24 } else { 64 }
}

/// An address in these families: 10.199.N.X corresponds to fd00:10:199:N::X, with N and X in hexadecimal.
fn of_families(families: IpFamilies, ip: IpAddr) -> PerFamily<IpAddr> {
    let IpAddr::V4(ipv4) = ip else { return ip.into() };
    let [.., subnet, number] = ipv4.octets().map(u16::from);
    let ipv6 = match ip.is_loopback() {
        true => Ipv6Addr::LOCALHOST,
        false => Ipv6Addr::new(0xfd00, 0x10, 0x199, subnet, 0, 0, 0, number),
    };
    families.select(ip, ipv6.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(runtime: &str, namespaces: bool) -> Cluster {
        let mut next = 9000;
        let port = || {
            next += 1;
            Ok(next)
        };
        Cluster::plan(3, 2, runtime, namespaces, 7, 6443, port).expect("a plan")
    }

    #[test]
    fn hosts_have_their_own_addresses_or_ports() {
        let cluster = plan("oci", true);
        let urls: Vec<String> = cluster.hosts.iter().map(Host::url).collect();
        assert_eq!(urls[0], "https://10.199.7.11:6443");
        assert_eq!(urls[4], "https://10.199.7.102:10250");
        let mut ports: Vec<u16> = plan("simulated", false).hosts.iter().map(|h| h.port).collect();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 5);
    }

    #[test]
    fn hosts_have_an_address_of_each_family() {
        for (namespaces, families, expected) in [
            (true, IpFamilies::Dual, "10.199.7.11,fd00:10:199:7::b"),
            (true, IpFamilies::Ipv6, "fd00:10:199:7::b"),
            (false, IpFamilies::Ipv6, "::1"),
        ] {
            let cluster = plan("simulated", namespaces).with_families(families);
            assert_eq!(cluster.addresses_of(&cluster.hosts[0]).to_string(), expected);
        }
    }

    #[test]
    fn directories_with_other_files_are_rejected() {
        let temporary = tempfile::tempdir().expect("a directory");
        let path = temporary.path().join("cluster");
        let dir = Dir::new(&path).expect("a path");
        assert!(dir.read().expect("nothing there").is_none());
        std::fs::create_dir_all(&path).expect("made");
        let cluster = plan("oci", true);
        dir.write(&cluster).expect("written");
        assert_eq!(dir.read().expect("read"), Some(cluster.clone()));
        let newer = Cluster { format: FORMAT + 1, ..cluster.clone() };
        dir.write(&newer).expect("written");
        assert!(dir.read().expect_err("newer").to_string().contains("newer trireme"));
        std::fs::write(dir.file(CLUSTER_FILE), "{}").expect("written");
        assert!(dir.read().expect_err("strange").to_string().contains("does not belong"));
        std::fs::remove_file(dir.file(CLUSTER_FILE)).expect("removed");
        std::fs::write(dir.file("letter.txt"), "dear").expect("written");
        assert!(
            dir.read()
                .expect_err("contains other files")
                .to_string()
                .contains("contains other files")
        );
    }
}
