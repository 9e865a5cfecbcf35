//! `/stats/load`: usage and pressure of CPU, memory and I/O, for the scheduler's interference score.
//!
//! The figures come from `/proc`, so they include work outside Pods and exist with either version of cgroups.

use api::placement::interference::{Load, NodeLoad};
use nix::{sched::sched_getaffinity, unistd::Pid};
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

use crate::node::machine::meminfo;

/// A report is the average since the one before, within these bounds.
const MIN_WINDOW: Duration = Duration::from_millis(250);
const MAX_WINDOW: Duration = Duration::from_secs(15);

/// Counters at the last report.
#[derive(Default)]
pub(crate) struct LoadMeter(parking_lot::Mutex<Option<Counters>>);

#[derive(Clone)]
struct Counters {
    at: Instant,
    /// Busy and total ticks of the CPUs that the agent may use.
    cpu: (u64, u64),
    /// Time in which each disk had requests in flight.
    disk_millis: HashMap<String, u64>,
    /// Time in which a task waited for CPU, memory and I/O.
    stall_micros: [Option<u64>; 3],
}

impl LoadMeter {
    pub(crate) async fn measure(&self) -> NodeLoad {
        let last = self.0.lock().clone();
        let before =
            last.filter(|last| last.at.elapsed() < MAX_WINDOW).unwrap_or_else(Counters::read);
        tokio::time::sleep_until(before.at + MIN_WINDOW).await;
        let now = Counters::read();
        let mut load = now.since(&before);
        if let (Some(available), Some(total)) = (meminfo("MemAvailable"), meminfo("MemTotal")) {
            load.memory.usage = 1.0 - share(available, total);
        }
        *self.0.lock() = Some(now);
        load
    }
}

impl Counters {
    fn read() -> Self {
        let allowed = sched_getaffinity(Pid::this()).ok();
        Self::parse(
            |file| std::fs::read_to_string(format!("/proc/{file}")).unwrap_or_default(),
            |cpu| allowed.is_none_or(|set| set.is_set(cpu).unwrap_or(true)),
        )
    }

    /// The formats are those of proc(5), and of `iostats` and `psi` in the kernel's documentation.
    fn parse(read: impl Fn(&str) -> String, is_allowed: impl Fn(usize) -> bool) -> Self {
        let mut cpu = (0, 0);
        for (name, ticks) in
            read("stat").lines().filter_map(|line| line.strip_prefix("cpu")?.split_once(' '))
        {
            let ticks: Vec<u64> = ticks.split_whitespace().take(8).flat_map(str::parse).collect();
            if let [_, _, _, idle, io_wait, ..] = ticks[..]
                && name.parse().is_ok_and(&is_allowed)
            {
                let total: u64 = ticks.iter().sum();
                cpu = (cpu.0 + total - idle - io_wait, cpu.1 + total);
            }
        }
        let disk = |line: &str| {
            let mut words = line.split_whitespace();
            Some((words.nth(2)?.to_owned(), words.nth(9)?.parse().ok()?))
        };
        let stall = |file: &str| read(file).lines().next()?.split_once("total=")?.1.parse().ok();
        Self {
            at: Instant::now(),
            cpu,
            disk_millis: read("diskstats").lines().filter_map(disk).collect(),
            stall_micros: ["pressure/cpu", "pressure/memory", "pressure/io"].map(stall),
        }
    }

    fn since(&self, before: &Self) -> NodeLoad {
        let micros = u64::try_from((self.at - before.at).as_micros()).unwrap_or(u64::MAX);
        let pressure = |index: usize| {
            Some(share(
                self.stall_micros[index]?.saturating_sub(before.stall_micros[index]?),
                micros,
            ))
        };
        let disks = self
            .disk_millis
            .iter()
            .filter_map(|(name, millis)| millis.checked_sub(*before.disk_millis.get(name)?));
        let cpu =
            share(self.cpu.0.saturating_sub(before.cpu.0), self.cpu.1.saturating_sub(before.cpu.1));
        NodeLoad {
            cpu: Load { usage: cpu, pressure: pressure(0) },
            memory: Load { usage: 0.0, pressure: pressure(1) },
            io: Load {
                usage: share(disks.max().unwrap_or(0), micros / 1000),
                pressure: pressure(2),
            },
        }
    }
}

fn share(part: u64, whole: u64) -> f64 {
    (part as f64 / whole.max(1) as f64).min(1.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counters(n: u64) -> Counters {
        let read = |file: &str| match file {
            "stat" => {
                format!("cpu  {n} 0 0 0 0\ncpu0 {n} 0 0 0 0\ncpu1 {n} 0 {n} {n} {n} 0 0 0 {n} 0\n")
            }
            "diskstats" => {
                format!(" 254 0 vda 1 1 1 1 1 1 1 1 0 {n} 1\n 254 16 vdb 1 1 1 1 1 1 1 1 0 5 1\n")
            }
            "pressure/cpu" => format!("some avg10=0.00 total={n}000\nfull avg10=0.00 total=0\n"),
            _ => String::new(),
        };
        Counters::parse(read, |cpu| cpu == 1)
    }

    #[tokio::test(start_paused = true)]
    async fn load_is_that_of_the_allowed_cpus_and_the_busiest_disk() {
        let before = counters(100);
        tokio::time::advance(Duration::from_secs(1)).await;
        let load = counters(350).since(&before);
        assert_eq!(load.cpu, Load { usage: 0.5, pressure: Some(0.25) });
        assert_eq!(load.io, Load { usage: 0.25, pressure: None });
    }
}
