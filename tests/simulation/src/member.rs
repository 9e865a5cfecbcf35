//! A simulated member: a whole store on a runtime with a clock of its own.
//!
//! The runtime stands for the process. It runs only when the simulation advances it. A paused
//! member is not advanced, and a killed one loses its runtime with all tasks. Its log disk remains,
//! and so does the flushed part of its state: the files are copied before RocksDB can close them in
//! order.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use stdx::Shutdown;
use tokio::{runtime::Runtime, time::Instant};

use crate::{disk::Disk, net::Net};

/// Attempts to copy a state that does not change meanwhile.
const MAX_COPY_ATTEMPTS: usize = 100;

/// A member. It may be running or not.
pub(crate) struct Member {
    pub(crate) at: usize,
    pub(crate) config: store::Config,
    pub(crate) disk: Disk,
    root: PathBuf,
    /// Speed of the clock, as a multiple of true time.
    rate: f64,
    restarts: u32,
    process: Option<Process>,
}

struct Process {
    runtime: Runtime,
    /// Start time, by the simulation's clock and by the process's own.
    started_at: u64,
    started: Instant,
    paused: bool,
    shutdown: Shutdown,
    shared: Arc<Mutex<Shared>>,
}

/// State that the process reports.
#[derive(Default)]
struct Shared {
    handle: Option<store::Handle>,
    /// Reason of the end, once the process has ended.
    ended: Option<String>,
}

impl Member {
    pub(crate) fn new(config: store::Config, disk: Disk, at: usize, rate: f64) -> Self {
        let root = config.data_dir.clone();
        Self { at, config, disk, root, rate, restarts: 0, process: None }
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.is_some()
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.paused)
    }

    /// The store, once it has started.
    pub(crate) fn handle(&self) -> Option<store::Handle> {
        self.process.as_ref()?.shared.lock().handle.clone()
    }

    /// The process's runtime, for work that must end with it.
    pub(crate) fn runtime(&self) -> Option<tokio::runtime::Handle> {
        self.process.as_ref().map(|process| process.runtime.handle().clone())
    }

    /// Reason why the process has ended by itself, if it has.
    pub(crate) fn ended(&self) -> Option<String> {
        self.process.as_ref()?.shared.lock().ended.clone()
    }

    pub(crate) fn start(&mut self, net: &Net, now: u64) {
        self.config.data_dir = self.dir();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime without sockets");
        let (shared, shutdown) = (Arc::new(Mutex::new(Shared::default())), Shutdown::new());
        let listener = net.listen(self.at);
        let (config, stop, tell) = (self.config.clone(), shutdown.clone(), shared.clone());
        runtime.spawn(async move {
            let started = Box::pin(store::start_on(listener, config, stop)).await;
            let ended = match started {
                Ok(handle) => {
                    tell.lock().handle = Some(handle.clone());
                    handle.closed().await.err().map(|error| stdx::chain(&error))
                }
                Err(error) => Some(format!("not started: {}", stdx::chain(&error))),
            };
            tell.lock().ended = Some(ended.unwrap_or_else(|| "in order".to_owned()));
        });
        let started = runtime.block_on(async { Instant::now() });
        self.process =
            Some(Process { runtime, started_at: now, started, paused: false, shutdown, shared });
    }

    /// Runs the process up to this virtual time.
    pub(crate) fn run(&self, now: u64) {
        let Some(process) = self.process.as_ref().filter(|process| !process.paused) else { return };
        let until = process.started + self.own_time(now - process.started_at);
        process.runtime.block_on(async { tokio::time::sleep_until(until).await });
    }

    pub(crate) fn pause(&mut self) {
        if let Some(process) = &mut self.process {
            process.paused = true;
        }
    }

    /// Resumes a paused process. Its clock jumps to the current time.
    pub(crate) fn resume(&mut self, now: u64) {
        let Some(process) = self.process.as_mut().filter(|process| process.paused) else { return };
        process.paused = false;
        let (started, started_at) = (process.started, process.started_at);
        let until = started + self.own_time(now - started_at);
        let Some(process) = &self.process else { return };
        process.runtime.block_on(async {
            let missed = until.saturating_duration_since(Instant::now());
            tokio::time::advance(missed).await;
        });
    }

    /// Starts an orderly shutdown.
    pub(crate) fn shut_down(&self) {
        if let Some(process) = &self.process {
            process.shutdown.trigger();
        }
    }

    /// Kills the process. The flushed part of its state remains for the next start.
    pub(crate) fn crash(&mut self) {
        let Some(process) = self.process.take() else { return };
        let old = self.dir();
        self.restarts += 1;
        let new = self.dir();
        let copied = copy_consistently(&old, &new);
        drop(process);
        copied.expect("a state directory that can be copied");
        fs::remove_dir_all(&old).expect("the old state can be removed");
    }

    fn dir(&self) -> PathBuf {
        self.root.join(format!("life-{}", self.restarts))
    }

    fn own_time(&self, millis: u64) -> Duration {
        Duration::from_millis(millis).mul_f64(self.rate)
    }
}

/// Copies a directory that RocksDB may be writing to: again until it did not change meanwhile.
fn copy_consistently(from: &Path, to: &Path) -> io::Result<()> {
    if !from.exists() {
        // The process was killed before it created one.
        return fs::create_dir_all(from);
    }
    let mut last = Ok(());
    for _ in 0..MAX_COPY_ATTEMPTS {
        let before = listing(from);
        last = copy(from, to);
        if last.is_ok() && before.is_ok_and(|before| listing(from).is_ok_and(|now| now == before)) {
            return Ok(());
        }
        if to.exists() {
            fs::remove_dir_all(to)?;
        }
    }
    last.and_then(|()| Err(io::Error::other("the state kept changing while it was copied")))
}

/// Names and sizes of all files that are copied.
fn listing(dir: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let path = entry.path();
        if is_excluded(&path) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            found.extend(listing(&path)?);
        } else {
            found.push((path, entry.metadata()?.len()));
        }
    }
    found.sort();
    Ok(found)
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let path = entry?.path();
        let Some(name) = path.file_name().filter(|_| !is_excluded(&path)) else { continue };
        let target = to.join(name);
        if path.is_dir() {
            copy(&path, &target)?;
        } else if path.extension().is_some_and(|end| end == "sst") {
            // Table files are immutable.
            fs::hard_link(&path, &target)?;
        } else {
            fs::copy(&path, &target)?;
        }
    }
    Ok(())
}

/// RocksDB's info log and lock, and snapshots in transfer.
fn is_excluded(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    name.starts_with("LOG") || name == "LOCK" || name == "snapshots"
}
