//! Leader election with Lease objects, fenced writes and sessions.
//!
//! # Definitions
//!
//! A *Lease* (`coordination.k8s.io/v1`) names its holder. The rules are upstream's: a candidate may
//! take a Lease that has no holder, or whose holder hasn't renewed it for
//! [`Config::lease_duration`], measured by the candidate's own clock. Each write names the resource
//! version that it is based on, so that of two candidates only one succeeds.
//!
//! A *term* is the time between taking and losing a Lease. `spec.leaseTransitions` counts the terms.
//! The end of a term stops its work ([`Term::shutdown`]), never the process; the next term has a new
//! identity.
//!
//! A *fence* is a header, `<namespace>/<name>;<holder>;<transitions>`, on every write of a term. The
//! API server compares it with the Lease in the transaction of the write and responds with a
//! conflict if the term is over. So a replaced leader can't write, however late its requests
//! arrive and whatever its clock says.
//!
//! A *session* is a lease in the store that a master's process renews several times a second and
//! that ends about one second after the process died. An elector inside such a process binds its
//! Lease to the session. When the session ends, the surviving masters clear the Lease's holder.
//! Candidates watch the Lease, so that event starts the next term; no timeout has to pass. A process that is
//! only slow keeps its Lease: it gets some seconds to bind it to a new session.
//!
//! # Example
//!
//! 1. `master-1_a` holds the Lease `kube-scheduler` in term 7. `master-2` is a candidate.
//! 2. The process on master-1 is killed. A second later its session ends, and master-3 clears the
//!    holder.
//! 3. `master-2` sees the event, writes itself as the holder with `leaseTransitions: 8`, and starts
//!    to schedule.
//! 4. A binding that master-1 sent before it died reaches master-3 only now. Its fence is
//!    `kube-system/kube-scheduler;master-1_a;7`; the binding is rejected.
//!
//! ```text
//! master-1   ── term 7 ──✝ ·········· binding with fence 7 ··········╮
//! Lease      ── master-1_a ──────────┬─ no holder ─┬─ master-2_b ────┼──────▶
//! master-3                  session ends: clears   │                 ╰─▶ 409
//! master-2   ── candidate ─────────────────────────┴─ term 8 ───────────────▶
//! ```
//!
//! If the process is outside a master, or the store is an external etcd, there is no session:
//! in step 2 the candidate waits until the Lease's duration has passed.
//!
//! # Not handled
//!
//! Only writes to the API server are fenced. Reads may be stale, and what a controller does
//! elsewhere, for example with files of the host, can overlap with the next term. While the store
//! has no quorum no session ends and no Lease can be taken.

mod lease;

use crate::{Client, Error, Informer, Informers, Selection};
use k8s_openapi::api::coordination::v1::Lease;
use lease::Observed;
use std::{sync::Arc, time::Duration};
use stdx::{FailureLog, Shutdown, backoff::Backoff};
use tokio::{
    sync::Notify,
    time::{Instant, timeout, timeout_at},
};
use tracing::Instrument;

/// Time for a term's work to stop before it is aborted.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for releasing a Lease.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for a new holder's own write to arrive over its watch.
const OWN_WRITE_TIMEOUT: Duration = Duration::from_millis(500);

/// Settings of an election, with upstream's names.
#[derive(Clone, Debug)]
pub struct Config {
    /// Namespace of the Lease.
    pub namespace: String,
    /// Name of the Lease.
    pub name: String,
    /// Prefix of the holder's identity, usually the host; each term appends a unique suffix.
    pub identity: String,
    /// Time without renewal after which candidates may take the Lease.
    pub lease_duration: Duration,
    /// Time without successful renewal after which the holder ends its term.
    pub renew_deadline: Duration,
    /// Time between renewals.
    pub retry_period: Duration,
}

impl Config {
    /// Upstream's defaults, in `kube-system`.
    pub fn new(name: &str, identity: &str) -> Self {
        Self {
            namespace: "kube-system".into(),
            name: name.into(),
            identity: identity.into(),
            lease_duration: Duration::from_secs(15),
            renew_deadline: Duration::from_secs(10),
            retry_period: Duration::from_secs(2),
        }
    }
}

/// The time during which this process leads.
#[derive(Clone)]
pub struct Term {
    /// Client with fenced writes.
    pub client: Client,
    /// Triggered when the term is over.
    pub shutdown: Shutdown,
    /// Fence of the client's writes.
    pub fence: String,
    /// Identity of this term's holder in the Lease.
    pub identity: String,
}

/// Reason for the end of a term.
#[derive(Clone, Copy, Debug)]
enum TermEnd {
    WorkFinished,
    Shutdown,
    Replaced,
    RenewDeadlineExceeded,
}

