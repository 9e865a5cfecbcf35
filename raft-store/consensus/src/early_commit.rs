//! *Early commits*: a follower finds that its proposal is committed, without waiting for the leader to count its response.
//!
//! Of three voters, the leader and one follower are a majority. So the leader *announces* to a follower that has forwarded
//! a proposal up to where its own log is durable. Once the follower's log is durable up to there too, the entries are
//! committed by Raft's usual rule, and the follower applies them. The write takes one round trip instead of two:
//!
//! ```text
//! follower  propose ─╮      ╭─▶ fsync ───────────▶ apply, respond to the client
//!                    │      │           ▲      ╰─╮
//! leader             ╰─▶ append ─▶ fsync ╯       ╰─▶ commit, apply
//!                                  announce     response
//! ```
//!
//! The rule counts only entries of the leader's own term, which a member has accepted in that term. The leader announces
//! no others. The follower uses an announcement only while it has seen no later term, in which it could have got the
//! same entries from another leader. It hands the position to openraft as a message of the leader.
//!
//! A client can now know of a write before the leader does. So a [read index](crate::read_index) covers all announced
//! entries, and the leader waits for their commit before it returns one.
//!
//! The leader announces only to a follower that forms a majority with it, and never to an older version.

use std::sync::Arc;

use futures::Stream;
use openraft::{async_runtime::watch::WatchReceiver, raft::AppendEntriesRequest};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{
    log::LogStore,
    net::confirmations::is_quorum,
    replica::Replica,
    types::{LogId, TypeConfig, Vote},
};

/// Position up to which a leader's log is durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Announcement {
    pub(crate) leader: u64,
    pub(crate) durable: LogId,
}

impl Announcement {
    /// The leader's message that commits the entries on both disks, given the last one on the follower's, and
    /// the follower's term since then.
    fn commit(self, own: LogId, own_term: u64) -> Option<AppendEntriesRequest<TypeConfig>> {
        let (term, upto) = (self.durable.leader_id.term, Some(self.durable.min(own)));
        (own.leader_id.term == term && own_term == term).then(|| AppendEntriesRequest {
            vote: Vote::new_committed(term, self.leader),
            prev_log_id: upto,
            entries: Vec::new(),
            leader_commit: upto,
        })
    }
}

/// Announces as the leader, and commits as a follower.
pub(crate) struct EarlyCommits {
    replica: Arc<Replica>,
    log: LogStore,
    announced: Mutex<Option<LogId>>,
}

/// Triggers the announcements to one follower.
pub(crate) struct Forwarded {
    log: LogStore,
    /// End of the log before the follower's newest proposal.
    before: watch::Sender<Option<LogId>>,
}

impl Forwarded {
    /// Records that the follower's next proposal is about to be appended.
    pub(crate) fn record(&self) {
        let last = self.log.last();
        self.before.send_if_modified(|before| std::mem::replace(before, last) != last);
    }
}

impl EarlyCommits {
    pub(crate) fn new(replica: Arc<Replica>, log: LogStore) -> Self {
        Self { replica, log, announced: Mutex::default() }
    }

    /// The newest position that this member has announced.
    pub(crate) fn announced(&self) -> Option<LogId> {
        *self.announced.lock()
    }

    /// Returns the announcements for a follower: one after each fsync that has a new proposal of it. If the guess of that
    /// fsync is wrong, the follower learns of the commit from the leader.
    pub(crate) fn announcements(
        self: Arc<Self>,
        follower: u64,
    ) -> (Forwarded, impl Stream<Item = LogId>) {
        let (before, proposals) = watch::channel(None);
        let forwarded = Forwarded { log: self.log.clone(), before };
        let state = (self.log.durable(), proposals, self);
        let all =
            futures::stream::unfold(state, move |(mut durable, mut proposals, early)| async move {
                loop {
                    proposals.changed().await.ok()?;
                    let before = *proposals.borrow_and_update();
                    let now = *durable.wait_for(|durable| *durable > before).await.ok()?;
                    if let Some(now) = now.filter(|now| early.announce(follower, *now)) {
                        return Some((now, (durable, proposals, early)));
                    }
                }
            });
        (forwarded, all)
    }

    /// Records an announcement, if it is allowed and of use.
    fn announce(&self, follower: u64, durable: LogId) -> bool {
        let metrics = self.replica.raft.metrics();
        let now = metrics.borrow_watched();
        let own = self.replica.id;
        let voters = now.membership_config.membership().get_joint_config();
        let is_allowed = now.current_leader == Some(own)
            && now.current_term == durable.leader_id.term
            // Otherwise the metrics lag, and may lack a change of the voters.
            && now.last_log_index >= Some(durable.index)
            && now.local_committed < Some(durable)
            && is_quorum(voters, |id| id == own || id == follower);
        if is_allowed {
            let mut announced = self.announced.lock();
            *announced = Some(durable).max(*announced);
        }
        is_allowed
    }

    /// Commits announced entries when they are durable here.
    pub(crate) async fn run(self: Arc<Self>, mut received: watch::Receiver<Option<Announcement>>) {
        let (mut durable, committed) = (self.log.durable(), self.log.committed());
        loop {
            let (announcement, own) = (*received.borrow_and_update(), *durable.borrow_and_update());
            let request =
                announcement.zip(own).and_then(|(one, own)| one.commit(own, self.log.term()));
            let request = request.filter(|request| request.leader_commit > *committed.borrow());
            if let Some(request) = request
                && self.replica.raft.append_entries(request).await.is_err()
            {
                return;
            }
            let is_behind = announcement.map(|one| one.durable) > own;
            let changed = tokio::select! {
                biased;
                changed = received.changed() => changed,
                changed = durable.changed(), if is_behind => changed,
            };
            if changed.is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_on_both_disks_are_committed_if_they_are_of_the_leaders_term() {
        let at = LogId::new_term_index;
        let announcement = Announcement { leader: 7, durable: at(3, 10) };
        assert!(announcement.commit(at(3, 10), 4).is_none(), "another leader may have sent them");
        let commit = |own| announcement.commit(own, 3);
        let upto = |own| commit(own).and_then(|request| request.leader_commit);
        assert_eq!([at(3, 9), at(3, 11)].map(upto), [Some(at(3, 9)), Some(at(3, 10))]);
        assert_eq!([at(2, 9), at(2, 11), at(4, 11)].map(upto), [None; 3]);
        assert_eq!(commit(at(3, 10)).unwrap().vote, Vote::new_committed(3, 7));
    }
}
