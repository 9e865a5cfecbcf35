//! The cgroups of Pods, below which an engine puts their containers, and their resource usage.
//!
//! An engine with the systemd cgroup driver accepts only slices as parents, and systemd resets the limits of a slice
//! that it has not set itself. `/trireme/node-1/podA` then becomes `trireme-node_1-podA.slice`, as in the kubelet's
//! `CgroupName.ToSystemd`.

use crate::error::Doing;
use crate::stats::{NodeStats, SandboxStats, Stats};
use crate::{Config, Resources, Result, SandboxConfig, cgroup, interfaces};
use tokio::process::Command;

#[derive(Clone, Debug)]
pub struct PodCgroups {
    hierarchy: cgroup::Hierarchy,
    /// Parent of all Pods, without slices.
    root: String,
    uses_systemd: bool,
}

/// A ready sandbox to measure.
pub struct Measured {
    pub id: String,
    /// Result of [`PodCgroups::path`].
    pub cgroup: String,
    /// Ids and main processes of its running containers.
    pub containers: Vec<(String, i32)>,
}

impl PodCgroups {
    /// `uses_systemd` says whether the engine has the systemd cgroup driver.
    pub fn new(config: &Config, uses_systemd: bool) -> Result<Self> {
        let hierarchy = cgroup::Hierarchy::detect().doing(|| "find cgroups".into())?;
        Ok(Self {
            hierarchy,
            root: config.cgroup_parent.trim_end_matches('/').into(),
            uses_systemd,
        })
    }

    pub fn uses_systemd(&self) -> bool {
        self.uses_systemd
    }

    pub fn is_v2(&self) -> bool {
        matches!(self.hierarchy, cgroup::Hierarchy::V2(_))
    }

    /// Path of a Pod's cgroup in the hierarchy, which is the parent for the CRI.
    pub fn path(&self, sandbox: &SandboxConfig) -> String {
        self.translate(&match sandbox.cgroup.trim_matches('/') {
            "" => format!("{}/pod{}", self.root, sandbox.uid),
            cgroup => format!("{}/{cgroup}", self.root),
        })
    }

    /// Name of a Pod's slice, or its path without systemd. This is the parent for Docker.
    pub fn name(&self, sandbox: &SandboxConfig) -> String {
        let path = self.path(sandbox);
        if self.uses_systemd { unit(&path).to_owned() } else { path }
    }

    fn translate(&self, path: &str) -> String {
        if self.uses_systemd { slice_path(path) } else { path.to_owned() }
    }

    /// Creates a Pod's cgroup if it is missing, and sets its limits.
    pub async fn apply(&self, sandbox: &SandboxConfig, resources: &Resources) -> Result<()> {
        let path = self.path(sandbox);
        if self.uses_systemd {
            return apply_slice(&path, resources).await;
        }
        self.hierarchy.create(&path, resources).doing(|| format!("create cgroup {path}"))
    }

    /// Removes a Pod's cgroup and kills its processes. All sandboxes of the Pod share it.
    pub async fn remove(&self, sandbox: &SandboxConfig) {
        self.remove_path(&self.path(sandbox)).await;
    }

    /// Removes the cgroups of all Pods of the node and kills their processes.
    pub async fn remove_all(&self) {
        let path = self.translate(&self.root);
        if self.hierarchy.exists(&path) {
            self.remove_path(&path).await;
        }
    }

    async fn remove_path(&self, path: &str) {
        if self.uses_systemd {
            for verb in ["stop", "revert"] {
                let args = ["--no-reload", verb, unit(path)];
                if let Err(error) = super::run(Command::new("systemctl").args(args)).await {
                    tracing::warn!(path, error = stdx::chain(&error), "slice not removed");
                }
            }
        }
        self.hierarchy.remove(path);
    }

