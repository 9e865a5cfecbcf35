//! Starts a session on request, and ends it with its lease.

use crate::error::Error;
use crate::kernel_settings;
use crate::node::Node;
use crate::session::Session;
use flows_api::report::Report;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use stdx::FailureLog;
use stdx::metrics::{IntGauge, gauge};
use tokio::sync::watch;

/// Time for which a request keeps the session.
const LEASE: Duration = Duration::from_secs(15);
const TICK: Duration = Duration::from_secs(1);

static COLLECTING: LazyLock<IntGauge> = LazyLock::new(|| {
    gauge("trireme_flows_collecting", "1 while the node collects connections for a viewer.")
});

/// Latest result of a session; `None` while it starts.
type Latest = Option<Result<Arc<Report>, String>>;

struct Lease {
    expires: Instant,
    reports: watch::Receiver<Latest>,
}

struct Shared {
    node: Arc<dyn Node>,
    marker_dir: PathBuf,
    /// Present while a session runs. Kernel settings change only under this lock.
    lease: Mutex<Option<Lease>>,
    failures: Mutex<FailureLog>,
}

/// Collector in the network namespace of its callers. Dropping it ends the session.
pub struct Collector(Arc<Shared>);

impl Collector {
    /// `marker_dir` must outlast the process, and not a reboot.
    pub fn new(node: Arc<dyn Node>, marker_dir: PathBuf) -> Self {
        LazyLock::force(&COLLECTING);
        kernel_settings::restore(&marker_dir);
        let failures = Mutex::new(FailureLog::new("collection of flows"));
        Self(Arc::new(Shared { node, marker_dir, lease: Mutex::default(), failures }))
    }

    /// Returns the latest report, or the cause of its absence. Connections that begin after it are counted.
    pub async fn report(&self) -> Result<Arc<Report>, String> {
        let mut reports = self.renew(LEASE).map_err(|error| stdx::chain(&error))?;
        let latest = reports.wait_for(Option::is_some).await.ok().and_then(|one| one.clone());
        latest.unwrap_or_else(|| Err("the collection has ended".into()))
    }

    pub(crate) fn renew(&self, duration: Duration) -> Result<watch::Receiver<Latest>, Error> {
        let (mut lease, expires) = (self.0.lease.lock(), Instant::now() + duration);
        if let Some(lease) = &mut *lease {
            lease.expires = expires;
            return Ok(lease.reports.clone());
        }
        let ((sender, reports), shared) = (watch::channel(None), self.0.clone());
        let thread = std::thread::Builder::new().name("flows".into());
        thread
            .spawn(move || Running::new(shared).run(&sender))
            .map_err(Error::io("start a thread"))?;
        *lease = Some(Lease { expires, reports: reports.clone() });
        Ok(reports)
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        // The process may exit before the session's next tick.
        self.0.end_lease();
    }
}

impl Shared {
    fn end_lease(&self) {
        let mut lease = self.lease.lock();
        if lease.take().is_some() {
            kernel_settings::restore(&self.marker_dir);
        }
    }
}

/// Thread of a session, which cleans up however it ends.
struct Running(Arc<Shared>);

impl Running {
    fn new(shared: Arc<Shared>) -> Self {
        COLLECTING.inc();
        Self(shared)
    }

    fn run(self, reports: &watch::Sender<Latest>) {
        let result = self.collect(reports);
        self.0.failures.lock().record(&result);
        if let Err(error) = result {
            reports.send_replace(Some(Err(stdx::chain(&error))));
        }
    }

    fn collect(&self, reports: &watch::Sender<Latest>) -> Result<(), Error> {
        let Shared { node, marker_dir, lease, .. } = &*self.0;
        match &*lease.lock() {
            Some(_) => kernel_settings::enable(marker_dir)?,
            None => return Ok(()),
        }
        let mut session = Session::start(node.clone())?;
        while lease.lock().as_ref().is_some_and(|lease| Instant::now() < lease.expires) {
            reports.send_replace(Some(Ok(Arc::new(session.tick()?))));
            session.follow(Instant::now() + TICK)?;
        }
        Ok(())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.end_lease();
        COLLECTING.dec();
    }
}
