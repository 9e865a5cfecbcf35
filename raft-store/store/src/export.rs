//! Snapshots that the process of a member writes to a file itself.

use std::{
    fs::File,
    io::{self, Write},
    path::Path,
};

use sha2::{Digest, Sha256};

use crate::{Handle, snapshot_file};

/// Writes a member's state as a snapshot with its checksum; blocks, and needs no quorum.
///
/// `progress` gets the size of each record before it is written, and can end the export with an error.
pub fn export(
    member: &Handle,
    path: &Path,
    progress: &mut dyn FnMut(usize) -> io::Result<()>,
) -> io::Result<()> {
    if let Some(damage) = member.damage() {
        return Err(io::Error::other(damage));
    }
    if member.inner.machine.is_fenced() {
        return Err(io::Error::other("this member's data has diverged from the cluster's"));
    }
    let cluster = snapshot_file::ClusterInfo {
        status: member.status(),
        members: member.inner.membership.list(),
    };
    snapshot_file::write_with_progress(&member.inner.state(), &cluster, path, progress)?;
    let (mut file, mut hash) = (File::options().read(true).append(true).open(path)?, Sha256::new());
    io::copy(&mut file, &mut hash)?;
    file.write_all(&hash.finalize())
}
