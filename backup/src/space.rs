//! Disk space: a backup fails before the store on the same disk would.

use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Space that stays free, or a quarter of a small disk. The store stops writing at 64 MiB, or an eighth.
const MIN_FREE_BYTES: u64 = 512 << 20;
/// Bytes written between two measurements.
const STEP_BYTES: usize = 1 << 20;

/// Size and available bytes of the disk of a directory.
fn measure(dir: &Path) -> io::Result<(u64, u64)> {
    let disk = nix::sys::statvfs::statvfs(dir)?;
    let bytes = |blocks: u64| blocks.saturating_mul(disk.fragment_size());
    Ok((bytes(disk.blocks()), bytes(disk.blocks_available())))
}

/// Bytes that backups, which now take `used`, may take: as much as they leave free, and at most a tenth of the
/// store's disk.
pub(crate) fn budget(dir: &Path, data_dir: &Path, used: u64) -> io::Result<u64> {
    let (size, available) = measure(dir)?;
    let half = available.saturating_add(used) / 2;
    Ok(match (size, dir.metadata()?.dev() == data_dir.metadata()?.dev()) {
        // Some network file systems report no size.
        (0, _) => u64::MAX,
        (_, true) => half.min(size / 10),
        (_, false) => half,
    })
}

/// Measures a disk while it is written to, because other programs fill it too.
pub(crate) struct Guard<'a> {
    dir: &'a Path,
    unmeasured_bytes: usize,
}

impl<'a> Guard<'a> {
    pub(crate) fn new(dir: &'a Path) -> Self {
        Self { dir, unmeasured_bytes: STEP_BYTES }
    }

    /// Fails if the disk has no space for a write.
    pub(crate) fn admit(&mut self, bytes: usize) -> io::Result<()> {
        self.unmeasured_bytes += bytes;
        if self.unmeasured_bytes < STEP_BYTES {
            return Ok(());
        }
        let (size, available) = measure(self.dir)?;
        let required = MIN_FREE_BYTES.min(size / 4);
        if available.saturating_sub(bytes as u64) < required {
            let text =
                format!("not enough space: {} MiB of the disk must stay free", required >> 20);
            return Err(io::Error::new(io::ErrorKind::StorageFull, text));
        }
        self.unmeasured_bytes = 0;
        Ok(())
    }
}

/// Writer under a guard.
pub(crate) struct Guarded<'a, W>(pub W, pub Guard<'a>);

impl<W: Write> Write for Guarded<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.1.admit(bytes.len())?;
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
