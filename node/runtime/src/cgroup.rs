//! Control groups, version 1 (a hierarchy per controller) and version 2 (unified hierarchy): pod
//! limits, resource usage, removal.
//!
//! The OCI runtime creates the cgroups of containers; this module creates their parents and reads
//! both.

pub mod huge_pages;
mod usage;

use crate::Resources;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Mounted cgroup file systems of this machine.
#[derive(Clone, Debug)]
pub enum Hierarchy {
    /// Version 1: mount points, each with its controllers.
    V1(Vec<(PathBuf, Vec<String>)>),
    /// Version 2: mount point of the unified hierarchy.
    V2(PathBuf),
}

impl Hierarchy {
    /// Detects the mounted hierarchy. In hybrid mode, with the memory controller in version 1, it
    /// counts as version 1.
    pub fn detect() -> io::Result<Self> {
        Ok(Self::parse(&fs::read_to_string("/proc/self/mountinfo")?))
    }

    /// Parses `/proc/self/mountinfo`.
    fn parse(mountinfo: &str) -> Self {
        let (mut v1, mut v2) = (Vec::new(), PathBuf::from("/sys/fs/cgroup"));
        for line in mountinfo.lines() {
            let Some((left, right)) = line.split_once(" - ") else { continue };
            let Some(point) = left.split(' ').nth(4) else { continue };
            let mut right = right.split(' ');
            match right.next() {
                Some("cgroup") => {
                    let options = right.nth(1).unwrap_or_default().split(',');
                    let names: Vec<String> =
                        options.filter(|name| *name != "rw").map(str::to_owned).collect();
                    if !v1.iter().any(|(seen, _)| seen == Path::new(point)) {
                        v1.push((PathBuf::from(point), names));
                    }
                }
                Some("cgroup2") => v2 = point.into(),
                _ => {}
            }
        }
        let controllers = v1.iter().any(|(_, names)| names.iter().any(|name| name == "memory"));
        if controllers { Self::V1(v1) } else { Self::V2(v2) }
    }

    /// Directory of a group for one controller.
    fn dir(&self, controller: &str, group: &str) -> Option<PathBuf> {
        let group = group.trim_start_matches('/');
        match self {
            Self::V2(root) => Some(root.join(group)),
            Self::V1(mounts) => mounts
                .iter()
                .find(|(_, names)| names.iter().any(|name| name == controller))
                .map(|(point, _)| point.join(group)),
        }
    }

    /// All directories of a group.
    fn dirs(&self, group: &str) -> Vec<PathBuf> {
        let group = group.trim_start_matches('/');
        match self {
            Self::V2(root) => vec![root.join(group)],
            Self::V1(mounts) => mounts.iter().map(|(point, _)| point.join(group)).collect(),
        }
    }

    /// Creates a pod's group and sets its limits. It gets only the huge pages that it has a limit
    /// for and, in version 2, no swap. Limits without a controller on this machine are ignored.
    pub fn create(&self, group: &str, resources: &Resources) -> io::Result<()> {
        self.create_group(group)?;
        self.write("memory", group, "memory.swap.max", "0")?;
        let mut resources = resources.clone();
        for size in huge_pages::pools().into_keys() {
            resources.huge_pages.entry(huge_pages::size_name(size)).or_default();
        }
        self.set_limits(group, &resources)
    }

