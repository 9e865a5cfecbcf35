//! Keeps members with the wrong data out of the cluster: wiped ones, and those that a forced recovery left behind.
//!
//! **Wiped members.** Raft relies on a member's memory of its votes and entries (openraft's FAQ, `wipe-node-data`). An
//! *incarnation* is a random number that a data directory gets at its first start. A member saves the incarnation of
//! each peer at their first contact. A request names the sender's incarnation, and the receiver's as the sender knows it.
//! If either differs, the request is rejected, and the member with the new directory exits.
//!
//! For example, A and B have an entry that C lacks. A fails, and B starts on an empty disk. B's vote would elect C, and
//! the entry would be lost. But C's request is for B's earlier incarnation, so B exits instead.
//!
//! **Recovered clusters.** A [forced recovery](crate::forced_recovery) keeps the ids of the cluster and the survivor, as
//! in etcd. It draws a random *recovery id*, which members learn when they join, and send along. The survivor rejects
//! senders that neither have this id nor are in its membership. That includes old members of which its log never knew.
//!
//! Both kinds of members save their *exclusion*, so that they don't run at a later start that reaches no peer.
//!
//! Not detected: a wiped member that meets only peers that it never met before, or peers of a version without these
//! headers; and a data directory that was replaced by an older copy of itself.

use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

use prost::Message as _;
use proto::peer::{Incarnation as Record, incarnation::Exclusion};
use tokio::sync::{Semaphore, watch};
use tonic::{
    Code, Status,
    metadata::{MetadataMap, MetadataValue},
};

use crate::{Error, log::LogStore};

const NOTE: &str = "incarnation";
/// Time that a first contact waits for its record to be durable. A member whose disk is full must still connect.
const REMEMBER_TIMEOUT: Duration = Duration::from_millis(300);

const SENDER_HEADER: &str = "trireme-from-incarnation";
const RECEIVER_HEADER: &str = "trireme-to-incarnation";
const RECOVERY_HEADER: &str = "trireme-recovery";
/// In a rejection: the [`Exclusion`] of the request's sender.
const EXCLUSION_HEADER: &str = "trireme-exclusion";

/// Incarnations of this member and its peers.
pub(crate) struct Incarnations {
    log: LogStore,
    record: watch::Sender<Record>,
    /// Permit for one write at a time, so that the newest record is written last.
    saving: Semaphore,
}

impl Incarnations {
    /// Reads the record of a data directory, or creates it.
    pub(crate) async fn load(log: &LogStore) -> Result<Self, Error> {
        let failed = |source| Error::io("reading the member's incarnation", source);
        let note = log.note(NOTE).map_err(failed)?.unwrap_or_default();
        let record = Record::decode(&note[..]).map_err(io::Error::other).map_err(failed)?;
        let record = watch::Sender::new(record);
        let loaded = Self { log: log.clone(), record, saving: Semaphore::new(1) };
        if note.is_empty() {
            loaded.update(|record| record.own = stdx::simulated::random().max(1)).await?;
        }
        Ok(loaded)
    }

    pub(crate) fn record(&self) -> Record {
        self.record.borrow().clone()
    }

    /// Changes the record. Readers see the change once it is durable.
    pub(crate) async fn update(&self, change: impl FnOnce(&mut Record)) -> Result<(), Error> {
        let _turn = self.saving.acquire().await;
        let mut record = self.record();
        change(&mut record);
        if record != self.record() {
            let written = self.log.set_note(NOTE, record.encode_to_vec()).await;
            written.map_err(|source| Error::io("writing the member's incarnation", source))?;
            self.record.send_replace(record);
        }
        Ok(())
    }

    /// Changes the record in a task of its own: on a slow disk, each request that waits for it may time out.
    async fn update_or_log(self: &Arc<Self>, change: impl FnOnce(&mut Record) + Send + 'static) {
        let incarnations = self.clone();
        let saving = stdx::task::spawn("consensus-incarnation", async move {
            if let Err(error) = incarnations.update(change).await {
                tracing::warn!(error = stdx::chain(&error), "incarnation not saved");
            }
        });
        _ = saving.await;
    }

    fn of(&self, peer: u64) -> Option<u64> {
        self.record.borrow().peers.get(&peer).copied()
    }

    /// Saves a peer's incarnation, unless one is known. Older versions report 0.
    pub(crate) async fn remember(self: &Arc<Self>, peer: u64, incarnation: u64) {
        if incarnation != 0 && self.of(peer).is_none() {
            let saving = self
                .update_or_log(move |record| _ = record.peers.entry(peer).or_insert(incarnation));
            _ = tokio::time::timeout(REMEMBER_TIMEOUT, saving).await;
        }
    }

