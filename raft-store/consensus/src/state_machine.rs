//! Interfaces that the user of this crate implements.

use std::{io, path::Path};

use async_trait::async_trait;
use bytes::Bytes;

use crate::{Error, Member};

/// The replicated state. Calls come from one task, in log order, and may block.
///
/// `meta` contains the applied position and the membership, in a form that only this crate reads.
/// It must be written in the same batch as the entries that it comes with.
pub trait StateMachine: Send + Sync + 'static {
    /// Returns the `meta` of the last apply or install, flushed or not.
    fn meta(&self) -> io::Result<Option<Bytes>>;
    /// Applies entries in order. The result must depend on nothing but the state and the entries.
    fn apply(&self, entries: Vec<Entry>, meta: Bytes) -> io::Result<()>;
    /// Returns the `meta` that would be left after a crash now. The log is kept from there on.
    fn flushed_meta(&self) -> io::Result<Option<Bytes>>;
    /// Makes the applied state durable.
    fn flush(&self) -> io::Result<()>;
    /// Writes a copy of the state, `meta` included, into `dir`, which does not exist yet.
    fn checkpoint(&self, dir: &Path) -> io::Result<()>;
    /// Reads all of a copy, before it is sent and before it is installed. Damage is [`io::ErrorKind::InvalidData`]. Called
    /// from any task.
    fn verify(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }
    /// Reports that a copy of this very state is damaged. Called from any task.
    fn report_damage(&self, _error: &io::Error) {}
    /// Deletes what earlier runs left behind. Called at the start, once the state is known to fit the log.
    fn remove_leftovers(&self) -> io::Result<()> {
        Ok(())
    }
    /// Replaces the state by the copy in `dir`. The caller deletes `dir` afterwards.
    fn install(&self, dir: &Path) -> io::Result<()>;
    /// Returns the index of the last applied entry, and a hash of everything that was applied up to
    /// there, by which members detect that their states differ. The hash is never 0. `None` when it
    /// is not known.
    fn digest(&self) -> Option<(u64, u64)> {
        None
    }
    /// Returns the hash at an earlier index, if it is still known.
    fn digest_at(&self, _index: u64) -> Option<u64> {
        None
    }
}

/// A committed log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub index: u64,
    /// Term of the leader that appended it.
    pub term: u64,
    pub payload: Payload,
}

/// Content of a log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Payload {
    /// First entry of a new leader.
    Blank,
    /// A proposal.
    Normal(Bytes),
    /// The membership from this entry on.
    Membership(Vec<Member>),
}

/// Service for state that is not in the log, such as the expiry of leases, which only the leader
/// tracks.
#[async_trait]
pub trait LeaderService: Send + Sync + 'static {
    /// Serves [`Handle::call_leader`](crate::Handle::call_leader). Runs on the leader. After
    /// [`Error::NotLeader`] the caller tries the next leader.
    async fn call(&self, request: Bytes) -> Result<Bytes, Error>;
    /// Serves [`Handle::ask_member`](crate::Handle::ask_member). Runs on the member that was asked,
    /// leader or not.
    async fn ask(&self, _request: Bytes) -> Result<Bytes, Error> {
        Err(Error::Remote("a request that this member does not know".to_owned()))
    }
}
