//! Progress on a full disk.
//!
//! A full disk is not a broken one: durable data stays durable, nothing is in doubt, and space can
//! be freed. So a member does not end when a write fails with `ENOSPC`, as it does after any other
//! failed write. Instead:
//!
//! 1. While space gets short, the user of this crate rejects requests that grow the data.
//! 2. A *reserve file* beside the log holds space that nothing else can take. The first write that
//!    finds the disk full deletes the file and is retried in the space it held. The alarm that is
//!    raised then, deletions and compactions all need the log.
//! 3. When that space is used up too, the writer retries until there is some. The member keeps its
//!    role: a leader goes on leading, because heartbeats and reads need no write.
//!    [`Reserve::is_waiting`] reports this state.
//! 4. When writes still fail although there has been space for a while, the database cannot
//!    recover. The error is then final, like any other, and the process ends.
//!
//! The file is created again once there is space for it and as much again.
//!
//! Retrying is safe: the log writes the same bytes to the same place again, and the state's RocksDB
//! first writes everything that it has accepted to a new file. After any other error the content of
//! the disk is unknown, so none is retried.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use nix::{
    errno::Errno,
    fcntl::{FallocateFlags, fallocate},
};

/// Delay between attempts to write to a full disk.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Time for RocksDB, which checks every five seconds, to notice that there is space again.
const GIVE_UP_AFTER: Duration = Duration::from_secs(60);
/// Bytes written at once on file systems without `fallocate`.
const FILL_CHUNK_BYTES: usize = 1 << 20;

/// Space reserved for the log and the state. Clones share it.
///
/// The default reserves none, and writes then only wait for space.
#[derive(Debug, Clone, Default)]
pub struct Reserve {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    /// Path and size of the reserve file.
    file: Option<(PathBuf, u64)>,
    /// Maximum time for which writes may fail although there is space.
    give_up_after: Duration,
    /// Number of writes that wait for space.
    waiting: AtomicUsize,
    /// Whether the member ends, so that no write may wait any more.
    is_ending: AtomicBool,
}

impl Default for Inner {
    fn default() -> Self {
        let (waiting, is_ending) = (AtomicUsize::default(), AtomicBool::default());
        Self { file: None, give_up_after: GIVE_UP_AFTER, waiting, is_ending }
    }
}

/// Measures how long writes have failed for want of space although there is some.
#[derive(Debug, Default)]
pub struct FullDiskTimer {
    since: Option<Instant>,
}

impl Reserve {
    /// A reserve file of `bytes`, which [`fill`](Self::fill) creates.
    pub fn at(path: PathBuf, bytes: u64) -> Self {
        Self::with_give_up_after(path, bytes, GIVE_UP_AFTER)
    }

    /// Like [`at`](Self::at), with another limit for writes that fail although there is space.
    pub fn with_give_up_after(path: PathBuf, bytes: u64, give_up_after: Duration) -> Self {
        let inner = Inner { file: Some((path, bytes)), give_up_after, ..Inner::default() };
        Self { inner: Arc::new(inner) }
    }

    /// Whether a write that has failed for want of space again must not be retried.
    pub fn should_give_up(&self, timer: &mut FullDiskTimer) -> bool {
        if !self.has_space() {
            timer.since = None;
            return false;
        }
        timer.since.get_or_insert_with(Instant::now).elapsed() > self.inner.give_up_after
    }

    /// Whether a write waits for space.
    pub fn is_waiting(&self) -> bool {
        self.inner.waiting.load(Ordering::Acquire) > 0
    }

    /// Bytes that the reserve file lacks.
    pub fn missing(&self) -> u64 {
        match &self.inner.file {
            Some((path, bytes)) => bytes.saturating_sub(fs::metadata(path).map_or(0, |m| m.len())),
            None => 0,
        }
    }

    /// Creates the reserve file unless it is complete. Blocks.
    pub fn fill(&self) -> io::Result<()> {
        let Some((path, bytes)) = &self.inner.file else { return Ok(()) };
        if self.missing() == 0 {
            return Ok(());
        }
        let filled = allocate(path, *bytes);
        if filled.is_err() {
            self.remove_file();
        }
        filled
    }

