//! Decompresses layers and computes digests. Layers may be uncompressed, gzip or zstd, whatever
//! their media type says.

use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};

/// Size of the blocks passed between threads, in bytes.
const BLOCK_BYTES: usize = 1 << 18;
/// Maximum number of decompressed blocks that wait for the reading thread.
const QUEUED_BLOCKS: usize = 16;

/// Opens an archive and decompresses it if necessary. Unlike a layer, it may use bzip2 or xz.
pub(super) fn open(path: &Path) -> io::Result<Box<dyn Read + Send>> {
    let mut reader = BufReader::new(File::open(path)?);
    match reader.fill_buf()? {
        [0xfd, b'7', b'z', b'X', ..] => Ok(Box::new(lzma_rust2::XzReader::new(reader, true))),
        [b'B', b'Z', b'h', ..] => Ok(Box::new(bzip2::bufread::MultiBzDecoder::new(reader))),
        _ => decompress(reader),
    }
}

/// Decompresses gzip and zstd, detected by their magic numbers. Fails for other known formats.
pub(super) fn decompress(reader: impl Read + Send + 'static) -> io::Result<Box<dyn Read + Send>> {
    let mut reader = BufReader::with_capacity(BLOCK_BYTES, reader);
    // No tar archive begins with these bytes, and every layer is longer than a magic number.
    Ok(match reader.fill_buf()? {
        [0x1f, 0x8b, ..] => Box::new(flate2::bufread::MultiGzDecoder::new(reader)),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Box::new(zstd::Decoder::with_buffer(reader)?),
        [0xfd, b'7', b'z', b'X', ..] => return Err(unsupported("xz")),
        [b'B', b'Z', b'h', ..] => return Err(unsupported("bzip2")),
        _ => Box::new(reader),
    })
}

/// Compression of a file as a suffix of its media type: `+gzip`, `+zstd` or nothing.
pub(super) fn media_type_suffix(path: &Path) -> io::Result<&'static str> {
    let mut magic = Vec::new();
    File::open(path)?.take(4).read_to_end(&mut magic)?;
    Ok(match magic[..] {
        [0x1f, 0x8b, ..] => "+gzip",
        [0x28, 0xb5, 0x2f, 0xfd] => "+zstd",
        _ => "",
    })
}

/// Digest of a file.
pub(super) fn digest(path: &Path) -> io::Result<String> {
    DigestReader::new(File::open(path)?).finish()
}

fn unsupported(format: &str) -> io::Error {
    io::Error::new(
        io::ErrorKind::Unsupported,
        format!("compressed with {format}, which is not supported; use gzip or zstd"),
    )
}

/// Decompresses in a separate thread, in parallel with the thread that writes files. Reads `source`
/// to its end, even if the compressed data ends before.
pub(super) fn decompress_in_thread(source: impl Read + Send + 'static) -> BlockReader {
    let (sender, blocks) = sync_channel(QUEUED_BLOCKS);
    std::thread::spawn(move || {
        let source = SharedReader(Arc::new(Mutex::new(source)));
        let decompress_all = || -> io::Result<()> {
            let mut reader = decompress(source.clone())?;
            loop {
                let mut block = Vec::with_capacity(BLOCK_BYTES);
                reader.by_ref().take(BLOCK_BYTES as u64).read_to_end(&mut block)?;
                // The receiver is gone if the other thread has failed; it reports the error.
                if block.is_empty() || sender.send(Ok(block)).is_err() {
                    break;
                }
            }
            io::copy(&mut source.clone(), &mut io::sink()).map(drop)
        };
        if let Err(error) = decompress_all() {
            let _ = sender.send(Err(error));
        }
    });
    BlockReader { blocks, block: Vec::new(), position: 0 }
}

/// A shared reader: the source is read further after its decompressor is gone.
struct SharedReader<R>(Arc<Mutex<R>>);

impl<R> Clone for SharedReader<R> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<R: Read> Read for SharedReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.lock().read(buffer)
    }
}

/// Reader of blocks that another thread decompresses.
pub(super) struct BlockReader {
    blocks: Receiver<io::Result<Vec<u8>>>,
    block: Vec<u8>,
    position: usize,
}

impl Read for BlockReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position == self.block.len() {
            let Ok(block) = self.blocks.recv() else { return Ok(0) };
            (self.block, self.position) = (block?, 0);
        }
        let count = buffer.len().min(self.block.len() - self.position);
        buffer[..count].copy_from_slice(&self.block[self.position..self.position + count]);
        self.position += count;
        Ok(count)
    }
}

/// A reader that computes the digest of everything it reads.
pub(super) struct DigestReader<R> {
    inner: R,
    hasher: Sha256,
}

impl<R: Read> DigestReader<R> {
    pub(super) fn new(inner: R) -> Self {
        Self { inner, hasher: Sha256::new() }
    }

    /// Reads to the end, because a tar reader stops at the end mark, and returns the digest.
    pub(super) fn finish(mut self) -> io::Result<String> {
        io::copy(&mut self, &mut io::sink())?;
        Ok(registry::name_digest(&self.hasher.finalize()))
    }
}

impl<R: Read> Read for DigestReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.hasher.update(&buffer[..count]);
        Ok(count)
    }
}
