//! The node's lease, and containers that are bound to it.
//!
//! Some containers must not run twice in a cluster. The control plane replaces them only when the
//! node has not renewed its lease for a time that both sides know, so the node must have stopped
//! them by then, even if its agent is dead. Each of these containers is therefore *bound* to the
//! lease: its shim stops it when the lease expires.
//!
//! A [`Term`] is a period in which the node holds the lease without interruption. The agent writes
//! the current term to a file after every renewal, and shims read it before the last known term
//! expires. A container belongs to the term it was started in. A later term does not keep it alive,
//! because it may have been replaced in the gap. This matters after a machine was suspended, when
//! the agent may wake up before the shim does.
//!
//! All times are nanoseconds of `CLOCK_BOOTTIME`, which continues while the machine is suspended.

use crate::{Result, image};
use nix::time::{ClockId, ClockNanosleepFlags, clock_gettime, clock_nanosleep};
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::time::Duration;

/// File of the current term, in the runtime's state directory.
pub(crate) const FILE: &str = "lease.json";

/// A period in which the node holds its lease without interruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Term {
    /// Start of the period; identifies the term.
    pub began: i64,
    /// Expiry, unless the lease is renewed before.
    pub expires: i64,
}

impl Term {
    /// Computes the term after a renewal. The request was sent at `sent`, from which the lease
    /// `duration` counts; the response arrived at `now`. A new term begins if the last one has
    /// expired.
    pub fn renewed(last: Option<Self>, sent: i64, duration: Duration, now: i64) -> Self {
        let began = last.filter(|last| last.is_held(now)).map_or(now, |last| last.began);
        let duration = i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX);
        Self { began, expires: sent.saturating_add(duration) }
    }

    /// Whether the node holds the lease at `now`.
    pub fn is_held(&self, now: i64) -> bool {
        now < self.expires
    }
}

/// Binding of a container to the lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bound {
    /// `began` of the term in which the container is started.
    pub term: i64,
    /// Grace period: the container gets its stop signal this long before the term ends.
    pub grace: Duration,
}

/// Decision of the shim about a bound container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// The container keeps running; evaluate again at this time.
    RunUntil(i64),
    /// Send the stop signal now, and SIGKILL at this time.
    StopAndKillAt(i64),
}

/// Evaluates a bound container against the current term.
pub(crate) fn decide(term: Option<Term>, bound: Bound, now: i64) -> Decision {
    let Some(term) = term.filter(|term| term.began == bound.term) else {
        return Decision::StopAndKillAt(now);
    };
    let grace = i64::try_from(bound.grace.as_nanos()).unwrap_or(i64::MAX);
    let stop = term.expires.saturating_sub(grace);
    if now < stop {
        Decision::RunUntil(stop)
    } else {
        Decision::StopAndKillAt(term.expires.max(now))
    }
}

/// Current time of `CLOCK_BOOTTIME` in nanoseconds.
pub fn now() -> i64 {
    let time = clock_gettime(ClockId::CLOCK_BOOTTIME).map(Duration::from);
    // Linux has this clock since 2.6.39. On an error every term counts as expired.
    time.map_or(i64::MAX, |time| i64::try_from(time.as_nanos()).unwrap_or(i64::MAX))
}

/// Remaining time until `at`; zero if it has passed.
pub fn until(at: i64) -> Duration {
    Duration::from_nanos(u64::try_from(at.saturating_sub(now())).unwrap_or(0))
}

/// Blocks the thread until `at`. If that time passes while the machine is suspended, the thread
/// wakes up on resume.
pub(crate) fn sleep_until(at: i64) {
    while now() < at {
        let time = Duration::from_nanos(u64::try_from(at).unwrap_or(0)).into();
        let flags = ClockNanosleepFlags::TIMER_ABSTIME;
        if let Err(error) = clock_nanosleep(ClockId::CLOCK_BOOTTIME, flags, &time)
            && error != nix::Error::EINTR
        {
            std::thread::park_timeout(until(at).min(Duration::from_millis(100)));
        }
    }
}

/// Reads the current term; `None` before the first renewal.
pub(crate) fn read(file: &Path) -> Option<Term> {
    serde_json::from_slice(&std::fs::read(file).ok()?).ok()
}

/// Replaces the current term.
pub(crate) fn write(file: &Path, term: Term) -> Result<()> {
    let json = serde_json::to_vec(&term).expect("two numbers");
    image::replace_unsynced(file, &json)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;
    const TEN_SECONDS: Duration = Duration::from_secs(10);

    fn bound(term: i64) -> Bound {
        Bound { term, grace: Duration::from_secs(2) }
    }

    #[test]
    fn a_lease_expires_counted_from_the_time_the_renewal_was_sent() {
        let first = Term::renewed(None, 0, TEN_SECONDS, 3 * SECOND);
        assert_eq!(first, Term { began: 3 * SECOND, expires: 10 * SECOND });
        let second = Term::renewed(Some(first), 4 * SECOND, TEN_SECONDS, 9 * SECOND);
        assert_eq!(second, Term { began: 3 * SECOND, expires: 14 * SECOND });
        assert!(second.is_held(13 * SECOND) && !second.is_held(14 * SECOND));
    }

    #[test]
    fn a_renewal_after_the_expiry_begins_a_new_term() {
        let first = Term { began: 1, expires: 10 * SECOND };
        // Sent in time, but the response came too late: the control plane may have counted to the
        // end meanwhile.
        let late = Term::renewed(Some(first), 9 * SECOND, TEN_SECONDS, 10 * SECOND);
        assert_eq!(late, Term { began: 10 * SECOND, expires: 19 * SECOND });
        // The agent handled the response only after the lease had expired again.
        assert!(
            !Term::renewed(Some(first), 9 * SECOND, TEN_SECONDS, 60 * SECOND).is_held(60 * SECOND)
        );
    }

    #[test]
    fn a_shorter_lease_duration_applies_immediately() {
        let long = Term { began: 1, expires: 300 * SECOND };
        assert_eq!(Term::renewed(Some(long), SECOND, TEN_SECONDS, SECOND).expires, 11 * SECOND);
    }

    #[test]
    fn a_bound_container_gets_its_stop_signal_before_and_sigkill_at_the_end_of_its_term() {
        let term = Some(Term { began: 1, expires: 10 * SECOND });
        assert_eq!(decide(term, bound(1), 7 * SECOND), Decision::RunUntil(8 * SECOND));
        assert_eq!(decide(term, bound(1), 8 * SECOND), Decision::StopAndKillAt(10 * SECOND));
        assert_eq!(decide(term, bound(1), 60 * SECOND), Decision::StopAndKillAt(60 * SECOND));
    }

    #[test]
    fn a_new_term_does_not_keep_containers_of_an_earlier_one_alive() {
        let later = Some(Term { began: 20 * SECOND, expires: 30 * SECOND });
        assert_eq!(decide(later, bound(1), 21 * SECOND), Decision::StopAndKillAt(21 * SECOND));
        assert_eq!(decide(None, bound(1), 5), Decision::StopAndKillAt(5));
    }
}
