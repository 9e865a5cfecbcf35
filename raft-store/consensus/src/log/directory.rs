//! The log's directory: its lock, its format, and the conversion of an older format.
//!
//! The file `CURRENT` names the format. In [format 1](super::format_1) it is RocksDB's, so replacing it completes a
//! conversion in one step: until then the old log is untouched, and afterwards versions that know only format 1 refuse
//! the directory.

use std::{
    fs::{self, File},
    io,
    path::Path,
    sync::Arc,
    time::Duration,
};

use nix::{
    errno::Errno,
    fcntl::{FcntlArg, fcntl},
    libc,
};
use tokio::time::{Instant, sleep};

use super::{
    format_1::{self, RocksLog},
    segments::{self, Segments},
};
use crate::{LogDisk, Reserve, wire};

/// Time for another process, which may be terminating, to release the lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Name of the file that names the format.
const FORMAT_FILE: &str = "CURRENT";
/// Its content in the present format.
const FORMAT_2: &str = "Raft log of Trireme, format 2\n";
/// Space that a conversion needs besides that of the values.
const SPARE_BYTES: u64 = 2 << 20;

enum Format {
    /// No log has been completely created.
    Missing,
    RocksDb,
    Segments,
}

/// Refuses a damaged log.
pub(super) type Check<'a> = &'a (dyn Fn(Arc<dyn LogDisk>) -> io::Result<()> + Sync);

/// Opens or creates a log, or converts one that passes `check`. Waits while another process has it open.
pub(super) async fn open(
    dir: &Path,
    reserve: &Reserve,
    check: Check<'_>,
) -> io::Result<Arc<dyn LogDisk>> {
    let deadline = Instant::now() + LOCK_TIMEOUT;
    let lock = loop {
        match reserve.open(|| lock(dir)) {
            Err(error)
                if error.kind() == io::ErrorKind::ResourceBusy && Instant::now() < deadline =>
            {
                sleep(LOCK_POLL_INTERVAL).await;
            }
            outcome => break Arc::new(outcome?),
        }
    };
    let segments = stdx::task::in_place(|| reserve.open(|| open_locked(dir, &lock, check)))?;
    Ok(Arc::new(segments))
}

/// Opens a log without changing it, whether or not another process has it open.
pub(super) fn open_read_only(dir: &Path) -> io::Result<Arc<dyn LogDisk>> {
    match format(dir)? {
        Format::Missing => Err(io::Error::new(io::ErrorKind::NotFound, "there is no log")),
        Format::RocksDb => Ok(Arc::new(RocksLog::open(dir)?)),
        Format::Segments => Ok(Arc::new(Segments::open_read_only(dir)?)),
    }
}

fn open_locked(dir: &Path, lock: &Arc<File>, check: Check<'_>) -> io::Result<Segments> {
    match format(dir)? {
        Format::Segments => {}
        Format::Missing => create(dir)?,
        Format::RocksDb => convert(dir, lock, check)?,
    }
    let segments = Segments::open(dir, lock.clone())?;
    remove_files(dir, |name| format_1::owns(name) || stdx::file::is_unfinished(Path::new(name)))?;
    Ok(segments)
}

fn format(dir: &Path) -> io::Result<Format> {
    let path = dir.join(FORMAT_FILE);
    match fs::read(&path) {
        Ok(text) if text == FORMAT_2.as_bytes() => Ok(Format::Segments),
        Ok(text) if text.starts_with(b"MANIFEST-") => Ok(Format::RocksDb),
        Ok(text) => Err(io::Error::new(
            io::ErrorKind::Unsupported,
            format!(
                "{} names a format that this version does not know: {:?}",
                path.display(),
                String::from_utf8_lossy(&text).trim_end()
            ),
        )),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Format::Missing),
        Err(error) => Err(error),
    }
}

/// Creates an empty log. Segments that exist are kept.
fn create(dir: &Path) -> io::Result<()> {
    let names = file_names(dir)?;
    if names.iter().any(|name| format_1::holds_data(name)) {
        return Err(wire::invalid(&format!("{} is missing", dir.join(FORMAT_FILE).display())));
    }
    if !names.iter().any(|name| segments::is_segment(name)) {
        Segments::create(dir)?;
    }
    // The directory may be new, too.
    File::open(stdx::file::parent(dir))?.sync_all()?;
    set_format(dir)
}

/// Copies a log of format 1 to segments. Needs space for both.
fn convert(dir: &Path, lock: &Arc<File>, check: Check<'_>) -> io::Result<()> {
    let old = Arc::new(RocksLog::open(dir)?);
    check(old.clone())?;
    // An interrupted conversion leaves segments.
    remove_files(dir, segments::is_segment)?;
    check_space(dir, old.bytes()? + SPARE_BYTES)?;
    let converted = Segments::create(dir).and_then(|()| {
        let new = Segments::open(dir, lock.clone())?;
        old.copy(|writes| new.append(writes))?;
        set_format(dir)
    });
    if let Err(error) = converted {
        if matches!(format(dir)?, Format::RocksDb) {
            remove_files(dir, segments::is_segment)?;
        }
        return Err(io::Error::new(error.kind(), format!("converting it to format 2: {error}")));
    }
    tracing::info!(dir = %dir.display(), "log converted to format 2");
    Ok(())
}

fn check_space(dir: &Path, needed: u64) -> io::Result<()> {
    let disk = nix::sys::statvfs::statvfs(dir)?;
    let missing =
        needed.saturating_sub(disk.blocks_available().saturating_mul(disk.fragment_size()));
    if missing == 0 {
        return Ok(());
    }
    let text = format!(
        "converting it to format 2 needs {} MiB more free space",
        missing.div_ceil(1 << 20)
    );
    Err(io::Error::new(io::ErrorKind::StorageFull, text))
}

