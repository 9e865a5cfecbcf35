//! Service manager of a dev host: its service is a child process, with a config file as on a real machine.

use anyhow::Result;
use std::sync::Arc;

use super::engines;
use super::layout::{Cluster, Dir, Host, Role};
use super::processes::{FLEET, Processes};
use crate::machine::files::{Flags, write_flags};
use crate::machine::service::{Service, ServiceManager};

/// Flags of masters that are settings of the cluster, as in `trireme init`.
const SETTINGS: [&str; 4] =
    ["--profile=", "--cluster-cidr=", "--cluster-domain=", "--service-cluster-ip-range="];
/// Beginnings of the masters' flags on which joining depends.
const JOINING: [&str; 3] =
    ["--enable-bootstrap-token-auth", "--authorization-", "--cluster-signing-cert-file"];

/// Flags that the user gave for all hosts of a role.
pub(super) struct UserFlags {
    masters: Vec<String>,
    nodes: Vec<String>,
}

impl UserFlags {
    pub(super) fn new(masters: Vec<String>, nodes: &[String]) -> Self {
        let is_shared = |flag: &&String| is_setting(flag) || flag.starts_with("--log");
        let nodes = masters.iter().filter(is_shared).chain(nodes).cloned().collect();
        Self { masters, nodes }
    }

    /// The flags that are settings of the cluster.
    pub(super) fn settings(&self) -> impl Iterator<Item = &String> {
        self.masters.iter().filter(|flag| is_setting(flag))
    }

    /// Flags for a node with CNI plugins, whose configuration is in its own directory instead of this machine's.
    pub(super) fn cni(&self, cluster: &Cluster, home: &std::path::Path) -> Flags {
        let mut flags = Flags::new();
        // Flag and value may be two arguments.
        if self.nodes.join("=").contains("--pod-network=cni") {
            flags.insert("pod-network".into(), "cni".into());
            if cluster.runtime != "cri" {
                flags
                    .insert("cni-conf-dir".into(), home.join("cni/net.d").to_string_lossy().into());
            }
        }
        flags
    }

    /// Whether the masters run the controllers.
    pub(super) fn has_controllers(&self) -> bool {
        self.list("--components=").next().is_none()
            || self.list("--components=").any(|name| name == "controllers")
    }

    /// Whether the masters accept bootstrap tokens and sign the certificates of nodes, as they do by default.
    pub(super) fn allow_joining(&self) -> bool {
        let is_changed = |prefix: &&str| self.masters.iter().any(|flag| flag.starts_with(prefix));
        self.has_controllers()
            && !JOINING.iter().any(is_changed)
            && !self.list("--disable=").any(|addon| addon == "tls-bootstrap")
    }

    /// Values of a masters' flag that takes a list.
    fn list(&self, prefix: &str) -> impl Iterator<Item = &str> {
        let lists = self.masters.iter().filter_map(move |flag| flag.strip_prefix(prefix));
        lists.flat_map(|list| list.split(','))
    }
}

fn is_setting(flag: &str) -> bool {
    SETTINGS.iter().any(|prefix| flag.starts_with(prefix))
}

/// The process of a host.
pub(super) struct HostProcess {
    dir: Dir,
    /// Name of the process: that of the host, or [`FLEET`].
    name: String,
    /// Flags of the command line, which replace those of the config file.
    flags: Vec<String>,
    processes: Arc<Processes>,
}

impl HostProcess {
    pub(super) fn new(
        dir: &Dir,
        cluster: &Cluster,
        host: &Host,
        user: &UserFlags,
        processes: &Arc<Processes>,
    ) -> Self {
        let (name, own, user) = match host.role {
            Role::Master => (&*host.name, master_flags(dir, cluster, host), &user.masters),
            Role::Node if cluster.simulated() => (FLEET, fleet_flags(dir, cluster), &user.nodes),
            Role::Node => (&*host.name, node_flags(dir, cluster, host), &user.nodes),
        };
        let flags = [&own[..], &engines::node_flags(dir, cluster, host), user].concat();
        Self { dir: dir.clone(), name: name.to_owned(), flags, processes: processes.clone() }
    }

