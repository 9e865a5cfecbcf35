//! The machine's huge pages, and their names in cgroups.

use std::collections::BTreeMap;
use std::fs;

const POOLS_DIR: &str = "/sys/kernel/mm/hugepages";

/// Sizes of the kernel's pools by page size, both in bytes.
pub fn pools() -> BTreeMap<u64, u64> {
    let pool = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().ok()?;
        let kilobytes: u64 = name.strip_prefix("hugepages-")?.strip_suffix("kB")?.parse().ok()?;
        let pages = fs::read_to_string(entry.path().join("nr_hugepages")).ok()?;
        Some((kilobytes << 10, (kilobytes << 10) * pages.trim().parse::<u64>().ok()?))
    };
    fs::read_dir(POOLS_DIR).into_iter().flatten().flatten().filter_map(pool).collect()
}

/// A page size as in the names of cgroup files: `64KB`, `2MB`, `1GB`.
pub fn size_name(bytes: u64) -> String {
    match bytes.checked_ilog2() {
        Some(30..) => format!("{}GB", bytes >> 30),
        Some(20..) => format!("{}MB", bytes >> 20),
        _ => format!("{}KB", bytes >> 10),
    }
}
