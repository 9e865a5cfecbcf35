//! Imports a snapshot of etcd into an empty state, with its revisions, leases, alarms and users.

use std::{io, path::Path};

use bytes::Bytes;
use prost::Message as _;
use proto::etcdserverpb::AlarmMember;

use super::{LeaseRecord, bbolt_reader::Reader};
use crate::state::{
    Rev,
    batch::Batch,
    disk::{Disk, invalid},
    leases::Leases,
    schema::{
        APPLIED, AUTH_ENABLED, AUTH_REVISION, COMPACTED, COMPACTED_ON_DISK, KeyKind, REVISION,
        parse_revision,
    },
};

/// Bytes per write to the state, approximately.
const BATCH_BYTES: usize = 4 << 20;

/// Changes of revisions during the import.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Changes {
    /// Revisions to skip, so that clients notice that the store went back.
    pub(crate) bump: u64,
    /// Whether to mark everything up to the newest revision as compacted.
    pub(crate) mark_compacted: bool,
    /// Lowest first revision of a recovered cluster. That gets no alarms: their members are gone.
    pub(crate) recovered_at: Option<i64>,
}

/// Imports a snapshot into an empty state; blocks. `applied` is the log position of the new
/// cluster.
pub(crate) fn import(
    reader: &Reader,
    disk: &Disk,
    changes: Changes,
    applied: &[u8],
) -> io::Result<()> {
    let mut writer = BatchWriter { disk, batch: Batch::default() };
    let mut newest = Rev { main: 1, sub: 0 };
    reader.visit(b"key", |key, value| {
        let (rev, deleted) = parse_revision(key)?;
        newest = newest.max(rev);
        writer.batch.put_version(rev, deleted, Bytes::copy_from_slice(value));
        writer.spill()
    })?;
    let (mut compacted, mut compacted_on_disk) = (None, None);
    reader.visit(b"meta", |key, value| {
        match key {
            b"scheduledCompactRev" => compacted = Some(parse_revision(value)?.0.main),
            b"finishedCompactRev" => compacted_on_disk = Some(parse_revision(value)?.0.main),
            _ => {}
        }
        Ok(())
    })?;
    compacted = compacted.max(compacted_on_disk);
    // After a compaction of all keys there may be no version as new as the compaction.
    let mut revision = newest.main.max(compacted.unwrap_or(0));
    if changes.bump > 0 {
        let bump = i64::try_from(changes.bump).ok();
        let bumped = bump.and_then(|bump| revision.checked_add(bump));
        revision = bumped.ok_or_else(|| invalid("revision after the bump exceeds the maximum"))?;
        revision = revision.max(changes.recovered_at.unwrap_or(0));
        // `--bump-revision` writes a marker without a key, as etcd does, so that revisions continue
        // from here.
        writer.batch.put_version(Rev { main: revision, sub: 0 }, false, Bytes::new());
    }
    if changes.mark_compacted {
        compacted = Some(revision);
    }
    reader.visit(b"lease", |_, value| {
        let lease = LeaseRecord::decode(value).map_err(io::Error::other)?;
        Leases::put(&mut writer.batch, lease.id, lease.ttl, lease.remaining);
        writer.spill()
    })?;
    reader.visit(b"alarm", |key, _| {
        let alarm = AlarmMember::decode(key).map_err(io::Error::other)?;
        if changes.recovered_at.is_none() {
            crate::state::alarms::put(&mut writer.batch, &alarm);
        }
        Ok(())
    })?;
    import_auth(reader, &mut writer.batch)?;
    let batch = &mut writer.batch;
    batch.put_number(REVISION, revision);
    for (name, value) in [(COMPACTED, compacted), (COMPACTED_ON_DISK, compacted_on_disk)] {
        if let Some(value) = value.filter(|value| *value > 0) {
            batch.put_number(name, value);
        }
    }
    batch.put(KeyKind::Meta, APPLIED.as_bytes(), applied);
    writer.write()?;
    disk.flush()
}

fn import_auth(reader: &Reader, batch: &mut Batch) -> io::Result<()> {
    for (bucket, kind) in [(b"authUsers", KeyKind::User), (b"authRoles", KeyKind::Role)] {
        reader.visit(bucket, |key, value| {
            batch.put(kind, key, value);
            Ok(())
        })?;
    }
    reader.visit(b"auth", |key, value| {
        match key {
            b"authEnabled" => batch.put(KeyKind::Meta, AUTH_ENABLED.as_bytes(), value),
            b"authRevision" => batch.put(KeyKind::Meta, AUTH_REVISION.as_bytes(), value),
            _ => {}
        }
        Ok(())
    })
}

/// Creates an empty state, unless the directory has files.
pub(crate) fn empty_state(root: &Path) -> io::Result<Disk> {
    if root.read_dir().is_ok_and(|mut files| files.next().is_some()) {
        return Err(io::Error::new(
            io::ErrorKind::AlreadyExists,
            "data directory already holds a state",
        ));
    }
    Disk::open(root, &consensus::Reserve::default())
}

/// Collects records into batches.
struct BatchWriter<'a> {
    disk: &'a Disk,
    batch: Batch,
}

impl BatchWriter<'_> {
    /// Writes the batch once it is large enough.
    fn spill(&mut self) -> io::Result<()> {
        if self.batch.bytes() < BATCH_BYTES { Ok(()) } else { self.write() }
    }

    fn write(&mut self) -> io::Result<()> {
        self.disk.write(std::mem::take(&mut self.batch))
    }
}
