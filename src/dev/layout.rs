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
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::fs::DirEntry;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use crate::machine::ports::{AGENT_PORT, API_PORT, CLIENT_PORT, PEER_PORT, url};

/// Value of `kind` in `cluster.json`.
const KIND: &str = "trireme-dev-cluster";
/// Version of the directory layout. Newer versions are rejected.
const FORMAT: u32 = 1;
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
    pub hosts: Vec<Host>,
    /// Port of the load balancer in front of the API servers.
    pub front: u16,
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
    pub ip: Ipv4Addr,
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

    /// Address as an [`IpAddr`].
    pub(crate) fn addr(&self) -> IpAddr {
        self.ip.into()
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
        let network = |last: usize| -> Result<Ipv4Addr> {
            Ok(Ipv4Addr::new(10, 199, subnet, u8::try_from(last)?))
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
                let ip = Ipv4Addr::LOCALHOST;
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
                (false, false) => (Ipv4Addr::LOCALHOST, port()?),
            };
            let name = format!("node-{at}");
            hosts.push(Host { name, role: Role::Node, ip, port, client_port: 0, peer_port: 0 });
        }
        let (kind, runtime) = (KIND.to_owned(), runtime.to_owned());
        Ok(Self { kind, format: FORMAT, namespaces, runtime, subnet, hosts, front })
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

    /// Address of the bridge between hosts.
    pub(crate) fn gateway(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, 199, self.subnet, 1)
    }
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
