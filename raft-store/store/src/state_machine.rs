//! The replicated state machine: applies groups of committed log entries to the state, publishes
//! their events to watches, and hands results to the proposals of this member.

use std::{
    io,
    path::Path,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use consensus::{Entry, Payload, StateMachine};
use parking_lot::Mutex;
use prost::Message as _;
use proto::etcdserverpb::{AlarmType, InternalRaftRequest};
use tokio::sync::watch;

use crate::{
    Config, Error, WatchSpec, Watcher,
    apply::{self, Effects, Incoming},
    auth::{TokenChange, Tokens},
    lease::Lessor,
    pending::{Applied, Pending, Waiter, respond},
    state::{
        CurrentState, State,
        batch::Batch,
        compaction::Compactor,
        directory,
        disk::{self, Disk, invalid},
        schema::{APPLIED, FENCED},
        write::{Failure, Writer},
    },
    watch::Hub,
};

/// This member's replica of the state, and what is updated as entries are applied to it.
pub(crate) struct Machine {
    pub(crate) current: Arc<CurrentState>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) pending: Pending,
    pub(crate) lessor: Arc<Lessor>,
    pub(crate) tokens: Tokens,
    /// Term of the last applied entry.
    pub(crate) applied_term: watch::Sender<u64>,
    compactor: Compactor,
    /// The first damage that was found on the disk. It outlasts a snapshot: the disk is the same.
    damage: OnceLock<String>,
    cache_bytes: usize,
    /// Database size in bytes from which writes are rejected.
    quota: Option<i64>,
    is_fenced: AtomicBool,
    order: Mutex<LogOrder>,
    /// Held while a snapshot is installed.
    installing: Mutex<()>,
    /// Groups of entries that take longer to apply are logged.
    slow_apply: Duration,
}

impl Machine {
    /// Opens this member's state; blocks.
    pub(crate) fn open(config: &Config, tokens: Tokens) -> io::Result<Self> {
        directory::create_private(&config.data_dir)?;
        let root = config.data_dir.join("store");
        let state = State::open(&root, config.cache_bytes, &config.reserve)
            .map_err(consensus::with_advice)?;
        if state.auth.read().is_enabled() {
            tokens.follow(vec![TokenChange::Enabled]);
        }
        let is_fenced = AtomicBool::new(state.disk.number(FENCED)?.is_some());
        let hub = Arc::new(Hub::new(state.revision(), config.ring_bytes));
        let compactor = Compactor::new(&state);
        let current = Arc::new(CurrentState::new(state));
        Ok(Self {
            lessor: Arc::new(Lessor::new(current.clone())),
            current,
            hub,
            pending: Pending::new(),
            tokens,
            applied_term: watch::Sender::new(0),
            compactor,
            damage: OnceLock::new(),
            cache_bytes: config.cache_bytes,
            quota: config.quota(),
            is_fenced,
            order: Mutex::default(),
            installing: Mutex::new(()),
            slow_apply: config.slow_apply,
        })
    }

    pub(crate) fn watch(&self, spec: WatchSpec) -> Watcher {
        Watcher::new(self.hub.clone(), self.current.clone(), spec)
    }

    /// Whether this replica has diverged from the cluster.
    pub(crate) fn is_fenced(&self) -> bool {
        self.is_fenced.load(Ordering::Acquire)
    }

    /// Describes the damage to this replica's data and the remedy; `None` while none is known.
    pub(crate) fn damage(&self) -> Option<String> {
        if let Some(cause) = self.current.load().disk.damage.get() {
            self.damage.get_or_init(|| cause.clone());
        }
        let diverged = self.is_fenced().then_some("it has diverged from the cluster");
        let cause = self.damage.get().map(String::as_str).or(diverged)?;
        Some(format!("data of this member is damaged: {cause}. {}", consensus::DAMAGE_ADVICE))
    }

    /// Records durably that this replica has diverged from the cluster.
    pub(crate) fn fence(&self) -> io::Result<()> {
        self.is_fenced.store(true, Ordering::Release);
        let state = self.current.load();
        let mut batch = Batch::default();
        batch.put_number(FENCED, 1);
        state.disk.write(batch)?;
        state.disk.flush()
    }

    /// Rejects reads while a CORRUPT alarm is active or this replica is fenced.
    pub(crate) fn check_corrupt(&self) -> Result<(), Error> {
        let is_alarmed = self.current.load().alarms.read().is_active(AlarmType::Corrupt);
        if is_alarmed || self.is_fenced() { Err(Error::Corrupt) } else { Ok(()) }
    }

    /// Waits until the compaction at a revision is finished on this member's disk.
    pub(crate) async fn wait_compacted(&self, revision: i64) -> Result<(), Error> {
        self.compactor.wait_finished(revision).await
    }

    /// Finishes compactions on disk until the task is aborted.
    pub(crate) async fn compact_in_background(self: Arc<Self>) {
        self.compactor.run(&self.current, self.quota).await;
    }