    /// Usage of the container with this main process in the Pod with this cgroup; `None` if it has exited.
    pub fn container_stats(&self, pod_cgroup: &str, pid: i32) -> Option<Stats> {
        // Each engine names the groups of containers in its own way.
        let groups = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
        let (_, below) = groups.split_once(&format!("{pod_cgroup}/"))?;
        let name = below.split(['/', '\n']).next()?;
        Some(self.hierarchy.stats(&format!("{pod_cgroup}/{name}")))
    }

    /// Usage of the node and these sandboxes. Blocking.
    pub fn node_stats(&self, sandboxes: Vec<Measured>) -> NodeStats {
        let mut stats = NodeStats {
            machine: self.hierarchy.stats("/"),
            interfaces: interfaces::read(None),
            pods: self.hierarchy.stats(&self.translate(&self.root)),
            ..NodeStats::default()
        };
        for Measured { id, cgroup, containers } in sandboxes {
            let pid = containers.first().map(|(_, pid)| *pid);
            let interfaces = pid.map(|pid| interfaces::read(Some(pid))).unwrap_or_default();
            let measure = |(id, pid)| Some((id, self.container_stats(&cgroup, pid)?));
            stats.containers.extend(containers.into_iter().filter_map(measure));
            let total = self.hierarchy.stats(&cgroup);
            stats.sandboxes.insert(id, SandboxStats { total, interfaces });
        }
        stats
    }
}

fn unit(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The name of a slice contains those of its ancestors, separated by dashes.
pub fn slice_path(path: &str) -> String {
    let parts = path.split('/').filter(|part| !part.is_empty());
    let parts: Vec<String> = parts.map(|part| part.replace('-', "_")).collect();
    let slices: Vec<String> =
        (1..=parts.len()).map(|depth| format!("/{}.slice", parts[..depth].join("-"))).collect();
    slices.concat()
}

/// Sets the limits of the slice at this path, and starts it.
pub async fn apply_slice(path: &str, resources: &Resources) -> Result<()> {
    let mut command = Command::new("systemctl");
    command.args(["set-property", "--runtime", unit(path)]);
    super::run(command.args(slice_properties(resources))).await?;
    super::run(Command::new("systemctl").args(["start", unit(path)])).await
}

/// Limits as properties of a unit. An empty value is systemd's default.
fn slice_properties(resources: &Resources) -> [String; 4] {
    let positive = |value: i64| u64::try_from(value).ok().filter(|value| *value > 0);
    let limit = |value: i64| positive(value).map_or("infinity".into(), |value| value.to_string());
    let percent = |quota: u64| quota.saturating_mul(100).div_ceil(resources.cpu_period.max(1000));
    let quota = positive(resources.cpu_quota).map(|quota| format!("{}%", percent(quota)));
    let shares = resources.cpu_shares;
    let weight = (shares > 0).then(|| cgroup::cpu_weight(shares).to_string());
    [
        format!("CPUWeight={}", weight.unwrap_or_default()),
        format!("CPUQuota={}", quota.unwrap_or_default()),
        format!("MemoryMax={}", limit(resources.memory_bytes)),
        format!("TasksMax={}", limit(resources.pids)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_get_slices_with_their_limits_under_the_systemd_driver() {
        let cgroups = PodCgroups::new(&Config::new("n-1", "/d".as_ref()), true).unwrap();
        let sandbox = SandboxConfig { uid: "a-b".into(), ..SandboxConfig::default() };
        let path = "/trireme.slice/trireme-n_1.slice/trireme-n_1-poda_b.slice";
        assert_eq!(cgroups.path(&sandbox), path);
        assert_eq!(cgroups.name(&sandbox), "trireme-n_1-poda_b.slice");
        let limits = Resources {
            cpu_shares: 1024,
            cpu_quota: 25_500,
            cpu_period: 100_000,
            memory_bytes: 4096,
            ..Resources::default()
        };
        let expected = ["CPUWeight=100", "CPUQuota=26%", "MemoryMax=4096", "TasksMax=infinity"];
        assert_eq!(slice_properties(&limits), expected);
    }
}
