//! Members that were removed from the cluster.
//!
//! A removed member may not learn of it from the log: it may have been down, and it no longer gets
//! entries. So its peers remember removed members and reject their requests, and the removed member
//! stops when it is rejected.

use std::{collections::BTreeSet, io, sync::Arc};

use tokio::sync::watch;
use tonic::{Code, Status};

use crate::{
    identity::Identity,
    log::LogStore,
    past_members::PastMembers,
    types::{self, StoredMembership},
};

/// Message of the status that rejects a removed member; part of the protocol between members.
pub(crate) const REMOVED_MESSAGE: &str = "the member has been permanently removed from the cluster";
/// Name of the note that lists removed members.
const REMOVED_NOTE: &str = "removed";

/// Members known to be removed.
pub(crate) struct RemovedMembers {
    log: LogStore,
    identity: Arc<Identity>,
    ids: watch::Sender<Arc<BTreeSet<u64>>>,
    pub(crate) past: PastMembers,
}

impl RemovedMembers {
    /// Reads the list that [`follow`](Self::follow) has saved.
    pub(crate) fn load(
        log: LogStore,
        identity: Arc<Identity>,
        past: PastMembers,
    ) -> io::Result<Self> {
        let ids = watch::Sender::new(Arc::new(read(&log)?));
        Ok(Self { log, identity, ids, past })
    }

    /// Rejects a request of a removed member.
    pub(crate) fn check(&self, sender: u64) -> Result<(), Status> {
        if self.ids.borrow().contains(&sender) {
            return Err(Status::permission_denied(REMOVED_MESSAGE));
        }
        Ok(())
    }

    /// Waits until a member is removed.
    pub(crate) fn wait(&self, id: u64) -> impl Future<Output = ()> + Send + 'static {
        let mut ids = self.ids.subscribe();
        async move {
            if ids.wait_for(|ids| ids.contains(&id)).await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Takes a committed membership: members of earlier ones that are missing now were removed.
    pub(crate) fn follow(&self, committed: &StoredMembership) {
        let now: BTreeSet<u64> = committed.membership().nodes().map(|(id, _)| *id).collect();
        if !now.contains(&self.identity.id()) {
            return;
        }
        let before = self.past.before(types::index(committed.log_id().as_ref()));
        let old = self.ids.borrow().clone();
        // An older version may have added a removed id again.
        let ids: BTreeSet<u64> =
            old.iter().chain(&before).filter(|id| !now.contains(id)).copied().collect();
        if ids == *old {
            return;
        }
        let ids = Arc::new(ids);
        self.ids.send_replace(ids.clone());
        let (log, incarnations) = (self.log.clone(), self.identity.incarnations.clone());
        stdx::task::spawn("consensus-removed-members", async move {
            incarnations.forget(ids.clone()).await;
            if let Err(error) = write(&log, &ids).await {
                tracing::warn!(%error, "list of removed members not saved");
            }
        });
    }
}

/// Adds to the saved list of a member that has not started yet.
pub(crate) async fn add(log: &LogStore, mut ids: BTreeSet<u64>) -> io::Result<()> {
    ids.extend(read(log)?);
    write(log, &ids).await
}

fn read(log: &LogStore) -> io::Result<BTreeSet<u64>> {
    let note = log.note(REMOVED_NOTE)?.unwrap_or_default();
    Ok(note.as_chunks::<8>().0.iter().map(|bytes| u64::from_be_bytes(*bytes)).collect())
}

async fn write(log: &LogStore, ids: &BTreeSet<u64>) -> io::Result<()> {
    let note = ids.iter().flat_map(|id| id.to_be_bytes()).collect();
    log.set_note(REMOVED_NOTE, note).await
}

/// Whether a peer reports that this member was removed.
pub(crate) fn is_removal(status: &Status) -> bool {
    status.code() == Code::PermissionDenied && status.message() == REMOVED_MESSAGE
}
