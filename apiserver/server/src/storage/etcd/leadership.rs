//! Leader of the API servers on an external store, which looks after definitions and API services: the one that holds a
//! key with a lease. Another one takes over when the lease has expired.

use bytes::Bytes;
use std::time::Duration;
use stdx::Shutdown;
use tokio::time::{Instant, sleep, timeout};

use super::Etcd;
use crate::storage::{Compare, Error, Outcome, Storage, Txn};

/// Key of the leader.
const KEY: &str = "/trireme/api-server-leader";
/// Seconds after which the lease of a failed leader expires.
const LEASE_TTL: i64 = 10;
/// Time without a successful renewal after which a leader steps down, before its lease expires.
const RENEWAL_DEADLINE: Duration = Duration::from_secs(7);
/// Interval of renewals, and of attempts to become the leader.
const INTERVAL: Duration = Duration::from_secs(2);

/// Stands for election until shutdown.
pub(super) async fn run(storage: Etcd, shutdown: Shutdown) {
    let mut failures = stdx::FailureLog::new("election of the leading API server");
    loop {
        match shutdown.guard(acquire(&storage)).await {
            None => return,
            Some(Ok(None)) => failures.succeeded(),
            Some(Ok(Some(lease))) => {
                failures.succeeded();
                storage.0.leading.send_replace(true);
                let lost = shutdown.guard(keep(&storage, lease)).await;
                storage.0.leading.send_replace(false);
                if lost.is_none() {
                    // Another server needn't wait until the lease expires.
                    let _ = timeout(INTERVAL, storage.lease_revoke(lease)).await;
                    return;
                }
                failures.failed("lease not renewed in time");
            }
            Some(Err(error)) => failures.failed(error),
        }
        if shutdown.guard(sleep(INTERVAL)).await.is_none() {
            return;
        }
    }
}

/// Creates the key. Returns its lease, or `None` if another server has it.
async fn acquire(storage: &Etcd) -> Result<Option<i64>, Error> {
    let key = Bytes::from_static(KEY.as_bytes());
    if storage.get_latest(&key).await?.item.is_some() {
        return Ok(None);
    }
    let lease = storage.lease(LEASE_TTL).await?;
    let txn = Txn {
        compares: vec![Compare::absent(key.clone())],
        puts: vec![(key, Bytes::new(), lease)],
        deletes: Vec::new(),
    };
    let is_ours = matches!(storage.txn(txn).await?, Outcome::Committed(_));
    Ok(is_ours.then_some(lease))
}

/// Renews the lease until that fails.
async fn keep(storage: &Etcd, lease: i64) {
    let mut renewed = Instant::now();
    while renewed.elapsed() < RENEWAL_DEADLINE {
        sleep(INTERVAL).await;
        if let Ok(Ok(())) = timeout(INTERVAL, storage.lease_keep_alive(lease)).await {
            renewed = Instant::now();
        }
    }
}
