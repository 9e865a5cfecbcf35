//! Reads a container's log for `kubectl logs`: tail, since, timestamps, follow.

use bytes::Bytes;
use jiff::Timestamp;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;
use tokio::sync::mpsc;

/// Interval at which a followed file is checked for new records.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time without a write after which the last rotated file counts as complete.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// Block size of the backward search for the last lines.
const TAIL_BLOCK_BYTES: u64 = 64 << 10;
/// Approximate size of a chunk of output.
const CHUNK_BYTES: usize = 32 << 10;

/// Filters and format of a log request.
#[derive(Clone, Debug, Default)]
pub struct Query {
    /// Continue at the end of the file, as long as the container runs.
    pub follow: bool,
    /// Maximum number of lines, counted from the end.
    pub tail: Option<u64>,
    /// Omit records before this time.
    pub since: Option<Timestamp>,
    /// Prefix each line with its time.
    pub timestamps: bool,
    /// Maximum number of bytes.
    pub limit_bytes: Option<u64>,
    /// Only this stream: `stdout` or `stderr`.
    pub stream: Option<&'static str>,
}

/// Sends the requested part of a log to `out`. Returns at the end of the file, or when following,
/// once `running` returns `false` and the rest has been sent.
pub async fn follow(
    path: &Path,
    query: Query,
    running: impl Fn() -> bool + Send + Sync,
    out: mpsc::Sender<Bytes>,
) -> io::Result<()> {
    let mut file = File::open(path)?;
    if let Some(lines) = query.tail {
        let offset = tail_offset(&mut file, lines)?;
        file.seek(SeekFrom::Start(offset))?;
    }
    let mut source = LogFile {
        inode: file.metadata()?.ino(),
        reader: BufReader::new(file),
        partial: Vec::new(),
    };
    let mut left = query.limit_bytes.unwrap_or(u64::MAX);
    let mut is_continued = false;
    loop {
        // `running` is checked before the read, so that the last records are never missed.
        let is_running = query.follow && running();
        let mut chunk = Vec::new();
        while let Some(record) = source.next()? {
            format_record(&record, &query, &mut is_continued, &mut chunk);
            if chunk.len() >= CHUNK_BYTES && !send(&out, &mut chunk, &mut left).await {
                return Ok(());
            }
        }
        if !send(&out, &mut chunk, &mut left).await {
            return Ok(());
        }
        if source.is_rotated(path) && !(is_running && source.may_grow(path)) {
            // The old file may have got more records between the last read and the rotation.
            while let Some(record) = source.next()? {
                format_record(&record, &query, &mut is_continued, &mut chunk);
            }
            if !send(&out, &mut chunk, &mut left).await {
                return Ok(());
            }
            source.open_next(path)?;
            continue;
        }
        if !is_running {
            return Ok(());
        }
        tokio::select! {
            () = out.closed() => return Ok(()),
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
    }
}

/// The output in the last records of a log.
pub fn tail(path: &Path, records: u64) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let offset = tail_offset(&mut file, records)?;
    file.seek(SeekFrom::Start(offset))?;
    let mut output = Vec::new();
    for record in BufReader::new(file).split(b'\n') {
        format_record(&record?, &Query::default(), &mut false, &mut output);
    }
    Ok(output)
}

/// Sends a chunk, cut to the remaining `left` bytes. Returns `false` when the limit is reached or
/// the receiver is gone.
async fn send(out: &mpsc::Sender<Bytes>, chunk: &mut Vec<u8>, left: &mut u64) -> bool {
    let mut chunk = std::mem::take(chunk);
    chunk.truncate(usize::try_from(*left).unwrap_or(usize::MAX));
    *left -= chunk.len() as u64;
    let sent = chunk.is_empty() || out.send(chunk.into()).await.is_ok();
    sent && *left > 0
}

/// An open log file that grows and may be rotated.
struct LogFile {
    reader: BufReader<File>,
    inode: u64,
    /// Beginning of a record that is not complete yet.
    partial: Vec<u8>,
}

impl LogFile {
    /// The next complete record, without its line feed.
    fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        self.reader.read_until(b'\n', &mut self.partial)?;
        if self.partial.pop_if(|byte| *byte == b'\n').is_some() {
            return Ok(Some(std::mem::take(&mut self.partial)));
        }
        Ok(None)
    }

    /// Whether `path` is another file by now.
    fn is_rotated(&self, path: &Path) -> bool {
        std::fs::metadata(path).is_ok_and(|meta| meta.ino() != self.inode)
    }

    /// Whether this rotated file may get more records: containerd writes its buffer there after it has opened the next.
    fn may_grow(&self, path: &Path) -> bool {
        let last = super::rotated(path).pop().and_then(|last| std::fs::metadata(last).ok());
        let written =
            last.filter(|meta| meta.ino() == self.inode).and_then(|meta| meta.modified().ok());
        written.is_some_and(|at| at.elapsed().is_ok_and(|age| age < SETTLE_TIME))
    }

    /// Opens the next newer file. Several rotations may have happened since this one was opened.
    fn open_next(&mut self, path: &Path) -> io::Result<()> {
        let inode = |path: &Path| std::fs::metadata(path).map(|meta| meta.ino()).ok();
        let old = super::rotated(path);
        let own = old.iter().position(|one| inode(one) == Some(self.inode));
        let next = own.and_then(|own| old.get(own + 1));
        let file = File::open(next.map_or(path, |next| next.as_path()))?;
        self.inode = file.metadata()?.ino();
        self.reader = BufReader::new(file);
        self.partial.clear();
        Ok(())
    }
}

/// Appends a record in the requested format. Lines that are not CRI records are skipped.
/// `is_continued` says whether the record before was partial.
fn format_record(record: &[u8], query: &Query, is_continued: &mut bool, out: &mut Vec<u8>) {
    let mut parts = record.splitn(4, |byte| *byte == b' ');
    let (Some(time), Some(stream), Some(mark), Some(text)) =
        (parts.next(), parts.next(), parts.next(), parts.next())
    else {
        return;
    };
    if query.stream.is_some_and(|wanted| wanted.as_bytes() != stream) {
        return;
    }
    if let Some(since) = query.since {
        let at = std::str::from_utf8(time).ok().and_then(|time| time.parse::<Timestamp>().ok());
        if at.is_some_and(|at| at < since) {
            return;
        }
    }
    if query.timestamps && !*is_continued {
        out.extend_from_slice(time);
        out.push(b' ');
    }
    out.extend_from_slice(text);
    *is_continued = !mark.starts_with(b"F");
    if !*is_continued {
        out.push(b'\n');
    }
}

/// Offset at which the last `lines` lines of a file begin.
fn tail_offset(file: &mut File, lines: u64) -> io::Result<u64> {
    let end = file.seek(SeekFrom::End(0))?;
    if lines == 0 {
        return Ok(end);
    }
    let (mut at, mut seen) = (end, 0);
    while at > 0 {
        let start = at.saturating_sub(TAIL_BLOCK_BYTES);
        file.seek(SeekFrom::Start(start))?;
        let mut block = Vec::new();
        file.by_ref().take(at - start).read_to_end(&mut block)?;
        for (index, byte) in block.iter().enumerate().rev() {
            let position = start + index as u64;
            if *byte == b'\n' && position + 1 != end {
                seen += 1;
                if seen == lines {
                    return Ok(position + 1);
                }
            }
        }
        at = start;
    }
    Ok(0)
}
