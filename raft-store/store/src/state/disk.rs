//! The RocksDB database of the state: files, options, reads and writes. It has no write-ahead log,
//! because the Raft log is one: a crash loses what wasn't flushed, and consensus applies it again.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    path::{Path, PathBuf},
    sync::{
        OnceLock,
        atomic::{AtomicBool, AtomicI64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use consensus::{Reserve, is_full};
use parking_lot::{Mutex, RwLock};
use prost::Message as _;
use proto::mvccpb::KeyValue;
use rocksdb::{
    BlockBasedOptions, Cache, ColumnFamily, ColumnFamilyDescriptor, DB, DBCompressionType,
    Direction, FlushOptions, IteratorMode, Options, ReadOptions, ReadTier, WriteBatch,
    WriteOptions, checkpoint::Checkpoint,
};

use super::{
    Rev,
    batch::Batch,
    deferred_writes::{Change, DeferredWrites, Family},
    directory::{self, Files},
    schema::{APPLIED, KeyKind, parse_revision, revision_key},
};

/// RocksDB's write buffer for versions.
const REVISIONS_BUFFER_BYTES: usize = 8 << 20;
/// RocksDB's write buffer for everything else.
const DEFAULT_BUFFER_BYTES: usize = 4 << 20;
/// All write buffers together.
pub(crate) const WRITE_BUFFER_BYTES: usize = REVISIONS_BUFFER_BYTES + DEFAULT_BUFFER_BYTES;
const BLOCK_CACHE_BYTES: usize = 32 << 20;
/// Size from which [appended](Disk::append) batches are written.
const MAX_BUFFER_BYTES: usize = 64 << 10;
/// Time for a previous process to release the database's lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Disk {
    // Dropped before the files, which are deleted then.
    db: DB,
    files: Files,
    reserve: Reserve,
    /// Appended batches that the database hasn't got yet.
    buffer: Mutex<Batch>,
    /// Revision of the first version in `buffer`, to be read without its lock; `i64::MAX` without one.
    buffered_from: AtomicI64,
    /// Writes that the database refuses because the disk is full.
    deferred: RwLock<DeferredWrites>,
    /// Whether `deferred` has any, to be read without its lock.
    is_deferring: AtomicBool,
    /// The first damage that a read has found.
    pub(crate) damage: OnceLock<String>,
}

impl Disk {
    /// Opens the current state's directory below `root`, or creates the first one.
    pub(crate) fn open(root: &Path, reserve: &Reserve) -> io::Result<Self> {
        Self::open_at(directory::current(root)?, reserve.clone())
    }

    /// Moves a complete copy beside the old state and opens it. The old one stays current.
    pub(crate) fn adopt(copy: &Path, old: &Self) -> io::Result<Self> {
        Self::open_at(directory::move_in(copy, old.dir())?, old.reserve.clone())
    }

    /// Makes this the state that the next start opens.
    pub(crate) fn make_current(&self) -> io::Result<()> {
        self.reserve.open(|| directory::set_current(self.dir()))
    }

    /// Converts the error of a read, and records damage.
    fn read_failed(&self, error: rocksdb::Error) -> io::Error {
        let error = failed(error);
        if error.kind() == io::ErrorKind::InvalidData {
            self.damage.get_or_init(|| error.to_string());
        }
        error
    }

    fn open_at(dir: PathBuf, reserve: Reserve) -> io::Result<Self> {
        let families = || {
            let (revisions, rest) = (family(REVISIONS_BUFFER_BYTES), family(DEFAULT_BUFFER_BYTES));
            [
                ColumnFamilyDescriptor::new(KeyKind::DEFAULT_FAMILY, rest),
                ColumnFamilyDescriptor::new(KeyKind::REVISIONS_FAMILY, revisions),
            ]
        };
        let deadline = std::time::Instant::now() + LOCK_TIMEOUT;
        loop {
            let open = || DB::open_cf_descriptors(&options(), &dir, families()).map_err(failed);
            match reserve.open(open) {
                Ok(db) => {
                    let is_abandoned = AtomicBool::new(false);
                    let (files, deferred) = (Files { dir, is_abandoned }, RwLock::default());
                    return Ok(Self {
                        db,
                        files,
                        reserve,
                        buffer: Mutex::default(),
                        buffered_from: AtomicI64::new(i64::MAX),
                        deferred,
                        is_deferring: AtomicBool::default(),
                        damage: OnceLock::new(),
                    });
                }
                Err(error)
                    if error.kind() == io::ErrorKind::ResourceBusy
                        && std::time::Instant::now() < deadline =>
                {
                    std::thread::park_timeout(Duration::from_millis(20));
                }
                Err(error) => return Err(error),
            }
        }
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.files.dir
    }

    /// Deletes the files when the last reader has dropped this state.
    pub(crate) fn abandon(&self) {
        self.files.is_abandoned.store(true, Ordering::Release);
    }

    fn family(&self, name: &str) -> &ColumnFamily {
        self.db.cf_handle(name).expect("both families are created at open")
    }

    /// Reads a single value by name.
    pub(crate) fn meta(&self, name: &str) -> io::Result<Option<Bytes>> {
        self.write_buffer()?;
        self.get(Family::Default, &KeyKind::Meta.key(name.as_bytes()))
    }

    /// Reads a single number by name.
    pub(crate) fn number(&self, name: &str) -> io::Result<Option<i64>> {
        match self.meta(name)? {
            None => Ok(None),
            Some(bytes) => match <[u8; 8]>::try_from(&bytes[..]) {
                Ok(bytes) => Ok(Some(i64::from_be_bytes(bytes))),
                Err(_) => Err(invalid("number of the wrong length")),
            },
        }
    }

    /// The applied position of consensus, as a crash would leave it.
    pub(crate) fn flushed_applied(&self) -> io::Result<Option<Bytes>> {
        let mut how = ReadOptions::default();
        how.set_read_tier(ReadTier::Persisted);
        let key = KeyKind::Meta.key(APPLIED.as_bytes());
        Ok(self.db.get_opt(key, &how).map_err(|error| self.read_failed(error))?.map(Bytes::from))
    }

    /// All records of a kind, with their keys without the prefix.
    pub(crate) fn all(&self, kind: KeyKind) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
        self.write_buffer()?;
        let from = [kind as u8];
        let deferred = self.deferred_from(Family::Default, &from);
        let mut found = BTreeMap::new();
        for entry in self.db.iterator(IteratorMode::From(&from, Direction::Forward)) {
            let (key, value) = entry.map_err(|error| self.read_failed(error))?;
            let Some((first, rest)) = key.split_first() else { continue };
            if *first != kind as u8 {
                break;
            }
            found.insert(rest.to_vec(), value.into_vec());
        }
        for (key, change) in deferred {
            let Some((_, rest)) = key.split_first().filter(|(first, _)| **first == kind as u8)
            else {
                break;
            };
            match change {
                Some(value) => found.insert(rest.to_vec(), value.into()),
                None => found.remove(rest),
            };
        }
        Ok(found.into_iter().collect())
    }

    /// The value of a version; `None` if a compaction has removed it.
    pub(crate) fn version(&self, rev: Rev) -> io::Result<Option<KeyValue>> {
        self.write_buffer_for(&[rev])?;
        self.get(Family::Revisions, &revision_key(rev, false))?.map(decode).transpose()
    }

    /// The values of many versions; fastest in the order of revisions.
    pub(crate) fn versions(&self, revs: &[Rev]) -> io::Result<Vec<Option<KeyValue>>> {
        self.write_buffer_for(revs)?;
        if self.is_deferring() || revs.len() < 2 {
            return revs.iter().map(|rev| self.version(*rev)).collect();
        }
        let keys: Vec<_> = revs.iter().map(|rev| revision_key(*rev, false)).collect();
        let found =
            self.db.batched_multi_get_cf(self.family(KeyKind::REVISIONS_FAMILY), &keys, false);
        let decoded = found.into_iter().map(|value| {
            let value = value
                .map_err(|error| self.read_failed(error))?
                .map(|value| Bytes::copy_from_slice(&value));
            value.map(decode).transpose()
        });
        decoded.collect()
    }

    fn get(&self, family: Family, key: &[u8]) -> io::Result<Option<Bytes>> {
        if self.is_deferring()
            && let Some(change) = self.deferred.read().get(family, key)
        {
            return Ok(change);
        }
        let name = match family {
            Family::Default => KeyKind::DEFAULT_FAMILY,
            Family::Revisions => KeyKind::REVISIONS_FAMILY,
        };
        Ok(self
            .db
            .get_cf(self.family(name), key)
            .map_err(|error| self.read_failed(error))?
            .map(Bytes::from))
    }

    /// Deferred changes from a key on. Read them before the database: a batch that is written
    /// meanwhile is in both.
    fn deferred_from(&self, family: Family, key: &[u8]) -> VecDeque<(Vec<u8>, Change)> {
        if self.is_deferring() { self.deferred.read().from(family, key) } else { VecDeque::new() }
    }

    /// Visits versions from a revision on, oldest first, until `visit` returns false.
    pub(crate) fn visit(
        &self,
        from: i64,
        mut visit: impl FnMut(Rev, bool, &[u8], &[u8]) -> io::Result<bool>,
    ) -> io::Result<()> {
        self.write_buffer()?;
        let family = self.family(KeyKind::REVISIONS_FAMILY);
        let mut how = ReadOptions::default();
        how.set_readahead_size(1 << 20);
        let start = revision_key(Rev { main: from, sub: 0 }, false);
        let mut deferred = self.deferred_from(Family::Revisions, &start);
        let mut cursor = self.db.raw_iterator_cf_opt(family, how);
        cursor.seek(&start);
        let mut see = |key: &[u8], value: &[u8]| {
            let (rev, deleted) = parse_revision(key)?;
            visit(rev, deleted, key, value)
        };
        loop {
            let on_disk = cursor.item();
            let is_held = match (&on_disk, deferred.front()) {
                (Some((key, _)), Some((first, _))) => first.as_slice() <= *key,
                (_, first) => first.is_some(),
            };
            if is_held && let Some((key, change)) = deferred.pop_front() {
                if on_disk.is_some_and(|(other, _)| other == key) {
                    cursor.next();
                }
                if let Some(value) = change
                    && !see(&key, &value)?
                {
                    return Ok(());
                }
                continue;
            }
            let Some((key, value)) = on_disk else { break };
            if !see(key, value)? {
                return Ok(());
            }
            cursor.next();
        }
        cursor.status().map_err(|error| self.read_failed(error))
    }

    /// Writes a batch to memory; [`flush`](Self::flush) makes it durable. On a full disk the batch
    /// is deferred.
    pub(crate) fn write(&self, batch: Batch) -> io::Result<()> {
        self.write_buffer()?;
        self.write_or_defer(&batch)
    }

    /// Writes a batch whose versions are newer than all others. It waits in the buffer for further ones, or until a
    /// read needs it: one write of RocksDB costs as much as applying the entry, and is much cheaper for many.
    pub(crate) fn append(&self, batch: Batch) -> io::Result<()> {
        let mut buffer = self.buffer.lock();
        buffer.append(batch);
        self.buffered_from.store(buffer.first_revision().unwrap_or(i64::MAX), Ordering::Release);
        let is_due = buffer.bytes() >= MAX_BUFFER_BYTES || self.is_deferring();
        drop(buffer);
        if is_due { self.write_buffer() } else { Ok(()) }
    }

    /// Empties the buffer. After an error it is unchanged, so that the apply loop gets the error too.
    fn write_buffer(&self) -> io::Result<()> {
        let mut buffer = self.buffer.lock();
        if !buffer.is_empty() {
            self.write_or_defer(&buffer)?;
            *buffer = Batch::default();
            self.buffered_from.store(i64::MAX, Ordering::Release);
        }
        Ok(())
    }

    /// Empties the buffer if it may have one of these versions.
    fn write_buffer_for(&self, revs: &[Rev]) -> io::Result<()> {
        let first = self.buffered_from.load(Ordering::Acquire);
        if revs.iter().any(|rev| rev.main >= first) { self.write_buffer() } else { Ok(()) }
    }

    fn write_or_defer(&self, batch: &Batch) -> io::Result<()> {
        let encode = || batch.encode(self.family(KeyKind::REVISIONS_FAMILY));
        let mut deferred = self.deferred.write();
        if deferred.is_empty() {
            match self.put(encode()) {
                Err(error) if is_full(&error) => self.reserve.release(&error),
                other => return other,
            }
        }
        deferred.push(&encode());
        self.is_deferring.store(true, Ordering::Release);
        self.write_deferred(&mut deferred)
    }

    /// Whether writes are deferred because the disk is full.
    pub(crate) fn is_deferring(&self) -> bool {
        self.is_deferring.load(Ordering::Acquire)
    }

    /// Retries deferred writes, if there is space again. An error is final: they will never be
    /// written.
    pub(crate) fn retry_deferred(&self) -> io::Result<()> {
        if self.is_deferring() { self.write_deferred(&mut self.deferred.write()) } else { Ok(()) }
    }

    fn write_deferred(&self, deferred: &mut DeferredWrites) -> io::Result<()> {
        while let Some(first) = deferred.first() {
            let put = || self.put(WriteBatch::from_data(first));
            match put() {
                Err(error) if is_full(&error) && !deferred.is_full() => {
                    let is_last = self.reserve.should_give_up(&mut deferred.stuck);
                    return if is_last { Err(error) } else { Ok(()) };
                }
                Err(error) if is_full(&error) => self.reserve.write(put)?,
                other => other?,
            }
            deferred.pop();
        }
        self.is_deferring.store(false, Ordering::Release);
        Ok(())
    }

    fn put(&self, batch: WriteBatch) -> io::Result<()> {
        let mut how = WriteOptions::default();
        how.disable_wal(true);
        self.db.write_opt(batch, &how).map_err(failed)
    }

    /// Makes all writes so far durable, both column families at the same point.
    pub(crate) fn flush(&self) -> io::Result<()> {
        self.write_buffer()?;
        let families =
            [self.family(KeyKind::DEFAULT_FAMILY), self.family(KeyKind::REVISIONS_FAMILY)];
        self.reserve.write(|| {
            self.retry_deferred()?;
            if self.is_deferring() {
                return Err(io::ErrorKind::StorageFull.into());
            }
            // Fails while the database recovers from a full disk. Each flush then would delay that by a second.
            self.put(WriteBatch::default())?;
            self.db.flush_cfs_opt(&families, &FlushOptions::default()).map_err(failed)
        })
    }

    /// Writes a copy into a directory that doesn't exist yet.
    pub(crate) fn checkpoint(&self, dir: &Path) -> io::Result<()> {
        self.flush()?;
        let checkpoint = Checkpoint::new(&self.db).map_err(failed)?;
        self.reserve.write(|| checkpoint.create_checkpoint(dir).map_err(failed))
    }

    /// Rewrites the files without deleted records.
    pub(crate) fn compact(&self) {
        let all = (None::<&[u8]>, None::<&[u8]>);
        self.db.compact_range_cf(self.family(KeyKind::REVISIONS_FAMILY), all.0, all.1);
        self.db.compact_range_cf(self.family(KeyKind::DEFAULT_FAMILY), all.0, all.1);
    }

    /// Size in bytes of the files and of memory that will be written to files, and how much of it
    /// is live data.
    pub(crate) fn sizes(&self) -> (i64, i64) {
        let sum = |name: &str| -> u64 {
            let of = |family| {
                let value = self.db.property_int_value_cf(self.family(family), name);
                value.ok().flatten().unwrap_or(0)
            };
            of(KeyKind::DEFAULT_FAMILY) + of(KeyKind::REVISIONS_FAMILY)
        };
        let memory = sum("rocksdb.cur-size-active-mem-table");
        // Without files that only wait for their deletion.
        let files = sum("rocksdb.live-sst-files-size");
        let live = sum("rocksdb.estimate-live-data-size").min(files);
        let signed = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
        (signed(files + memory), signed(live + memory))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Err(error) = self.write_buffer() {
            tracing::warn!(%error, "state not written; its last entries will be applied again");
        }
    }
}