fn set_format(dir: &Path) -> io::Result<()> {
    segments::create_file(&dir.join(FORMAT_FILE), FORMAT_2.as_bytes())
}

fn file_names(dir: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

fn remove_files(dir: &Path, matches: fn(&str) -> bool) -> io::Result<()> {
    let names = file_names(dir)?;
    names.iter().filter(|name| matches(name)).try_for_each(|name| fs::remove_file(dir.join(name)))
}

/// Locks the directory until the file is closed. RocksDB locks the same file, and with a lock that conflicts with this.
fn lock(dir: &Path) -> io::Result<File> {
    fs::create_dir_all(dir)?;
    let path = dir.join("LOCK");
    let file = File::options().write(true).create(true).truncate(false).open(&path)?;
    let l_type = libc::F_WRLCK.try_into().map_err(io::Error::other)?;
    let whole = libc::flock { l_type, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };
    match fcntl(&file, FcntlArg::F_OFD_SETLK(&whole)) {
        Ok(_) => Ok(file),
        Err(Errno::EAGAIN | Errno::EACCES) => Err(io::Error::new(
            io::ErrorKind::ResourceBusy,
            format!("another process has locked {}", path.display()),
        )),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Write;

    fn key(index: u8) -> Vec<u8> {
        [b"l\0\0\0\0\0\0\0".as_slice(), &[index]].concat()
    }

    /// A log of format 1 with 3 MB in the entries '3' to '5', partly in its write-ahead log, and the note `mvote`.
    fn format_1() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        let db = rocksdb::DB::open_default(&dir).unwrap();
        for number in b'1'..=b'5' {
            db.flush().unwrap();
            db.put(key(number), vec![number; 1 << 20]).unwrap();
        }
        let mut batch = rocksdb::WriteBatch::default();
        batch.delete_range(key(b'0'), key(b'3'));
        batch.put(b"mvote", b"7");
        db.write(batch).unwrap();
        dir
    }

    /// First bytes of all entries.
    fn entries(log: &Arc<dyn LogDisk>) -> String {
        let mut firsts = String::new();
        let mut add = |value: &[u8]| {
            firsts.push(value[0].into());
            Ok(true)
        };
        log.visit(b"l", b"m", &mut add).unwrap();
        firsts
    }

    async fn open(dir: &tempfile::TempDir) -> io::Result<Arc<dyn LogDisk>> {
        super::open(dir.path(), &Reserve::default(), &|_| Ok(())).await
    }

    #[tokio::test]
    async fn a_log_of_format_1_is_converted() {
        let dir = format_1();
        assert_eq!(entries(&open_read_only(dir.path()).unwrap()), "345");
        assert!(matches!(format(dir.path()), Ok(Format::RocksDb)), "reading changes nothing");
        let log = open(&dir).await.unwrap();
        log.write(&[Write::Put(key(b'6'), b"6".into())], true).await.unwrap();
        drop(log);
        let log = open(&dir).await.unwrap();
        assert_eq!(entries(&log), "3456");
        assert_eq!(log.get(b"mvote").unwrap().unwrap(), b"7");
        let mut names = file_names(dir.path()).unwrap();
        names.retain(|name| !segments::is_segment(name));
        names.sort();
        assert_eq!(names, ["CURRENT", "LOCK"]);
    }

    #[tokio::test]
    async fn a_damaged_log_of_format_1_is_not_converted() {
        let dir = format_1();
        let refuse = |_| Err(wire::invalid("damaged"));
        super::open(dir.path(), &Reserve::default(), &refuse).await.unwrap_err();
        assert!(matches!(format(dir.path()), Ok(Format::RocksDb)));
    }

    #[tokio::test]
    async fn an_interrupted_conversion_begins_again() {
        let dir = format_1();
        Segments::create(dir.path()).unwrap();
        let partial = Segments::open(dir.path(), Arc::new(lock(dir.path()).unwrap())).unwrap();
        partial.append(&[Write::Put(key(b'1'), b"1".into())]).unwrap();
        drop(partial);
        assert_eq!(entries(&open(&dir).await.unwrap()), "345");
    }

    #[tokio::test]
    async fn rocksdb_refuses_a_converted_log_and_leaves_it_whole() {
        let dir = format_1();
        drop(open(&dir).await.unwrap());
        assert!(rocksdb::DB::open_default(&dir).is_err());
        assert_eq!(entries(&open(&dir).await.unwrap()), "345");
    }

    #[tokio::test(start_paused = true)]
    async fn a_log_that_is_open_in_either_format_is_busy() {
        let dir = format_1();
        let old = rocksdb::DB::open_default(&dir).unwrap();
        // Only once: closing the file releases RocksDB's lock, which is that of this very process.
        assert_eq!(lock(dir.path()).unwrap_err().kind(), io::ErrorKind::ResourceBusy);
        drop(old);
        let _new = open(&dir).await.unwrap();
        assert_eq!(open(&dir).await.unwrap_err().kind(), io::ErrorKind::ResourceBusy);
    }

    #[tokio::test]
    async fn a_log_of_an_unknown_format_is_refused_and_kept() {
        let dir = format_1();
        let current = dir.path().join(FORMAT_FILE);
        let original = fs::read(&current).unwrap();
        fs::write(&current, "format 3\n").unwrap();
        assert!(open(&dir).await.unwrap_err().to_string().ends_with("not know: \"format 3\""));
        fs::remove_file(&current).unwrap();
        assert!(open(&dir).await.unwrap_err().to_string().ends_with("CURRENT is missing"));
        fs::write(&current, original).unwrap();
        assert_eq!(entries(&open(&dir).await.unwrap()), "345");
    }
}
