//! Reads the resource usage of cgroups.

use super::{Hierarchy, field, number};
use crate::stats::{CpuStats, DeviceIo, IoStats, MemoryStats, Pressure, Stall, Stats};

impl Hierarchy {
    /// Resource usage of a group; `/` is the whole machine.
    pub fn stats(&self, group: &str) -> Stats {
        let threads = self.threads(group);
        let (cpu, memory, io) = match self {
            Self::V1(_) => (self.cpu_v1(group), self.memory_v1(group), self.io_v1(group)),
            Self::V2(_) => (self.cpu_v2(group), self.memory_v2(group), self.io_v2(group)),
        };
        Stats {
            cgroup: group.to_owned(),
            at: crate::shim::now_nanos(),
            cpu,
            memory,
            io,
            processes: self.read("pids", group, "cgroup.procs").lines().count() as u64,
            threads,
        }
    }

    /// Memory usage of a group in bytes, including the page cache.
    pub fn memory_usage(&self, group: &str) -> u64 {
        let file = match self {
            Self::V1(_) => "memory.usage_in_bytes",
            Self::V2(_) => "memory.current",
        };
        number(&self.read("memory", group, file))
    }

    /// Memory usage of a group in bytes, less the page cache that is easy to reclaim.
    pub fn working_set(&self, group: &str) -> u64 {
        let name = match self {
            Self::V1(_) => "total_inactive_file",
            Self::V2(_) => "inactive_file",
        };
        let inactive = field(&self.read("memory", group, "memory.stat"), name);
        self.memory_usage(group).saturating_sub(inactive)
    }

    /// Number of process ids that a group and its descendants use.
    pub fn threads(&self, group: &str) -> u64 {
        number(&self.read("pids", group, "pids.current"))
    }

    fn cpu_v1(&self, group: &str) -> CpuStats {
        let usage = |file: &str| number(&self.read("cpuacct", group, file));
        let stat = self.read("cpu", group, "cpu.stat");
        CpuStats {
            total: usage("cpuacct.usage"),
            user: usage("cpuacct.usage_user"),
            system: usage("cpuacct.usage_sys"),
            periods: field(&stat, "nr_periods"),
            throttled_periods: field(&stat, "nr_throttled"),
            throttled: field(&stat, "throttled_time"),
            burst_periods: field(&stat, "nr_bursts"),
            burst: field(&stat, "burst_time"),
            pressure: None,
        }
    }

    fn cpu_v2(&self, group: &str) -> CpuStats {
        let stat = self.read("cpu", group, "cpu.stat");
        let micros = |name: &str| field(&stat, name) * 1000;
        CpuStats {
            total: micros("usage_usec"),
            user: micros("user_usec"),
            system: micros("system_usec"),
            periods: field(&stat, "nr_periods"),
            throttled_periods: field(&stat, "nr_throttled"),
            throttled: micros("throttled_usec"),
            burst_periods: field(&stat, "nr_bursts"),
            burst: micros("burst_usec"),
            pressure: pressure(&self.read("cpu", group, "cpu.pressure")),
        }
    }

    fn memory_v1(&self, group: &str) -> MemoryStats {
        let stat = self.read("memory", group, "memory.stat");
        let total = |name: &str| field(&stat, &format!("total_{name}"));
        let value = |file: &str| number(&self.read("memory", group, file));
        let (usage, inactive_file) = (self.memory_usage(group), total("inactive_file"));
        MemoryStats {
            usage,
            max_usage: value("memory.max_usage_in_bytes"),
            working_set: usage.saturating_sub(inactive_file),
            rss: total("rss"),
            cache: total("cache"),
            mapped_file: total("mapped_file"),
            active_file: total("active_file"),
            inactive_file,
            dirty_file: total("dirty"),
            writeback_file: total("writeback"),
            kernel: value("memory.kmem.usage_in_bytes"),
            swap: total("swap"),
            limit_hits: value("memory.failcnt"),
            page_faults: total("pgfault"),
            major_page_faults: total("pgmajfault"),
            refaulted_file_pages: total("workingset_refault_file"),
            refaulted_anonymous_pages: total("workingset_refault_anon"),
            oom_kills: self.oom_kills(group),
            ..MemoryStats::default()
        }
    }

