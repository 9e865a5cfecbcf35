//! Reads at one revision, or of the state within a transaction that isn't published yet.

use std::{
    cmp, io,
    ops::ControlFlow,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use proto::{
    etcdserverpb::{
        RangeRequest, RangeResponse,
        range_request::{SortOrder, SortTarget},
    },
    mvccpb::KeyValue,
};

use super::{
    KeyRange, Rev, State, disk,
    index::{Found, LATEST},
};
use crate::{
    memory_budget::{KEY_OVERHEAD_BYTES, MemoryReservation},
    watch::EventBatch,
};

/// The state at a revision.
pub(crate) struct View<'a> {
    pub(crate) state: &'a State,
    /// The revision, or [`LATEST`].
    pub(crate) at: i64,
    /// Changes that are not on disk yet.
    pub(crate) unwritten: &'a [Arc<EventBatch>],
}

struct Item {
    key: Bytes,
    found: Found,
}

/// Progress of a range scan.
struct Scan {
    /// Limit of `items`.
    wanted: usize,
    /// Whether keys beyond that limit are counted.
    counts: bool,
    count: i64,
    items: Vec<Item>,
    /// Set when the memory reservation is exhausted.
    failed: io::Result<()>,
}

/// Work on the calling task, in keys that are counted. Longer scans would delay other tasks; shorter ones cost less
/// than handing those to another thread.
const MAX_INLINE_WORK: usize = 10_000;
/// Work for a key that is returned.
const WORK_PER_ITEM: usize = 10;
/// Versions per read of many values from disk.
const MULTI_GET_KEYS: usize = 512;

impl View<'_> {
    pub(crate) fn value(&self, found: &Found) -> io::Result<Arc<KeyValue>> {
        if let Some(kv) = self.value_in_memory(found)? {
            return Ok(kv);
        }
        let rev = found.rev;
        let kv = self.state.disk.version(rev)?;
        Ok(Arc::new(stored(rev, kv)?))
    }

    /// The value of a version, unless it is only on disk.
    fn value_in_memory(&self, found: &Found) -> io::Result<Option<Arc<KeyValue>>> {
        if let Some(kv) = &found.kv {
            return Ok(Some(kv.clone()));
        }
        let rev = found.rev;
        let place = self.unwritten.binary_search_by_key(&rev.main, |batch| batch.revision);
        let Ok(place) = place else { return Ok(None) };
        let event = self.unwritten[place].events.get(rev.sub as usize);
        Ok(Some(event.ok_or_else(|| missing_version(rev.main))?.kv.clone()))
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<Found> {
        self.state.index.get(key, self.at)
    }

    /// Serves a range request; the caller sets the header.
    pub(crate) fn range(&self, request: &RangeRequest) -> io::Result<RangeResponse> {
        self.page(request, true, &mut MemoryReservation::unlimited())
    }

    /// Serves a range request with a memory reservation. Without `counts`, the response counts the
    /// keys up to the limit, or one more.
    pub(crate) fn page(
        &self,
        request: &RangeRequest,
        counts: bool,
        memory: &mut MemoryReservation,
    ) -> io::Result<RangeResponse> {
        self.state.counts.ranges.fetch_add(1, Ordering::Relaxed);
        let limit = usize::try_from(request.limit).unwrap_or(0);
        let wanted = match limit {
            _ if request.count_only => 0,
            0 => usize::MAX,
            // One more than the limit shows whether there are more. All keys are needed if the
            // order or the filters depend on all. Without an order, etcd sorts only the first ones.
            limit if is_default_order(request) && !filters(request) => limit.saturating_add(1),
            _ => usize::MAX,
        };
        let mut scan = Scan { wanted, counts, count: 0, items: Vec::new(), failed: Ok(()) };
        match self.scan_keys(&mut scan, &request.key, &request.range_end, MAX_INLINE_WORK, memory) {
            None => self.respond(request, scan, memory),
            Some(next) => stdx::task::in_place(|| {
                self.scan_keys(&mut scan, &next, &request.range_end, usize::MAX, memory);
                self.respond(request, scan, memory)
            }),
        }
    }

    /// Scans a range with a limit of work; returns the key to continue at, if it reaches the limit.
    fn scan_keys(
        &self,
        to: &mut Scan,
        key: &[u8],
        end: &[u8],
        max_work: usize,
        memory: &mut MemoryReservation,
    ) -> Option<Vec<u8>> {
        let (mut next, mut work) = (None, 0);
        self.state.index.visit(KeyRange::new(key, end), self.at, |key, found| {
            to.count += 1;
            work += if to.items.len() < to.wanted { WORK_PER_ITEM } else { 1 };
            if to.items.len() < to.wanted {
                to.failed = memory.try_grow(key.len() + KEY_OVERHEAD_BYTES);
                if to.failed.is_err() {
                    return ControlFlow::Break(());
                }
                to.items.push(Item { key: key.clone(), found: found.into() });
            }
            if !to.counts && to.items.len() >= to.wanted {
                return ControlFlow::Break(());
            }
            if work < max_work || end.is_empty() {
                return ControlFlow::Continue(());
            }
            next = Some([key, &[0][..]].concat());
            ControlFlow::Break(())
        });
        next
    }

    fn respond(
        &self,
        request: &RangeRequest,
        scan: Scan,
        memory: &mut MemoryReservation,
    ) -> io::Result<RangeResponse> {
        let Scan { mut items, count, failed, .. } = scan;
        failed?;
        items.retain(|item| passes(request, item));
        let order = Order::of(request);
        if let Order::By(SortTarget::Value, descends) = order {
            let mut kvs = self.values(&items, memory)?;
            kvs.sort_by(|a, b| directed(a.value.cmp(&b.value), descends));
            let more = cut(&mut kvs, request.limit);
            if request.keys_only {
                kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
            }
            return Ok(RangeResponse { header: None, kvs, more, count });
        }
        sort(&mut items, order);
        let more = cut(&mut items, request.limit);
        let kvs = if request.keys_only {
            items.into_iter().map(without_value).collect()
        } else {
            self.values(&items, memory)?
        };
        Ok(RangeResponse { header: None, kvs, more, count })
    }

    /// Reads the values of many keys; those that are only on disk in batches, in the order on disk.
    fn values(&self, items: &[Item], memory: &mut MemoryReservation) -> io::Result<Vec<KeyValue>> {
        let mut kvs = vec![KeyValue::default(); items.len()];
        let mut on_disk = Vec::new();
        for (at, item) in items.iter().enumerate() {
            match self.value_in_memory(&item.found)? {
                Some(kv) => {
                    memory.try_grow(kv.value.len())?;
                    kvs[at] = KeyValue::clone(&*kv);
                }
                None => on_disk.push((item.found.rev, at)),
            }
        }
        on_disk.sort_unstable();
        for some in on_disk.chunks(MULTI_GET_KEYS) {
            let revs: Vec<_> = some.iter().map(|(rev, _)| *rev).collect();
            for ((rev, at), kv) in some.iter().zip(self.state.disk.versions(&revs)?) {
                let kv = stored(*rev, kv)?;
                memory.try_grow(kv.value.len())?;
                kvs[*at] = kv;
            }
        }
        Ok(kvs)
    }
}

