//! Resource limits in the OCI spec.

use crate::Resources;
use crate::cgroup::cpu_weight;
use serde_json::{Map, Value, json};

/// Resource limits as an OCI `resources` object, whose fields follow cgroup version 1.
pub(in crate::oci) fn resources_object(resources: &Resources, v2: bool) -> Value {
    let (mut cpu, mut unified) = (Map::new(), Map::new());
    if resources.cpu_shares > 0 {
        cpu.insert("shares".into(), json!(resources.cpu_shares));
        if v2 {
            // Older runtimes use another formula for the conversion.
            let weight = cpu_weight(resources.cpu_shares).to_string();
            unified.insert("cpu.weight".into(), json!(weight));
        }
    }
    if resources.cpu_quota > 0 {
        cpu.insert("quota".into(), json!(resources.cpu_quota));
        cpu.insert("period".into(), json!(resources.cpu_period));
    }
    if !resources.cpuset.is_empty() {
        cpu.insert("cpus".into(), json!(resources.cpuset));
    }
    let mut limits = json!({"cpu": cpu});
    if resources.memory_bytes > 0 {
        limits["memory"] = json!({"limit": resources.memory_bytes});
        if has_swap_limits(v2) {
            // The sum of memory and swap: the kubelet's `NoSwap`.
            limits["memory"]["swap"] = json!(resources.memory_bytes);
        }
    }
    if v2 && has_controller("memory") {
        unified.insert("memory.oom.group".into(), json!("1"));
    }
    if !resources.huge_pages.is_empty() && has_controller("hugetlb") {
        let sizes = resources.huge_pages.iter();
        limits["hugepageLimits"] =
            sizes.map(|(size, limit)| json!({"pageSize": size, "limit": limit})).collect();
    }
    if resources.pids > 0 {
        limits["pids"] = json!({"limit": resources.pids});
    }
    if !unified.is_empty() {
        limits["unified"] = unified.into();
    }
    limits
}

/// Whether the machine has a cgroup controller. Otherwise runtimes fail on its settings.
fn has_controller(name: &str) -> bool {
    let root = std::path::Path::new("/sys/fs/cgroup");
    match std::fs::read_to_string(root.join("cgroup.controllers")) {
        Ok(names) => names.split_whitespace().any(|one| one == name),
        Err(_) => root.join(name).exists(),
    }
}

/// Whether cgroups can limit swap. Otherwise runtimes fail on such a limit.
fn has_swap_limits(v2: bool) -> bool {
    if !v2 {
        return std::path::Path::new("/sys/fs/cgroup/memory/memory.memsw.limit_in_bytes").exists();
    }
    // The root group has no limits.
    let mut groups = std::fs::read_dir("/sys/fs/cgroup").into_iter().flatten().flatten();
    groups.any(|group| group.path().join("memory.swap.max").exists())
}