    fn memory_v2(&self, group: &str) -> MemoryStats {
        let stat = self.read("memory", group, "memory.stat");
        let events = self.read("memory", group, "memory.events");
        let value = |file: &str| number(&self.read("memory", group, file));
        let (rss, cache) = (field(&stat, "anon"), field(&stat, "file"));
        let inactive_file = field(&stat, "inactive_file");
        // The root group has no memory.current.
        let usage = if group == "/" { rss + cache } else { self.memory_usage(group) };
        MemoryStats {
            usage,
            max_usage: value("memory.peak"),
            working_set: usage.saturating_sub(inactive_file),
            rss,
            cache,
            mapped_file: field(&stat, "file_mapped"),
            active_file: field(&stat, "active_file"),
            inactive_file,
            dirty_file: field(&stat, "file_dirty"),
            writeback_file: field(&stat, "file_writeback"),
            kernel: field(&stat, "kernel"),
            swap: value("memory.swap.current"),
            limit_hits: 0,
            page_faults: field(&stat, "pgfault"),
            major_page_faults: field(&stat, "pgmajfault"),
            scanned_pages: field(&stat, "pgscan"),
            reclaimed_pages: field(&stat, "pgsteal"),
            refaulted_file_pages: field(&stat, "workingset_refault_file"),
            refaulted_anonymous_pages: field(&stat, "workingset_refault_anon"),
            high_events: field(&events, "high"),
            max_events: field(&events, "max"),
            oom_kills: field(&events, "oom_kill"),
            pressure: pressure(&self.read("memory", group, "memory.pressure")),
        }
    }

    fn io_v1(&self, group: &str) -> IoStats {
        let bytes = self.read("blkio", group, "blkio.throttle.io_service_bytes_recursive");
        let operations = self.read("blkio", group, "blkio.throttle.io_serviced_recursive");
        let mut devices: Vec<DeviceIo> = Vec::new();
        let rows = bytes.lines().map(|line| (line, true));
        for (line, is_bytes) in rows.chain(operations.lines().map(|line| (line, false))) {
            // A line is `8:0 Read 4096`; the last one is a total without a device.
            let mut words = line.split(' ');
            let Some((major, minor)) = words.next().and_then(device) else { continue };
            let (operation, value) = (words.next().unwrap_or_default(), words.next().map(number));
            let io = entry(&mut devices, major, minor);
            let counter = match (operation, is_bytes) {
                ("Read", true) => &mut io.read_bytes,
                ("Write", true) => &mut io.written_bytes,
                ("Read", false) => &mut io.reads,
                ("Write", false) => &mut io.writes,
                _ => continue,
            };
            *counter = value.unwrap_or_default();
        }
        IoStats { devices, pressure: None }
    }

    fn io_v2(&self, group: &str) -> IoStats {
        let mut devices: Vec<DeviceIo> = Vec::new();
        for line in self.read("io", group, "io.stat").lines() {
            // A line is `8:0 rbytes=4096 wbytes=0 rios=1 wios=0 dbytes=0 dios=0`.
            let mut words = line.split(' ');
            let Some((major, minor)) = words.next().and_then(device) else { continue };
            let io = entry(&mut devices, major, minor);
            for (name, value) in words.filter_map(|word| word.split_once('=')) {
                match name {
                    "rbytes" => io.read_bytes = number(value),
                    "wbytes" => io.written_bytes = number(value),
                    "rios" => io.reads = number(value),
                    "wios" => io.writes = number(value),
                    _ => {}
                }
            }
        }
        IoStats { devices, pressure: pressure(&self.read("io", group, "io.pressure")) }
    }
}

