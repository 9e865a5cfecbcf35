//! A simulated log disk. Writes can be read at once and are durable after a sync, which takes
//! virtual time. A power failure undoes writes that were not synced.

use std::{collections::BTreeMap, fmt, io, sync::Arc, time::Duration};

use consensus::{LogDisk, Visit, Write};
use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use prost::Message as _;
use proto::peer as pb;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use crate::evidence::{Recorder, Stored};

/// Longest sync on a healthy disk.
const MAX_SYNC_TIME: Duration = Duration::from_millis(2);

type Content = BTreeMap<Vec<u8>, Vec<u8>>;

/// A disk. Clones share it.
#[derive(Clone)]
pub(crate) struct Disk {
    host: usize,
    state: Arc<Mutex<State>>,
    recorder: Recorder,
}

struct State {
    /// Content as readers see it.
    content: Content,
    /// Content after a power failure.
    durable: Content,
    /// Writes since the last sync.
    pending: Vec<Vec<Write>>,
    random: StdRng,
    extra_sync_time: Duration,
    fails: bool,
    is_recorded: bool,
}

impl Disk {
    /// An empty disk. Reports log entries that are written to it.
    pub(crate) fn new(host: usize, seed: u64, recorder: Recorder) -> Self {
        let state = State {
            content: Content::new(),
            durable: Content::new(),
            pending: Vec::new(),
            random: StdRng::seed_from_u64(seed),
            extra_sync_time: Duration::ZERO,
            fails: false,
            is_recorded: true,
        };
        Self { host, state: Arc::new(Mutex::new(state)), recorder }
    }

    /// Stops reporting log entries.
    pub(crate) fn stop_recording(&self) {
        self.state.lock().is_recorded = false;
    }

    /// Returns the term of the last log entry, and the index after it.
    pub(crate) fn end(&self) -> (Option<u64>, u64) {
        let (first, terms) = self.terms();
        (terms.last().copied(), first + terms.len() as u64)
    }

    /// Delays syncs.
    pub(crate) fn slow_down(&self, by: Duration) {
        self.state.lock().extra_sync_time = by;
    }

    /// Makes syncs fail until the next power failure.
    pub(crate) fn fail(&self) {
        self.state.lock().fails = true;
    }

    /// Makes syncs succeed again.
    pub(crate) fn repair(&self) {
        self.state.lock().fails = false;
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.state.lock().fails
    }

    /// Simulates a power failure. Keeps a random number of the unsynced writes, the oldest first: a
    /// log record is not read if one before it is missing. Returns the number of lost writes.
    pub(crate) fn lose_power(&self) -> usize {
        let mut state = self.state.lock();
        let all = state.pending.len();
        let kept = state.random.random_range(0..=all);
        let pending = std::mem::take(&mut state.pending);
        for writes in pending.into_iter().take(kept) {
            apply(&mut state.durable, writes);
        }
        state.content = state.durable.clone();
        state.fails = false;
        all - kept
    }

    /// Returns the index of the first log entry, and the terms of all entries.
    pub(crate) fn terms(&self) -> (u64, Vec<u64>) {
        let state = self.state.lock();
        let entries = state.content.range(key(0)..=key(u64::MAX));
        let mut first = None;
        let mut terms = Vec::new();
        for (key, value) in entries {
            first.get_or_insert_with(|| index(key));
            terms.push(pb::Entry::decode(&value[..]).map_or(0, |entry| entry.term));
        }
        (first.unwrap_or(0), terms)
    }

    /// Returns the term of an entry, if the log has it.
    pub(crate) fn term(&self, index: u64) -> Option<u64> {
        let state = self.state.lock();
        let value = state.content.get(&key(index))?;
        pb::Entry::decode(&value[..]).ok().map(|entry| entry.term)
    }

    /// Makes changes visible to readers, not durable.
    fn buffer(&self, writes: &[Write]) {
        let mut state = self.state.lock();
        for write in writes {
            apply(&mut state.content, vec![write.clone()]);
            if let Write::Put(key, value) = write
                && key.first() == Some(&b'l')
                && state.is_recorded
            {
                self.record(&state, value);
            }
        }
        state.pending.push(writes.to_vec());
    }

