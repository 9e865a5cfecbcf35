//! Leases that many keys share, so that an Event costs one write to the store and not two.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

use super::Error;

/// Minimum TTL in seconds of leases that several keys share; events have such TTLs.
const MIN_TTL_SECONDS: i64 = 600;
/// Time for which a lease is attached to further keys.
const REUSE_SECONDS: u32 = 60;
/// Maximum number of keys per lease.
const MAX_KEYS: usize = 1000;

/// The lease that takes further keys.
#[derive(Default)]
pub(super) struct SharedLease(Mutex<Option<Lease>>);

struct Lease {
    seconds: i64,
    id: i64,
    until: Instant,
    keys: usize,
}

impl SharedLease {
    /// Returns a lease for one key that lasts at least `seconds`. `grant` grants a new one with a TTL.
    pub(super) async fn get<F: Future<Output = Result<i64, Error>>>(
        &self,
        seconds: i64,
        grant: impl FnOnce(i64) -> F,
    ) -> Result<i64, Error> {
        if seconds < MIN_TTL_SECONDS {
            return grant(seconds).await;
        }
        if let Some(id) = self.reuse(seconds) {
            return Ok(id);
        }
        let until = Instant::now() + Duration::from_secs(REUSE_SECONDS.into());
        let id = grant(seconds + i64::from(REUSE_SECONDS)).await?;
        *self.0.lock() = Some(Lease { seconds, id, until, keys: 1 });
        Ok(id)
    }

    /// Lease of other keys with the same TTL, if it can take another key.
    fn reuse(&self, seconds: i64) -> Option<i64> {
        let mut lease = self.0.lock();
        let lease = lease.as_mut().filter(|lease| {
            lease.seconds == seconds && lease.keys < MAX_KEYS && Instant::now() < lease.until
        })?;
        lease.keys += 1;
        Some(lease.id)
    }
}
