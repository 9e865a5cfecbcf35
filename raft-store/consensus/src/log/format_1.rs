//! The log in stored format 1: a RocksDB with the same keys and values as the [segments](super::segments). It is only
//! read, to convert or to show it.

use std::{io, path::Path};

use futures::{
    FutureExt,
    future::{self, BoxFuture},
};
use rocksdb::{DB, Direction, IteratorMode, Options, ReadOptions};

use crate::{LogDisk, Visit, Write, storage_error};

/// Bytes of values that are copied at once.
const COPY_BATCH_BYTES: usize = 1 << 20;

/// An open log of format 1.
#[derive(Debug)]
pub(super) struct RocksLog {
    db: DB,
}

impl RocksLog {
    /// Opens the database without changing it, whether or not another process has it open.
    pub(super) fn open(dir: &Path) -> io::Result<Self> {
        let mut options = Options::default();
        options.set_paranoid_checks(true);
        options.set_track_and_verify_wals_in_manifest(true);
        let db = DB::open_for_read_only(&options, dir, false).map_err(storage_error)?;
        Ok(Self { db })
    }

    /// Bytes of all keys and values, uncompressed.
    pub(super) fn bytes(&self) -> io::Result<u64> {
        let pairs = self.db.iterator(IteratorMode::Start).map(|pair| pair.map_err(storage_error));
        pairs.map(|pair| pair.map(|(key, value)| (key.len() + value.len()) as u64)).sum()
    }

    /// Passes all keys and values to `write`, in batches.
    pub(super) fn copy(&self, mut write: impl FnMut(&[Write]) -> io::Result<()>) -> io::Result<()> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for pair in self.db.iterator(IteratorMode::Start) {
            let (key, value) = pair.map_err(storage_error)?;
            bytes += value.len();
            batch.push(Write::Put(key.into_vec(), value.into_vec()));
            if bytes >= COPY_BATCH_BYTES {
                write(&std::mem::take(&mut batch))?;
                bytes = 0;
            }
        }
        write(&batch)
    }
}

impl LogDisk for RocksLog {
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

    fn write<'a>(&'a self, _: &'a [Write], _: bool) -> BoxFuture<'a, io::Result<()>> {
        future::ready(Err(io::ErrorKind::ReadOnlyFilesystem.into())).boxed()
    }
}

/// Whether a file of the log's directory holds data of RocksDB.
pub(super) fn holds_data(name: &str) -> bool {
    Path::new(name).extension().is_some_and(|end| end == "sst" || end == "log")
}

/// Whether a file of the log's directory belongs to RocksDB alone.
pub(super) fn owns(name: &str) -> bool {
    let prefixes = ["MANIFEST-", "OPTIONS-", "LOG", "IDENTITY"];
    holds_data(name) || prefixes.iter().any(|prefix| name.starts_with(prefix))
}