    /// Creates a group for other groups, and its ancestors.
    pub fn create_group(&self, group: &str) -> io::Result<()> {
        match self {
            Self::V2(root) => delegate_controllers(&create_v2_group(root, group)?)?,
            Self::V1(mounts) => {
                for (point, names) in mounts {
                    if names.iter().any(|name| name == "cpuset") {
                        create_v1_cpuset_group(point, group)?;
                    } else if names.iter().any(|name| V1_POD_CONTROLLERS.contains(&name.as_str())) {
                        fs::create_dir_all(point.join(group.trim_start_matches('/')))?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Sets the limits of a group. Limits without a controller on this machine are ignored.
    pub fn set_limits(&self, group: &str, resources: &Resources) -> io::Result<()> {
        for (controller, file, value) in self.settings(resources) {
            self.write(controller, group, file, &value)?;
        }
        let limit = if matches!(self, Self::V2(_)) { "max" } else { "limit_in_bytes" };
        for (size, bytes) in &resources.huge_pages {
            // With the limit on reservations `mmap` fails; the other one alone sends SIGBUS later.
            for file in [format!("hugetlb.{size}.{limit}"), format!("hugetlb.{size}.rsvd.{limit}")]
            {
                self.write("hugetlb", group, &file, &bytes.to_string())?;
            }
        }
        Ok(())
    }

    /// Writes a group's file, if it exists.
    fn write(&self, controller: &str, group: &str, file: &str, value: &str) -> io::Result<()> {
        let path = self.dir(controller, group).map(|dir| dir.join(file));
        let written =
            path.filter(|path| path.exists()).map_or(Ok(()), |path| fs::write(path, value));
        written.map_err(|error| io::Error::new(error.kind(), format!("{file}={value}: {error}")))
    }

    /// Limits as (controller, file, value).
    fn settings(&self, resources: &Resources) -> Vec<(&'static str, &'static str, String)> {
        let v2 = matches!(self, Self::V2(_));
        let mut settings = Vec::new();
        if resources.cpu_shares > 0 {
            let shares = resources.cpu_shares;
            settings.push(if v2 {
                ("cpu", "cpu.weight", cpu_weight(shares).to_string())
            } else {
                ("cpu", "cpu.shares", shares.to_string())
            });
        }
        if resources.cpu_quota > 0 {
            let (quota, period) = (resources.cpu_quota, resources.cpu_period.max(1000));
            if v2 {
                settings.push(("cpu", "cpu.max", format!("{quota} {period}")));
            } else {
                settings.push(("cpu", "cpu.cfs_period_us", period.to_string()));
                settings.push(("cpu", "cpu.cfs_quota_us", quota.to_string()));
            }
        }
        if resources.memory_bytes > 0 {
            let file = if v2 { "memory.max" } else { "memory.limit_in_bytes" };
            settings.push(("memory", file, resources.memory_bytes.to_string()));
        }
        if resources.pids > 0 {
            settings.push(("pids", "pids.max", resources.pids.to_string()));
        }
        settings
    }

    /// Moves a process into an unlimited group outside the agent's own, so that it survives when
    /// systemd stops the agent's service and kills its group.
    pub fn add_process(&self, group: &str, pid: u32) -> io::Result<()> {
        let dirs = match self {
            // In version 2, a group that delegates controllers to its children can't contain
            // processes.
            Self::V2(root) => vec![create_v2_group(root, group)?],
            Self::V1(mounts) => {
                let own = |names: &Vec<String>| {
                    names.iter().any(|name| name == "name=systemd" || name == "pids")
                };
                let group = group.trim_start_matches('/');
                let mounts = mounts.iter().filter(|(_, names)| own(names));
                mounts.map(|(point, _)| point.join(group)).collect()
            }
        };
        for dir in dirs {
            fs::create_dir_all(&dir)?;
            fs::write(dir.join("cgroup.procs"), pid.to_string())?;
        }
        Ok(())
    }

    /// Removes a group with all its descendants, killing their processes.
    pub fn remove(&self, group: &str) {
        for dir in self.dirs(group) {
            kill_and_remove(&dir);
        }
    }

    /// Whether a directory of the group exists.
    pub fn exists(&self, group: &str) -> bool {
        self.dirs(group).iter().any(|dir| dir.exists())
    }

    /// Removes a group if it is empty.
    pub fn remove_empty(&self, group: &str) {
        for dir in self.dirs(group) {
            let _ = fs::remove_dir(dir);
        }
    }

    /// Number of processes in a group that the OOM killer has killed.
    pub fn oom_kills(&self, group: &str) -> u64 {
        let file = match self {
            Self::V2(_) => "memory.events",
            Self::V1(_) => "memory.oom_control",
        };
        let text = self.read("memory", group, file);
        field(&text, "oom_kill")
    }

    /// Content of a group's file; empty if it does not exist.
    fn read(&self, controller: &str, group: &str, file: &str) -> String {
        self.dir(controller, group)
            .and_then(|dir| fs::read_to_string(dir.join(file)).ok())
            .unwrap_or_default()
    }
}

/// Version 1 controllers in which pods get groups, besides cpuset.
const V1_POD_CONTROLLERS: &[&str] = &["cpu", "cpuacct", "hugetlb", "memory", "pids"];

/// Converts `cpu.shares` of version 1 to `cpu.weight` of version 2, with the formula of runc 1.3.2
/// and later.
pub fn cpu_weight(shares: u64) -> u64 {
    let shares = u32::try_from(shares.clamp(2, 262_144)).expect("clamped");
    let log = f64::from(shares).log2();
    let exponent = log.mul_add(log, 125.0 * log) / 612.0 - 7.0 / 34.0;
    // The exponent is between 0 and 4, so the result is between 1 and 10,000.
    10f64.powf(exponent).ceil() as u64
}

/// Creates a version 2 group, with all controllers enabled in its ancestors.
fn create_v2_group(root: &Path, group: &str) -> io::Result<PathBuf> {
    let mut dir = root.to_owned();
    for part in group.split('/').filter(|part| !part.is_empty()) {
        delegate_controllers(&dir)?;
        dir.push(part);
        fs::create_dir_all(&dir)?;
    }
    Ok(dir)
}

/// Enables all available controllers for the children of a version 2 group; ignores those that
/// can't be enabled.
fn delegate_controllers(dir: &Path) -> io::Result<()> {
    let available = fs::read_to_string(dir.join("cgroup.controllers"))?;
    for controller in available.split_whitespace() {
        let _ = fs::write(dir.join("cgroup.subtree_control"), format!("+{controller}"));
    }
    Ok(())
}

/// Creates a version 1 cpuset group. It accepts processes only after CPUs and memory nodes have
/// been set, from the root down.
fn create_v1_cpuset_group(point: &Path, group: &str) -> io::Result<()> {
    let mut dir = point.to_owned();
    for part in group.split('/').filter(|part| !part.is_empty()) {
        let parent = dir.clone();
        dir.push(part);
        fs::create_dir_all(&dir)?;
        for file in ["cpuset.cpus", "cpuset.mems"] {
            if fs::read_to_string(dir.join(file))?.trim().is_empty() {
                fs::write(dir.join(file), fs::read_to_string(parent.join(file))?)?;
            }
        }
    }
    Ok(())
}

/// Kills the processes of a group and removes its directories, children first.
fn kill_and_remove(dir: &Path) {
    let Ok(entries) = fs::read_dir(dir) else { return };
    for entry in entries.flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            kill_and_remove(&entry.path());
        }
    }
    for pid in fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default().lines() {
        // A process of another pid namespace is listed as 0, which means the own process group.
        if let Ok(pid @ 1..) = pid.parse::<i32>() {
            let pid = nix::unistd::Pid::from_raw(pid);
            let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL);
        }
    }
    // Fails until all killed processes have exited; callers check with `exists`.
    let _ = fs::remove_dir(dir);
}

/// Parses a file that contains one number.
fn number(text: &str) -> u64 {
    text.trim().parse().unwrap_or_default()
}

/// Value of a line `name value`.
fn field(text: &str, name: &str) -> u64 {
    text.lines()
        .filter_map(|line| line.split_once(' '))
        .find(|(key, _)| *key == name)
        .map(|(_, value)| number(value))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_shares_are_converted_to_weights_like_current_runc() {
        assert_eq!([cpu_weight(2), cpu_weight(1024), cpu_weight(262_144)], [1, 100, 10_000]);
    }

    #[test]
    fn both_cgroup_versions_are_detected() {
        let v1 = "30 29 0:26 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n\
                  31 29 0:27 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
        assert!(matches!(Hierarchy::parse(v1), Hierarchy::V1(mounts) if mounts.len() == 1));
        let v2 = "30 29 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw,nsdelegate\n";
        assert!(matches!(Hierarchy::parse(v2), Hierarchy::V2(root) if root.ends_with("cgroup")));
    }

    /// Creates a directory that looks like a version 2 hierarchy with these groups.
    fn tree(groups: &[&str]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for group in groups {
            let dir = root.path().join(group);
            fs::create_dir_all(&dir).unwrap();
            fs::write(dir.join("cgroup.controllers"), "memory pids cpu\n").unwrap();
            let files = "cpu.max cpu.weight memory.max memory.swap.max pids.max hugetlb.2MB.max";
            for file in files.split(' ') {
                fs::write(dir.join(file), "max").unwrap();
            }
        }
        root
    }

    #[test]
    fn version_2_groups_delegate_controllers_and_apply_limits() {
        let root = tree(&["", "node", "node/pod", "node/shims"]);
        let v2 = Hierarchy::V2(root.path().to_owned());
        let resources = Resources {
            cpu_shares: 1024,
            cpu_quota: 50_000,
            cpu_period: 100_000,
            memory_bytes: 64 << 20,
            pids: 100,
            huge_pages: [(huge_pages::size_name(2 << 20), 4 << 20)].into(),
            ..Resources::default()
        };
        v2.create("/node/pod", &resources).unwrap();
        let read = |file: &str| fs::read_to_string(root.path().join(file)).unwrap_or_default();
        assert_eq!(read("node/pod/cpu.max"), "50000 100000");
        assert_eq!(read("node/pod/cpu.weight"), "100");
        assert_eq!(read("node/pod/memory.max"), (64 << 20).to_string());
        assert_eq!(read("node/pod/pids.max"), "100");
        assert_eq!(read("node/pod/memory.swap.max"), "0");
        assert_eq!(read("node/pod/hugetlb.2MB.max"), "4194304");
        for group in ["", "node/", "node/pod/"] {
            assert_eq!(read(&format!("{group}cgroup.subtree_control")), "+cpu", "{group}");
        }
        // The kernel returns EBUSY when a group with processes enables controllers for its
        // children.
        v2.add_process("/node/shims", 4711).unwrap();
        assert_eq!(read("node/shims/cgroup.procs"), "4711");
        assert_eq!(read("node/shims/cgroup.subtree_control"), "");
        fs::write(root.path().join("node/pod/memory.events"), "low 0\noom 3\noom_kill 2\n")
            .unwrap();
        assert_eq!(v2.oom_kills("/node/pod"), 2);
    }
}
