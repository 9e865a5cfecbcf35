//! The log on real disks: files that were torn or damaged while the log was closed, full disks,
//! failed writes.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use tempfile::TempDir;

use super::*;
use crate::types::{Command, RaftPayload};

/// Configuration of a member in a directory that is deleted at the end of the test.
struct Scratch {
    config: Config,
    _dir: TempDir,
}

impl Scratch {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        Self { config: Config::new(1, "m1", dir.path().to_owned(), listen), _dir: dir }
    }

    /// With entries 0 to 9, each synced.
    async fn filled() -> Self {
        let scratch = Self::new();
        let mut log = scratch.open().await.unwrap();
        for index in 0..10 {
            append(&mut log, index).await;
            log.sync().await.unwrap();
        }
        close(log).await;
        scratch
    }

    async fn open(&self) -> io::Result<LogStore> {
        LogStore::open(&self.config).await
    }

    /// Changes the bytes of the only segment, without its padding.
    fn change(&self, change: impl FnOnce(&mut Vec<u8>)) {
        let path = self.config.data_dir.join("log/0000000001.segment");
        let mut bytes = fs::read(&path).unwrap();
        bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1);
        change(&mut bytes);
        fs::write(path, bytes).unwrap();
    }
}

fn entry(index: u64) -> RaftEntry {
    let payload = RaftPayload::Normal(Command(vec![index as u8; 100].into()));
    RaftEntry { log_id: at(index), payload }
}

fn at(index: u64) -> LogId {
    LogId::new_term_index(1, index)
}

async fn append(log: &mut LogStore, index: u64) {
    log.append([entry(index)], IOFlushed::noop()).await.unwrap();
}

/// Releases the files, so that it can be opened again.
async fn close(log: LogStore) {
    log.close().await.unwrap();
}

async fn last(log: &mut LogStore) -> u64 {
    log.get_log_state().await.unwrap().last_log_id.unwrap().index
}

#[tokio::test]
async fn a_torn_end_that_was_not_acknowledged_is_cut_off() {
    let scratch = Scratch::filled().await;
    // Half a record that was being written at a power failure.
    scratch.change(|bytes| {
        let half = bytes[..bytes.len() / 2].to_vec();
        bytes.extend(half.iter().map(|byte| byte ^ 0x5a));
    });
    let mut log = scratch.open().await.unwrap();
    assert_eq!(last(&mut log).await, 9);
    append(&mut log, 10).await;
    log.sync().await.unwrap();
}

#[tokio::test]
async fn a_log_that_lost_an_acknowledged_entry_is_refused() {
    let scratch = Scratch::filled().await;
    // Writes without entries may follow the last entry, so the cut is made within that entry.
    scratch.change(|bytes| {
        let last = bytes.windows(100).rposition(|window| window == [9; 100]).unwrap();
        bytes.truncate(last + 50);
    });
    let error = scratch.open().await.err().expect("refused").to_string();
    assert!(error.contains("was acknowledged"), "{error}");
    scratch.change(|bytes| assert!(bytes.ends_with(&[9; 50]), "the damaged entry is kept"));
}

#[tokio::test]
async fn a_log_that_is_damaged_in_the_middle_is_refused() {
    let scratch = Scratch::filled().await;
    scratch.change(|bytes| {
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
    });
    let error = scratch.open().await.err().expect("refused").to_string();
    assert!(error.contains("is corrupt at byte"), "{error}");
    assert!(error.ends_with(crate::DAMAGE_ADVICE), "{error}");
}

#[tokio::test]
async fn a_log_that_lost_its_last_vote_is_refused() {
    let scratch = Scratch::filled().await;
    let mut log = scratch.open().await.unwrap();
    log.save_vote(&Vote::new(9, 9)).await.unwrap();
    drop(log);
    scratch.change(|bytes| *bytes.last_mut().unwrap() ^= 2);
    let error = scratch.open().await.err().expect("refused").to_string();
    assert!(error.contains("lacks a vote"), "{error}");
}

#[tokio::test]
async fn damage_to_an_entry_matters_only_until_it_is_purged() {
    let scratch = Scratch::new();
    let mut log = scratch.open().await.unwrap();
    log.save_vote(&Vote::new(1, 7)).await.unwrap();
    for index in 0..10 {
        append(&mut log, index).await;
        log.sync().await.unwrap();
    }
    log.purge(at(5)).await.unwrap();
    close(log).await;
    for index in 1..10 {
        scratch.change(|bytes| {
            let start = bytes.windows(100).position(|window| window == [index; 100]).unwrap();
            bytes[start + 50] ^= 1;
        });
        let opened = scratch.open().await;
        assert_eq!(opened.is_ok(), index <= 5, "entry {index}");
        let Ok(mut log) = opened else { continue };
        assert_eq!(log.try_get_log_entries(6..).await.unwrap().len(), 4);
        assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new(1, 7)));
        close(log).await;
    }
}

#[tokio::test]
async fn a_truncated_log_can_be_opened() {
    let scratch = Scratch::filled().await;
    let mut log = scratch.open().await.unwrap();
    log.truncate_after(Some(at(4))).await.unwrap();
    close(log).await;
    assert_eq!(last(&mut scratch.open().await.unwrap()).await, 4);
}

#[tokio::test]
async fn a_purged_log_can_be_opened() {
    let scratch = Scratch::filled().await;
    let mut log = scratch.open().await.unwrap();
    log.purge(at(9)).await.unwrap();
    close(log).await;
    assert_eq!(last(&mut scratch.open().await.unwrap()).await, 9);
}

