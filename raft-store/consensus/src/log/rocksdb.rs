//! The log's RocksDB.

use std::{io, path::Path, time::Duration};

use futures::{
    FutureExt,
    future::{self, BoxFuture},
};
use rocksdb::{DB, Direction, IteratorMode, Options, ReadOptions, WriteBatch, WriteOptions};
use tokio::time::{Instant, sleep};

use crate::{LogDisk, Reserve, Visit, Write, storage_error};

/// Time for another process, which may be terminating, to release the database's lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Memory for entries before RocksDB writes them to a table file.
const WRITE_BUFFER_BYTES: usize = 4 << 20;
/// Bytes of a write in a batch besides its key and value, at most.
const WRITE_OVERHEAD_BYTES: usize = 16;
/// Size of the write-ahead log at which RocksDB flushes its memory.
const MAX_WAL_BYTES: u64 = 128 << 20;

/// A [`LogDisk`] in a directory of the file system.
#[derive(Debug)]
pub(super) struct RocksDisk {
    db: DB,
}

impl RocksDisk {
    /// Opens or creates the database. Waits while another process holds its lock.
    pub(super) async fn open(dir: &Path, reserve: &Reserve) -> io::Result<Self> {
        let deadline = Instant::now() + LOCK_TIMEOUT;
        loop {
            match reserve.open(|| DB::open(&options(), dir).map_err(storage_error)) {
                Ok(db) => return Ok(Self { db }),
                Err(error)
                    if error.kind() == io::ErrorKind::ResourceBusy && Instant::now() < deadline =>
                {
                    sleep(LOCK_POLL_INTERVAL).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Opens the database for reading, whether or not another process has it open.
    pub(super) fn open_read_only(dir: &Path) -> io::Result<Self> {
        let mut options = options();
        options.create_if_missing(false);
        let db = DB::open_for_read_only(&options, dir, false).map_err(storage_error)?;
        Ok(Self { db })
    }

    fn write_blocking(&self, writes: &[Write], sync: bool) -> io::Result<()> {
        let bytes = |write: &Write| match write {
            Write::Put(key, value) | Write::DeleteRange(key, value) => key.len() + value.len(),
            Write::Delete(key) => key.len(),
        };
        let capacity = writes.iter().map(|write| bytes(write) + WRITE_OVERHEAD_BYTES).sum();
        let mut batch = WriteBatch::with_capacity_bytes(capacity);
        for write in writes {
            match write {
                Write::Put(key, value) => batch.put(key, value),
                Write::Delete(key) => batch.delete(key),
                Write::DeleteRange(from, to) => batch.delete_range(from, to),
            }
        }
        let mut options = WriteOptions::default();
        options.set_sync(sync);
        self.db.write_opt(batch, &options).map_err(storage_error)
    }
}

impl LogDisk for RocksDisk {
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.db.get(key).map_err(storage_error)
    }

    fn last(&self, upto: &[u8]) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        let mut entries = self.db.iterator(IteratorMode::From(upto, Direction::Reverse));
        let last = entries.next().transpose().map_err(storage_error)?;
        Ok(last.map(|(key, value)| (key.into_vec(), value.into_vec())))
    }

    fn visit(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> io::Result<()> {
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(to.to_vec());
        for entry in self.db.iterator_opt(IteratorMode::From(from, Direction::Forward), options) {
            let (_, value) = entry.map_err(storage_error)?;
            if !visit(&value)? {
                break;
            }
        }
        Ok(())
    }

    fn write<'a>(&'a self, writes: &'a [Write], sync: bool) -> BoxFuture<'a, io::Result<()>> {
        future::ready(self.write_blocking(writes, sync)).boxed()
    }
}

fn options() -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_paranoid_checks(true);
    options.set_track_and_verify_wals_in_manifest(true);
    options.set_write_buffer_size(WRITE_BUFFER_BYTES);
    options.set_max_total_wal_size(MAX_WAL_BYTES);
    options.set_max_background_jobs(2);
    options.set_keep_log_file_num(2);
    options.set_stats_dump_period_sec(0);
    options
}
