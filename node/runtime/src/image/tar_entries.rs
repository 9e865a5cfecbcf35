//! Iteration over a tar archive in bounded memory. The `tar` crate reads long names and PAX headers
//! into memory whatever their size, and gigabytes of them compress to a small layer.

use std::cell::Cell;
use std::io::{self, Read};
use tar::{Archive, Entry};

/// Maximum size of the headers of one entry, as in Go's `archive/tar`.
const MAX_HEADER_BYTES: u64 = 1 << 20;

/// A reader that fails beyond a position.
struct Bounded<'a, R> {
    inner: R,
    position: u64,
    end: &'a Cell<u64>,
}

impl<R: Read> Read for Bounded<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position > self.end.get() {
            let reason = format!("tar header is longer than {MAX_HEADER_BYTES} bytes");
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
        let count = self.inner.read(buffer)?;
        self.position += count as u64;
        Ok(count)
    }
}

/// Visits the entries of an archive until the first error.
pub(super) fn for_each(
    inner: impl Read,
    mut visit: impl FnMut(Entry<'_, &mut dyn Read>) -> io::Result<()>,
) -> io::Result<()> {
    let end = Cell::new(MAX_HEADER_BYTES);
    let reader: &mut dyn Read = &mut Bounded { inner, position: 0, end: &end };
    let mut archive = Archive::new(reader);
    for entry in archive.entries()? {
        let entry = entry?;
        let is_sparse = entry.header().entry_type().is_gnu_sparse();
        let stored = if is_sparse { entry.header().entry_size()? } else { entry.size() };
        end.set(stored.saturating_add(entry.raw_file_position() + MAX_HEADER_BYTES));
        visit(entry)?;
    }
    Ok(())
}
