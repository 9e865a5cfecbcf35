//! The task that takes and uploads a master's backups.
//!
//! Every master backs itself up, so each survivor has backups and no election is needed. Uploads run beside the
//! schedule: a bucket that doesn't respond delays no local backup.

use futures::future::BoxFuture;
use jiff::Timestamp;
use std::{sync::Arc, time::Duration};
use stdx::{FailureLog, Shutdown, backoff::Backoff};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::archive::Backup;
use crate::error::{Error, Result, blocking};
use crate::master::Master;
use crate::metrics::{self, LOCAL, METRICS, S3};
use crate::requests::{Listener, Taken};
use crate::s3::Bucket;

/// Interval at which the settings are read.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time after a start without scheduled backups, in which `init` and `join` write their files.
const START_DELAY: Duration = Duration::from_secs(20);
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(600));

struct Schedule {
    master: Arc<Master>,
    latest: watch::Sender<Option<Backup>>,
    taking: Semaphore,
    uploading: Semaphore,
    stop: Shutdown,
}

/// Takes backups, by the schedule and on [request](crate::request), until the store ends.
pub fn run(master: Master) -> BoxFuture<'static, ()> {
    store::set_extra_metrics(&master.store, metrics::encode);
    let listener = Listener::bind(&master.data_dir);
    Box::pin(async move {
        let (master, latest) = (Arc::new(master), watch::Sender::new(None));
        let (taking, uploading) = (Semaphore::new(1), Semaphore::new(1));
        let schedule =
            Schedule { master: master.clone(), latest, taking, uploading, stop: Shutdown::new() };
        schedule.publish(blocking(move || Ok(master.latest())).await.unwrap_or_default());
        METRICS.failures.with_label_values(&[LOCAL]).inc_by(0);
        tokio::select! {
            _ = schedule.master.store.closed() => schedule.stop.trigger(),
            () = Box::pin(schedule.take_when_due()) => {}
            () = Box::pin(schedule.upload_new_ones()) => {}
            () = Box::pin(schedule.serve(listener)) => {}
        }
    })
}

impl Schedule {
    fn publish(&self, latest: Option<Backup>) {
        let (time, bytes) =
            latest.as_ref().map_or((0, 0), |one| (one.manifest.time.as_second(), one.bytes));
        METRICS.last_success.with_label_values(&[LOCAL]).set(time);
        METRICS.size.set(bytes.cast_signed());
        self.latest.send_replace(latest);
    }

    /// A backup is also due after a recovery, and after the clock went back.
    fn is_due(&self, interval: Duration) -> bool {
        self.latest.borrow().as_ref().is_none_or(|Backup { manifest, .. }| {
            let age = Duration::try_from(Timestamp::now().duration_since(manifest.time));
            !age.is_ok_and(|age| age < interval)
                || manifest.store_ids.first() != Some(&self.master.store.consensus().cluster_id())
        })
    }

    async fn take_when_due(&self) {
        let (mut failures, mut backoff) = (FailureLog::new("backup"), RETRY_BACKOFF);
        let (mut since, mut delay) = (Instant::now(), START_DELAY);
        loop {
            let interval = (self.master.policy)().interval;
            METRICS.interval.set(interval.as_secs().cast_signed());
            if !interval.is_zero()
                && since.elapsed() >= delay.min(interval)
                && self.is_due(interval)
            {
                let taken = self.take(true).await;
                failures.record(&taken);
                if taken.is_ok() {
                    backoff.reset();
                }
                (since, delay) = (Instant::now(), backoff.next_delay());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn take(&self, needs_quorum: bool) -> Result<Backup> {
        let _turn = self.taking.acquire().await;
        let (master, stop) = (self.master.clone(), self.stop.clone());
        let has_quorum = matches!(timeout(QUORUM_TIMEOUT, master.store.barrier()).await, Ok(Ok(_)));
        let members = master.store.member_list(false).await;
        let taken = blocking(move || {
            // Copies of one stale state must not push out the earlier backups.
            if needs_quorum && !has_quorum {
                return Err(Error::Invalid("this master reaches no quorum".to_owned()));
            }
            let backup =
                master.take(members?.into_iter().map(Into::into).collect(), has_quorum, &stop)?;
            if has_quorum && let Err(error) = master.prune(&backup.manifest) {
                tracing::warn!(error = stdx::chain(&error), "old backups not deleted");
            }
            Ok(backup)
        });
        let backup =
            taken.await.inspect_err(|_| METRICS.failures.with_label_values(&[LOCAL]).inc())?;
        tracing::debug!(path = %backup.path.display(), "backup taken");
        if let Some(first) = backup.manifest.omitted.first() {
            tracing::warn!(
                count = backup.manifest.omitted.len(),
                first,
                "files left out of the backup"
            );
        }
        self.publish(Some(backup.clone()));
        Ok(backup)
    }

    async fn upload_new_ones(&self) {
        let (mut failures, mut backoff) = (FailureLog::new("upload of the backup"), RETRY_BACKOFF);
        let (mut attempted, mut retry) = (None, None);
        loop {
            sleep(POLL_INTERVAL).await;
            let Ok(edited) = self.master.s3_config.metadata().and_then(|file| file.modified())
            else {
                let _ = METRICS.last_success.remove_label_values(&[S3]);
                attempted = None;
                continue;
            };
            let Some(backup) = self.latest.borrow().clone() else { continue };
            let inputs = (edited, backup.manifest.time);
            if attempted.replace(inputs) != Some(inputs) {
                backoff.reset();
            } else if retry.is_none_or(|at| Instant::now() < at) {
                continue;
            }
            let uploaded = self.upload(&backup).await;
            failures.record(&uploaded);
            retry = uploaded.is_err().then(|| Instant::now() + backoff.next_delay());
        }
    }

    async fn upload(&self, backup: &Backup) -> Result<String> {
        let _turn = self.uploading.acquire().await;
        let (last, failures) = (
            METRICS.last_success.with_label_values(&[S3]),
            METRICS.failures.with_label_values(&[S3]),
        );
        let (config, retention) = (self.master.s3_config.clone(), (self.master.policy)().retention);
        let uploading =
            async { blocking(move || Bucket::open(&config)).await?.add(backup, retention).await };
        let url = uploading.await.inspect_err(|_| failures.inc())?;
        last.set(backup.manifest.time.as_second());
        Ok(url)
    }

    async fn serve(&self, mut listener: std::io::Result<Listener>) {
        let mut failures = FailureLog::new("socket for `trireme backup create`");
        loop {
            failures.record(&listener);
            listener = match listener {
                Ok(bound) => bound.respond(self.take_on_request()).await.map(|()| bound),
                Err(_) => {
                    sleep(POLL_INTERVAL).await;
                    Listener::bind(&self.master.data_dir)
                }
            };
        }
    }

    async fn take_on_request(&self) -> Result<Taken> {
        let mut taken =
            Taken { backup: self.take(false).await?, uploaded: None, upload_error: None };
        if self.master.s3_config.exists() {
            match self.upload(&taken.backup).await {
                Ok(url) => taken.uploaded = Some(url),
                Err(error) => taken.upload_error = Some(stdx::chain(&error)),
            }
        }
        Ok(taken)
    }
}
