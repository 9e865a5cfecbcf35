//! `/metrics/cadvisor`: details of the machine, Pods and containers under cAdvisor's names.
//!
//! Each cgroup is a row: the machine (`id="/"`), all Pods, each Pod (`container=""`) and each
//! container. Network traffic is that of the Pod's row.
//!
//! Not served: open files, sockets and ulimits of containers, and other cgroups of the machine.

use super::{NodeView, PodView, Sample, seconds};
use crate::node::machine::{self, Disk};
use nix::sys::stat;
use runtime::stats::{DeviceIo, Interface, Pressure};
use runtime::{DiskUsage, Resources, Stats};
use std::collections::HashMap;
use stdx::metrics::{Exposition, Kind, Labels};

/// Default length of a CPU period in microseconds.
const CPU_PERIOD: u64 = 100_000;

/// A metric with one value for each cgroup; `None` leaves it out.
struct Scalar(&'static str, Kind, &'static str, fn(&Row<'_>) -> Option<f64>);

/// A metric with several values for each cgroup, told apart by further labels.
struct Vector(&'static str, Kind, &'static str, fn(&Row<'_>, &mut Emit<'_>));

type Emit<'a> = dyn FnMut(&Labels<'_>, f64) + 'a;

/// A cgroup with its labels and limits.
struct Row<'a> {
    labels: [(&'static str, &'a str); 6],
    stats: &'a Stats,
    limits: &'a Resources,
    interfaces: &'a [Interface],
    /// Start time in nanoseconds since 1970; 0 if unknown.
    started_at: i64,
    /// Disk usage of the row, with its file system; `None` before the first measurement.
    disk: Option<(DiskUsage, Disk)>,
    devices: &'a Devices,
}

/// Names of block devices, such as `/dev/vda`, by number.
struct Devices {
    names: HashMap<(u32, u32), String>,
    /// Device of the Pods' files.
    of_pods: String,
}

fn count(value: u64) -> Option<f64> {
    Some(value as f64)
}

/// A value that exists only for cgroups with a CPU limit.
fn limited(row: &Row<'_>, value: f64) -> Option<f64> {
    (row.limits.cpu_quota > 0).then_some(value)
}

fn stalled(pressure: Option<Pressure>) -> Option<f64> {
    pressure.map(|pressure| pressure.full.total as f64 / 1e6)
}

fn waited(pressure: Option<Pressure>) -> Option<f64> {
    pressure.map(|pressure| pressure.some.total as f64 / 1e6)
}

