//! The log of the roles that have moved from one master to another.
//!
//! The store's leader keeps it in one key, so it survives restarts and is equal on all masters. It learns of the holders
//! of Leases from their fences, which change only with a term and are never encrypted: a stable cluster does no work.

use bytes::Bytes;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use stdx::FailureLog;

use crate::storage::{Batch, Compare, Error, Item, Outcome, Range, Shared, Txn, keys};

const KEY: Bytes = Bytes::from_static(b"/trireme/failovers");
const STORE_ROLE: &str = "store";
const NAMESPACE: &str = "kube-system";
/// Names of Leases, with their roles.
const LEASES: [(&str, &str); 3] = [
    ("kube-scheduler", "scheduler"),
    ("kube-controller-manager", "controllers"),
    ("trireme-api-address", "address"),
];
const MAX_FAILOVERS: usize = 50;
/// Length of a host name. The API doesn't limit that of a holder.
const MAX_NAME_CHARS: usize = 253;
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Failover {
    /// RFC 3339, by the clock of the store's leader.
    time: String,
    role: String,
    from: String,
    to: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Log {
    /// Last master of each role.
    holders: BTreeMap<String, String>,
    /// Newest first.
    failovers: Vec<Failover>,
}

impl Log {
    /// An unreadable log starts again.
    fn decode(item: Option<&Item>) -> Self {
        item.and_then(|item| serde_json::from_slice(&item.value).ok()).unwrap_or_default()
    }

    fn observe(&mut self, role: &str, master: &str) {
        let to: String = master.chars().take(MAX_NAME_CHARS).collect();
        if let Some(from) = self.holders.insert(role.into(), to.clone()).filter(|from| *from != to)
        {
            let time = format!("{:.3}", jiff::Timestamp::now());
            self.failovers.insert(0, Failover { time, role: role.into(), from, to });
            self.failovers.truncate(MAX_FAILOVERS);
        }
    }

    /// `term` is `MASTER_SUFFIX;TRANSITIONS`. The holder of the address has no suffix.
    fn observe_fence(&mut self, key: &[u8], term: &[u8]) {
        let lease = LEASES.iter().find(|(name, _)| keys::fence(NAMESPACE, name) == key);
        let term = String::from_utf8_lossy(term);
        let holder = term.rsplit_once(';').map_or("", |(holder, _)| holder);
        if let Some((_, role)) = lease.filter(|_| !holder.is_empty()) {
            self.observe(role, holder.rsplit_once('_').map_or(holder, |(master, _)| master));
        }
    }
}

/// The latest failovers, newest first. An embedded store needs no quorum for it.
pub async fn read(storage: &Shared) -> Result<Vec<Failover>, Error> {
    Ok(Log::decode(storage.get_local(&KEY).await?.item.as_ref()).failovers)
}

/// Keeps the log whenever the embedded store of this master leads, until it is dropped.
pub fn record(storage: Shared, master: String) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut leading = storage.leading();
        let mut failures = FailureLog::new("update of the log of failovers");
        while leading.wait_for(|leads| *leads).await.is_ok() {
            let attempt = async {
                let ended = follow(&storage, &master, &mut failures).await;
                // An error is expected at the end of the leadership, and that cancels this delay.
                tokio::time::sleep(RETRY_DELAY).await;
                failures.record(&ended);
            };
            tokio::select! {
                _ = leading.changed() => {}
                () = attempt => {}
            }
        }
    })
}

/// Records changes until the watch ends, or another master has written the log.
async fn follow(storage: &Shared, master: &str, failures: &mut FailureLog) -> Result<(), Error> {
    let item = storage.get_latest(&KEY).await?.item;
    let mut revision = item.as_ref().map_or(0, |item| item.revision);
    let mut stored = Log::decode(item.as_ref());
    let mut log = stored.clone();
    log.observe(STORE_ROLE, master);
    let start = keys::fence(NAMESPACE, "");
    let end = keys::prefix_end(&start);
    let range = Range { start: start.clone(), end: end.clone(), ..Range::default() };
    let page = storage.range(range).await?;
    page.items.iter().for_each(|item| log.observe_fence(&item.key, &item.value));
    let mut watch = storage.watch(start, end, page.revision + 1).await?;
    loop {
        if log != stored {
            let mut txn =
                Txn { compares: vec![Compare::Revision(KEY, revision)], ..Txn::default() };
            txn.put(KEY, serde_json::json!(log).to_string().into(), None);
            let Outcome::Committed(written) = storage.txn(txn).await? else { return Ok(()) };
            (revision, stored) = (written, log.clone());
        }
        failures.succeeded();
        let Some(Batch::Events { events, .. }) = watch.next().await else { return Ok(()) };
        for event in events {
            log.observe_fence(&event.key, &event.value.unwrap_or_default());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_move_of_a_role_to_another_master_is_a_failover() {
        let mut log = Log::default();
        for (lease, holder) in [
            ("kube-scheduler", "a_1"),
            ("kube-scheduler", "a_2"),
            ("kube-scheduler", ""),
            ("kube-scheduler", "b_3"),
            ("other", "a_1"),
            ("other", "b_2"),
            ("trireme-api-address", "a"),
            ("trireme-api-address", "c"),
        ] {
            log.observe_fence(
                &keys::fence(NAMESPACE, lease),
                crate::fence::term(holder, 1).as_bytes(),
            );
        }
        let moves = log.failovers.iter().map(|one| format!("{} {} {}", one.role, one.from, one.to));
        assert_eq!(Vec::from_iter(moves), ["address a c", "scheduler a b"]);
    }

    #[test]
    fn the_log_keeps_the_newest_failovers() {
        let mut log = Log::default();
        (0..=99).for_each(|number| log.observe(STORE_ROLE, &number.to_string()));
        assert_eq!((log.failovers.len(), &*log.failovers[0].to), (MAX_FAILOVERS, "99"));
    }
}