#[tokio::test]
#[should_panic(expected = "appended after")]
async fn a_gap_in_the_log_panics() {
    let mut log = Scratch::filled().await.open().await.unwrap();
    append(&mut log, 11).await;
}

#[tokio::test]
#[should_panic(expected = "below committed")]
async fn truncating_committed_entries_panics() {
    let mut log = Scratch::filled().await.open().await.unwrap();
    log.save_committed(Some(at(5))).await.unwrap();
    log.truncate_after(Some(at(4))).await.unwrap();
}

#[tokio::test]
async fn a_write_on_a_full_disk_waits_for_space() {
    let mut scratch = Scratch::filled().await;
    scratch.config.faults = Faults::injectable();
    let (faults, reserve) = (&scratch.config.faults, &scratch.config.reserve);
    let mut log = scratch.open().await.unwrap();
    faults.fill_disk(true);
    append(&mut log, 10).await;
    while !reserve.is_waiting() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let entries = log.try_get_log_entries(10..11).await.unwrap();
    assert_eq!(entries.len(), 1, "an entry can be read before it is durable");
    faults.fill_disk(false);
    log.sync().await.unwrap();
    assert!(!reserve.is_waiting());
    close(log).await;
    assert_eq!(last(&mut scratch.open().await.unwrap()).await, 10);
}

/// A file system of 64 MiB in memory.
struct SmallDisk(PathBuf);

impl SmallDisk {
    fn mount(dir: &Path) -> Self {
        let options = Some("size=64m");
        mount(Some("tmpfs"), dir, Some("tmpfs"), MsFlags::empty(), options).unwrap();
        Self(dir.to_owned())
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        umount2(&self.0, MntFlags::MNT_DETACH).ok();
    }
}

/// Covers the files' behaviour when the operating system reports `ENOSPC`, which an injected fault
/// does not.
#[tokio::test]
async fn a_log_on_a_full_file_system_continues_in_the_reserve() {
    requirements::require!(Root);
    let mut scratch = Scratch::new();
    let _disk = SmallDisk::mount(&scratch.config.data_dir);
    let bytes = 40 << 20;
    scratch.config.reserve = Reserve::at(scratch.config.data_dir.join("reserve"), bytes);
    let reserve = &scratch.config.reserve;
    reserve.fill().unwrap();
    let mut log = scratch.open().await.unwrap();
    let mut next = 0;
    while reserve.missing() == 0 {
        assert!(next < 1000, "64 MiB are full");
        let bytes: Vec<u8> = std::iter::repeat_with(rand::random).take(64 << 10).collect();
        let payload = RaftPayload::Normal(Command(bytes.into()));
        let entry = RaftEntry { log_id: at(next), payload };
        log.append([entry], IOFlushed::noop()).await.unwrap();
        next += 1;
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    append(&mut log, next).await;
    log.sync().await.unwrap();
    assert_eq!(reserve.missing(), bytes, "the reserve was released");
    assert!(!reserve.is_waiting());
    close(log).await;
    let mut log = scratch.open().await.unwrap();
    assert_eq!(last(&mut log).await, next);
    assert_eq!(log.try_get_log_entries(0..next + 1).await.unwrap().len() as u64, next + 1);
    close(log).await;
}

#[tokio::test]
async fn a_log_of_format_1_without_space_for_its_copy_is_kept_until_there_is_some() {
    requirements::require!(Root);
    let scratch = Scratch::new();
    let _disk = SmallDisk::mount(&scratch.config.data_dir);
    let old = rocksdb::DB::open_default(scratch.config.data_dir.join("log")).unwrap();
    old.put("mlarge", vec![7; 5 << 20]).unwrap();
    drop(old);
    let other = scratch.config.data_dir.join("other");
    fs::write(&other, vec![0; 55 << 20]).unwrap();
    let error = scratch.open().await.err().expect("refused").to_string();
    assert_eq!(error, "converting it to format 2 needs 4 MiB more free space");
    fs::remove_file(other).unwrap();
    assert_eq!(scratch.open().await.unwrap().note("large").unwrap().unwrap().len(), 5 << 20);
}

#[tokio::test]
async fn a_closed_log_is_complete_and_releases_the_disk() {
    let scratch = Scratch::filled().await;
    let mut log = scratch.open().await.unwrap();
    append(&mut log, 10).await;
    log.close().await.unwrap();
    assert!(log.save_vote(&Vote::new(9, 9)).await.is_err(), "it accepts nothing more");
    let shared = Arc::downgrade(&log.shared);
    drop(log);
    assert!(shared.upgrade().is_none(), "the writer does not hold the disk");
    assert_eq!(last(&mut scratch.open().await.unwrap()).await, 10);
}

#[tokio::test]
async fn a_log_accepts_nothing_after_a_failed_write() {
    let mut scratch = Scratch::filled().await;
    scratch.config.faults = Faults::injectable();
    let mut log = scratch.open().await.unwrap();
    scratch.config.faults.fail_writes();
    append(&mut log, 10).await;
    let error = log.sync().await.unwrap_err();
    assert!(error.to_string().contains("injected fault"), "{error}");
    assert!(log.save_vote(&Vote::new(9, 9)).await.is_err());
    drop(log);
    scratch.config.faults = Faults::default();
    assert_eq!(last(&mut scratch.open().await.unwrap()).await, 9);
}
