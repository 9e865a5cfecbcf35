//! Sessions of elected components: a Lease that is bound to its holder's process becomes free when the process ends,
//! so that a standby need not wait for the Lease to expire.
//!
//! Definitions. A *session* is a store lease of this process. It is renewed every [`RENEW_INTERVAL`] and expires
//! [`TTL`] seconds after the process has died. A *binding* is the key `/trireme/sessions/<member>/<namespace>/<name>`
//! on that lease; its value is `<holder>;<transitions>`, and it is written in the same transaction as the Lease.
//! Every replica watches the bindings: when one disappears, it clears `spec.holderIdentity` of the Lease if holder
//! and transitions are unchanged. Standbys watch for that event.
//!
//! When a member's process is proven dead, because it refuses the connections of all other members, its session is
//! revoked at once. The key `/trireme/processes/<member>` has the lease id of each process for that.
//!
//! A session also expires when its process is only slow. The process then moves its bindings to a new one, which lasts
//! longer if that keeps happening. It never clears its own Leases, and the others wait up to [`GRACE_PERIOD`] for the new
//! binding while its port accepts connections.
//!
//! Not handled: without a leader of the store, sessions neither expire nor are renewed.

use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stdx::{FailureLog, Shutdown};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::document;
use crate::fence;
use crate::fields;
use crate::storage::follow::{Follower, follow};
use crate::storage::{Compare, Error, Event, Item, Outcome, Shared, Txn, keys};

/// Seconds until a session expires. The store raises it to its shortest lease, which is 2 s by default.
const TTL: i64 = 1;
/// Seconds until the session of a slow process expires: one that has lost two sessions within [`SLOW_PERIOD`].
const SLOW_TTL: i64 = 10;
/// Time after a lost session in which another loss shows a slow process, and after which it tries a short session again.
const SLOW_PERIOD: Duration = Duration::from_secs(60);
/// Time for a process that still exists to bind its Lease again.
const GRACE_PERIOD: Duration = Duration::from_secs(5);
/// Interval of renewals.
const RENEW_INTERVAL: Duration = Duration::from_millis(300);
/// Delay before a failed renewal is retried.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Time that the write of a Lease waits for a session.
const SESSION_TIMEOUT: Duration = Duration::from_secs(2);
/// Attempts to clear a Lease whose session has ended: about as long as the Lease itself would take to expire.
const CLEAR_ATTEMPTS: usize = 150;
/// Prefix of bindings.
const BINDINGS: &str = "/trireme/sessions/";
/// Prefix of the processes' lease ids.
const PROCESSES: &str = "/trireme/processes/";

/// Keys and values of the bindings that this process has written.
type OwnBindings = Arc<Mutex<BTreeMap<Bytes, Bytes>>>;

/// Sessions of this replica.
pub(crate) struct Sessions {
    storage: Shared,
    /// Store lease of this process.
    lease: watch::Sender<Option<i64>>,
    own: OwnBindings,
}

/// Lease that is bound to a session.
struct Binding {
    member: u64,
    namespace: String,
    name: String,
    term: String,
}

impl Sessions {
    pub(crate) fn new(storage: Shared) -> Self {
        Self { storage, lease: watch::Sender::default(), own: OwnBindings::default() }
    }

    /// Renews the session of this process and handles the end of others.
    ///
    /// Not used with an external etcd, whose leases expire too slowly: elections then wait for the Lease to expire.
    pub(crate) fn start(&self, shutdown: &Shutdown) {
        if self.storage.member() == 0 {
            return;
        }
        let task =
            keep(self.storage.clone(), self.lease.clone(), self.own.clone(), shutdown.clone());
        stdx::task::spawn("session", task);
        let storage = self.storage.clone();
        let bindings = follow(
            storage.clone(),
            BINDINGS.into(),
            Watcher { storage, own: self.own.clone() },
            shutdown.clone(),
        );
        stdx::task::spawn("sessions", bindings);
        if let Some(mut down) = self.storage.peer_down() {
            let (storage, shutdown) = (self.storage.clone(), shutdown.clone());
            stdx::task::spawn("dead sessions", async move {
                while let Some(Ok(member)) = shutdown.guard(down.recv()).await {
                    if let Err(error) = revoke(&storage, member).await {
                        tracing::warn!(%error, member, "session of a dead process not revoked");
                    }
                }
            });
        }
    }