    fn record(&self, state: &State, entry: &[u8]) {
        let Ok(entry) = pb::Entry::decode(entry) else { return };
        let before = entry.index.checked_sub(1).and_then(|before| state.content.get(&key(before)));
        let before = before.and_then(|value| pb::Entry::decode(&value[..]).ok());
        self.recorder.store(Stored {
            member: self.host,
            index: entry.index,
            term: entry.term,
            before: before.map(|before| before.term),
            hash: hash(&entry.encode_to_vec()),
            config: match entry.payload {
                Some(pb::entry::Payload::Membership(config)) => Some(config),
                _ => None,
            },
        });
    }
}

/// Hash by which entries are compared.
fn hash(bytes: &[u8]) -> u64 {
    use std::hash::{DefaultHasher, Hasher as _};
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish()
}

fn key(index: u64) -> Vec<u8> {
    [b"l", &index.to_be_bytes()[..]].concat()
}

fn index(key: &[u8]) -> u64 {
    key.get(1..9).and_then(|bytes| bytes.try_into().ok()).map_or(0, u64::from_be_bytes)
}

fn apply(content: &mut Content, writes: Vec<Write>) {
    for write in writes {
        match write {
            Write::Put(key, value) => drop(content.insert(key, value)),
            Write::Delete(key) => drop(content.remove(&key)),
            Write::DeleteRange(from, to) => {
                let gone: Vec<_> = content.range(from..to).map(|(key, _)| key.clone()).collect();
                gone.iter().for_each(|key| drop(content.remove(key)));
            }
        }
    }
}

impl fmt::Debug for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the disk of host {}", self.host)
    }
}

impl LogDisk for Disk {
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok(self.state.lock().content.get(key).cloned())
    }

    fn last(&self, upto: &[u8]) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        let state = self.state.lock();
        let last = state.content.range(..=upto.to_vec()).next_back();
        Ok(last.map(|(key, value)| (key.clone(), value.clone())))
    }

    fn visit(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> io::Result<()> {
        if from >= to {
            return Ok(());
        }
        let state = self.state.lock();
        for value in state.content.range(from.to_vec()..to.to_vec()).map(|(_, value)| value) {
            if !visit(value)? {
                break;
            }
        }
        Ok(())
    }

    fn write<'a>(&'a self, writes: &'a [Write], sync: bool) -> BoxFuture<'a, io::Result<()>> {
        async move {
            self.buffer(writes);
            if !sync {
                return Ok(());
            }
            let (count, takes) = {
                let mut state = self.state.lock();
                let healthy = MAX_SYNC_TIME.mul_f64(state.random.random());
                (state.pending.len(), healthy + state.extra_sync_time)
            };
            tokio::time::sleep(takes).await;
            let mut state = self.state.lock();
            if state.fails {
                return Err(io::Error::other("simulated fsync failure"));
            }
            let synced: Vec<_> = state.pending.drain(..count).collect();
            synced.into_iter().for_each(|writes| apply(&mut state.durable, writes));
            Ok(())
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &str, value: &str) -> Vec<Write> {
        vec![Write::Put(key.into(), value.into())]
    }

    #[tokio::test(start_paused = true)]
    async fn a_power_failure_undoes_unsynced_writes_only() {
        let mut kept_all = 0;
        for seed in 0..20 {
            let disk = Disk::new(0, seed, Recorder::default());
            disk.write(&put("ma", "1"), true).await.unwrap();
            disk.write(&put("ma", "2"), false).await.unwrap();
            assert_eq!(
                disk.get(b"ma").unwrap().as_deref(),
                Some(&b"2"[..]),
                "readers see it at once"
            );
            disk.lose_power();
            let left = disk.get(b"ma").unwrap();
            kept_all += usize::from(left.as_deref() == Some(b"2"));
            assert!(left.is_some(), "synced writes remain");
        }
        assert!(kept_all > 0 && kept_all < 20, "both outcomes occur: {kept_all}");
    }

    #[tokio::test(start_paused = true)]
    async fn syncs_fail_until_the_next_power_failure() {
        let disk = Disk::new(0, 1, Recorder::default());
        disk.fail();
        assert!(disk.write(&put("ma", "1"), true).await.is_err());
        disk.lose_power();
        disk.write(&put("mb", "1"), true).await.unwrap();
    }
}
