//! Resource usage of the node and its Pods: the figures behind the kubelet's metrics endpoints.
//!
//! A *sample* has the CPU, memory, I/O and network usage of everything on the node. One is taken when
//! a reader asks and the last one is older than [`SAMPLE_INTERVAL`]; all readers share it. So any
//! number of readers costs as much as one, and a node without readers measures nothing.
//!
//! Disk usage takes a visit to every file. [`crate::eviction`] measures it in the background for
//! limits and readers alike, and readers get the last result.
//!
//! | endpoint | module |
//! |---|---|
//! | `/metrics` | [`kubelet`] |
//! | `/metrics/resource` | [`resource`] |
//! | `/metrics/cadvisor` | [`cadvisor`] |
//! | `/metrics/probes` | [`probes`] |
//! | `/stats/summary` | [`summary`] |
//! | `/stats/load` | [`load`] |

pub(crate) mod cadvisor;
pub(crate) mod kubelet;
mod load;
pub(crate) mod probes;
pub(crate) mod resource;
pub(crate) mod summary;

use crate::node::machine::{self, Disk};
use crate::pod::ephemeral_storage::Usage;
use crate::pod::runtime_pod::RuntimePod;
use crate::pod::spec::PodId;
use k8s_openapi::api::core::v1::{NodeSystemInfo, Pod};
use parking_lot::Mutex;
use probes::ProbeMetrics;
use runtime::stats::SandboxStats;
use runtime::{Container, DiskUsage, NodeStats, Runtime, Stats};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Minimum age of a sample before a reader gets a new one; the kubelet's housekeeping interval.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// Time after the last reader of disk usage in which it is measured for all Pods.
const DISK_READER_TIMEOUT: Duration = Duration::from_secs(300);

/// Measures resource usage for all readers.
pub(crate) struct NodeUsage {
    runtime: Arc<dyn Runtime>,
    latest: tokio::sync::Mutex<Option<Arc<Sample>>>,
    pub(crate) disk: DiskReaders,
    pub(crate) load: load::LoadMeter,
    pub(crate) probes: ProbeMetrics,
}

/// Readers of disk usage, and the disk usage of images.
#[derive(Default)]
pub(crate) struct DiskReaders {
    last_read: Mutex<Option<Instant>>,
    /// Notifies that there are readers again.
    began: Notify,
    images: Mutex<Option<DiskUsage>>,
}

/// Usage of everything on the node.
pub(crate) struct Sample {
    taken_at: Instant,
    pub(crate) stats: NodeStats,
    previous: Option<NodeStats>,
}

/// A Pod as readers see it.
pub(crate) struct PodView {
    pub(crate) id: PodId,
    pub(crate) pod: Arc<Pod>,
    pub(crate) runtime_pod: Arc<RuntimePod>,
    pub(crate) disk: Arc<Usage>,
}

/// The node as readers see it.
pub(crate) struct NodeView {
    pub(crate) name: String,
    pub(crate) system_info: NodeSystemInfo,
    /// File system of Pods, logs and images.
    pub(crate) data_dir: PathBuf,
    /// Start time of the agent in seconds since 1970.
    pub(crate) started_at: f64,
}

impl NodeUsage {
    pub(crate) fn new(runtime: Arc<dyn Runtime>) -> Self {
        Self {
            runtime,
            latest: tokio::sync::Mutex::default(),
            disk: DiskReaders::default(),
            load: load::LoadMeter::default(),
            probes: ProbeMetrics::default(),
        }
    }

    /// The latest sample; a new one if that is too old.
    pub(crate) async fn sample(&self) -> runtime::Result<Arc<Sample>> {
        // Held while measuring, so that concurrent readers wait for the same sample.
        let mut latest = self.latest.lock().await;
        if let Some(sample) = latest.as_ref().filter(|one| one.taken_at.elapsed() < SAMPLE_INTERVAL)
        {
            return Ok(sample.clone());
        }
        let taken_at = Instant::now();
        let stats = self.runtime.stats().await?;
        let previous = latest.take().map(|sample| sample.stats.clone());
        let sample = Arc::new(Sample { taken_at, stats, previous });
        *latest = Some(sample.clone());
        Ok(sample)
    }
}

impl DiskReaders {
    /// Disk usage is being read: keeps it up to date for a while.
    pub(crate) fn register(&self) {
        let before = self.last_read.lock().replace(Instant::now());
        if before.is_none_or(|at| at.elapsed() >= DISK_READER_TIMEOUT) {
            self.began.notify_one();
        }
    }

    /// Whether disk usage was read lately.
    pub(crate) fn is_any(&self) -> bool {
        self.last_read.lock().is_some_and(|at| at.elapsed() < DISK_READER_TIMEOUT)
    }

    pub(crate) async fn began(&self) {
        self.began.notified().await;
    }

    pub(crate) fn set_images(&self, usage: DiskUsage) {
        *self.images.lock() = Some(usage);
    }

    /// Disk usage of images; `None` before the first measurement.
    pub(crate) fn images(&self) -> Option<DiskUsage> {
        *self.images.lock()
    }
}