    fn apply_one(
        &self,
        writer: &mut Writer<'_>,
        (index, payload): (u64, Bytes),
        done: &mut Done,
    ) -> io::Result<()> {
        let request = &mut InternalRaftRequest::default();
        request.merge(payload).map_err(io::Error::other)?;
        let id = request.header.as_ref().map_or(0, |header| header.id);
        let waiter = self.pending.take(id);
        let incoming = Incoming { request, index, has_waiter: waiter.is_some() };
        let before = writer.finished().len();
        let result = match apply::apply(writer, incoming, &mut done.effects) {
            Ok(applied) => Ok(applied),
            Err(Failure::Rejected(error)) => Err(error),
            Err(Failure::Disk(error)) => return Err(error),
        };
        let mut digest = writer.state.digest.lock();
        let events = writer.finished()[before..].iter().flat_map(|batch| &batch.events);
        events.for_each(|event| digest.record_event(event));
        digest.record_entry(result.is_ok(), writer.revision());
        drop(digest);
        if let Some(waiter) = waiter {
            done.results.push((waiter, result));
        }
        Ok(())
    }
}

/// Checks that entries are applied in log order. A member on which they are not must stop: its
/// state would silently differ from the others'.
#[derive(Debug, Default)]
struct LogOrder {
    /// Index and term of the last entry that this process has applied.
    last: Option<(u64, u64)>,
}

impl LogOrder {
    /// Fails unless the entry directly follows the last one, in the same or a later term.
    fn advance(&mut self, index: u64, term: u64) -> io::Result<()> {
        if let Some((last_index, last_term)) = self.last.replace((index, term))
            && (index != last_index + 1 || term < last_term)
        {
            return Err(invalid(&format!(
                "log entry {index} of term {term} follows entry {last_index} of term {last_term}"
            )));
        }
        Ok(())
    }
}

/// Work that follows once a group of entries is written.
#[derive(Default)]
struct Done {
    results: Vec<(Waiter, Result<Applied, Error>)>,
    effects: Effects,
}

impl StateMachine for Machine {
    fn meta(&self) -> io::Result<Option<Bytes>> {
        self.current.load().disk.meta(APPLIED)
    }

    fn apply(&self, entries: Vec<Entry>, meta: Bytes) -> io::Result<()> {
        let (started, count) = (Instant::now(), entries.len());
        let state = self.current.load();
        let mut writer = Writer::new(&state);
        let mut done = Done::default();
        let mut term = 0;
        let mut order = self.order.lock();
        for entry in entries {
            order.advance(entry.index, entry.term)?;
            term = entry.term;
            match entry.payload {
                Payload::Normal(payload) => {
                    self.apply_one(&mut writer, (entry.index, payload), &mut done)?;
                }
                Payload::Blank => {
                    let (revision, compacted) = (writer.revision(), writer.compacted());
                    state.digest.lock().begin_term(term, revision, compacted);
                }
                Payload::Membership(_) => {}
            }
            state.digest.lock().finish_entry(entry.index);
        }
        drop(order);
        state.digest.lock().save(&mut writer.batch);
        let compaction = writer.compaction();
        let batches = writer.commit(&meta)?;
        self.hub.publish(batches);
        self.lessor.follow(&done.effects.leases);
        self.tokens.follow(done.effects.tokens);
        for (waiter, result) in done.results {
            respond(waiter, result);
        }
        self.applied_term.send_if_modified(|old| std::mem::replace(old, term) != term);
        if let Some(compaction) = compaction {
            self.compactor.request(compaction);
        }
        let (took, expected) = (started.elapsed(), self.slow_apply);
        if took > expected {
            tracing::warn!(?took, ?expected, count, "apply request took too long");
        }
        Ok(())
    }

    fn digest(&self) -> Option<(u64, u64)> {
        self.current.load().digest.lock().newest()
    }

    fn digest_at(&self, index: u64) -> Option<u64> {
        self.current.load().digest.lock().at(index)
    }

    fn flushed_meta(&self) -> io::Result<Option<Bytes>> {
        self.current.load().disk.flushed_applied()
    }

    fn flush(&self) -> io::Result<()> {
        self.current.load().disk.flush()
    }

    fn checkpoint(&self, dir: &Path) -> io::Result<()> {
        self.current.load().disk.checkpoint(dir)
    }

    fn verify(&self, dir: &Path) -> io::Result<()> {
        disk::verify(dir)
    }

    fn report_damage(&self, error: &io::Error) {
        self.damage.get_or_init(|| error.to_string());
    }

    fn remove_leftovers(&self) -> io::Result<()> {
        directory::remove_leftovers(self.current.load().disk.dir())
    }

    fn install(&self, dir: &Path) -> io::Result<()> {
        let _installing = self.installing.lock();
        let old = self.current.load();
        let disk = Disk::adopt(dir, &old.disk)?;
        let state = State::load(disk, self.cache_bytes)?;
        state.disk.make_current()?;
        // The snapshot may skip entries that revoked tokens: clients must authenticate again.
        self.tokens.follow(vec![TokenChange::Disabled]);
        if state.auth.read().is_enabled() {
            self.tokens.follow(vec![TokenChange::Enabled]);
        }
        old.disk.abandon();
        let (revision, compacted) = (state.revision(), state.compacted());
        self.current.replace(state);
        *self.order.lock() = LogOrder::default();
        self.hub.reset(revision);
        self.compactor.resume(compacted);
        // The snapshot may have skipped the entries of these proposals.
        self.pending.fail_all(&Error::Timeout);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_applied_in_log_order_only() {
        let apply = |entries: &[(u64, u64)]| {
            let mut order = LogOrder::default();
            entries.iter().try_for_each(|(index, term)| order.advance(*index, *term))
        };
        apply(&[(7, 2), (8, 2), (9, 4)]).unwrap();
        for wrong in [[(7, 2), (7, 2)], [(7, 2), (9, 2)], [(7, 2), (6, 2)], [(7, 2), (8, 1)]] {
            apply(&wrong).unwrap_err();
        }
    }
}
