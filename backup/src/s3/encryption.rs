//! Encryption of backups that leave the machine: the STREAM construction (Hoang et al., 2015) with AES-256-GCM.
//!
//! A file begins with a magic text and a random salt, from which HKDF-SHA256 derives its key. Chunks of 64 KiB follow,
//! each with its tag. A nonce is the chunk's number and a mark for the last chunk, which is always shorter than the
//! others. So chunks can't be changed, reordered or cut off unnoticed.

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};
use std::io::{self, Read, Write};

pub(super) const MAGIC: &[u8; 16] = b"trireme-backup-1";
const CHUNK_BYTES: usize = 64 << 10;
const TAG_BYTES: usize = 16;

pub(super) type Key = [u8; 32];

fn file_key(key: &Key, salt: &[u8]) -> LessSafeKey {
    let (secret, info) = (Salt::new(HKDF_SHA256, salt).extract(key), [&MAGIC[..]]);
    LessSafeKey::new(
        secret.expand(&info, &AES_256_GCM).expect("a key is short enough for HKDF").into(),
    )
}

fn nonce(number: u64, is_last: bool) -> Nonce {
    let mut bytes = [0; 12];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    bytes[11] = is_last.into();
    Nonce::assume_unique_for_key(bytes)
}

fn read_up_to(from: &mut impl Read, bytes: usize) -> io::Result<Vec<u8>> {
    let mut chunk = Vec::with_capacity(bytes + TAG_BYTES);
    from.take(bytes as u64).read_to_end(&mut chunk)?;
    Ok(chunk)
}

/// Passes on the encrypted file piece by piece. A salt must be used for one content only.
pub(super) fn encrypt(
    key: &Key,
    salt: &[u8; 32],
    mut from: impl Read,
    mut emit: impl FnMut(Vec<u8>) -> io::Result<()>,
) -> io::Result<()> {
    let key = file_key(key, salt);
    emit([&MAGIC[..], salt].concat())?;
    for number in 0.. {
        let mut chunk = read_up_to(&mut from, CHUNK_BYTES)?;
        let is_last = chunk.len() < CHUNK_BYTES;
        key.seal_in_place_append_tag(nonce(number, is_last), Aad::empty(), &mut chunk)
            .expect("a chunk is short enough for GCM");
        emit(chunk)?;
        if is_last {
            break;
        }
    }
    Ok(())
}

pub(super) fn decrypt(key: &Key, mut from: impl Read, mut to: impl Write) -> io::Result<()> {
    let head = read_up_to(&mut from, MAGIC.len() + 32)?;
    let key = file_key(
        key,
        head.strip_prefix(MAGIC).ok_or_else(|| io::Error::other("not an encrypted backup"))?,
    );
    for number in 0.. {
        let mut chunk = read_up_to(&mut from, CHUNK_BYTES + TAG_BYTES)?;
        let is_last = chunk.len() < CHUNK_BYTES + TAG_BYTES;
        let cause = if number == 0 {
            "the encryption-key is wrong, or the backup is damaged"
        } else {
            "the backup is damaged"
        };
        to.write_all(
            key.open_in_place(nonce(number, is_last), Aad::empty(), &mut chunk)
                .map_err(|_| io::Error::other(cause))?,
        )?;
        if is_last {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_file_with_its_key_decrypts() {
        for length in [0, 1, CHUNK_BYTES, 2 * CHUNK_BYTES + 1] {
            let (plain, mut pieces) = (vec![7; length], Vec::new());
            let emit = |piece| {
                pieces.push(piece);
                Ok(())
            };
            encrypt(&[1; 32], &[2; 32], &plain[..], emit).unwrap();
            let open = |key: u8, pieces: &[Vec<u8>]| {
                let mut out = Vec::new();
                decrypt(&[key; 32], &pieces.concat()[..], &mut out).ok().map(|()| out)
            };
            assert_eq!(open(1, &pieces), Some(plain));
            assert_eq!(open(3, &pieces), None);
            assert_eq!(open(1, &pieces[..pieces.len() - 1]), None);
            assert_eq!(open(1, &[pieces.concat(), vec![0]]), None);
            pieces.insert(1, pieces[1].clone());
            assert_eq!(open(1, &pieces), None);
        }
    }
}
