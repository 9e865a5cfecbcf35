//! Makes the requests of Go's gRPC clients acceptable to `h2`.
//!
//! They send the socket's path as `:authority`, for which `h2` resets the stream. The value is
//! overwritten in place, so no frame changes its length. Its entry in the HPACK table gets no
//! larger than the client's, so every index of the client stays valid (RFC 7541, section 2.3.3).

use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

const PREFACE_BYTES: usize = 24;
/// Frame size that servers announce by default.
pub(crate) const MAX_FRAME_BYTES: usize = 16_384;
const HEADERS: u8 = 1;
/// Flags of a HEADERS frame, with the bytes that each puts before the fields.
const PREFIXES: [(u8, usize); 2] = [(0x08, 1), (0x20, 5)];
/// Index of `:authority` in the static table.
const AUTHORITY: usize = 1;

/// Copies a client's frames until the connection ends.
pub(crate) async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let mut preface = [0; PREFACE_BYTES];
    from.read_exact(&mut preface).await?;
    to.write_all(&preface).await?;
    loop {
        let mut head = [0; 9];
        from.read_exact(&mut head).await?;
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        if length > MAX_FRAME_BYTES {
            return Err(io::Error::other("frame is too large"));
        }
        let mut payload = vec![0; length];
        from.read_exact(&mut payload).await?;
        if head[3] == HEADERS {
            let start = PREFIXES.iter().filter(|one| head[4] & one.0 != 0).map(|one| one.1).sum();
            overwrite(&mut payload, start);
        }
        to.write_all(&head).await?;
        to.write_all(&payload).await?;
    }
}

/// Overwrites the authority, if the fields from `at` on have it as a literal.
fn overwrite(block: &mut [u8], mut at: usize) -> Option<()> {
    loop {
        let (bits, is_literal) = match *block.get(at)? {
            0x80.. => (7, false),
            0x40..0x80 => (6, true),
            0x20..0x40 => (5, false),
            _ => (4, true),
        };
        let index = integer(block, &mut at, bits)?;
        if !is_literal {
            continue;
        }
        let mut is_authority = index == AUTHORITY;
        if index == 0 {
            let length = integer(block, &mut at, 7)?;
            is_authority = block.get(at..at + length)? == b":authority";
            at += length;
        }
        let start = at;
        let length = integer(block, &mut at, 7)?;
        if is_authority {
            block.get_mut(at..at + length)?.fill(b'x');
            // Without Huffman coding.
            block[start] &= 0x7f;
            return Some(());
        }
        at += length;
    }
}

/// Reads an integer that begins in the low `bits` of a byte (RFC 7541, section 5.1).
fn integer(block: &[u8], at: &mut usize, bits: u8) -> Option<usize> {
    let mut next = || {
        *at += 1;
        block.get(*at - 1).copied().map(usize::from)
    };
    let mask = (1_usize << bits) - 1;
    let mut value = next()? & mask;
    if value < mask {
        return Some(value);
    }
    for shift in [0, 7, 14, 21] {
        let byte = next()?;
        value += (byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_authority_is_overwritten() {
        let before = b"\x3f\xe1\x1f\x83\x45\x02/A\x40\x02te\x01A".as_slice();
        let mut block = [before, b"\x41\x83\xf1\xe3\xc2"].concat();
        for end in 0..block.len() {
            assert_eq!(overwrite(&mut block[..end], 0), None);
        }
        overwrite(&mut block, 0);
        assert_eq!(block, [before, b"\x41\x03xxx"].concat());
    }
}
