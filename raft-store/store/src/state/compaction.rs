//! Compaction on disk: removes the versions that a compaction has made unreadable from the index
//! and from RocksDB.
//!
//! A compaction has two steps, as in etcd. When its log entry is applied, history before its
//! revision becomes unreadable at once (etcd's `scheduledCompactRev`). Its versions are removed
//! afterwards, in small batches beside everything else (`finishedCompactRev`). A crash between the
//! two is harmless: the finished revision is written last, and a restart continues from it.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use proto::etcdserverpb::AlarmType;
use tokio::sync::watch;

use super::{CurrentState, State, batch::Batch, schema::COMPACTED_ON_DISK};
use crate::{Error, disk_space::reclaim::Reclaimer, hash};

/// Keys that one batch visits.
const BATCH_KEYS: usize = 512;
/// Pause after a batch that removed versions.
const BATCH_INTERVAL: Duration = Duration::from_millis(1);

/// A compaction whose versions are still to be removed from disk.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Compaction {
    pub(crate) revision: i64,
    pub(crate) previous: Previous,
}

/// The compaction before another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Previous {
    /// Its revision, or `None` when there was none.
    Known(Option<i64>),
    /// It was applied before this process started, or skipped by a snapshot.
    Unknown,
}

/// Runs compactions on disk, one after the other.
pub(crate) struct Compactor {
    requested: watch::Sender<Option<Compaction>>,
    /// Revision of the last finished compaction.
    finished: watch::Sender<Option<i64>>,
}

impl Compactor {
    /// A compactor that begins with what a previous process left unfinished.
    pub(crate) fn new(state: &State) -> Self {
        let finished = watch::Sender::new(state.compacted_on_disk());
        let compactor = Self { requested: watch::Sender::new(None), finished };
        compactor.resume(state.compacted());
        compactor
    }

    /// Requests the last compaction of a state that was loaded from disk, in case it is unfinished.
    pub(crate) fn resume(&self, compacted: Option<i64>) {
        let previous = Previous::Unknown;
        let compaction = compacted.map(|revision| Compaction { revision, previous });
        self.requested.send_replace(compaction);
    }

    pub(crate) fn request(&self, compaction: Compaction) {
        self.requested.send_replace(Some(compaction));
    }

    /// Waits until the compaction at a revision, or a later one, is finished on disk.
    pub(crate) async fn wait_finished(&self, revision: i64) -> Result<(), Error> {
        let mut finished = self.finished.subscribe();
        match finished.wait_for(|finished| *finished >= Some(revision)).await {
            Ok(_) => Ok(()),
            Err(_) => Err(Error::Stopped),
        }
    }

    /// Runs requested compactions until the task is aborted.
    pub(crate) async fn run(&self, current: &CurrentState, quota: Option<i64>) {
        let mut requested = self.requested.subscribe();
        let mut reclaimer = Reclaimer::new(quota);
        loop {
            let compaction = *requested.borrow_and_update();
            let state = current.load();
            let due = compaction
                .filter(|compaction| Some(compaction.revision) > state.compacted_on_disk());
            if let Some(compaction) = due {
                finish(&state, compaction).await;
            }
            self.finished.send_replace(state.compacted_on_disk());
            // Under the alarm also without a compaction: the process may have restarted after one.
            if due.is_some() || state.alarms.read().is_active(AlarmType::Nospace) {
                reclaimer.run(&state).await;
            }
            drop(state);
            if requested.changed().await.is_err() {
                return;
            }
        }
    }
}

/// Removes a compaction's versions from disk, after hashing them.
async fn finish(state: &Arc<State>, Compaction { revision, previous }: Compaction) {
    // etcd's hash covers every version since the previous compaction: they must all be there.
    if let Previous::Known(previous) = previous
        && previous == state.compacted_on_disk()
    {
        hash_compacted(state.clone(), revision, previous).await;
    }
    match compact(state, revision).await {
        Ok(()) => {
            let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
            state.counts.compacted_at.store(now.as_secs(), Ordering::Relaxed);
            tracing::debug!(revision, "compaction finished on disk");
        }
        Err(error) => tracing::warn!(%error, revision, "compaction failed on disk"),
    }
}

async fn hash_compacted(state: Arc<State>, revision: i64, previous: Option<i64>) {
    let hashing =
        tokio::task::spawn_blocking(move || hash::hash_compacted(&state, revision, previous));
    match hashing.await {
        Ok(Ok(hash)) => tracing::debug!(?hash, "compacted revisions hashed"),
        Ok(Err(error)) => tracing::warn!(%error, revision, "compacted revisions not hashed"),
        Err(panic) => tracing::warn!(%panic, revision, "compacted revisions not hashed"),
    }
}

/// Removes all versions that can't be read at `revision` or later.
pub(crate) async fn compact(state: &Arc<State>, revision: i64) -> io::Result<()> {
    let mut after: Option<Bytes> = None;
    loop {
        let (removed, next) = compact_batch(state, after.as_ref(), revision)?;
        match next {
            Some(next) => after = Some(next),
            None => break,
        }
        if removed > 0 {
            tokio::time::sleep(BATCH_INTERVAL).await;
        } else {
            tokio::task::yield_now().await;
        }
    }
    let mut batch = Batch::default();
    batch.put_number(COMPACTED_ON_DISK, revision);
    state.disk.write(batch)?;
    state.compacted_on_disk.raise(Some(revision));
    Ok(())
}

/// Compacts the keys after `after`; returns the number of removed versions and the last visited
/// key, unless that was the end.
fn compact_batch(
    state: &State,
    after: Option<&Bytes>,
    revision: i64,
) -> io::Result<(usize, Option<Bytes>)> {
    let mut removed = Vec::new();
    let next = state.index.compact(after, BATCH_KEYS, revision, &mut removed);
    if !removed.is_empty() {
        let mut batch = Batch::default();
        for version in &removed {
            batch.drop_version(version.rev, version.is_tombstone());
        }
        state.disk.write(batch)?;
        state.counts.compacted_versions.fetch_add(removed.len() as u64, Ordering::Relaxed);
    }
    Ok((removed.len(), next))
}
