//! Metrics of this process from `/proc`, under the names that all exporters use. The library's collector
//! counts CPU time in whole seconds.

use super::exposition::{Exposition, Kind};

/// `USER_HZ`, which is 100 on all Linux architectures.
const CLOCK_TICKS_PER_SECOND: f64 = 100.0;

/// Adds the `process_*` families, without those that can't be read.
pub fn collect(text: &mut Exposition) {
    let mut add = |name, kind, help, value: Option<f64>| {
        if let Some(value) = value {
            text.family(name, kind, help);
            text.sample(&[], value, None);
        }
    };
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The process name may contain anything, but ends with the last parenthesis.
    let fields: Vec<f64> = stat
        .rsplit(')')
        .next()
        .unwrap_or_default()
        .split_ascii_whitespace()
        .map(|field| field.parse().unwrap_or(0.0))
        .collect();
    // Field numbers of proc(5); the first field here has number 3.
    let field = |number: usize| fields.get(number - 3).copied();
    let cpu =
        field(14).zip(field(15)).map(|(user, system)| (user + system) / CLOCK_TICKS_PER_SECOND);
    add("process_cpu_seconds_total", Kind::Counter, "CPU time in seconds.", cpu);
    let resident = number("/proc/self/status", "VmRSS:").map(|kib| kib as f64 * 1024.0);
    add("process_resident_memory_bytes", Kind::Gauge, "Resident memory in bytes.", resident);
    add("process_virtual_memory_bytes", Kind::Gauge, "Virtual memory in bytes.", field(23));
    let boot = number("/proc/stat", "btime ");
    let start =
        boot.zip(field(22)).map(|(boot, ticks)| boot as f64 + ticks / CLOCK_TICKS_PER_SECOND);
    add("process_start_time_seconds", Kind::Gauge, "Start of the process, in Unix seconds.", start);
    let open = open_descriptors().map(|count| count as f64);
    add("process_open_fds", Kind::Gauge, "Open file descriptors.", open);
    let limit = descriptor_limit().map(|count| count as f64);
    add("process_max_fds", Kind::Gauge, "Limit of open file descriptors.", limit);
}

/// Number of open file descriptors.
pub fn open_descriptors() -> Option<u64> {
    Some(std::fs::read_dir("/proc/self/fd").ok()?.count() as u64)
}

/// Soft limit of open file descriptors.
pub fn descriptor_limit() -> Option<u64> {
    number("/proc/self/limits", "Max open files")
}

/// First number in the line of a file that begins with `prefix`.
fn number(path: &str, prefix: &str) -> Option<u64> {
    let text = std::fs::read_to_string(path).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(prefix))?;
    line.split_ascii_whitespace().next()?.parse().ok()
}
