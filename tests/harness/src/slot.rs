//! Admission of tests that start servers of their own: as many at a time as the processors carry.

use anyhow::{Context, Result, ensure};
use nix::sched::{CloneFlags, unshare};
use requirements::Requirement::Root;
use std::sync::LazyLock;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Semaphore, SemaphorePermit};

/// Beyond this number of clusters, the disk and the kernel's limits of inotify are scarcer than processors.
const MAX_CAPACITY: usize = 8;

static CAPACITY: LazyLock<usize> = LazyLock::new(|| {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    // Without root all servers are on one loopback, where a cluster could take the ports of another one's dead master.
    if Root.is_met() { (processors + 1).min(MAX_CAPACITY) } else { 1 }
});
static FREE: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(*CAPACITY));

/// Demand of a test for processors.
#[derive(Clone, Copy, Debug)]
pub enum Load {
    /// Waits most of the time, as an ordinary cluster does.
    Light,
    /// Keeps a processor busy.
    Heavy,
    /// Tolerates no other slot.
    Exclusive,
}

/// A test's share of the machine. A test holds at most one: waiting for a second could deadlock.
pub struct Slot {
    _permit: SemaphorePermit<'static>,
}

impl Slot {
    /// Waits until the machine has capacity for this load.
    pub async fn take(load: Load) -> Result<Self> {
        let permits = match load {
            Load::Light => 1,
            Load::Heavy => (*CAPACITY).min(2),
            Load::Exclusive => *CAPACITY,
        };
        Ok(Self { _permit: FREE.acquire_many(u32::try_from(permits)?).await? })
    }

    /// [`take`](Self::take)s a slot and, as root, moves the test's thread into a new network namespace for good.
    /// Its sockets and child processes then share no address or port with other tests, and reach nothing outside.
    pub async fn isolated(load: Load) -> Result<Self> {
        let has_workers = Handle::current().runtime_flavor() != RuntimeFlavor::CurrentThread;
        ensure!(!has_workers, "worker threads would stay outside: use a plain #[tokio::test]");
        let slot = Self::take(load).await?;
        if Root.is_met() {
            unshare(CloneFlags::CLONE_NEWNET).context("creating a network namespace")?;
            crate::faults::run("ip", &["link", "set", "lo", "up"]).await?;
        }
        Ok(slot)
    }
}