    /// Adds the binding of a Lease to the transaction that writes the Lease.
    ///
    /// Waits if the process is between two sessions or before its first: a Lease without a binding would block standbys
    /// for its whole duration if the process died before the next renewal.
    pub(crate) async fn bind(
        &self,
        namespace: &str,
        name: &str,
        term: &str,
        txn: &mut Txn,
    ) -> Result<(), Error> {
        let Some(lease) = self.current().await else {
            let text = "this process has no session";
            return Err(Error::Unavailable(text.to_owned()));
        };
        let key = binding(self.storage.member(), namespace, name);
        let term = Bytes::from(term.to_owned());
        self.own.lock().insert(key.clone(), term.clone());
        txn.puts.push((key, term, lease));
        Ok(())
    }

    /// Store lease of the current or the next session.
    async fn current(&self) -> Option<i64> {
        if self.storage.member() == 0 {
            return None;
        }
        let mut lease = self.lease.subscribe();
        *tokio::time::timeout(SESSION_TIMEOUT, lease.wait_for(Option::is_some)).await.ok()?.ok()?
    }

    /// Removes the binding of a released Lease.
    pub(crate) fn unbind(&self, namespace: &str, name: &str, txn: &mut Txn) {
        let key = binding(self.storage.member(), namespace, name);
        self.own.lock().remove(&key);
        txn.deletes.push(key);
    }
}

fn binding(member: u64, namespace: &str, name: &str) -> Bytes {
    format!("{BINDINGS}{member:x}/{namespace}/{name}").into()
}

fn process(member: u64) -> Bytes {
    format!("{PROCESSES}{member:x}").into()
}

/// Keeps a session; creates a new one when it was lost.
async fn keep(
    storage: Shared,
    current: watch::Sender<Option<i64>>,
    own: OwnBindings,
    shutdown: Shutdown,
) {
    let mut failures = FailureLog::new("session renewal");
    let (mut ttl, mut last_loss) = (TTL, None);
    while let Some(ended) =
        shutdown.guard(session(&storage, &current, &own, ttl, &mut failures)).await
    {
        let Err(error) = ended else {
            (ttl, last_loss) = (TTL, Some(Instant::now()));
            continue;
        };
        if !matches!(error, Error::Unavailable(_) | Error::Timeout(_))
            && last_loss.replace(Instant::now()).is_some_and(|last| last.elapsed() < SLOW_PERIOD)
        {
            ttl = SLOW_TTL;
        }
        failures.failed(error);
        current.send_replace(None);
        if shutdown.guard(tokio::time::sleep(RETRY_DELAY)).await.is_none() {
            break;
        }
    }
    if let Some(lease) = current.send_replace(None) {
        let ended = tokio::time::timeout(RETRY_DELAY, storage.lease_revoke(lease)).await;
        tracing::debug!(in_time = ended.is_ok(), "session revoked");
    }
}

