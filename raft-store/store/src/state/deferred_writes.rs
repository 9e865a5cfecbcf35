//! Writes of the state that RocksDB refuses because the disk is full, deferred in memory.
//!
//! Once RocksDB has failed to write a file, it accepts nothing until it has written that file,
//! although new writes would only go to memory. But the state must go on without free space: what
//! the log has committed is applied and can be read. So refused batches are deferred here, reads
//! look here first, and the batches are written in order as soon as RocksDB accepts them. A crash
//! loses them like everything that wasn't flushed: the log still has them.
//!
//! If RocksDB still refuses writes a minute after space has returned, the error is final: the
//! member ends, and a restart opens the files again.
//!
//! Above a limit, the apply loop waits. Few writes are deferred while the NOSPACE alarm is active:
//! deletions, leases, alarms. A member that steps back instead gets all writes of the others, until
//! its log, which is on the same disk, waits too.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use consensus::FullDiskTimer;
use rocksdb::{WriteBatch, WriteBatchIteratorCf};

/// Limit of deferred batches in bytes.
const MAX_DEFERRED_BYTES: usize = 128 << 20;

/// RocksDB's column families, in the order of their ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Family {
    Default,
    Revisions,
}

/// New value of a key, `None` if it was deleted.
pub(super) type Change = Option<Bytes>;

/// Deferred batches, and the changes that they make together.
#[derive(Debug, Default)]
pub(super) struct DeferredWrites {
    batches: VecDeque<Vec<u8>>,
    changes: BTreeMap<(Family, Vec<u8>), Change>,
    bytes: usize,
    /// Time since which RocksDB has refused the first batch although there is space.
    pub(super) stuck: FullDiskTimer,
}

impl DeferredWrites {
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= MAX_DEFERRED_BYTES
    }

    pub(super) fn push(&mut self, batch: &WriteBatch) {
        batch.iterate_cf(&mut BatchReader(&mut self.changes));
        let data = batch.data().to_vec();
        self.bytes += data.len();
        self.batches.push_back(data);
    }

    pub(super) fn first(&self) -> Option<&[u8]> {
        self.batches.front().map(Vec::as_slice)
    }

    /// Removes the first batch, which has been written.
    pub(super) fn pop(&mut self) {
        self.stuck = FullDiskTimer::default();
        if let Some(data) = self.batches.pop_front() {
            self.bytes -= data.len();
        }
        // Not earlier: a later batch may change the same key again.
        if self.batches.is_empty() {
            self.changes.clear();
        }
    }

    /// The deferred change of a key.
    pub(super) fn get(&self, family: Family, key: &[u8]) -> Option<Change> {
        self.changes.get(&(family, key.to_vec())).cloned()
    }

    /// Deferred changes from a key on, in order.
    pub(super) fn from(&self, family: Family, key: &[u8]) -> VecDeque<(Vec<u8>, Change)> {
        let changes = self.changes.range((family, key.to_vec())..);
        let own = changes.take_while(|((of, _), _)| *of == family);
        own.map(|((_, key), change)| (key.clone(), change.clone())).collect()
    }
}

/// Collects the changes of a batch.
struct BatchReader<'a>(&'a mut BTreeMap<(Family, Vec<u8>), Change>);

impl BatchReader<'_> {
    fn set(&mut self, family: u32, key: &[u8], change: Change) {
        let family = if family == 0 { Family::Default } else { Family::Revisions };
        self.0.insert((family, key.to_vec()), change);
    }
}

impl WriteBatchIteratorCf for BatchReader<'_> {
    fn put_cf(&mut self, family: u32, key: &[u8], value: &[u8]) {
        self.set(family, key, Some(Bytes::copy_from_slice(value)));
    }

    fn delete_cf(&mut self, family: u32, key: &[u8]) {
        self.set(family, key, None);
    }

    /// The state uses no merge operations.
    fn merge_cf(&mut self, _family: u32, _key: &[u8], _value: &[u8]) {}
}

#[cfg(test)]
mod tests {
    use std::{
        fs,
        future::ready,
        io::{self, Write as _},
        time::Duration,
    };

    use consensus::Reserve;
    use nix::mount::{MntFlags, MsFlags, mount, umount2};
    use proto::mvccpb::KeyValue;
    use stdx::wait::{until_some, wait_until};
    use tempfile::TempDir;

    use super::super::{Rev, batch::Batch, disk::Disk, schema::KeyKind};
    use prost::Message as _;

    /// A tmpfs of 48 MiB.
    struct SmallDisk(TempDir);

    impl SmallDisk {
        fn new() -> Option<Self> {
            let dir = tempfile::tempdir().unwrap();
            let (kind, size) = (Some("tmpfs"), Some("size=48m"));
            mount(kind, dir.path(), kind, MsFlags::empty(), size).ok().map(|()| Self(dir))
        }

        fn fill(&self) {
            let mut bytes = 64 << 20;
            while bytes > 0 {
                let name = self.0.path().join(format!("filler-{bytes}"));
                let Err(_) = fs::write(&name, vec![1; bytes]) else { continue };
                bytes /= 2;
            }
        }

