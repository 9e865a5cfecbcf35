//! Reading the committed part of a member's log from outside, for diagnosis.

use std::{io, path::Path};

use super::{directory, records::Records};
use crate::{
    Entry, Payload,
    types::{self, RaftPayload},
};

/// Bytes of entries in memory at once.
const PAGE_BYTES: usize = 4 << 20;

/// Calls `each` with the entries that a member knows to be committed and has not purged, in order.
///
/// `data_dir` is that of the member's [`Config`](crate::Config). Changes nothing on disk and works
/// beside a running member, whose log it shows as of the moment of the call.
pub fn read_committed(
    data_dir: &Path,
    mut each: impl FnMut(Entry) -> io::Result<()>,
) -> io::Result<()> {
    let records = Records::new(directory::open_read_only(&data_dir.join("log"))?);
    let saved = records.load()?;
    let end = saved.committed.map_or(0, |log| log.index + 1);
    let mut next = saved.purged.map_or(0, |log| log.index + 1);
    while next < end {
        let page = records.range(next, end, PAGE_BYTES)?;
        if page.is_empty() {
            return Ok(());
        }
        for entry in page {
            let (index, term) = (entry.log_id.index, entry.log_id.leader_id.term);
            next = index + 1;
            let payload = match entry.payload {
                RaftPayload::Blank => Payload::Blank,
                RaftPayload::Normal(command) => Payload::Normal(command.0),
                RaftPayload::Membership(membership) => {
                    Payload::Membership(types::members(&membership))
                }
            };
            each(Entry { index, term, payload })?;
        }
    }
    Ok(())
}
