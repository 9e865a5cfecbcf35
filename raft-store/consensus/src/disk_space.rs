//! Keeps a member from leading while its disk is short of space and others can lead.
//!
//! Members report in their [health](crate::health) messages whether their disk is short of space. A
//! member that is short *yields leadership* while a connected majority of the voters is not: it
//! starts no election, and transfers leadership when it has it. Because every committed entry is on
//! a member of that majority, one of them can be elected. Without such a majority a short member is
//! as good a leader as any other; the user of this crate then has to reduce writes.
//!
//! A member with damaged data reports itself as short, to the same effect.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::MissedTickBehavior;

use crate::{peers::Peers, replica::Replica};

/// Time between checks whether this member may lead.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Which members' disks are short of space.
pub(crate) struct DiskSpace {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    /// Whether the local disk is.
    is_short: AtomicBool,
    is_damaged: AtomicBool,
    /// Whether the other members' disks are, as last reported.
    others: Mutex<BTreeMap<u64, bool>>,
}

impl DiskSpace {
    pub(crate) fn new(replica: Arc<Replica>, peers: Arc<Peers>) -> Self {
        Self {
            replica,
            peers,
            is_short: AtomicBool::new(false),
            is_damaged: AtomicBool::new(false),
            others: Mutex::default(),
        }
    }

    pub(crate) fn is_short(&self) -> bool {
        self.is_short.load(Ordering::Acquire) || self.is_damaged.load(Ordering::Acquire)
    }

    pub(crate) fn set_damaged(&self) {
        self.is_damaged.store(true, Ordering::Release);
    }

    pub(crate) fn set_short(&self, is_short: bool) {
        self.is_short.store(is_short, Ordering::Release);
    }

    pub(crate) fn set_other(&self, id: u64, is_short: bool) {
        self.others.lock().insert(id, is_short);
    }

    /// Whether another member has reported enough space.
    pub(crate) fn is_sufficient(&self, id: u64) -> bool {
        self.others.lock().get(&id) == Some(&false)
    }

    /// Whether this member leaves leadership to others, see the [module](self).
    pub(crate) fn yields_leadership(&self) -> bool {
        if !self.is_short() {
            return false;
        }
        let voters = self.replica.voters();
        let can_lead = |id: &&u64| self.is_sufficient(**id) && self.peers.is_connected(**id);
        voters.iter().filter(can_lead).count() > voters.len() / 2
    }

    /// Allows or forbids elections, and transfers leadership with `hand_over`, until the member ends.
    pub(crate) async fn run<F: Future>(self: Arc<Self>, hand_over: impl Fn() -> F) {
        let stop = &self.replica.stop;
        let mut interval = tokio::time::interval(CHECK_INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while stop.guard(interval.tick()).await.is_some() {
            let yields = self.yields_leadership();
            self.replica.raft.runtime_config().elect(!yields);
            if yields && self.replica.is_leader() {
                tracing::warn!("disk is damaged or short of space, transferring leadership");
                stop.guard(hand_over()).await;
            }
        }
    }
}
