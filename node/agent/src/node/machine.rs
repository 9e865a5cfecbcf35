//! Resources and system information of the machine, from the kernel.

use k8s_openapi::api::core::v1::NodeSystemInfo;
use nix::sys::statvfs::statvfs;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// Number of the capability that allows lowering `oom_score_adj`.
const CAP_SYS_RESOURCE: u32 = 24;
/// The lowest `oom_score_adj` of the kernel.
const MIN_OOM_SCORE_ADJ: i32 = -1000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Machine {
    pub(crate) cpus: usize,
    pub(crate) memory_bytes: u64,
    /// Size of the file system with the Pods' files.
    pub(crate) disk_bytes: u64,
    /// Maximum number of processes and threads.
    pub(crate) pids: u64,
    /// Bytes in huge pages by page size. They are part of `memory_bytes`.
    pub(crate) huge_pages: BTreeMap<u64, u64>,
}

pub(crate) fn resources(data_dir: &Path) -> Machine {
    Machine {
        cpus: std::thread::available_parallelism().map_or(1, |count| count.get()),
        memory_bytes: meminfo("MemTotal").unwrap_or(0),
        disk_bytes: disk(data_dir).map_or(0, |disk| disk.total),
        pids: pids().map_or(0, |(_, most)| most),
        huge_pages: runtime::cgroup::huge_pages::pools(),
    }
}

/// Number of processes and threads of the machine, and its maximum.
pub(crate) fn pids() -> Option<(u64, u64)> {
    let load = fs::read_to_string("/proc/loadavg").ok()?;
    let used = load.split_whitespace().nth(3)?.split('/').nth(1)?.parse().ok()?;
    let limit = |path: &str| fs::read_to_string(path).ok()?.trim().parse::<u64>().ok();
    Some((used, limit("/proc/sys/kernel/pid_max")?.min(limit("/proc/sys/kernel/threads-max")?)))
}

/// Start time of the machine in seconds since 1970.
pub(crate) fn boot_time() -> Option<i64> {
    let text = fs::read_to_string("/proc/stat").ok()?;
    text.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()
}

/// The value of a line in `/proc/meminfo`, in bytes.
pub(crate) fn meminfo(name: &str) -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    kilobytes(&text, name).map(|number| number * 1024)
}

/// The value of a line such as `MemTotal:   123 kB`.
fn kilobytes(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find(|line| line.split(':').next() == Some(name))?;
    line.split_whitespace().nth(1)?.parse().ok()
}

/// Size and usage of a file system, in bytes and inodes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Disk {
    pub(crate) total: u64,
    /// Space that is available to users.
    pub(crate) free: u64,
    pub(crate) used: u64,
    /// 0 for file systems without a limit.
    pub(crate) inodes: u64,
    pub(crate) inodes_free: u64,
}

impl Disk {
    pub(crate) fn inodes_used(&self) -> u64 {
        self.inodes.saturating_sub(self.inodes_free)
    }
}

/// The file system of a path, or of its nearest existing ancestor.
pub(crate) fn disk(path: &Path) -> Option<Disk> {
    let existing = path.ancestors().find(|path| path.exists())?;
    let stat = statvfs(existing).ok()?;
    Some(Disk {
        total: stat.blocks() * stat.fragment_size(),
        free: stat.blocks_available() * stat.fragment_size(),
        used: (stat.blocks() - stat.blocks_free()) * stat.fragment_size(),
        inodes: stat.files(),
        inodes_free: stat.files_available(),
    })
}

/// The lowest `oom_score_adj` that this process may set; without `CAP_SYS_RESOURCE`, its own.
pub(crate) fn min_oom_score_adj() -> i32 {
    let own = fs::read_to_string("/proc/self/oom_score_adj").ok();
    let own = own.and_then(|text| text.trim().parse().ok()).unwrap_or(0);
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    if has_cap_sys_resource(&status) { MIN_OOM_SCORE_ADJ } else { own }
}

/// Whether `/proc/<pid>/status` lists `CAP_SYS_RESOURCE` as effective.
fn has_cap_sys_resource(status: &str) -> bool {
    let line = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let bits = line.and_then(|line| u64::from_str_radix(line.trim(), 16).ok());
    bits.is_some_and(|bits| bits & (1 << CAP_SYS_RESOURCE) != 0)
}

pub(crate) fn system_info(kubelet_version: &str, runtime: &runtime::Version) -> NodeSystemInfo {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default().trim().to_owned();
    let release = read("/etc/os-release");
    let name = release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="));
    NodeSystemInfo {
        architecture: architecture().into(),
        boot_id: read("/proc/sys/kernel/random/boot_id"),
        container_runtime_version: format!("{}://{}", runtime.name, runtime.version),
        kernel_version: read("/proc/sys/kernel/osrelease"),
        kube_proxy_version: String::new(),
        kubelet_version: kubelet_version.into(),
        machine_id: read("/etc/machine-id"),
        operating_system: "linux".into(),
        os_image: name.unwrap_or("Linux").trim_matches('"').to_owned(),
        system_uuid: read("/sys/class/dmi/id/product_uuid"),
        ..NodeSystemInfo::default()
    }
}

/// The architecture, as Go's `GOARCH`.
pub(crate) fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "x86" => "386",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cap_sys_resource_is_read_from_the_effective_capabilities() {
        assert!(has_cap_sys_resource("CapPrm:\t0\nCapEff:\t000001ffffffffff\n"));
        assert!(!has_cap_sys_resource("CapEff:\t000001fffeffffff\n"));
        assert!(!has_cap_sys_resource(""));
    }

    #[test]
    fn values_of_meminfo_are_found_by_their_full_name() {
        let text = "MemTotal:       16384 kB\nMemAvailable:    1024 kB\n";
        assert_eq!(kilobytes(text, "MemTotal"), Some(16384));
        assert_eq!(kilobytes(text, "Mem"), None);
    }
}