    /// Forgets removed members: older versions give their ids to their replacements.
    pub(crate) async fn forget(self: &Arc<Self>, removed: Arc<BTreeSet<u64>>) {
        self.update_or_log(move |record| record.peers.retain(|id, _| !removed.contains(id))).await;
    }

    /// Headers of a request to a peer.
    pub(crate) fn add_headers(&self, peer: u64, headers: &mut MetadataMap) {
        headers.insert(RECEIVER_HEADER, self.of(peer).unwrap_or(0).into());
        let record = self.record.borrow();
        headers.insert(SENDER_HEADER, record.own.into());
        headers.insert(RECOVERY_HEADER, record.recovery.into());
    }

    /// Whether this member has survived a forced recovery of which the sender of a request does not know.
    pub(crate) fn predates_recovery(&self, headers: &MetadataMap) -> bool {
        let record = self.record.borrow();
        record.is_survivor && number(headers, RECOVERY_HEADER) != Some(record.recovery)
    }

    /// Rejects a request from or to a wiped member.
    pub(crate) async fn check(
        self: &Arc<Self>,
        sender: u64,
        headers: &MetadataMap,
    ) -> Result<(), Status> {
        let claimed = number(headers, SENDER_HEADER);
        if claimed.zip(self.of(sender)).is_some_and(|(claimed, known)| claimed != known) {
            let status = Status::permission_denied(explain(Exclusion::Wiped, sender));
            return Err(with_exclusion(status, Exclusion::Wiped));
        }
        let record = self.record();
        if number(headers, RECEIVER_HEADER).is_some_and(|expected| expected != record.own) {
            self.exclude(Exclusion::Wiped).await;
            return Err(Status::failed_precondition("the member's data directory was replaced"));
        }
        if record.exclusion() != Exclusion::None {
            return Err(Status::unavailable("the member is excluded from the cluster"));
        }
        self.remember(sender, claimed.unwrap_or(0)).await;
        Ok(())
    }

    /// Saves the exclusion with which a peer has rejected this member, if any.
    pub(crate) async fn handle_rejection(self: &Arc<Self>, status: &Status) {
        let named = status.metadata().get(EXCLUSION_HEADER);
        let exclusion = named.and_then(|name| Exclusion::from_str_name(name.to_str().ok()?));
        if let (Code::PermissionDenied, Some(exclusion)) = (status.code(), exclusion) {
            self.exclude(exclusion).await;
        }
    }

    async fn exclude(self: &Arc<Self>, exclusion: Exclusion) {
        self.update_or_log(move |record| {
            // A restored cluster may have the ids of its predecessor, whose members must not end it.
            if !(record.is_restored && exclusion == Exclusion::Wiped) {
                record.set_exclusion(exclusion);
            }
        })
        .await;
    }

    pub(crate) fn is_excluded(&self) -> bool {
        self.record.borrow().exclusion() != Exclusion::None
    }

    /// Waits until this member is excluded.
    pub(crate) async fn excluded(&self) -> Exclusion {
        let mut record = self.record.subscribe();
        // The sender outlives this call.
        _ = record.wait_for(|record| record.exclusion() != Exclusion::None).await;
        self.record().exclusion()
    }
}

/// Marks the rejection of a member that a forced recovery has removed. Older versions take it for an ordinary removal.
pub(crate) fn left_behind(removal: Status) -> Status {
    with_exclusion(removal, Exclusion::LeftBehind)
}

fn with_exclusion(mut status: Status, exclusion: Exclusion) -> Status {
    let name = MetadataValue::from_static(exclusion.as_str_name());
    status.metadata_mut().insert(EXCLUSION_HEADER, name);
    status
}

/// Message for the operator of an excluded member. It begins as etcd's does.
pub(crate) fn explain(exclusion: Exclusion, id: u64) -> String {
    let (cause, removal) = if exclusion == Exclusion::Wiped {
        let cause = format!("member {id:x} has already been bootstrapped, and its data is missing");
        (cause, format!("`etcdctl member remove {id:x}` and "))
    } else {
        (
            format!(
                "{} by --force-new-cluster on another member, or by its recovery",
                Error::Removed
            ),
            String::new(),
        )
    };
    format!(
        "{cause}. To replace it, run {removal}`etcdctl member add`, then start it with an empty data directory and \
         --initial-cluster-state=existing. On an installed master, run `trireme rejoin ADDRESS-OF-A-HEALTHY-MASTER`"
    )
}

/// Value of a header; `None` if it is missing or 0.
fn number(headers: &MetadataMap, name: &'static str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok().filter(|number| *number != 0)
}