/// Takes part in an election until shutdown. Calls `on_term` whenever this process becomes the
/// leader; the term ends at the latest when the returned future does.
pub async fn run<F, W>(config: Config, client: Client, shutdown: Shutdown, on_term: F)
where
    F: Fn(Term) -> W + Send + Sync,
    W: Future + Send + 'static,
    W::Output: Send + 'static,
{
    // Level error: the span exists under every log filter.
    let span = tracing::error_span!("election", lease = config.name);
    Election::new(config, client).run(shutdown, on_term).instrument(span).await;
}

/// A candidate for a Lease.
struct Election {
    config: Config,
    /// Client for the Lease; bound to the session of this process if there is one.
    lease_client: Client,
    /// Client that terms are derived from.
    client: Client,
}

/// A Lease that this process holds.
struct Held {
    lease: Lease,
    identity: String,
}

/// Watch over the Lease.
struct LeaseWatch {
    leases: Informer<Lease>,
    changed: Arc<Notify>,
}

impl Election {
    fn new(config: Config, client: Client) -> Self {
        let lease_client = if client.is_local() { client.in_session() } else { client.clone() };
        Self { config, lease_client, client }
    }

    async fn run<F, W>(&self, shutdown: Shutdown, on_term: F)
    where
        F: Fn(Term) -> W + Send + Sync,
        W: Future + Send + 'static,
        W::Output: Send + 'static,
    {
        // Outlives `shutdown`: the last Lease is released after it.
        let watching = Shutdown::new();
        let watch = self.watch(&watching);
        crate::metrics::set_leader(&self.config.name, false);
        while let Some(held) = shutdown.guard(self.acquire(&watch)).await {
            self.lead(&watch, held, &shutdown, &on_term).await;
            let pause = jitter(self.config.retry_period / 10);
            shutdown.guard(tokio::time::sleep(pause)).await;
        }
        watching.trigger();
    }

    /// Runs one term, and releases the Lease.
    async fn lead<F, W>(&self, watch: &LeaseWatch, held: Held, shutdown: &Shutdown, on_term: &F)
    where
        F: Fn(Term) -> W + Send + Sync,
        W: Future + Send + 'static,
        W::Output: Send + 'static,
    {
        let Held { lease, identity } = held;
        tracing::info!(identity, "became leader");
        crate::metrics::set_leader(&self.config.name, true);
        let fence = lease::fence(&lease);
        let over = shutdown.child();
        let term = Term {
            client: self.client.fenced(fence.clone()),
            shutdown: over.clone(),
            fence,
            identity: identity.clone(),
        };
        let mut work = stdx::task::spawn("term", on_term(term));
        let end = tokio::select! {
            _ = &mut work => TermEnd::WorkFinished,
            () = over.triggered() => TermEnd::Shutdown,
            () = self.replaced(watch, &identity) => TermEnd::Replaced,
            () = self.renew(lease, &identity) => TermEnd::RenewDeadlineExceeded,
        };
        tracing::info!(identity, reason = ?end, "no longer leader");
        crate::metrics::set_leader(&self.config.name, false);
        over.trigger();
        // A finished task must not be awaited again.
        if !matches!(end, TermEnd::WorkFinished) && timeout(STOP_TIMEOUT, &mut work).await.is_err()
        {
            work.abort();
            tracing::warn!(identity, timeout = ?STOP_TIMEOUT, "work of the term aborted");
        }
        self.release(&identity).await;
    }

    fn watch(&self, watching: &Shutdown) -> LeaseWatch {
        let informers = Informers::new(self.lease_client.clone(), watching.clone());
        let leases: Informer<Lease> = informers.selected(Selection {
            namespace: self.config.namespace.clone(),
            fields: format!("metadata.name={}", self.config.name),
            ..Selection::default()
        });
        let changed = Arc::new(Notify::new());
        let notify = changed.clone();
        leases.on_event(move |_| notify.notify_one());
        LeaseWatch { leases, changed }
    }

    /// Waits until the Lease can be taken, and takes it.
    async fn acquire(&self, watch: &LeaseWatch) -> Held {
        watch.leases.synced().await;
        let mut observed = Observed::default();
        let retry_period = self.config.retry_period;
        // Short at first, for a server that has just started and a cache that is behind.
        let mut backoff = Backoff::new(retry_period / 200, retry_period);
        let mut failures = FailureLog::new("lease acquisition");
        loop {
            let current = watch.leases.get(&self.config.namespace, &self.config.name);
            let remaining = current
                .as_ref()
                .and_then(|lease| observed.remaining(lease, self.config.lease_duration));
            if remaining.is_none() {
                match self.take(current.as_deref()).await {
                    Ok(held) => {
                        failures.succeeded();
                        self.await_own_write(watch, &held.identity).await;
                        return held;
                    }
                    // Another candidate was faster.
                    Err(error) if error.is_conflict() || error.is_already_exists() => {
                        failures.succeeded()
                    }
                    Err(error) => failures.failed(stdx::chain(&error)),
                }
            }
            let wait = remaining.unwrap_or_else(|| backoff.next_delay());
            let _ = timeout(jitter(wait), watch.changed.notified()).await;
        }
    }