#[rustfmt::skip]
const SCALARS: &[Scalar] = &[
    Scalar("container_cpu_cfs_burst_periods_total", Kind::Counter, "CPU periods with a burst",
        |row| limited(row, row.stats.cpu.burst_periods as f64)),
    Scalar("container_cpu_cfs_burst_seconds_total", Kind::Counter, "Burst time in seconds",
        |row| limited(row, seconds(row.stats.cpu.burst))),
    Scalar("container_cpu_cfs_periods_total", Kind::Counter, "Elapsed CPU periods",
        |row| limited(row, row.stats.cpu.periods as f64)),
    Scalar("container_cpu_cfs_throttled_periods_total", Kind::Counter, "Throttled CPU periods",
        |row| limited(row, row.stats.cpu.throttled_periods as f64)),
    Scalar("container_cpu_cfs_throttled_seconds_total", Kind::Counter, "Throttled time in seconds",
        |row| limited(row, seconds(row.stats.cpu.throttled))),
    Scalar("container_cpu_system_seconds_total", Kind::Counter, "CPU time in kernel mode in seconds",
        |row| Some(seconds(row.stats.cpu.system))),
    Scalar("container_cpu_user_seconds_total", Kind::Counter, "CPU time in user mode in seconds",
        |row| Some(seconds(row.stats.cpu.user))),
    Scalar("container_last_seen", Kind::Gauge, "Time of the measurement in seconds since 1970",
        |row| Some((row.stats.at / 1_000_000_000) as f64)),
    Scalar("container_memory_cache", Kind::Gauge, "Page cache in bytes",
        |row| count(row.stats.memory.cache)),
    Scalar("container_memory_events_high_total", Kind::Counter, "Times throttled by memory.high",
        |row| count(row.stats.memory.high_events)),
    Scalar("container_memory_events_max_total", Kind::Counter, "Times at the limit memory.max",
        |row| count(row.stats.memory.max_events)),
    Scalar("container_memory_failcnt", Kind::Counter, "Times that usage has hit the limit",
        |row| count(row.stats.memory.limit_hits)),
    Scalar("container_memory_file_dirty_bytes", Kind::Gauge, "Page cache not yet written to disk",
        |row| count(row.stats.memory.dirty_file)),
    Scalar("container_memory_file_writeback_bytes", Kind::Gauge, "Page cache being written to disk",
        |row| count(row.stats.memory.writeback_file)),
    Scalar("container_memory_kernel_usage", Kind::Gauge, "Kernel memory in bytes",
        |row| count(row.stats.memory.kernel)),
    Scalar("container_memory_mapped_file", Kind::Gauge, "Memory-mapped files in bytes",
        |row| count(row.stats.memory.mapped_file)),
    Scalar("container_memory_max_usage_bytes", Kind::Gauge, "Highest memory usage in bytes",
        |row| count(row.stats.memory.max_usage)),
    Scalar("container_memory_pgscan_total", Kind::Counter, "Pages scanned for reclaim",
        |row| count(row.stats.memory.scanned_pages)),
    Scalar("container_memory_pgsteal_total", Kind::Counter, "Reclaimed pages",
        |row| count(row.stats.memory.reclaimed_pages)),
    Scalar("container_memory_rss", Kind::Gauge, "Anonymous memory in bytes",
        |row| count(row.stats.memory.rss)),
    Scalar("container_memory_swap", Kind::Gauge, "Swap usage in bytes",
        |row| count(row.stats.memory.swap)),
    Scalar("container_memory_total_active_file_bytes", Kind::Gauge, "Active page cache in bytes",
        |row| count(row.stats.memory.active_file)),
    Scalar("container_memory_total_inactive_file_bytes", Kind::Gauge, "Inactive page cache in bytes",
        |row| count(row.stats.memory.inactive_file)),
    Scalar("container_memory_usage_bytes", Kind::Gauge, "Memory usage with page cache in bytes",
        |row| count(row.stats.memory.usage)),
    Scalar("container_memory_working_set_bytes", Kind::Gauge, "Working set in bytes",
        |row| count(row.stats.memory.working_set)),
    Scalar("container_memory_workingset_refault_anon_total", Kind::Counter, "Refaulted anonymous pages",
        |row| count(row.stats.memory.refaulted_anonymous_pages)),
    Scalar("container_memory_workingset_refault_file_total", Kind::Counter, "Refaulted file pages",
        |row| count(row.stats.memory.refaulted_file_pages)),
    Scalar("container_oom_events_total", Kind::Counter, "Processes killed for lack of memory",
        |row| count(row.stats.memory.oom_kills)),
    Scalar("container_pressure_cpu_stalled_seconds_total", Kind::Counter, "Time in which all tasks waited for a CPU",
        |row| stalled(row.stats.cpu.pressure)),
    Scalar("container_pressure_cpu_waiting_seconds_total", Kind::Counter, "Time in which a task waited for a CPU",
        |row| waited(row.stats.cpu.pressure)),
    Scalar("container_pressure_io_stalled_seconds_total", Kind::Counter, "Time in which all tasks waited for I/O",
        |row| stalled(row.stats.io.pressure)),
    Scalar("container_pressure_io_waiting_seconds_total", Kind::Counter, "Time in which a task waited for I/O",
        |row| waited(row.stats.io.pressure)),
    Scalar("container_pressure_memory_stalled_seconds_total", Kind::Counter, "Time in which all tasks waited for memory",
        |row| stalled(row.stats.memory.pressure)),
    Scalar("container_pressure_memory_waiting_seconds_total", Kind::Counter, "Time in which a task waited for memory",
        |row| waited(row.stats.memory.pressure)),
    Scalar("container_processes", Kind::Gauge, "Number of processes",
        |row| count(row.stats.processes)),
    Scalar("container_spec_cpu_period", Kind::Gauge, "CPU period in microseconds",
        |row| count(if row.limits.cpu_period == 0 { CPU_PERIOD } else { row.limits.cpu_period })),
    Scalar("container_spec_cpu_quota", Kind::Gauge, "CPU time per period in microseconds",
        |row| limited(row, row.limits.cpu_quota as f64)),
    Scalar("container_spec_cpu_shares", Kind::Gauge, "CPU shares",
        |row| count(row.limits.cpu_shares)),
    Scalar("container_spec_memory_limit_bytes", Kind::Gauge, "Memory limit in bytes, 0 without one",
        |row| Some(row.limits.memory_bytes as f64)),
    Scalar("container_start_time_seconds", Kind::Gauge, "Start time in seconds since 1970",
        |row| (row.started_at > 0).then_some((row.started_at / 1_000_000_000) as f64)),
    Scalar("container_threads", Kind::Gauge, "Number of threads",
        |row| count(row.stats.threads)),
    Scalar("container_threads_max", Kind::Gauge, "Maximum number of threads, 0 without a limit",
        |row| Some(row.limits.pids as f64)),
];