    /// Deletes the reserve file after a write that failed with this error and will be retried by
    /// the caller.
    pub fn release(&self, error: &io::Error) {
        let released = self.remove_file();
        tracing::error!(%error, released, "disk is full");
    }

    /// Deletes the reserve file. Returns whether there was one.
    fn remove_file(&self) -> bool {
        let Some((path, _)) = &self.inner.file else { return false };
        fs::remove_file(path).is_ok()
    }

    /// Runs an operation at the start of a member. When the disk is full, releases the reserve and
    /// runs it once more.
    pub fn open<T>(&self, mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        match open() {
            Err(error) if is_full(&error) && self.remove_file() => {
                tracing::warn!(%error, "disk is full, reserve released");
                open()
            }
            other => other,
        }
    }

    /// Runs a write, and again while the disk is full. Blocks.
    pub fn write<T>(&self, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let error = match write() {
            Err(error) if is_full(&error) => error,
            other => return other,
        };
        stdx::task::in_place(|| {
            let mut retries = self.start_retries(&error);
            loop {
                std::thread::park_timeout(RETRY_INTERVAL);
                match write() {
                    Err(error) if retries.should_continue(&error) => {}
                    Err(error) => return Err(error),
                    Ok(value) => {
                        retries.succeeded();
                        return Ok(value);
                    }
                }
            }
        })
    }

    /// Releases the reserve for a write that has failed with this error. The write is then retried
    /// at least once.
    pub(crate) fn start_retries(&self, error: &io::Error) -> FullDiskRetries<'_> {
        let released = self.remove_file();
        tracing::error!(%error, released, "disk is full, writes wait for space");
        self.inner.waiting.fetch_add(1, Ordering::AcqRel);
        FullDiskRetries { reserve: self, started: Instant::now(), timer: FullDiskTimer::default() }
    }

    /// Makes all writes that wait for space fail, now and later.
    pub(crate) fn end(&self) {
        self.inner.is_ending.store(true, Ordering::Release);
    }

    /// Whether the disk has space for the whole reserve file.
    fn has_space(&self) -> bool {
        let Some((path, bytes)) = &self.inner.file else { return false };
        let dir = path.parent().unwrap_or(Path::new("."));
        nix::sys::statvfs::statvfs(dir).is_ok_and(|disk| {
            disk.blocks_available().saturating_mul(disk.fragment_size()) >= *bytes
        })
    }
}

/// Retries of one write on a full disk. While it exists, [`Reserve::is_waiting`] is true.
pub(crate) struct FullDiskRetries<'a> {
    reserve: &'a Reserve,
    started: Instant,
    timer: FullDiskTimer,
}

impl FullDiskRetries<'_> {
    /// Whether to retry after another failure.
    pub(crate) fn should_continue(&mut self, error: &io::Error) -> bool {
        is_full(error)
            && !self.reserve.should_give_up(&mut self.timer)
            && !self.reserve.inner.is_ending.load(Ordering::Acquire)
    }

    pub(crate) fn succeeded(self) {
        tracing::info!(took = ?self.started.elapsed(), "disk has space, writes resume");
    }
}

impl Drop for FullDiskRetries<'_> {
    fn drop(&mut self) {
        self.reserve.inner.waiting.fetch_sub(1, Ordering::AcqRel);
    }
}

/// Whether an error means that the disk is full.
pub fn is_full(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::StorageFull
}

/// Converts an error of RocksDB. A full disk becomes [`io::ErrorKind::StorageFull`], a database that is open
/// elsewhere [`io::ErrorKind::ResourceBusy`].
pub fn storage_error(error: rocksdb::Error) -> io::Error {
    // RocksDB's C API reports errors as text only.
    let kind = match error.as_ref() {
        text if text.contains("No space left on device") => io::ErrorKind::StorageFull,
        text if text.contains("While lock file") || text.contains("lock hold by") => {
            io::ErrorKind::ResourceBusy
        }
        text if text.contains("No such file") || text.contains("Input/output error") => {
            io::ErrorKind::InvalidData
        }
        _ if error.kind() == rocksdb::ErrorKind::Corruption => io::ErrorKind::InvalidData,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, error)
}

