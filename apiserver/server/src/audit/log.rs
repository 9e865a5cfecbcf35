//! Audit log file, rotated by size as upstream's: `audit.log` becomes `audit-2026-01-31T12-30-00.000.log`.

use async_trait::async_trait;
use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use parking_lot::Mutex;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::backend::{Record, Sink};
use super::config::{Format, LogConfig};

/// Time in the names of rotated files.
const TIME_FORMAT: &str = "%Y-%m-%dT%H-%M-%S%.3f";
/// Format for parsing, which takes any precision.
const PARSED_TIME_FORMAT: &str = "%Y-%m-%dT%H-%M-%S%.f";
const SECONDS_PER_DAY: i64 = 86_400;

pub(crate) struct Log {
    format: Format,
    output: Mutex<Output>,
}

enum Output {
    Stdout,
    File(LogFile),
}

/// Log file with its rotation.
struct LogFile {
    config: LogConfig,
    file: File,
    /// Bytes in the file.
    size: u64,
    /// Held while rotated files are compressed and deleted.
    cleaning: Arc<Mutex<()>>,
}

impl Log {
    /// Opens the file, and creates it and its directory if they are missing.
    pub(crate) fn open(config: &LogConfig) -> io::Result<Self> {
        let output = match config.path.to_str() {
            Some("-") => Output::Stdout,
            _ => Output::File(LogFile::open(config)?),
        };
        Ok(Self { format: config.format, output: Mutex::new(output) })
    }
}

#[async_trait]
impl Sink for Log {
    fn plugin(&self) -> &'static str {
        "log"
    }

    fn is_concurrent(&self) -> bool {
        false
    }

    async fn write(&self, records: &[Record]) -> Result<(), String> {
        let mut lines = String::new();
        for record in records {
            match self.format {
                Format::Json => lines.push_str(&record.json),
                Format::Legacy => lines.push_str(&record.event.legacy_text()),
            }
            lines.push('\n');
        }
        let write = || match &mut *self.output.lock() {
            Output::Stdout => io::stdout().lock().write_all(lines.as_bytes()),
            Output::File(file) => file.write(lines.as_bytes()),
        };
        stdx::task::in_place(write).map_err(|error| error.to_string())
    }
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).mode(0o600).open(path)
}

impl LogFile {
    fn open(config: &LogConfig) -> io::Result<Self> {
        let folder = stdx::file::parent(&config.path);
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        let file = open(&config.path)?;
        let size = file.metadata()?.len();
        Ok(Self { config: config.clone(), file, size, cleaning: Arc::default() })
    }

    fn write(&mut self, lines: &[u8]) -> io::Result<()> {
        let limit = self.config.max_size << 20;
        if limit > 0 && self.size > 0 && self.size + lines.len() as u64 > limit {
            self.rotate()?;
        }
        self.file.write_all(lines)?;
        self.size += lines.len() as u64;
        Ok(())
    }

    /// Renames the file, starts a new one, and removes old ones in a thread of its own.
    fn rotate(&mut self) -> io::Result<()> {
        let time = Timestamp::now().strftime(TIME_FORMAT).to_string();
        let (start, end) = name_parts(&self.config.path);
        let rotated = self.config.path.with_file_name(format!("{start}{time}{end}"));
        std::fs::rename(&self.config.path, rotated)?;
        self.file = open(&self.config.path)?;
        self.size = 0;
        let (config, cleaning) = (self.config.clone(), self.cleaning.clone());
        std::thread::Builder::new().name("audit-log".to_owned()).spawn(move || {
            let _alone = cleaning.lock();
            if let Err(error) = clean(&config) {
                tracing::warn!(%error, path = %config.path.display(), "rotated audit logs not cleaned up");
            }
        })?;
        Ok(())
    }
}

