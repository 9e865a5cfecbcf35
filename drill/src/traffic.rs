//! Writes, reads and watches of the ledger at several servers, with their checks.
//!
//! It is a part of each drill, and also serves tests whose faults a drill would refuse.

use crate::checks::data::Journal;
use crate::error::{Error, Result, retry};
use crate::ledger::{Ledger, kubernetes::ConfigMaps};
use crate::probes::data::DataProbe;
use crate::report::{CheckReport, Probe, Status};
use crate::{masters, timeline::Timeline};
use client::Client;
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::task::JoinSet;

/// The ledger at a host, or at the common address.
pub(crate) type Server = (Option<String>, Arc<dyn Ledger>);

/// Runs until it is dropped.
#[derive(Default)]
pub struct Traffic {
    ledgers: Vec<Arc<dyn Ledger>>,
    journal: Arc<Mutex<Journal>>,
    tasks: JoinSet<()>,
}

/// Results of the checks.
pub(crate) struct Findings {
    /// Lost writes, stale reads and gaps in watches.
    pub reports: [CheckReport; 3],
    /// Signs of two leaders of the store.
    pub forks: Vec<String>,
}

impl Traffic {
    pub(crate) fn start(servers: Vec<Server>, timeline: &Timeline, interval: Duration) -> Self {
        let mut this = Self::default();
        let name = |(host, _): &Server| host.clone().unwrap_or_else(|| "the address".to_owned());
        this.journal.lock().servers = servers.iter().map(name).collect();
        for (client, (host, ledger)) in servers.into_iter().enumerate() {
            let track = |probe| timeline.track(probe, host.clone());
            let (writes, watches) = match host.is_none() && client > 0 {
                true => (track(Probe::Address), None),
                false => (track(Probe::Writes), Some(track(Probe::Watches))),
            };
            this.ledgers.push(ledger.clone());
            let probe =
                DataProbe { client, ledger, journal: this.journal.clone(), writes, watches };
            this.tasks.spawn(probe.run(interval));
        }
        this
    }

    /// Creates a namespace, and writes ConfigMaps there through each of the named clients.
    pub async fn in_namespace(
        namespace: &str,
        clients: Vec<(String, Client)>,
        interval: Duration,
    ) -> Result<Self> {
        let (_, first) = clients.first().ok_or_else(|| Error::Refused("no client".into()))?;
        let object = serde_json::json!({"metadata": {"name": namespace}});
        retry("creating a namespace", || masters::create(first, "/api/v1/namespaces", &object))
            .await?;
        let server = |(name, client)| -> Server {
            (Some(name), Arc::new(ConfigMaps { client, namespace: namespace.to_owned() }))
        };
        Ok(Self::start(clients.into_iter().map(server).collect(), &Timeline::new(), interval))
    }

    /// Number of acknowledged writes so far.
    pub fn acknowledged(&self) -> usize {
        self.journal.lock().writes().count()
    }

    /// Checks everything since the start.
    pub(crate) async fn check(&self) -> Result<Findings> {
        let journal = self.journal.lock().clone();
        let mut reads = Vec::new();
        for ledger in &self.ledgers {
            reads.push(async { retry("reading the writes back", || ledger.entries()).await.ok() });
        }
        let entries = futures::future::join_all(reads).await;
        if entries.iter().all(Option::is_none) {
            return Err(Error::Failed(
                "the drill's writes could not be read from any server".into(),
            ));
        }
        let evaluate = move || Findings {
            reports: [journal.lost_writes(&entries), journal.stale_reads(), journal.watch_gaps()],
            forks: journal.forks(),
        };
        tokio::task::spawn_blocking(evaluate).await.map_err(|error| Error::failed(&error))
    }

    /// Fails unless every watch reaches the newest write in time, and all checks pass.
    pub async fn verify(self, timeout: Duration) -> Result<()> {
        let newest = self.journal.lock().newest;
        let (newest, _) =
            newest.ok_or_else(|| Error::Failed("no write was acknowledged".into()))?;
        let has_arrived =
            || self.journal.lock().watches.iter().all(|watch| watch.position() >= newest);
        if !stdx::wait::holds(timeout, has_arrived).await {
            return Err(Error::Failed(format!("a watch has not reached revision {newest}")));
        }
        let Findings { reports, forks } = self.check().await?;
        match forks.is_empty() && reports.iter().all(|report| report.status == Status::Passed) {
            true => Ok(()),
            false => Err(Error::Failed(format!("{reports:?}, forks: {forks:?}"))),
        }
    }

    pub(crate) async fn stop(&mut self) {
        self.tasks.shutdown().await;
    }
}
