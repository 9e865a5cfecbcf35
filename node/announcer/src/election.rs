//! Election of the holder of one address, without I/O.
//!
//! The holder broadcasts a heartbeat every 50 ms. The other machines are *standbys*, and are silent. A standby takes
//! the address after 175 ms without a heartbeat, plus its own delay of up to 50 ms, so that mostly one does. Every
//! machine starts as a standby, so a returning machine takes nothing away.
//!
//! There is no quorum: each side of a partition has a holder, for the clients of that side. When two holders meet,
//! the higher *term* wins, then the earlier takeover. A takeover raises the term only once a standby confirms that it
//! lost the old holder too:
//!
//! | cut off | takeover | afterwards |
//! |---|---|---|
//! | holder A | by B, confirmed by C | B has the higher term, and stays |
//! | standby B | by B, unconfirmed | A was earlier, and stays |
//!
//! Two machines alone can't tell these cases apart unless the carrier was lost, and A gets the address back. Wrong
//! clocks can change which holder stays, but not that one does.
//!
//! Not handled: a machine that sends but receives nothing remains a second holder.

use crate::message::Claim;
use std::cmp::Reverse;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::time::{Duration, Instant};

pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(50);
/// Silence after which a holder has failed: three lost heartbeats.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(175);
/// Silence after which a standby confirms another holder.
const CONFIRM_AFTER: Duration = Duration::from_millis(100);
const MAX_TAKEOVER_DELAY: Duration = Duration::from_millis(50);
/// Limit of the doubling interval of announcements, which may be lost.
const MAX_ANNOUNCE_INTERVAL: Duration = Duration::from_secs(10);

/// This machine at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Local<'a> {
    pub(crate) name: &'a str,
    pub(crate) now: Instant,
    pub(crate) unix_nanos: u128,
}

/// The sender of a claim.
#[derive(Clone, Copy)]
pub(crate) struct Peer<'a> {
    pub(crate) name: &'a str,
    /// Whether this machine is preferred and the sender is not.
    pub(crate) is_outranked: bool,
}

/// A frame to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Send(Claim),
    /// Updates the neighbours' caches.
    Announce,
    /// Asks the kernel of a restarting holder for its hardware address.
    Probe(IpAddr),
}

enum State {
    Standby(Standby),
    Holder(Holder),
}

struct Standby {
    takeover_at: Instant,
    /// Time of the last heartbeat.
    heard_at: Option<Instant>,
    /// Own address of a restarting holder, and the end of its grace period.
    pause: Option<(IpAddr, Instant)>,
}

struct Holder {
    since: u128,
    is_confirmed: bool,
    announce_at: Instant,
    announce_interval: Duration,
}

pub(crate) struct Election {
    state: State,
    term: u64,
    /// Differs by machine and address, which spreads the addresses of a failed machine.
    delay: Duration,
}

impl State {
    fn standby(takeover_at: Instant, heard_at: Option<Instant>) -> Self {
        Self::Standby(Standby { takeover_at, heard_at, pause: None })
    }
}

impl Election {
    pub(crate) fn new(address: IpAddr, local: Local) -> Self {
        let mut hasher = DefaultHasher::new();
        (address, local.name).hash(&mut hasher);
        let delay = MAX_TAKEOVER_DELAY * (hasher.finish() % 1000) as u32 / 1000;
        Self { state: State::standby(local.now + TIMEOUT + delay, None), term: 0, delay }
    }

    pub(crate) fn is_holder(&self) -> bool {
        matches!(self.state, State::Holder(_))
    }

    pub(crate) fn takeover_at(&self) -> Option<Instant> {
        match &self.state {
            State::Standby(standby) => Some(standby.takeover_at),
            State::Holder(_) => None,
        }
    }