#[rustfmt::skip]
const VECTORS: &[Vector] = &[
    Vector("container_blkio_device_usage_total", Kind::Counter, "Bytes read and written",
        |row, emit| for io in &row.stats.io.devices {
            let (major, minor) = (io.major.to_string(), io.minor.to_string());
            for (operation, bytes) in [("Read", io.read_bytes), ("Write", io.written_bytes)] {
                let labels = [("device", row.devices.name(io)), ("major", &major), ("minor", &minor), ("operation", operation)];
                emit(&labels, bytes as f64);
            }
        }),
    Vector("container_cpu_usage_seconds_total", Kind::Counter, "CPU time in seconds",
        |row, emit| emit(&[("cpu", "total")], seconds(row.stats.cpu.total))),
    Vector("container_fs_inodes_free", Kind::Gauge, "Free inodes",
        |row, emit| disk(row, emit, |_, disk| disk.inodes_free)),
    Vector("container_fs_inodes_total", Kind::Gauge, "Number of inodes",
        |row, emit| disk(row, emit, |_, disk| disk.inodes)),
    Vector("container_fs_limit_bytes", Kind::Gauge, "Size of the file system in bytes",
        |row, emit| disk(row, emit, |_, disk| disk.total)),
    Vector("container_fs_reads_bytes_total", Kind::Counter, "Bytes read",
        |row, emit| io(row, emit, |io| io.read_bytes)),
    Vector("container_fs_reads_total", Kind::Counter, "Completed reads",
        |row, emit| io(row, emit, |io| io.reads)),
    Vector("container_fs_usage_bytes", Kind::Gauge, "Bytes used on the file system",
        |row, emit| disk(row, emit, |used, _| used.bytes)),
    Vector("container_fs_writes_bytes_total", Kind::Counter, "Bytes written",
        |row, emit| io(row, emit, |io| io.written_bytes)),
    Vector("container_fs_writes_total", Kind::Counter, "Completed writes",
        |row, emit| io(row, emit, |io| io.writes)),
    Vector("container_memory_failures_total", Kind::Counter, "Page faults",
        |row, emit| for scope in ["container", "hierarchy"] {
            let memory = &row.stats.memory;
            for (kind, faults) in [("pgfault", memory.page_faults), ("pgmajfault", memory.major_page_faults)] {
                emit(&[("failure_type", kind), ("scope", scope)], faults as f64);
            }
        }),
    Vector("container_network_receive_bytes_total", Kind::Counter, "Bytes received",
        |row, emit| network(row, emit, |interface| interface.received.bytes)),
    Vector("container_network_receive_errors_total", Kind::Counter, "Errors while receiving",
        |row, emit| network(row, emit, |interface| interface.received.errors)),
    Vector("container_network_receive_packets_dropped_total", Kind::Counter, "Packets dropped while receiving",
        |row, emit| network(row, emit, |interface| interface.received.dropped)),
    Vector("container_network_receive_packets_total", Kind::Counter, "Packets received",
        |row, emit| network(row, emit, |interface| interface.received.packets)),
    Vector("container_network_transmit_bytes_total", Kind::Counter, "Bytes sent",
        |row, emit| network(row, emit, |interface| interface.sent.bytes)),
    Vector("container_network_transmit_errors_total", Kind::Counter, "Errors while sending",
        |row, emit| network(row, emit, |interface| interface.sent.errors)),
    Vector("container_network_transmit_packets_dropped_total", Kind::Counter, "Packets dropped while sending",
        |row, emit| network(row, emit, |interface| interface.sent.dropped)),
    Vector("container_network_transmit_packets_total", Kind::Counter, "Packets sent",
        |row, emit| network(row, emit, |interface| interface.sent.packets)),
];