        fn clear(&self) {
            for file in fs::read_dir(&self.0).unwrap().flatten() {
                if file.file_name().to_string_lossy().starts_with("filler-") {
                    fs::remove_file(file.path()).unwrap();
                }
            }
        }
    }

    impl Drop for SmallDisk {
        fn drop(&mut self) {
            umount2(self.0.path(), MntFlags::MNT_DETACH).unwrap();
        }
    }

    fn skipped() {
        writeln!(io::stderr(), "SKIPPED: no disk can be mounted here").unwrap();
    }

    /// Writes until RocksDB fails to write a file; returns the last revision.
    fn write_until_full(small: &SmallDisk, disk: &Disk, wanted: impl Fn(i64)) -> i64 {
        (1..=20).for_each(|main| put(disk, main, 100));
        disk.flush().unwrap();
        small.fill();
        let mut last = 20;
        while !disk.is_deferring() {
            last += 1;
            assert!(last < 1000, "RocksDB has not run out of space");
            put(disk, last, 256 << 10);
            wanted(last);
            std::thread::park_timeout(Duration::from_millis(5));
        }
        last
    }

    /// Writes a version with its revision as a number, and deletes the version ten before it.
    fn put(disk: &Disk, main: i64, size: usize) {
        let key = format!("key-{main}").into();
        let value: Vec<u8> = std::iter::repeat_with(rand::random).take(size).collect();
        let kv = KeyValue { key, value: value.into(), ..KeyValue::default() };
        let mut batch = Batch::default();
        batch.put_version(Rev { main, sub: 0 }, false, kv.encode_to_vec().into());
        batch.drop_version(Rev { main: main - 10, sub: 0 }, false);
        batch.put_number("revision", main);
        batch.put(KeyKind::Lease, format!("{main:04}").as_bytes(), b"x");
        batch.delete(KeyKind::Lease, format!("{:04}", main - 10).as_bytes());
        disk.write(batch).unwrap();
    }

    /// Checks that every kind of read finds the last ten versions, in order, and nothing else.
    fn check(disk: &Disk, last: i64) {
        let wanted: Vec<i64> = (last - 9..=last).collect();
        let mut seen = Vec::new();
        let see = |rev: Rev, _, _: &[u8], _: &[u8]| {
            seen.push(rev.main);
            Ok(true)
        };
        disk.visit(0, see).unwrap();
        assert_eq!(seen, wanted);
        assert_eq!(disk.number("revision").unwrap(), Some(last));
        assert!(disk.version(Rev { main: last - 10, sub: 0 }).unwrap().is_none());
        let kv = disk.version(Rev { main: last, sub: 0 }).unwrap().unwrap();
        assert_eq!(kv.key, format!("key-{last}"));
        let leases = disk.all(KeyKind::Lease).unwrap();
        let leases: Vec<String> =
            leases.into_iter().map(|(key, _)| String::from_utf8(key).unwrap()).collect();
        assert_eq!(leases, wanted.iter().map(|main| format!("{main:04}")).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn writes_to_a_full_disk_are_deferred_and_readable() {
        let Some(small) = SmallDisk::new() else { return skipped() };
        let disk = Disk::open(&small.0.path().join("state"), &Reserve::default()).unwrap();
        let mut last = write_until_full(&small, &disk, |last| check(&disk, last));
        for _ in 0..15 {
            last += 1;
            put(&disk, last, 100);
            check(&disk, last);
        }
        small.clear();
        wait_until("RocksDB accepts the deferred writes", || {
            disk.retry_deferred().unwrap();
            check(&disk, last);
            !disk.is_deferring()
        })
        .await;
        put(&disk, last + 1, 100);
        disk.flush().unwrap();
        drop(disk);
        let disk = Disk::open(&small.0.path().join("state"), &Reserve::default()).unwrap();
        check(&disk, last + 1);
    }

    #[test]
    fn a_flush_that_has_waited_for_space_without_writes_succeeds() {
        let Some(small) = SmallDisk::new() else { return skipped() };
        let give_up_after = Duration::from_secs(20);
        let reserve = small.0.path().join("reserve");
        let reserve = Reserve::with_give_up_after(reserve, 1 << 20, give_up_after);
        let disk = Disk::open(&small.0.path().join("state"), &reserve).unwrap();
        put(&disk, 20, 256 << 10);
        small.fill();
        std::thread::scope(|threads| {
            let flushing = threads.spawn(|| disk.flush());
            // Time for more retries than `give_up_after` has seconds.
            std::thread::park_timeout(Duration::from_secs(3));
            assert!(!flushing.is_finished(), "the disk is not full");
            small.clear();
            flushing.join().unwrap().unwrap();
        });
    }

    #[tokio::test]
    async fn deferred_writes_fail_after_a_timeout_despite_free_space() {
        let Some(small) = SmallDisk::new() else { return skipped() };
        // A reserve of 0 bytes counts a disk without free space as one that has some.
        let short = Duration::from_millis(300);
        let reserve = Reserve::with_give_up_after(small.0.path().join("reserve"), 0, short);
        let disk = Disk::open(&small.0.path().join("state"), &reserve).unwrap();
        write_until_full(&small, &disk, |_| ());
        let error =
            until_some("the deferred writes fail", || ready(disk.retry_deferred().err())).await;
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert!(disk.is_deferring());
    }
}
