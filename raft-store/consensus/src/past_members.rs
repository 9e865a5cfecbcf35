//! The members of all memberships that were applied since the start.
//!
//! openraft's metrics have only the newest membership, so their reader misses one that is replaced at once.

use std::collections::BTreeMap;

use tokio::sync::watch;

use crate::types::{self, StoredMembership};

/// Clones share the record.
#[derive(Clone)]
pub(crate) struct PastMembers {
    own_id: u64,
    /// By id, the index of the last membership with that member.
    last_seen: watch::Sender<BTreeMap<u64, u64>>,
}

impl PastMembers {
    pub(crate) fn new(own_id: u64) -> Self {
        Self { own_id, last_seen: watch::Sender::default() }
    }

    /// Takes memberships in the order of the log.
    pub(crate) fn record(&self, applied: &StoredMembership) {
        // A new member replays the memberships from before its addition. In the logs of older versions, an id that they
        // remove may belong to a member again.
        if applied.membership().get_node(&self.own_id).is_some() {
            let index = types::index(applied.log_id().as_ref());
            let members = applied.membership().nodes().map(|(id, _)| (*id, index));
            self.last_seen.send_modify(|all| all.extend(members));
        }
    }

    /// Ids that were last seen before an index.
    pub(crate) fn before(&self, index: u64) -> Vec<u64> {
        let all = self.last_seen.borrow();
        all.iter().filter(|(_, seen)| **seen < index).map(|(id, _)| *id).collect()
    }

    pub(crate) fn changes(&self) -> watch::Receiver<BTreeMap<u64, u64>> {
        self.last_seen.subscribe()
    }
}