fn disk(row: &Row<'_>, emit: &mut Emit<'_>, value: fn(DiskUsage, Disk) -> u64) {
    if let Some((used, disk)) = row.disk {
        emit(&[("device", &row.devices.of_pods)], value(used, disk) as f64);
    }
}

fn io(row: &Row<'_>, emit: &mut Emit<'_>, value: fn(&DeviceIo) -> u64) {
    for io in &row.stats.io.devices {
        emit(&[("device", row.devices.name(io))], value(io) as f64);
    }
}

fn network(row: &Row<'_>, emit: &mut Emit<'_>, value: fn(&Interface) -> u64) {
    for interface in row.interfaces {
        emit(&[("interface", &interface.name)], value(interface) as f64);
    }
}

impl Devices {
    fn new(node: &NodeView, sample: &Sample) -> Self {
        let numbers = sample.stats.machine.io.devices.iter().map(|io| (io.major, io.minor));
        let of_pods = stat::stat(&node.data_dir).ok().and_then(|file| {
            let (major, minor) = (stat::major(file.st_dev), stat::minor(file.st_dev));
            Some((u32::try_from(major).ok()?, u32::try_from(minor).ok()?))
        });
        Self {
            names: numbers.map(|number| (number, device_name(number))).collect(),
            of_pods: of_pods.map(device_name).unwrap_or_default(),
        }
    }

    fn name(&self, io: &DeviceIo) -> &str {
        self.names.get(&(io.major, io.minor)).map_or("", String::as_str)
    }
}

/// Name of a block device; empty if the kernel does not know it.
fn device_name((major, minor): (u32, u32)) -> String {
    let path = format!("/sys/dev/block/{major}:{minor}/uevent");
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let name = text.lines().find_map(|line| line.strip_prefix("DEVNAME="));
    name.map(|name| format!("/dev/{name}")).unwrap_or_default()
}

/// Without a sample, only the error is reported.
pub(crate) fn encode(node: &NodeView, pods: &[PodView], sample: Option<&Sample>) -> String {
    let mut text = Exposition::default();
    encode_machine(&mut text, node);
    if let Some(sample) = sample {
        encode_rows(&mut text, node, pods, sample);
    }
    let name = "container_scrape_error";
    text.family(name, Kind::Gauge, "1 if the usage could not be measured, else 0");
    text.sample(&[], f64::from(u8::from(sample.is_none())), None);
    text.finish()
}

fn encode_machine(text: &mut Exposition, node: &NodeView) {
    let info = &node.system_info;
    let name = "cadvisor_version_info";
    text.family(
        name,
        Kind::Gauge,
        "Versions of kernel and operating system; the value is always 1",
    );
    let versions = [
        ("cadvisorRevision", ""),
        ("cadvisorVersion", ""),
        ("dockerVersion", ""),
        ("kernelVersion", &*info.kernel_version),
        ("osVersion", &*info.os_image),
    ];
    text.sample(&[&versions], 1.0, None);
    let labels = [
        ("boot_id", &*info.boot_id),
        ("machine_id", &*info.machine_id),
        ("system_uuid", &*info.system_uuid),
    ];
    let machine = machine::resources(&node.data_dir);
    let swap = machine::meminfo("SwapTotal").unwrap_or_default();
    for (name, help, value) in [
        ("machine_cpu_cores", "Number of logical CPUs", machine.cpus as f64),
        ("machine_memory_bytes", "Memory in bytes", machine.memory_bytes as f64),
        ("machine_swap_bytes", "Swap space in bytes", swap as f64),
    ] {
        text.family(name, Kind::Gauge, help);
        text.sample(&[&labels], value, None);
    }
}

