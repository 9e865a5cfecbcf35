//! Expiry times of leases, which only the leader has. The caller passes the current time.

use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};

use proto::etcdserverpb::LeaseCheckpoint;
use tokio::time::Instant;

/// Longest lease, in seconds; etcd's limit.
pub(crate) const MAX_TTL_SECONDS: i64 = 9_000_000_000;

#[derive(Debug, Clone, Copy)]
struct Deadline {
    ttl: i64,
    end: Instant,
    /// Set while the revocation is proposed: the lease can't be renewed any more.
    is_revoking: bool,
}

/// Expiry times of all leases, while this member leads.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// Term in which this member leads.
    term: Option<u64>,
    deadlines: HashMap<i64, Deadline>,
    /// Leases by expiry time, without those that are being revoked.
    by_time: BTreeSet<(Instant, i64)>,
}

impl Deadlines {
    pub(super) fn term(&self) -> Option<u64> {
        self.term
    }

    /// Starts a term. `leases` are ids, times to live and remaining times, in seconds.
    pub(super) fn begin(
        &mut self,
        now: Instant,
        term: u64,
        leases: impl Iterator<Item = (i64, i64, i64)>,
    ) {
        self.stop();
        self.term = Some(term);
        for (id, ttl, left) in leases {
            self.set(id, ttl, now + seconds(left));
        }
    }

    /// Clears everything, because another member leads.
    pub(super) fn stop(&mut self) {
        *self = Self::default();
    }

    /// Adds a lease; returns whether it is the next to expire.
    pub(super) fn granted(&mut self, now: Instant, id: i64, ttl: i64) -> bool {
        if self.term.is_none() {
            return false;
        }
        self.set(id, ttl, now + seconds(ttl));
        self.by_time.first().is_some_and(|(_, first)| *first == id)
    }

    pub(super) fn revoked(&mut self, id: i64) {
        if let Some(deadline) = self.deadlines.remove(&id) {
            self.by_time.remove(&(deadline.end, id));
        }
    }

    /// Restarts a lease; returns its time to live, or `None` if it has expired.
    pub(super) fn renew(&mut self, now: Instant, id: i64) -> Option<i64> {
        let deadline = *self.deadlines.get(&id)?;
        if deadline.is_revoking || deadline.end <= now {
            return None;
        }
        self.by_time.remove(&(deadline.end, id));
        self.set(id, deadline.ttl, now + seconds(deadline.ttl));
        Some(deadline.ttl)
    }

    /// Remaining time of a lease.
    pub(super) fn left(&self, now: Instant, id: i64) -> Option<Duration> {
        let deadline = self.deadlines.get(&id)?;
        Some(deadline.end.saturating_duration_since(now))
    }

    /// Remaining seconds, rounded up, of leases that have not been renewed for a duration.
    pub(super) fn unrenewed(&self, now: Instant, for_long: Duration) -> Vec<LeaseCheckpoint> {
        let mut found = Vec::new();
        for (id, deadline) in &self.deadlines {
            let left = deadline.end.saturating_duration_since(now);
            if seconds(deadline.ttl) >= left + for_long && !left.is_zero() {
                let whole = left.as_secs() + u64::from(left.subsec_nanos() > 0);
                let remaining_ttl = i64::try_from(whole).unwrap_or(i64::MAX);
                found.push(LeaseCheckpoint { id: *id, remaining_ttl });
            }
        }
        found
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.by_time.first().map(|(end, _)| *end)
    }

    /// Up to `limit` expired leases, which can't be renewed from now on.
    pub(super) fn take_expired(&mut self, now: Instant, limit: usize) -> Vec<i64> {
        let mut ended = Vec::new();
        while ended.len() < limit
            && let Some((end, id)) = self.by_time.first().copied()
            && end <= now
        {
            self.by_time.remove(&(end, id));
            if let Some(deadline) = self.deadlines.get_mut(&id) {
                deadline.is_revoking = true;
            }
            ended.push(id);
        }
        ended
    }

    /// Schedules a failed revocation again.
    pub(super) fn retry(&mut self, id: i64, at: Instant) {
        if let Some(deadline) = self.deadlines.get_mut(&id) {
            deadline.end = at;
            self.by_time.insert((deadline.end, id));
        }
    }

    fn set(&mut self, id: i64, ttl: i64, end: Instant) {
        self.deadlines.insert(id, Deadline { ttl, end, is_revoking: false });
        self.by_time.insert((end, id));
    }
}

/// A lease from an imported snapshot may have any time to live.
fn seconds(count: i64) -> Duration {
    Duration::from_secs(u64::try_from(count.min(MAX_TTL_SECONDS)).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_expires_once_unless_it_is_renewed() {
        let start = Instant::now();
        let after = |count: u64| start + Duration::from_secs(count);
        let mut deadlines = Deadlines::default();
        deadlines.begin(start, 3, [(1, 10, 10), (2, 10, 4)].into_iter());
        assert_eq!(deadlines.renew(after(3), 2), Some(10));
        assert_eq!(deadlines.take_expired(after(11), 10), [1]);
        assert_eq!(deadlines.take_expired(after(11), 10), [0; 0]);
        assert_eq!(deadlines.renew(after(11), 1), None);
        assert_eq!(deadlines.left(after(11), 2), Some(Duration::from_secs(2)));
        deadlines.retry(1, after(12));
        assert_eq!(deadlines.take_expired(after(12), 10), [1]);
        deadlines.revoked(1);
        assert_eq!(deadlines.left(after(12), 1), None);
    }

    #[test]
    fn only_unrenewed_leases_are_checkpointed() {
        let start = Instant::now();
        let after = |count: u64| start + Duration::from_secs(count);
        let mut deadlines = Deadlines::default();
        deadlines.begin(start, 1, [(1, 100, 100), (2, 100, 100), (3, 5, 5)].into_iter());
        deadlines.renew(after(15), 2);
        let found = deadlines.unrenewed(after(20), Duration::from_secs(10));
        assert_eq!(found, [LeaseCheckpoint { id: 1, remaining_ttl: 80 }]);
    }

    #[test]
    fn leases_expire_only_while_the_member_leads() {
        let now = Instant::now();
        let mut deadlines = Deadlines::default();
        assert!(!deadlines.granted(now, 1, 5));
        assert_eq!(deadlines.next_deadline(), None);
        deadlines.begin(now, 1, [(1, 5, 5)].into_iter());
        assert!(deadlines.granted(now, 2, 1));
        deadlines.stop();
        assert_eq!(deadlines.term(), None);
        assert_eq!(deadlines.next_deadline(), None);
    }
}