/// Runs one session until it is lost, or until a long one may be replaced by a short one.
async fn session(
    storage: &Shared,
    current: &watch::Sender<Option<i64>>,
    own: &OwnBindings,
    ttl: i64,
    failures: &mut FailureLog,
) -> Result<(), Error> {
    let (lease, started) = (storage.lease(ttl).await?, Instant::now());
    let mut puts = vec![(process(storage.member()), Bytes::from(lease.to_string()), lease)];
    puts.extend(own.lock().iter().map(|(key, term)| (key.clone(), term.clone(), lease)));
    storage.txn(Txn { puts, ..Txn::default() }).await?;
    current.send_replace(Some(lease));
    while ttl == TTL || started.elapsed() < SLOW_PERIOD {
        tokio::time::sleep(RENEW_INTERVAL).await;
        match storage.lease_keep_alive(lease).await {
            Ok(()) => failures.succeeded(),
            // Without a leader nothing expires, so that the session may still exist afterwards.
            Err(error @ (Error::Unavailable(_) | Error::Timeout(_))) => failures.failed(error),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Revokes the session of a dead process.
async fn revoke(storage: &Shared, member: u64) -> Result<(), Error> {
    if member == storage.member() {
        return Ok(());
    }
    let Some(item) = storage.get_local(&process(member)).await?.item else { return Ok(()) };
    let lease = std::str::from_utf8(&item.value).ok().and_then(|text| text.parse().ok());
    match lease {
        Some(lease) => storage.lease_revoke(lease).await,
        None => Ok(()),
    }
}

/// Clears Leases whose binding disappears.
struct Watcher {
    own: OwnBindings,
    storage: Shared,
}

impl Follower for Watcher {
    fn replace(&self, _items: Vec<Item>) {}

    fn change(&self, event: Event) {
        let (None, Some((term, _))) = (&event.value, &event.previous) else { return };
        if self.own.lock().get(&event.key) == Some(term) {
            return;
        }
        let text = std::str::from_utf8(&event.key).unwrap_or_default();
        let mut parts = text.strip_prefix(BINDINGS).unwrap_or_default().splitn(3, '/');
        let Some(Ok(member)) = parts.next().map(|id| u64::from_str_radix(id, 16)) else { return };
        let (Some(namespace), Some(name)) = (parts.next(), parts.next()) else { return };
        let binding = Binding {
            member,
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            term: String::from_utf8_lossy(term).into_owned(),
        };
        let storage = self.storage.clone();
        stdx::task::spawn("session end", async move {
            if is_bound_again(&storage, &binding).await {
                return;
            }
            let mut failures = FailureLog::new(format!("release of lease {}", binding.name));
            for _ in 0..CLEAR_ATTEMPTS {
                // The holder may have been the store's leader, which leaves the store without one for a moment.
                match clear_holder(&storage, &binding).await {
                    Ok(()) => return failures.succeeded(),
                    Err(error) => failures.failed(error),
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        });
    }
}

/// Waits for a holder that is only slow to bind its Lease to a new session.
async fn is_bound_again(storage: &Shared, lost: &Binding) -> bool {
    let (key, deadline) =
        (binding(lost.member, &lost.namespace, &lost.name), Instant::now() + GRACE_PERIOD);
    while Instant::now() < deadline && storage.is_listening(lost.member).await {
        tokio::time::sleep(RETRY_DELAY).await;
        if let Some(item) = storage.get_local(&key).await.ok().and_then(|got| got.item) {
            return item.value == lost.term;
        }
    }
    false
}

/// Clears the holder of a Lease whose session has ended, unless it has another holder.
async fn clear_holder(storage: &Shared, binding: &Binding) -> Result<(), Error> {
    let folder = keys::folder("coordination.k8s.io", "leases");
    let key = keys::object(&folder, &binding.namespace, &binding.name);
    for _ in 0..4 {
        let Some(item) = storage.get_local(&key).await?.item else { return Ok(()) };
        let Ok(mut lease) = document::decode(&item.value, item.revision) else { return Ok(()) };
        let transitions = fields::integer(&lease, "/spec/leaseTransitions").unwrap_or(0);
        let holder = fields::text(&lease, "/spec/holderIdentity");
        if fence::term(holder, transitions) != binding.term {
            return Ok(());
        }
        fields::set(&mut lease, "/spec/holderIdentity", "");
        let fence = keys::fence(&binding.namespace, &binding.name);
        let txn = Txn {
            compares: vec![Compare::Revision(key.clone(), item.revision)],
            puts: vec![
                (key.clone(), document::encode(&lease), item.lease),
                (fence, fence::term("", transitions).into(), 0),
            ],
            deletes: Vec::new(),
        };
        if let Outcome::Committed(_) = storage.txn(txn).await? {
            tracing::info!(
                lease = binding.name,
                "lease released because its holder's session ended"
            );
            return Ok(());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