    /// Writes this process into the Lease as its holder.
    async fn take(&self, current: Option<&Lease>) -> Result<Held, Error> {
        let identity = format!("{}_{}", self.config.identity, uuid::Uuid::new_v4());
        let wanted = lease::taken(&self.config, current, &identity);
        let written = match current {
            None => self.lease_client.create(&wanted).await,
            Some(_) => self.lease_client.update(&wanted).await,
        };
        match written {
            Ok(lease) => Ok(Held { lease, identity }),
            // A write whose response was lost may have succeeded.
            Err(error) => match self.get_own(&identity).await {
                Some(lease) => Ok(Held { lease, identity }),
                None => Err(error),
            },
        }
    }

    /// Gets the Lease if this identity holds it.
    async fn get_own(&self, identity: &str) -> Option<Lease> {
        let get = self.lease_client.get(&self.config.namespace, &self.config.name);
        let lease: Lease = timeout(self.config.retry_period, get).await.ok()?.ok()?;
        (lease::holder(&lease) == Some(identity)).then_some(lease)
    }

    /// Waits until the watch shows the own write: then it has shown all writes of earlier terms.
    async fn await_own_write(&self, watch: &LeaseWatch, identity: &str) {
        let shown = async {
            while !self.is_holder(watch, identity) {
                watch.changed.notified().await;
            }
        };
        if timeout(OWN_WRITE_TIMEOUT, shown).await.is_err() {
            tracing::debug!(identity, "watch is behind: own write of the lease not seen");
        }
    }

    /// Whether the watch shows this identity as the Lease's holder.
    fn is_holder(&self, watch: &LeaseWatch, identity: &str) -> bool {
        let lease = watch.leases.get(&self.config.namespace, &self.config.name);
        lease.is_some_and(|lease| lease::holder(&lease) == Some(identity))
    }

    /// Renews the Lease until it is lost or the renew deadline has passed.
    async fn renew(&self, mut lease: Lease, identity: &str) {
        let Config { renew_deadline, retry_period, .. } = self.config;
        let mut renewed_at = Instant::now();
        let mut pause = retry_period;
        let mut failures = FailureLog::new("lease renewal");
        loop {
            tokio::time::sleep(jitter(pause)).await;
            let begin = Instant::now();
            let remaining = (renewed_at + renew_deadline).saturating_duration_since(begin);
            let wanted = lease::renewed(&self.config, &lease);
            match timeout(remaining, self.lease_client.update(&wanted)).await {
                Ok(Ok(renewed)) => {
                    failures.succeeded();
                    (lease, renewed_at, pause) = (renewed, begin, retry_period);
                    continue;
                }
                Ok(Err(error)) if error.is_conflict() || error.is_not_found() => {
                    // Only a response shows that the Lease is lost: a slow server is asked again.
                    let get = self.lease_client.get(&self.config.namespace, &self.config.name);
                    let current: Result<Result<Lease, Error>, _> =
                        timeout_at(renewed_at + renew_deadline, get).await;
                    match current {
                        Ok(Ok(own)) if lease::holder(&own) == Some(identity) => lease = own,
                        Ok(Err(error)) if !error.is_not_found() => {
                            failures.failed(stdx::chain(&error))
                        }
                        _ => return,
                    }
                    pause = retry_period / 20;
                }
                Ok(Err(error)) => {
                    failures.failed(stdx::chain(&error));
                    pause = retry_period / 4;
                }
                Err(_) => return failures.failed("no response before the renew deadline"),
            }
            if renewed_at.elapsed() >= renew_deadline {
                return;
            }
        }
    }

    /// Waits until the watch shows that this identity, once the holder, no longer is.
    async fn replaced(&self, watch: &LeaseWatch, identity: &str) {
        while !self.is_holder(watch, identity) {
            watch.changed.notified().await;
        }
        while self.is_holder(watch, identity) {
            watch.changed.notified().await;
        }
    }

    /// Clears the holder of the Lease if this identity still holds it.
    async fn release(&self, identity: &str) {
        let release = async {
            let lease = self.get_own(identity).await?;
            let released = self.lease_client.update(&lease::released(&lease)).await;
            released
                .inspect_err(|error| {
                    tracing::debug!(identity, error = stdx::chain(error), "lease not released");
                })
                .ok()
        };
        let _ = timeout(RELEASE_TIMEOUT, release).await;
    }
}

/// Lengthens a time at random, so that candidates don't act at once.
fn jitter(time: Duration) -> Duration {
    time.mul_f64(rand::random_range(1.0..1.2))
}

#[cfg(test)]
mod tests;
