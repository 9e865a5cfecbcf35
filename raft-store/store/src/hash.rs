//! Hashes of the stored data, equal on members with the same data: etcd's `HashKV`, which covers
//! the same bytes in the same order.

use std::{io, ops::ControlFlow, time::Duration};

use crate::{
    Error,
    compaction_hashes::KvHash,
    state::{KeyRange, State, disk},
};

/// Bytes that are hashed for a compaction between two pauses.
const SLICE_BYTES: usize = 1 << 20;
/// Pause that leaves processor and disk to other work.
const SLICE_PAUSE: Duration = Duration::from_millis(5);

/// Computes and stores the hash of a revision that is about to be compacted: of the versions since
/// the previous compaction. Blocks.
pub(crate) fn hash_compacted(
    state: &State,
    revision: i64,
    previous: Option<i64>,
) -> io::Result<KvHash> {
    let mut bytes = 0;
    let hash = versions(state, revision, previous, |length| {
        bytes += length;
        if bytes >= SLICE_BYTES {
            bytes = 0;
            std::thread::park_timeout(SLICE_PAUSE);
        }
    })?;
    let hash = KvHash { hash, revision, compacted: previous };
    state.hashes.keep(hash);
    Ok(hash)
}

/// Hashes all versions up to a revision, or up to the newest for 0. Versions that a compaction has
/// made unreadable don't count, whether they are still on disk or not. Blocks.
pub(crate) fn hash_kv(state: &State, revision: i64) -> Result<KvHash, Error> {
    if let Some(hash) = state.hashes.find(revision) {
        return Ok(hash);
    }
    loop {
        let (now, compacted) = (state.revision(), state.compacted());
        let upto = if revision == 0 { now } else { revision };
        if revision > 0 && Some(revision) < compacted {
            return Err(Error::Compacted);
        }
        if upto > now {
            return Err(Error::FutureRevision);
        }
        let hash = versions(state, upto, compacted, |_| ());
        let hash = hash.map_err(|error| Error::Internal(error.to_string()))?;
        if state.compacted() == compacted {
            return Ok(KvHash { hash, revision: upto, compacted });
        }
    }
}

/// Hashes versions up to `upto`, by etcd's rule: of those at or before the compacted revision, only
/// versions that a read at `upto` finds, or all readable ones if no key exists there.
fn versions(
    state: &State,
    upto: i64,
    compacted: Option<i64>,
    mut read: impl FnMut(usize),
) -> io::Result<u32> {
    let mut is_empty = true;
    state.index.visit(KeyRange::new(b"\0", b"\0"), upto, |_, _| {
        is_empty = false;
        ControlFlow::Break(())
    });
    let counts = |key: &[u8], rev, compacted| {
        if is_empty {
            state.index.is_kept(key, rev, compacted)
        } else {
            state.index.get(key, upto).is_some_and(|found| found.rev == rev)
        }
    };
    let mut hash = crc32c::crc32c(b"key");
    state.disk.visit(0, |rev, deleted, key, value| {
        if rev.main > upto {
            return Ok(false);
        }
        read(key.len() + value.len());
        if let Some(compacted) = compacted.filter(|compacted| rev.main <= *compacted) {
            let kv = disk::decode(bytes::Bytes::copy_from_slice(value))?;
            if deleted || !counts(&kv.key, rev, compacted) {
                return Ok(true);
            }
        }
        hash = crc32c::crc32c_append(hash, key);
        hash = crc32c::crc32c_append(hash, value);
        Ok(true)
    })?;
    Ok(hash)
}

/// Hashes the whole database; blocks.
pub(crate) fn hash_all(state: &State) -> io::Result<u32> {
    // The hash of an empty database must not be 0, which JSON responses omit.
    let mut hash = crc32c::crc32c(b"revisions");
    state.disk.visit(0, |_, _, key, value| {
        hash = crc32c::crc32c_append(crc32c::crc32c_append(hash, key), value);
        Ok(true)
    })?;
    Ok(hash)
}
