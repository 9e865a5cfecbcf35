//! Applies the manifests in a directory of this master.
//!
//! Unlike other controllers this one runs on every master, because each has its own files. A master
//! with changed files takes a Lease, applies them with fenced writes, and releases the Lease. For
//! each file name, a ConfigMap says which master's copy counts (`record`). Only a change of a file
//! causes writes, so masters with different copies do not take turns. Nothing is ever deleted.

mod apply;
mod directory;
mod documents;
mod record;

pub use documents::objects;

use client::events::{Recorder, Type};
use client::{Client, election};
use directory::{Directory, Manifest};
use futures::future::BoxFuture;
use record::{Record, Step};
use std::{collections::BTreeMap, path::PathBuf, time::Duration};
use stdx::{FailureLog, Shutdown, backoff::Backoff};
use tokio::time::Instant;

/// Name of the Lease, and the source of events.
const NAME: &str = "trireme-manifests";
/// A file is read when two scans in a row find it unchanged.
const SCAN_INTERVAL: Duration = Duration::from_secs(2);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Runs until the shutdown; `master` is the name of this master.
pub fn run(
    path: PathBuf,
    master: String,
    client: Client,
    shutdown: Shutdown,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut failures = FailureLog::new(format!("applying the manifests in {}", path.display()));
        let events = Recorder::new(client.clone(), NAME, &master);
        let mut worker = Worker { master, events, open: BTreeMap::new() };
        let mut directory = Directory::new(path);
        let (mut backoff, mut due) = (Backoff::new(SCAN_INTERVAL, MAX_RETRY_DELAY), Instant::now());
        while !shutdown.is_triggered() {
            let scan = tokio::task::spawn_blocking(move || (directory.scan(), directory));
            let Some(Ok((changed, scanned))) = shutdown.guard(scan).await else { return };
            directory = scanned;
            worker.open.retain(|name, _| directory.is_read(name));
            match changed {
                Err(error) => failures.failed(error),
                Ok(changed) if changed.is_empty() => {}
                Ok(changed) => {
                    worker.open.extend(changed);
                    backoff.reset();
                    due = Instant::now();
                }
            }
            if !worker.open.is_empty() && due <= Instant::now() {
                if let Some(result) = Box::pin(worker.sync_with_lease(&client, &shutdown)).await {
                    failures.record(&result);
                }
                due = Instant::now() + backoff.next_delay();
            }
            shutdown.guard(tokio::time::sleep(SCAN_INTERVAL)).await;
        }
    })
}

struct Worker {
    master: String,
    events: Recorder,
    /// Files by name that may have objects left to apply.
    open: BTreeMap<String, Manifest>,
}

impl Worker {
    /// Returns `None` if the term ends first.
    async fn sync_with_lease(
        &mut self,
        client: &Client,
        shutdown: &Shutdown,
    ) -> Option<Result<(), client::Error>> {
        let (release, (sender, mut terms)) = (shutdown.child(), tokio::sync::mpsc::channel(1));
        let config = election::Config::new(NAME, &self.master);
        let holding = election::run(config, client.clone(), release.clone(), move |term| {
            let _ = sender.try_send((term.client, term.shutdown.clone()));
            async move { term.shutdown.triggered().await }
        });
        let working = async {
            let (client, end) = release.guard(terms.recv()).await??;
            let result = end.guard(Box::pin(self.sync(&client))).await;
            release.trigger();
            result
        };
        tokio::join!(Box::pin(holding), working).1
    }

    async fn sync(&mut self, client: &Client) -> Result<(), client::Error> {
        let (mut records, mut done) = (Vec::new(), Vec::new());
        for (file, manifest) in &self.open {
            let mut record = Record::load(client, file).await?;
            let step = record.observe(&self.master, &manifest.version);
            if record.save(client).await? && step == Step::Yield {
                let note = format!(
                    "{file} on {} is not applied: {} has a later copy",
                    self.master,
                    record.master()
                );
                self.report(&record, Type::Warning, "ManifestDiffers", &note);
            }
            if step == Step::Apply { records.push(record) } else { done.push(file.clone()) }
        }
        self.open.retain(|file, _| !done.contains(file));
        let files = self.open.iter_mut().filter_map(|(file, manifest)| {
            Some((record::name(file), manifest.objects.as_mut().ok()?))
        });
        apply::all(client, files.collect()).await;
        for ((file, manifest), mut record) in self.open.iter().zip(records) {
            let error = match &manifest.objects {
                Ok(failed) => apply::summary(failed),
                Err(error) => Some(error.clone()),
            };
            record.finish(error.as_deref());
            if !record.save(client).await? {
                continue;
            }
            match error {
                None => self.report(
                    &record,
                    Type::Normal,
                    "AppliedManifest",
                    &format!("{file} is applied"),
                ),
                Some(_) => self.report(
                    &record,
                    Type::Warning,
                    "ApplyManifestFailed",
                    &format!("{file}: {}", record.error()),
                ),
            }
        }
        self.open
            .retain(|_, manifest| manifest.objects.as_ref().is_ok_and(|failed| !failed.is_empty()));
        Ok(())
    }

    fn report(&self, record: &Record, kind: Type, reason: &str, note: &str) {
        match kind {
            Type::Normal => tracing::info!("manifest {note}"),
            Type::Warning => tracing::warn!("manifest {note}"),
        }
        self.events.about(record.stored(), kind, reason, note, "");
    }
}