/// Decodes a stored version; its key and value share the given bytes.
pub(crate) fn decode(bytes: Bytes) -> io::Result<KeyValue> {
    KeyValue::decode(bytes).map_err(io::Error::other)
}

fn options() -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_atomic_flush(true);
    options.set_paranoid_checks(true);
    options.set_max_background_jobs(2);
    options.set_keep_log_file_num(2);
    options.set_stats_dump_period_sec(0);
    options.set_max_open_files(512);
    options
}

fn family(buffer: usize) -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&Cache::new_lru_cache(BLOCK_CACHE_BYTES));
    table.set_block_size(16 << 10);
    let mut options = Options::default();
    options.set_write_buffer_size(buffer);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_block_based_table_factory(&table);
    options
}

/// Reads every record of a copy, which checks all its checksums. Changes nothing.
pub(crate) fn verify(dir: &Path) -> io::Result<()> {
    let names = [KeyKind::DEFAULT_FAMILY, KeyKind::REVISIONS_FAMILY];
    let mut options = options();
    options.create_if_missing(false);
    let db = DB::open_cf_for_read_only(&options, dir, names, false).map_err(failed)?;
    for family in names.iter().filter_map(|name| db.cf_handle(name)) {
        let mut how = ReadOptions::default();
        how.fill_cache(false);
        let mut cursor = db.raw_iterator_cf_opt(family, how);
        cursor.seek_to_first();
        while cursor.valid() {
            cursor.next();
        }
        cursor.status().map_err(failed)?;
    }
    let applied = db.get(KeyKind::Meta.key(APPLIED.as_bytes())).map_err(failed)?;
    applied.map(drop).ok_or_else(|| invalid("a state without a log position"))
}

pub(crate) fn failed(error: rocksdb::Error) -> io::Error {
    consensus::storage_error(error)
}

pub(crate) fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}
