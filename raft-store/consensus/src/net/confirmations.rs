//! Records which requests of this leader each member has accepted, to confirm leadership for reads.
//!
//! openraft confirms it too, but matches responses to requests by log position. A response to entries then also counts
//! for a later request without entries, which the member may never have seen. A leader that was frozen during an
//! election, and finds old responses in its sockets, could serve a stale read. Here requests are numbered, and a
//! stream's responses are matched to them in order.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicU64, Ordering},
};

use tokio::sync::watch;

/// Identifies an append request or a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Sent {
    pub(crate) term: u64,
    pub(crate) number: u64,
}

/// A member that asks for a read index, and had seen no later term than this one after its reads had begun.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Witness {
    pub(crate) id: u64,
    pub(crate) term: u64,
}

/// Whether these members are a majority of each set of voters.
pub(crate) fn is_quorum(voters: &[BTreeSet<u64>], counts: impl Fn(u64) -> bool) -> bool {
    voters.iter().all(|set| set.iter().filter(|id| counts(**id)).count() > set.len() / 2)
}

/// The newest accepted request of each member.
#[derive(Default)]
pub(crate) struct Confirmations {
    next: AtomicU64,
    accepted: watch::Sender<BTreeMap<u64, Sent>>,
}

impl Confirmations {
    /// Returns a number above all earlier ones.
    pub(crate) fn next_number(&self) -> u64 {
        self.next.fetch_add(1, Ordering::SeqCst)
    }

    /// Records that a member has accepted the leader of a request.
    pub(crate) fn record(&self, member: u64, request: Sent) {
        self.accepted.send_modify(|accepted| {
            let newest = accepted.entry(member).or_insert(request);
            *newest = request.max(*newest);
        });
    }

    /// Waits until a majority of each set of voters has accepted a request of the same term as `since`, and sent after
    /// it. The leader itself needs none, nor does a witness of that term.
    pub(crate) async fn wait(
        &self,
        leader: u64,
        witness: Option<Witness>,
        voters: &[BTreeSet<u64>],
        since: Sent,
    ) {
        let witness =
            witness.filter(|witness| witness.term == since.term).map(|witness| witness.id);
        let is_confirmed = |accepted: &BTreeMap<u64, Sent>| {
            let is_fresh = |sent: &Sent| sent.term == since.term && sent.number > since.number;
            is_quorum(voters, |id| {
                id == leader || Some(id) == witness || accepted.get(&id).is_some_and(is_fresh)
            })
        };
        let mut accepted = self.accepted.subscribe();
        accepted.wait_for(is_confirmed).await.expect("the sender is borrowed");
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    /// Whether requests that members have accepted, as member, term and number, confirm member 1 in term 5 since the
    /// number 10.
    fn confirm(voters: &[&[u64]], accepted: &[(u64, u64, u64)]) -> bool {
        confirm_with(None, voters, accepted)
    }

    fn confirm_with(
        witness: Option<Witness>,
        voters: &[&[u64]],
        accepted: &[(u64, u64, u64)],
    ) -> bool {
        let confirmations = Confirmations::default();
        for &(member, term, number) in accepted {
            confirmations.record(member, Sent { term, number });
        }
        let voters: Vec<_> = voters.iter().map(|set| set.iter().copied().collect()).collect();
        confirmations
            .wait(1, witness, &voters, Sent { term: 5, number: 10 })
            .now_or_never()
            .is_some()
    }

    #[test]
    fn only_later_requests_of_the_same_term_confirm_a_leader() {
        let three: &[&[u64]] = &[&[1, 2, 3]];
        assert!(confirm(three, &[(2, 5, 11)]));
        assert!(confirm(three, &[(2, 5, 11), (2, 5, 9)]), "streams overtake each other");
        assert!(!confirm(three, &[(2, 5, 9), (3, 5, 8)]));
        assert!(!confirm(three, &[(2, 4, 11), (3, 6, 12)]));
    }

    #[test]
    fn a_witness_counts_once_and_only_as_a_voter_of_the_leaders_term() {
        let witness = |id, term| Some(Witness { id, term });
        let (three, five): (&[&[u64]], &[&[u64]]) = (&[&[1, 2, 3]], &[&[1, 2, 3, 4, 5]]);
        assert!(confirm_with(witness(2, 5), three, &[]));
        assert!(!confirm_with(witness(2, 4), three, &[]));
        assert!(!confirm_with(witness(2, 6), three, &[]));
        assert!(!confirm_with(witness(4, 5), three, &[]), "a learner");
        assert!(!confirm_with(witness(2, 5), five, &[(2, 5, 11)]));
        assert!(confirm_with(witness(2, 5), five, &[(3, 5, 11)]));
    }

    #[test]
    fn each_set_of_voters_needs_a_majority() {
        assert!(confirm(&[&[1]], &[]));
        assert!(!confirm(&[&[1, 2, 3]], &[(4, 5, 11)]), "a learner");
        let joint: &[&[u64]] = &[&[1, 2, 3], &[2, 3, 4]];
        assert!(!confirm(joint, &[(2, 5, 11)]));
        assert!(confirm(joint, &[(2, 5, 11), (4, 5, 12)]));
    }
}