    fn has_flag(&self, name: &str) -> bool {
        let mut names = self.flags.iter().filter_map(|flag| flag.split('=').next());
        names.any(|given| given.strip_prefix("--") == Some(name))
    }
}

impl ServiceManager for HostProcess {
    fn start(&self, service: Service, mut flags: Flags) -> Result<()> {
        let mut args = vec![service.command().to_owned()];
        if self.name != FLEET {
            // A flag that takes a list would otherwise get the values of both.
            flags.retain(|name, _| !self.has_flag(name));
            let config = write_flags(&self.dir.host(&self.name), service.command(), flags)?;
            args.push(flag("config", config.display()));
        }
        args.extend(self.flags.iter().cloned());
        self.processes.add(&self.name, args)
    }

    fn has_failed(&self, _: Service) -> bool {
        self.processes.has_exited(&self.name)
    }

    fn failure(&self, service: Service) -> String {
        let (name, log) = (&self.name, self.dir.log(&self.name));
        if !self.has_failed(service) {
            return format!("{name} did not become ready (log: {})", log.display());
        }
        let text = std::fs::read_to_string(&log).unwrap_or_default();
        let last = text.lines().rev().find(|line| line.starts_with("error:"));
        let last = last.or_else(|| text.lines().last()).unwrap_or("empty log");
        format!("{name} exited during startup: {last} (log: {})", log.display())
    }
}

fn flag(name: &str, value: impl std::fmt::Display) -> String {
    format!("--{name}={value}")
}

/// Flags of a master that a real machine doesn't need.
fn master_flags(dir: &Dir, cluster: &Cluster, host: &Host) -> Vec<String> {
    let home = dir.host(&host.name);
    let mut flags = vec![
        flag("data-dir", home.join("data").display()),
        flag("cert-dir", home.join("pki").display()),
        flag("bind-address", if cluster.namespaces { [0, 0, 0, 0].into() } else { host.ip }),
        // All masters join at once.
        flag("max-learners", cluster.masters().count()),
    ];
    if !cluster.namespaces {
        // The masters share one address.
        flags.extend([flag("controllers-secure-port", 0), flag("scheduler-secure-port", 0)]);
    }
    flags
}

/// Flags that keep a node within its host's directories and cgroup.
fn node_flags(dir: &Dir, cluster: &Cluster, host: &Host) -> Vec<String> {
    let home = dir.host(&host.name);
    vec![
        flag("port", host.port),
        flag("root-dir", home.join("data").display()),
        flag("kubelet-dir", home.join("kubelet").display()),
        flag("node-log-dir", home.join("data/log").display()),
        flag("run-dir", dir.run_dir().display()),
        flag("cgroup-parent", format!("{}/{}", dir.cgroup(), host.name)),
        flag("kubeconfig", home.join("kubelet.conf").display()),
        flag("cert-dir", home.join("pki").display()),
        flag("container-runtime", &cluster.runtime),
        // Disks of workstations are often nearly full, so a percentage would be too strict.
        flag("eviction-hard", "nodefs.available<100Mi,nodefs.inodesFree<1000"),
        flag("eviction-pressure-transition-period", "30s"),
        // Imported images could not be pulled again.
        flag("image-gc-high-threshold", 100),
    ]
}

/// Flags of the process with all simulated nodes.
fn fleet_flags(dir: &Dir, cluster: &Cluster) -> Vec<String> {
    let mut flags =
        vec![flag("fleet", dir.path().display()), flag("container-runtime", "simulated")];
    flags.extend(cluster.cloud.initializes_nodes().then(|| flag("cloud-provider", "external")));
    flags
}