    /// Handles a time in which this process didn't run. Called before the claims that arrived meanwhile.
    pub(crate) fn stalled(&mut self, duration: Duration, now: Instant) {
        match &mut self.state {
            // The holder may have stalled too, on the same hypervisor.
            State::Standby(standby) => standby.takeover_at += duration,
            State::Holder(_) if duration >= TIMEOUT => self.state = State::standby(now, None),
            State::Holder(_) => {}
        }
    }

    /// Handles a response to [`Action::Probe`].
    pub(crate) fn host_responded(&mut self, host: IpAddr, now: Instant) {
        if let State::Standby(standby) = &mut self.state
            && standby.pause.is_some_and(|(paused, until)| paused == host && now < until)
        {
            standby.takeover_at = now + TIMEOUT + self.delay;
        }
    }

    /// Handles a claim of another machine; returns the response.
    pub(crate) fn receive(&mut self, claim: Claim, peer: Peer, local: Local) -> Option<Claim> {
        let now = local.now;
        let following = State::standby(now + TIMEOUT + self.delay, Some(now));
        match (&mut self.state, claim) {
            (state, Claim::Hold { term, .. }) if peer.is_outranked => {
                // A peer that receives nothing never yields, and goes on announcing.
                if let State::Holder(holder) = state {
                    (holder.announce_at, holder.announce_interval) = (now, HEARTBEAT_INTERVAL);
                }
                self.term = self.term.max(term.saturating_add(1));
            }
            (State::Standby(standby), Claim::Hold { term, since }) => {
                let was_vacant = standby.heard_at.is_none_or(|at| now - at >= CONFIRM_AFTER);
                (self.state, self.term) = (following, term);
                return was_vacant.then_some(Claim::Confirm { since });
            }
            (State::Standby(_), Claim::Release) => {
                self.state = State::standby(now + self.delay, None)
            }
            (State::Standby(standby), Claim::Pause { grace, host }) => {
                standby.pause = Some((host, now + grace));
                standby.takeover_at = now + TIMEOUT + self.delay;
            }
            (State::Standby(_), Claim::Confirm { .. } | Claim::Yield) => {}
            (State::Holder(holder), Claim::Hold { term, since })
                if (term, Reverse(since), peer.name)
                    > (self.term, Reverse(holder.since), local.name) =>
            {
                (self.state, self.term) = (following, term);
                return Some(Claim::Yield);
            }
            (State::Holder(holder), Claim::Confirm { since }) => {
                if since == holder.since && !holder.is_confirmed {
                    holder.is_confirmed = true;
                    self.term = self.term.saturating_add(1);
                }
            }
            (State::Holder(holder), _) => {
                (holder.announce_at, holder.announce_interval) = (now, HEARTBEAT_INTERVAL);
            }
        }
        None
    }

    /// Advances the time. `is_heartbeat` is true once per [`HEARTBEAT_INTERVAL`].
    pub(crate) fn tick(&mut self, local: Local, is_heartbeat: bool) -> Vec<Action> {
        let is_takeover = self.takeover_at().is_some_and(|at| at <= local.now);
        if is_takeover {
            self.state = State::Holder(Holder {
                since: local.unix_nanos,
                is_confirmed: false,
                announce_at: local.now,
                announce_interval: HEARTBEAT_INTERVAL,
            });
        }
        let mut actions = Vec::new();
        match &mut self.state {
            State::Standby(standby) => {
                let pause = standby.pause.filter(|_| is_heartbeat);
                actions.extend(pause.map(|(host, _)| Action::Probe(host)));
            }
            State::Holder(holder) => {
                if is_heartbeat || is_takeover {
                    actions
                        .push(Action::Send(Claim::Hold { term: self.term, since: holder.since }));
                }
                if holder.announce_at <= local.now {
                    actions.push(Action::Announce);
                    holder.announce_at = local.now + holder.announce_interval;
                    holder.announce_interval =
                        MAX_ANNOUNCE_INTERVAL.min(holder.announce_interval * 2);
                }
            }
        }
        actions
    }
}

#[cfg(test)]
mod tests;