/// Creates a file with allocated blocks.
fn allocate(path: &Path, bytes: u64) -> io::Result<()> {
    let mut file = File::options().write(true).create(true).truncate(true).open(path)?;
    let length = i64::try_from(bytes).map_err(io::Error::other)?;
    match fallocate(&file, FallocateFlags::empty(), 0, length) {
        Ok(()) => return Ok(()),
        Err(Errno::EOPNOTSUPP) => {}
        Err(error) => return Err(error.into()),
    }
    let piece = vec![0xA5; FILL_CHUNK_BYTES];
    let mut left = bytes;
    while left > 0 {
        let now = usize::try_from(left).unwrap_or(FILL_CHUNK_BYTES).min(FILL_CHUNK_BYTES);
        file.write_all(&piece[..now])?;
        left -= now as u64;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn full() -> io::Error {
        io::ErrorKind::StorageFull.into()
    }

    fn reserve(dir: &TempDir) -> Reserve {
        Reserve::at(dir.path().join("reserve"), 8192)
    }

    #[test]
    fn a_database_that_is_open_elsewhere_is_busy() {
        let dir = tempfile::tempdir().unwrap();
        let open = rocksdb::DB::open_default(&dir).unwrap();
        let error = rocksdb::DB::open_default(&dir).unwrap_err();
        assert_eq!(storage_error(error).kind(), io::ErrorKind::ResourceBusy);
        drop(open);
    }

    #[test]
    fn a_write_on_a_full_disk_releases_the_reserve_and_is_retried() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = reserve(&dir);
        reserve.fill().unwrap();
        assert_eq!(reserve.missing(), 0);
        let mut attempts = 0;
        let outcome = reserve.write(|| {
            attempts += 1;
            if attempts < 4 { Err(full()) } else { Ok(reserve.is_waiting()) }
        });
        assert!(outcome.unwrap(), "waiting is reported");
        assert!(!reserve.is_waiting());
        assert_eq!(reserve.missing(), 8192);
    }

    #[test]
    fn a_write_that_fails_although_there_is_space_fails_for_good() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = Reserve::with_give_up_after(dir.path().join("reserve"), 8192, Duration::ZERO);
        assert_eq!(reserve.write(|| Err::<(), _>(full())).unwrap_err().kind(), full().kind());
        assert!(!reserve.is_waiting());
    }

    #[test]
    fn a_write_is_retried_for_as_long_as_there_is_no_space() {
        let dir = tempfile::tempdir().unwrap();
        let reserve =
            Reserve::with_give_up_after(dir.path().join("reserve"), u64::MAX, Duration::ZERO);
        let mut timer = FullDiskTimer { since: Some(Instant::now()) };
        assert!(!reserve.should_give_up(&mut timer));
        assert!(timer.since.is_none(), "the limit starts anew with the next space");
    }

    #[test]
    fn other_errors_are_not_retried() {
        let mut attempts = 0;
        let dir = tempfile::tempdir().unwrap();
        let outcome: io::Result<()> = reserve(&dir).write(|| {
            attempts += 1;
            Err(io::Error::other("EIO"))
        });
        assert!(outcome.is_err());
        assert_eq!(attempts, 1);
    }

    #[test]
    fn writes_do_not_wait_for_space_while_the_member_ends() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = reserve(&dir);
        reserve.end();
        assert_eq!(reserve.write(|| Err::<(), _>(full())).unwrap_err().kind(), full().kind());
        assert!(!reserve.is_waiting());
    }

    #[test]
    fn opening_on_a_full_disk_uses_the_reserve() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = reserve(&dir);
        assert!(reserve.open(|| Err::<(), _>(full())).is_err(), "nothing is reserved yet");
        reserve.fill().unwrap();
        let opened = reserve.open(|| if reserve.missing() == 0 { Err(full()) } else { Ok(()) });
        opened.unwrap();
    }
}
