//! Bytes of a segment. Numbers are big-endian, checksums CRC-32C.
//!
//! ```text
//! segment  salt (4), frame …, zeros
//! frame    length of the body (4), checksum of the body (4), checksum of salt, offset and these 8 bytes (4), body
//! body     number of the oldest segment that is needed (8), change …
//! change   kind (1), length (4), key, length (4), value or end of the range
//! ```
//!
//! The random salt and the offset keep a frame within a client's value from being taken for one of the log.

use std::io;

use bytes::{Buf, BufMut};
use crc32c::{crc32c, crc32c_append};

use crate::{Write, wire};

/// Bytes before the first frame.
pub(super) const SALT_BYTES: usize = 4;
/// Bytes of a frame before its body.
pub(super) const HEADER_BYTES: usize = 12;
/// Bytes of a body without changes.
pub(super) const EMPTY_BODY_BYTES: usize = 8;
/// Bytes of a change besides its key and value.
const CHANGE_OVERHEAD_BYTES: usize = 9;

const PUT: u8 = 1;
const DELETE: u8 = 2;
const DELETE_RANGE: u8 = 3;

pub(super) type Salt = [u8; SALT_BYTES];

/// A [`Write`] in a frame.
pub(super) enum Change<'a> {
    /// `offset` is that of the value in the segment.
    Put {
        key: &'a [u8],
        value: &'a [u8],
        offset: u64,
    },
    Delete(&'a [u8]),
    DeleteRange(&'a [u8], &'a [u8]),
}

/// Changes that were written together.
pub(super) struct Frame<'a> {
    /// Number of the oldest segment that the log needs.
    pub(super) oldest: u64,
    pub(super) start: u64,
    /// Offset behind the frame.
    pub(super) end: u64,
    changes: &'a [u8],
}

/// Encodes a frame for this offset.
pub(super) fn encode(
    salt: Salt,
    offset: u64,
    oldest: u64,
    writes: &[Write],
) -> io::Result<Vec<u8>> {
    let length = |bytes: &[u8]| u32::try_from(bytes.len()).map_err(io::Error::other);
    let changes = writes.iter().map(|write| match write {
        Write::Put(key, value) => (PUT, key, value.as_slice()),
        Write::Delete(key) => (DELETE, key, [].as_slice()),
        Write::DeleteRange(from, to) => (DELETE_RANGE, from, to.as_slice()),
    });
    let sizes = changes.clone().map(|(_, key, value)| key.len() + value.len());
    let size = sizes.sum::<usize>() + writes.len() * CHANGE_OVERHEAD_BYTES;
    let mut bytes = Vec::with_capacity(HEADER_BYTES + EMPTY_BODY_BYTES + size);
    bytes.put_bytes(0, HEADER_BYTES);
    bytes.put_u64(oldest);
    for (kind, key, value) in changes {
        bytes.put_u8(kind);
        for part in [key, value] {
            bytes.put_u32(length(part)?);
            bytes.put_slice(part);
        }
    }
    let (mut header, body) = bytes.split_at_mut(HEADER_BYTES);
    let (length, checksum) = (length(body)?, crc32c(body));
    for number in [length, checksum, header_checksum(salt, offset, length, checksum)] {
        header.put_u32(number);
    }
    Ok(bytes)
}

fn header_checksum(salt: Salt, offset: u64, length: u32, checksum: u32) -> u32 {
    let sum = crc32c_append(crc32c(&salt), &offset.to_be_bytes());
    crc32c_append(crc32c_append(sum, &length.to_be_bytes()), &checksum.to_be_bytes())
}

impl<'a> Frame<'a> {
    /// Decodes the frame at the beginning of `bytes`, which are at this offset of a segment. Returns `None` unless it is
    /// whole and intact.
    pub(super) fn decode(salt: Salt, offset: u64, mut bytes: &'a [u8]) -> Option<Self> {
        let length = bytes.try_get_u32().ok()?;
        let (checksum, own) = (bytes.try_get_u32().ok()?, bytes.try_get_u32().ok()?);
        let body = bytes.get(..usize::try_from(length).ok()?)?;
        let is_intact = body.len() >= EMPTY_BODY_BYTES
            && own == header_checksum(salt, offset, length, checksum)
            && checksum == crc32c(body);
        is_intact.then(|| Self::of_body(offset, body))
    }

    /// Reads a result of [`encode`].
    pub(super) fn encoded(offset: u64, bytes: &'a [u8]) -> Self {
        Self::of_body(offset, &bytes[HEADER_BYTES..])
    }

    fn of_body(offset: u64, mut body: &'a [u8]) -> Self {
        let end = offset + (HEADER_BYTES + body.len()) as u64;
        Self { oldest: body.get_u64(), start: offset, end, changes: body }
    }

    /// Calls `each` with the changes in order.
    pub(super) fn for_each(&self, mut each: impl FnMut(Change<'a>)) -> io::Result<()> {
        let invalid = || wire::invalid("a change that this version does not know");
        let mut rest = self.changes;
        while let Ok(kind) = rest.try_get_u8() {
            let key = take_part(&mut rest).ok_or_else(invalid)?;
            let value = take_part(&mut rest).ok_or_else(invalid)?;
            let offset = self.end - (rest.len() + value.len()) as u64;
            each(match kind {
                PUT => Change::Put { key, value, offset },
                DELETE => Change::Delete(key),
                DELETE_RANGE => Change::DeleteRange(key, value),
                _ => return Err(invalid()),
            });
        }
        Ok(())
    }
}

fn take_part<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(bytes.try_get_u32().ok()?).ok()?;
    bytes.split_off(..length)
}

/// A segment's intact frames.
pub(super) struct Content<'a> {
    pub(super) salt: Salt,
    /// At least one.
    pub(super) frames: Vec<Frame<'a>>,
    /// Offset and bytes of the last of them.
    pub(super) last_frame: (u64, &'a [u8]),
    /// Offset behind it.
    pub(super) end: u64,
    /// Bytes from there on.
    pub(super) rest: &'a [u8],
}

impl<'a> Content<'a> {
    /// Returns `None` if the first frame, with which a segment is created, isn't intact.
    pub(super) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (&salt, rest) = bytes.split_first_chunk()?;
        let mut frames = vec![Frame::decode(salt, SALT_BYTES as u64, rest)?];
        let written = bytes.iter().rposition(|byte| *byte != 0)?;
        loop {
            let Frame { start, end, .. } = *frames.last()?;
            let (from, to) = (usize::try_from(start).ok()?, usize::try_from(end).ok()?);
            let Some(next) =
                (to..written).find_map(|at| Frame::decode(salt, at as u64, &bytes[at..]))
            else {
                let (last_frame, rest) = ((start, &bytes[from..to]), &bytes[to..]);
                return Some(Self { salt, frames, last_frame, end, rest });
            };
            frames.push(next);
        }
    }

    /// The frames up to the first that isn't intact.
    pub(super) fn before_gap(&self) -> &[Frame<'a>] {
        self.frames.chunk_by(|one, next| one.end == next.start).next().unwrap_or_default()
    }
}