fn labels<'a>(
    stats: &'a Stats,
    pod: Option<&'a PodView>,
    container: Option<&'a runtime::Container>,
) -> [(&'static str, &'a str); 6] {
    [
        ("container", container.map_or("", |container| &container.config.name)),
        ("id", &stats.cgroup),
        ("image", container.map_or("", |container| &container.image)),
        ("name", container.map_or("", |container| &container.id)),
        ("namespace", pod.map_or("", |pod| &pod.id.namespace)),
        ("pod", pod.map_or("", |pod| &pod.id.name)),
    ]
}

fn encode_rows(text: &mut Exposition, node: &NodeView, pods: &[PodView], sample: &Sample) {
    let (stats, devices) = (&sample.stats, &Devices::new(node, sample));
    let file_system = node.disk();
    let memory = i64::try_from(machine::meminfo("MemTotal").unwrap_or_default());
    let of_machine = Resources { memory_bytes: memory.unwrap_or_default(), ..Resources::default() };
    let unlimited = Resources::default();
    let used = DiskUsage { bytes: file_system.used, inodes: file_system.inodes_used() };
    let row = |stats| Row {
        labels: labels(stats, None, None),
        stats,
        limits: &unlimited,
        interfaces: &[],
        started_at: 0,
        disk: None,
        devices,
    };
    let machine = Row {
        limits: &of_machine,
        interfaces: &stats.interfaces,
        started_at: machine::boot_time().unwrap_or_default() * 1_000_000_000,
        disk: Some((used, file_system)),
        ..row(&stats.machine)
    };
    let mut rows = vec![machine, row(&stats.pods)];
    for pod in pods {
        let Some((usage, sandbox)) = pod.sandbox(stats).zip(pod.runtime_pod.sandbox.as_ref())
        else {
            continue;
        };
        rows.push(Row {
            labels: labels(&usage.total, Some(pod), None),
            limits: &sandbox.config.resources,
            interfaces: &usage.interfaces,
            started_at: sandbox.created_at,
            ..row(&usage.total)
        });
        rows.extend(pod.containers(stats).map(|(container, usage)| {
            Row {
                labels: labels(usage, Some(pod), Some(container)),
                limits: &container.config.resources,
                started_at: container.started_at,
                disk: pod
                    .disk
                    .containers
                    .get(&container.config.name)
                    .map(|disk| (disk.layer + disk.logs, file_system)),
                ..row(usage)
            }
        }));
    }
    encode_metrics(text, &rows);
}

fn encode_metrics(text: &mut Exposition, rows: &[Row<'_>]) {
    for Scalar(name, kind, help, value) in SCALARS {
        text.family(name, *kind, help);
        for row in rows {
            if let Some(value) = value(row) {
                text.sample(&[&row.labels], value, Some(row.stats.at));
            }
        }
    }
    for Vector(name, kind, help, values) in VECTORS {
        text.family(name, *kind, help);
        for row in rows {
            values(row, &mut |labels, value| {
                text.sample(&[labels, &row.labels], value, Some(row.stats.at));
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_pods_and_the_machine_have_rows() {
        let (node, pods, sample) = crate::stats::tests::fixture();
        let text = encode(&node, &pods, Some(&sample));
        let container = "container=\"a\",id=\"/trireme/podu/a-0\",image=\"i:latest\",name=\"a-0\",\
            namespace=\"n\",pod=\"p\"";
        let pod = "container=\"\",id=\"/trireme/podu\",image=\"\",name=\"\",namespace=\"n\",\
            pod=\"p\"";
        for line in [
            format!("container_memory_rss{{{container}}} 500 1010000"),
            format!("container_cpu_usage_seconds_total{{cpu=\"total\",{container}}} 10 1010000"),
            format!("container_pressure_cpu_waiting_seconds_total{{{container}}} 2 1010000"),
            format!("container_memory_working_set_bytes{{{pod}}} 3000 1010000"),
            format!(
                "container_network_receive_bytes_total{{interface=\"eth0\",{pod}}} 100 1010000"
            ),
            "container_scrape_error 0".to_owned(),
        ] {
            assert!(text.lines().any(|found| found == line), "no {line:?} in {text}");
        }
        assert!(text.contains("container_memory_usage_bytes{container=\"\",id=\"/\",image=\"\""));
        assert!(!text.contains("container_cpu_cfs_periods_total"), "without a CPU limit");
    }
}
