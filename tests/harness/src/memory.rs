//! Memory usage and memory limits of processes.

use anyhow::{Context, Result};
use std::path::{Path, PathBuf};

/// Mount point of cgroups.
const ROOT: &str = "/sys/fs/cgroup";

/// Resident memory of a process in bytes.
pub fn resident(pid: i32) -> Result<u64> {
    status_bytes(pid, "VmRSS:")
}

/// Resident memory without the pages of files, such as the program's own. The kernel maps more or fewer of those,
/// depending on its page cache.
pub fn anonymous(pid: i32) -> Result<u64> {
    status_bytes(pid, "RssAnon:")
}

fn status_bytes(pid: i32, field: &str) -> Result<u64> {
    let text =
        std::fs::read_to_string(format!("/proc/{pid}/status")).context("reading its status")?;
    let line = text.lines().find_map(|line| line.strip_prefix(field));
    let line = line.with_context(|| format!("no {field} in its status"))?;
    let kib: u64 = line.trim().trim_end_matches(" kB").trim().parse()?;
    Ok(kib * 1024)
}

/// A cgroup with a memory limit. Dropping it moves its processes back to the root cgroup.
#[derive(Debug)]
pub struct MemoryLimit {
    group: PathBuf,
}

impl MemoryLimit {
    /// Moves a process into a new cgroup, in which the kernel kills it if it exceeds the limit.
    pub fn of(pid: i32, bytes: u64) -> Result<Self> {
        let v1 = Path::new(ROOT).join("memory");
        let is_v1 = v1.is_dir();
        let parent = if is_v1 { v1 } else { PathBuf::from(ROOT) };
        let file = if is_v1 { "memory.limit_in_bytes" } else { "memory.max" };
        if !is_v1 {
            std::fs::write(parent.join("cgroup.subtree_control"), "+memory")
                .context("the memory controller is not available")?;
        }
        let group = parent.join(format!("trireme-test-{pid}"));
        std::fs::create_dir(&group).with_context(|| format!("making {}", group.display()))?;
        let limit = Self { group };
        std::fs::write(limit.group.join(file), bytes.to_string()).context("setting the limit")?;
        std::fs::write(limit.group.join("cgroup.procs"), pid.to_string())
            .context("moving the process")?;
        Ok(limit)
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        let procs = std::fs::read_to_string(self.group.join("cgroup.procs")).unwrap_or_default();
        if let Some(root) = self.group.parent() {
            for pid in procs.lines() {
                let _ = std::fs::write(root.join("cgroup.procs"), pid);
            }
        }
        let _ = std::fs::remove_dir(&self.group);
    }
}