impl Sample {
    /// CPU usage since the previous sample in billionths of a CPU; `None` if there is none.
    /// `find` returns the usage of a cgroup in a sample.
    fn nano_cores(&self, find: impl Fn(&NodeStats) -> Option<&Stats>) -> Option<u64> {
        let (new, old) = (find(&self.stats)?, find(self.previous.as_ref()?)?);
        let elapsed = u128::try_from(new.at - old.at).ok().filter(|elapsed| *elapsed > 0)?;
        let used = u128::from(new.cpu.total.checked_sub(old.cpu.total)?);
        u64::try_from(used * 1_000_000_000 / elapsed).ok()
    }
}

impl PodView {
    /// Usage of the whole Pod; `None` while it has no sandbox.
    fn sandbox<'a>(&self, stats: &'a NodeStats) -> Option<&'a SandboxStats> {
        stats.sandboxes.get(&self.runtime_pod.sandbox.as_ref()?.id)
    }

    /// The running containers with their usage.
    fn containers<'a>(
        &'a self,
        stats: &'a NodeStats,
    ) -> impl Iterator<Item = (&'a Container, &'a Stats)> {
        let running = self.runtime_pod.running();
        running.filter_map(|one| Some((one, stats.containers.get(&one.id)?)))
    }
}

impl NodeView {
    fn disk(&self) -> Disk {
        machine::disk(&self.data_dir).unwrap_or_default()
    }
}

/// Converts nanoseconds to seconds.
fn seconds(nanos: u64) -> f64 {
    nanos as f64 / 1e9
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::testing::pod::{PodFixture, one_container};
    use runtime::ContainerState;
    use runtime::stats::{
        CpuStats, Interface, IoStats, MemoryStats, Pressure, SandboxStats, Stall, Traffic,
    };

    const SECOND: u64 = 1_000_000_000;

    /// Usage with this many seconds of CPU time and bytes of memory.
    fn usage(cgroup: &str, at: i64, seconds: u64, working_set: u64) -> Stats {
        let stall = Stall { total: 2_000_000, avg10: 1.5, ..Stall::default() };
        let pressure = Some(Pressure { some: stall, full: Stall::default() });
        Stats {
            cgroup: cgroup.into(),
            at: at * 1_000_000_000,
            cpu: CpuStats { total: seconds * SECOND, pressure, ..CpuStats::default() },
            memory: MemoryStats {
                usage: working_set + 1000,
                working_set,
                rss: 500,
                page_faults: 7,
                pressure,
                ..MemoryStats::default()
            },
            io: IoStats { devices: Vec::new(), pressure },
            processes: 1,
            threads: 2,
        }
    }

    fn stats(at: i64, seconds: u64) -> NodeStats {
        let traffic = Traffic { bytes: 100, packets: 2, errors: 0, dropped: 0 };
        let interface = Interface { name: "eth0".into(), received: traffic, sent: traffic };
        let pod = usage("/trireme/podu", at, seconds, 3000);
        let sandbox = SandboxStats { total: pod, interfaces: vec![interface.clone()] };
        let container = usage("/trireme/podu/a-0", at, seconds, 2000);
        NodeStats {
            machine: usage("/", at, 100 * seconds, 1 << 30),
            interfaces: vec![interface],
            pods: usage("/trireme", at, seconds, 3000),
            sandboxes: [("s".to_owned(), sandbox)].into(),
            containers: [("a-0".to_owned(), container)].into(),
        }
    }

    /// A node with a Pod `n/p` whose container `a` used half a CPU between two samples.
    pub(crate) fn fixture() -> (NodeView, Vec<PodView>, Sample) {
        let fixture = PodFixture::new(one_container("Always"));
        let fixture = fixture.with_sandbox().with("a", 0, ContainerState::Running);
        let pod = PodView {
            id: crate::pod::spec::id(&fixture.pod),
            pod: Arc::new(fixture.pod),
            runtime_pod: Arc::new(fixture.runtime_pod),
            disk: Arc::default(),
        };
        let previous = Some(stats(1000, 5));
        let sample = Sample { taken_at: Instant::now(), stats: stats(1010, 10), previous };
        let node = NodeView {
            name: "n1".into(),
            system_info: NodeSystemInfo::default(),
            data_dir: "/".into(),
            started_at: 0.0,
        };
        (node, vec![pod], sample)
    }

    #[tokio::test(start_paused = true)]
    async fn readers_share_a_sample_for_an_interval() {
        let config = runtime::Config::new("n1", std::path::Path::new("/tmp"));
        let usage = NodeUsage::new(Arc::new(runtime::simulated::Simulated::new(config)));
        let first = usage.sample().await.unwrap();
        assert!(Arc::ptr_eq(&first, &usage.sample().await.unwrap()));
        tokio::time::advance(SAMPLE_INTERVAL).await;
        let second = usage.sample().await.unwrap();
        assert!(!Arc::ptr_eq(&first, &second) && second.previous.is_some());
    }

    #[test]
    fn cpu_usage_is_the_average_since_the_previous_sample() {
        let (_, _, mut sample) = fixture();
        assert_eq!(sample.nano_cores(|stats| stats.containers.get("a-0")), Some(500_000_000));
        assert_eq!(sample.nano_cores(|stats| stats.containers.get("new")), None);
        sample.previous = None;
        assert_eq!(sample.nano_cores(|stats| Some(&stats.machine)), None);
    }
}