/// Sorts keys as requested. Equal ones stay in key order, also when descending.
fn sort(items: &mut [Item], order: Order) {
    let Order::By(target, descends) = order else { return };
    items.sort_by(|a, b| {
        let (one, other) = (&a.found.live, &b.found.live);
        let upwards = match target {
            SortTarget::Key => a.key.cmp(&b.key),
            SortTarget::Version => one.version().cmp(&other.version()),
            SortTarget::Create => one.create.cmp(&other.create),
            SortTarget::Mod => a.found.rev.main.cmp(&b.found.rev.main),
            // Sorted when the values are read.
            SortTarget::Value => cmp::Ordering::Equal,
        };
        directed(upwards, descends)
    });
}

fn directed(upwards: cmp::Ordering, descends: bool) -> cmp::Ordering {
    if descends { upwards.reverse() } else { upwards }
}

/// Truncates a result to the limit; returns whether there was more.
fn cut<T>(found: &mut Vec<T>, limit: i64) -> bool {
    let limit = usize::try_from(limit).unwrap_or(0);
    let more = limit > 0 && found.len() > limit;
    if more {
        found.truncate(limit);
    }
    more
}

/// Sort order of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    Keys,
    /// Another target, and whether the order is descending.
    By(SortTarget, bool),
}

impl Order {
    fn of(request: &RangeRequest) -> Self {
        match (request.sort_target(), request.sort_order()) {
            (SortTarget::Key, SortOrder::None | SortOrder::Ascend) => Self::Keys,
            (target, order) => Self::By(target, order == SortOrder::Descend),
        }
    }
}

/// Whether a request wants the order of keys.
pub(crate) fn is_default_order(request: &RangeRequest) -> bool {
    match request.sort_order() {
        SortOrder::None => true,
        SortOrder::Ascend => request.sort_target() == SortTarget::Key,
        SortOrder::Descend => false,
    }
}

/// Whether a request filters keys by revision.
pub(crate) fn filters(request: &RangeRequest) -> bool {
    request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0
}

fn passes(request: &RangeRequest, item: &Item) -> bool {
    let (modified, created) = (item.found.rev.main, item.found.live.create);
    let is_in = |value: i64, least: i64, most: i64| {
        (least == 0 || value >= least) && (most == 0 || value <= most)
    };
    is_in(modified, request.min_mod_revision, request.max_mod_revision)
        && is_in(created, request.min_create_revision, request.max_create_revision)
}

fn without_value(item: Item) -> KeyValue {
    KeyValue {
        key: item.key,
        create_revision: item.found.live.create,
        mod_revision: item.found.rev.main,
        version: item.found.live.version(),
        value: Bytes::new(),
        lease: 0,
    }
}

/// The value on disk of a version in the index. Fails if it belongs to another version: a wrong
/// value must not be served, and a member that would compute with it must stop.
fn stored(rev: Rev, kv: Option<KeyValue>) -> io::Result<KeyValue> {
    let kv = kv.ok_or_else(|| missing_version(rev.main))?;
    if kv.mod_revision != rev.main {
        let (expected, found) = (rev.main, kv.mod_revision);
        let text = format!("disk holds revision {found} where the index expects {expected}");
        return Err(disk::invalid(&text));
    }
    Ok(kv)
}

fn missing_version(revision: i64) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("revision {revision} missing on disk"))
}

/// The newest state, with nothing unwritten.
pub(crate) fn newest(state: &State) -> View<'_> {
    View { state, at: LATEST, unwritten: &[] }
}