/// Text before and after the time in the name of a rotated file.
fn name_parts(path: &Path) -> (String, String) {
    let text =
        |part: Option<&std::ffi::OsStr>| part.unwrap_or_default().to_string_lossy().into_owned();
    let end = path.extension().map(|_| format!(".{}", text(path.extension())));
    (format!("{}-", text(path.file_stem())), end.unwrap_or_default())
}

/// Rotated files with their times, newest first.
fn rotated(path: &Path) -> io::Result<Vec<(Timestamp, PathBuf)>> {
    let (start, end) = name_parts(path);
    let mut found = Vec::new();
    for entry in std::fs::read_dir(stdx::file::parent(path))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let time = name.strip_prefix(&start).and_then(|rest| {
            let time = rest.strip_suffix(".gz").unwrap_or(rest).strip_suffix(&end)?;
            let time = DateTime::strptime(PARSED_TIME_FORMAT, time).ok()?;
            Some(time.to_zoned(TimeZone::UTC).ok()?.timestamp())
        });
        found.extend(time.map(|time| (time, entry.path())));
    }
    found.sort_by(|a, b| b.cmp(a));
    Ok(found)
}

/// Deletes rotated files beyond the limits and compresses the others.
fn clean(config: &LogConfig) -> io::Result<()> {
    let oldest = Timestamp::now().as_second() - i64::from(config.max_age) * SECONDS_PER_DAY;
    for (at, (time, path)) in rotated(&config.path)?.into_iter().enumerate() {
        let is_old = config.max_age > 0 && time.as_second() < oldest;
        if is_old || (config.max_backups > 0 && at >= config.max_backups) {
            std::fs::remove_file(path)?;
        } else if config.compress && path.extension().is_none_or(|end| end != "gz") {
            compress(&path)?;
        }
    }
    Ok(())
}

fn compress(path: &Path) -> io::Result<()> {
    let mut name = path.as_os_str().to_owned();
    name.push(".gz");
    // Overwrites what an interrupted attempt left.
    let compressed =
        OpenOptions::new().create(true).write(true).truncate(true).mode(0o600).open(name)?;
    let mut encoder = GzEncoder::new(compressed, Compression::default());
    io::copy(&mut File::open(path)?, &mut encoder)?;
    encoder.finish()?.sync_all()?;
    std::fs::remove_file(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    #[test]
    fn files_are_rotated_compressed_and_deleted() {
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("logs/audit.log");
        let config = LogConfig {
            max_size: 1,
            max_backups: 2,
            compress: true,
            ..LogConfig::new(path.clone())
        };
        let mut log = LogFile::open(&config).expect("a log file");
        std::fs::write(path.with_file_name("audit-note.log"), "other").expect("a file");
        let old = path.with_file_name("audit-2999-01-31T12-30-00.000.log");
        std::fs::write(&old, "kept").expect("a rotated file");
        let archive = old.with_extension("log.gz");
        std::fs::write(&archive, "half an archive of a killed server").expect("a file");
        compress(&old).expect("a compressed file");
        let mut text = String::new();
        let archived = File::open(&archive).expect("an archive");
        flate2::read::GzDecoder::new(archived).read_to_string(&mut text).expect("valid gzip");
        assert_eq!(text, "kept");
        std::fs::remove_file(archive).expect("the archive");
        let line = vec![b'x'; 600 << 10];
        for _ in 0..5 {
            log.write(&line).expect("a written line");
            // Names have milliseconds.
            let now = Timestamp::now().as_millisecond();
            while Timestamp::now().as_millisecond() == now {}
        }
        // Threads that are still to start find nothing to do.
        let alone = log.cleaning.lock();
        clean(&config).expect("old files removed");
        drop(alone);
        let left = rotated(&path).expect("a directory");
        assert_eq!(left.len(), 2);
        assert!(left.iter().all(|(_, path)| path.extension().is_some_and(|end| end == "gz")));
        assert!(path.with_file_name("audit-note.log").exists());
        assert_eq!(std::fs::metadata(&path).expect("the new file").len(), 600 << 10);
    }
}
