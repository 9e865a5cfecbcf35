//! Changes of the [database](super::disk) that take effect together.

use std::collections::BTreeMap;

use bytes::Bytes;
use rocksdb::{ColumnFamily, WriteBatch};

use super::{
    Rev,
    deferred_writes::Change,
    schema::{KeyKind, revision_key},
};

/// Bytes that a change takes in RocksDB's encoding besides its value, about.
const CHANGE_OVERHEAD_BYTES: usize = 32;

/// Writes that take effect together.
#[derive(Default)]
pub(crate) struct Batch {
    /// Versions in the order of their changes, and whether they are tombstones.
    versions: Vec<(Rev, bool, Change)>,
    /// The last change of each other record.
    records: BTreeMap<Vec<u8>, Change>,
    bytes: usize,
}

impl Batch {
    /// Size of all changes that were added, replaced ones included.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Revision of the first version that is changed.
    pub(super) fn first_revision(&self) -> Option<i64> {
        self.versions.first().map(|(rev, ..)| rev.main)
    }

    pub(crate) fn put_version(&mut self, rev: Rev, deleted: bool, value: Bytes) {
        self.bytes += CHANGE_OVERHEAD_BYTES + value.len();
        self.versions.push((rev, deleted, Some(value)));
    }

    pub(crate) fn drop_version(&mut self, rev: Rev, deleted: bool) {
        self.bytes += CHANGE_OVERHEAD_BYTES;
        self.versions.push((rev, deleted, None));
    }

    /// Sets a record of any kind but versions.
    pub(crate) fn put(&mut self, kind: KeyKind, rest: &[u8], value: &[u8]) {
        self.bytes += CHANGE_OVERHEAD_BYTES + value.len();
        self.records.insert(kind.key(rest), Some(Bytes::copy_from_slice(value)));
    }

    /// Sets a single number by name.
    pub(crate) fn put_number(&mut self, name: &str, value: i64) {
        self.put(KeyKind::Meta, name.as_bytes(), &value.to_be_bytes());
    }

    /// Deletes a record of any kind but versions.
    pub(crate) fn delete(&mut self, kind: KeyKind, rest: &[u8]) {
        self.bytes += CHANGE_OVERHEAD_BYTES;
        self.records.insert(kind.key(rest), None);
    }

    /// Adds the changes of a later batch.
    pub(super) fn append(&mut self, later: Self) {
        self.versions.extend(later.versions);
        self.records.extend(later.records);
        self.bytes += later.bytes;
    }

    /// Encodes the changes for RocksDB, with the column family of versions.
    pub(super) fn encode(&self, revisions: &ColumnFamily) -> WriteBatch {
        let mut batch = WriteBatch::with_capacity_bytes(self.bytes);
        for (rev, deleted, change) in &self.versions {
            let key = revision_key(*rev, *deleted);
            match change {
                Some(value) => batch.put_cf(revisions, key, value),
                None => batch.delete_cf(revisions, key),
            }
        }
        for (key, change) in &self.records {
            match change {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        batch
    }
}

#[cfg(test)]
mod tests {
    use consensus::Reserve;
    use prost::Message as _;
    use proto::mvccpb::KeyValue;

    use super::*;
    use crate::state::{disk::Disk, schema::APPLIED};

    fn rev(main: i64) -> Rev {
        Rev { main, sub: 0 }
    }

    /// Appends a version, and its revision as a number, a lease and the applied position.
    fn append(disk: &Disk, main: i64) {
        let mut batch = Batch::default();
        let kv = KeyValue { mod_revision: main, ..KeyValue::default() };
        batch.put_version(rev(main), false, kv.encode_to_vec().into());
        batch.put_number(APPLIED, main);
        batch.put(KeyKind::Lease, &main.to_be_bytes(), b"");
        batch.delete(KeyKind::Lease, &(main - 1).to_be_bytes());
        disk.append(batch).unwrap();
    }

    #[test]
    fn each_kind_of_read_finds_appended_batches() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Disk::open(dir.path(), &Reserve::default()).unwrap();
        let reads: [fn(&Disk, i64) -> bool; 6] = [
            |disk, main| disk.version(rev(main)).unwrap().is_some(),
            |disk, main| disk.versions(&[rev(1), rev(main)]).unwrap()[1].is_some(),
            |disk, main| disk.number(APPLIED).unwrap() == Some(main),
            |disk, main| disk.all(KeyKind::Lease).unwrap() == [(main.to_be_bytes().into(), vec![])],
            |disk, main| {
                let mut last = 0;
                disk.visit(0, |rev, _, _, _| Ok(std::mem::replace(&mut last, rev.main) < rev.main))
                    .is_ok_and(|()| last == main)
            },
            |disk, main| {
                disk.flush().unwrap();
                disk.flushed_applied().unwrap().is_some_and(|at| at[..] == main.to_be_bytes())
            },
        ];
        let disk = open();
        for (read, main) in reads.into_iter().zip((2..).step_by(2)) {
            append(&disk, main - 1);
            append(&disk, main);
            assert!(read(&disk, main), "read of revision {main}");
        }
        append(&disk, 13);
        drop(disk);
        assert_eq!(open().number(APPLIED).unwrap(), Some(13));
    }
}