/// Parses a device number such as `8:0`.
fn device(text: &str) -> Option<(u32, u32)> {
    let (major, minor) = text.split_once(':')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

fn entry(devices: &mut Vec<DeviceIo>, major: u32, minor: u32) -> &mut DeviceIo {
    let known = devices.iter().position(|io| (io.major, io.minor) == (major, minor));
    let at = known.unwrap_or_else(|| {
        devices.push(DeviceIo { major, minor, ..DeviceIo::default() });
        devices.len() - 1
    });
    &mut devices[at]
}

/// Parses a pressure file; `None` if the kernel does not measure pressure.
fn pressure(text: &str) -> Option<Pressure> {
    let stall = |kind: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(kind))?;
        let mut stall = Stall::default();
        for (name, value) in line.split(' ').filter_map(|word| word.split_once('=')) {
            let average = || value.parse().unwrap_or_default();
            match name {
                "total" => stall.total = number(value),
                "avg10" => stall.avg10 = average(),
                "avg60" => stall.avg60 = average(),
                "avg300" => stall.avg300 = average(),
                _ => {}
            }
        }
        Some(stall)
    };
    // Old kernels have no `full` line for CPUs.
    Some(Pressure { some: stall("some ")?, full: stall("full ").unwrap_or_default() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use tempfile::TempDir;

    /// Writes files below a new directory.
    fn tree(files: &[(&str, &str)]) -> TempDir {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        root
    }

    #[test]
    fn version_2_has_usage_and_pressure() {
        let root = tree(&[
            ("pod/cpu.stat", "usage_usec 5\nuser_usec 3\nsystem_usec 2\nnr_throttled 7\n"),
            ("pod/cpu.pressure", "some avg10=1.50 avg60=0.00 avg300=0.00 total=42\n"),
            ("pod/memory.current", "1000\n"),
            ("pod/memory.stat", "anon 600\nfile 400\ninactive_file 300\npgfault 9\n"),
            ("pod/memory.events", "low 0\nhigh 1\nmax 2\noom 3\noom_kill 4\n"),
            ("pod/memory.swap.current", "50\n"),
            ("pod/io.stat", "8:0 rbytes=10 wbytes=20 rios=1 wios=2 dbytes=0 dios=0\n7:0 \n"),
            ("pod/pids.current", "3\n"),
            ("pod/cgroup.procs", "12\n13\n"),
            ("memory.stat", "anon 6000\nfile 4000\ninactive_file 3000\n"),
        ]);
        let v2 = Hierarchy::V2(root.path().to_owned());
        let stats = v2.stats("/pod");
        assert_eq!((stats.cpu.total, stats.cpu.user, stats.cpu.throttled_periods), (5000, 3000, 7));
        let some = Stall { total: 42, avg10: 1.5, ..Stall::default() };
        assert_eq!(stats.cpu.pressure, Some(Pressure { some, full: Stall::default() }));
        let memory = stats.memory;
        assert_eq!((memory.usage, memory.working_set, memory.rss), (1000, 700, 600));
        assert_eq!((memory.swap, memory.page_faults, memory.oom_kills), (50, 9, 4));
        assert_eq!(memory.pressure, None);
        let io = DeviceIo {
            major: 8,
            read_bytes: 10,
            written_bytes: 20,
            reads: 1,
            writes: 2,
            ..DeviceIo::default()
        };
        assert_eq!(stats.io.devices, [io, DeviceIo { major: 7, ..DeviceIo::default() }]);
        assert_eq!((stats.processes, stats.threads), (2, 3));
        let machine = v2.stats("/").memory;
        assert_eq!((machine.usage, machine.working_set), (10_000, 7000), "without memory.current");
    }

    #[test]
    fn version_1_values_include_child_groups() {
        let root = tree(&[
            ("cpu/pod/cpuacct.usage", "5000\n"),
            ("cpu/pod/cpu.stat", "nr_periods 2\nnr_throttled 1\nthrottled_time 9\n"),
            ("memory/pod/memory.usage_in_bytes", "1000\n"),
            ("memory/pod/memory.stat", "rss 0\ntotal_rss 600\ntotal_inactive_file 300\n"),
            (
                "blkio/pod/blkio.throttle.io_service_bytes_recursive",
                "8:0 Read 10\n8:0 Write 20\n8:0 Total 30\nTotal 30\n",
            ),
            ("blkio/pod/blkio.throttle.io_serviced_recursive", "8:0 Read 1\nTotal 1\n"),
        ]);
        let mount = |dir: &str, names: &[&str]| {
            let names = names.iter().map(|name| (*name).to_owned()).collect();
            (root.path().join(dir), names)
        };
        let v1 = Hierarchy::V1(vec![
            mount("cpu", &["cpu", "cpuacct"]),
            mount("memory", &["memory"]),
            mount("blkio", &["blkio"]),
        ]);
        let stats = v1.stats("/pod");
        assert_eq!((stats.cpu.total, stats.cpu.throttled), (5000, 9));
        assert_eq!((stats.memory.working_set, stats.memory.rss), (700, 600));
        let io = DeviceIo {
            major: 8,
            read_bytes: 10,
            written_bytes: 20,
            reads: 1,
            ..DeviceIo::default()
        };
        assert_eq!(stats.io.devices, [io]);
    }
}
