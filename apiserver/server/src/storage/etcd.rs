//! Storage on etcd v3 endpoints: an etcd cluster or `trireme store`.
//!
//! All reads are linearizable, because consecutive ones may reach different members. When the response to a write is
//! lost, the key's history shows whether it was committed; it is retried only if its conditions keep it from being
//! committed twice.
//!
//! Caveat: leases of an external store expire after seconds at best. Sessions are therefore disabled
//! ([`member`](Storage::member) is 0), and leader election depends on the duration of Leases.

mod compactor;
mod endpoints;
mod leadership;
mod lost_response;
mod prefix;
mod watch;

#[cfg(test)]
mod tests;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use proto::etcdserverpb as pb;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use stdx::{FailureLog, Shutdown};
use tokio::sync::watch::{Receiver, Sender};
use tokio::time::Instant;
use tonic::Status;

use self::endpoints::{Endpoints, Failure, RETRY_DELAY, WRITE_TIMEOUT};
use self::prefix::Prefix;
use super::shared_lease::SharedLease;
use super::{Error, Got, Outcome, Page, Range, Storage, Txn, Watch, embedded};

/// Total timeout of a request, including retries on other endpoints.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Endpoints and credentials of the store.
#[derive(Debug, Clone)]
pub struct Config {
    /// URLs of the endpoints.
    pub servers: Vec<String>,
    /// PEM file of the CA of the servers' certificates.
    pub ca: Option<PathBuf>,
    /// PEM file of the client certificate.
    pub cert: Option<PathBuf>,
    /// PEM file of its key.
    pub key: Option<PathBuf>,
    /// Prefix of all keys.
    pub prefix: String,
    /// Interval of compactions; zero disables them.
    pub compaction: Duration,
}

impl Config {
    /// Configuration with upstream's defaults.
    pub fn new(servers: Vec<String>) -> Self {
        let compaction = Duration::from_secs(300);
        Self { servers, ca: None, cert: None, key: None, prefix: "/registry".into(), compaction }
    }
}

/// State shared by requests, watches and the compactor.
struct Inner {
    endpoints: Endpoints,
    prefix: Prefix,
    /// Highest revision in any response.
    known: AtomicI64,
    leading: Sender<bool>,
    lease: SharedLease,
    /// One log for all watches, which fail together.
    watch_failures: Mutex<FailureLog>,
}

pub struct Etcd(Arc<Inner>);

impl Inner {
    /// Records and returns the revision of a response.
    fn learn(&self, header: Option<&pb::ResponseHeader>) -> i64 {
        let revision = embedded::revision(header);
        self.known.fetch_max(revision, Ordering::Relaxed);
        revision
    }

    async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse, Error> {
        let call = |at: usize| {
            let (mut kv, request) = (self.endpoints.kv(at), request.clone());
            async move { kv.range(request).await }
        };
        let response = self.endpoints.call(call).await?.into_inner();
        self.learn(response.header.as_ref());
        Ok(response)
    }

    /// Establishes a linearization point.
    async fn barrier(&self) -> Result<i64, Error> {
        // The key doesn't exist; only the response's header is needed.
        let key = self.prefix.with_prefix(&Bytes::from_static(b"/trireme/barrier"));
        let request = pb::RangeRequest { key, count_only: true, ..Default::default() };
        Ok(embedded::revision(self.range(request).await?.header.as_ref()))
    }

    /// Commits a transaction; retries until the outcome is known or can't be determined.
    async fn txn(self: &Arc<Self>, txn: Txn) -> Result<Outcome, Error> {
        let base = self.known.load(Ordering::Relaxed);
        let guard = lost_response::Guard::of(&txn);
        let request = embedded::request(txn);
        let end = Instant::now() + REQUEST_TIMEOUT;
        let mut lost = false;
        let mut attempts = 0;
        loop {
            let at = self.endpoints.current();
            let mut kv = self.endpoints.kv(at);
            let sent = endpoints::timed(WRITE_TIMEOUT, kv.txn(request.clone())).await;
            let error = match sent.map_err(|status| endpoints::failure(&status)) {
                Ok(response) => {
                    let response = response.into_inner();
                    self.learn(response.header.as_ref());
                    let outcome = embedded::outcome(response);
                    return match (lost, outcome, &guard) {
                        (true, Outcome::Failed(current), Some(guard)) => {
                            let found = guard.find(self, base).await?;
                            Ok(found.map_or(Outcome::Failed(current), Outcome::Committed))
                        }
                        (_, outcome, _) => Ok(outcome),
                    };
                }
                // After a lost response, a rejection doesn't prove that the first attempt failed.
                Err(Failure::Refused(error)) if lost => {
                    return Err(Error::Timeout(error.to_string()));
                }
                Err(Failure::Refused(error)) => return Err(error),
                Err(Failure::NotSent(text)) => text,
                Err(Failure::Unknown(text)) => {
                    self.endpoints.fail_over(at);
                    lost = true;
                    let Some(guard) = &guard else { return Err(Error::Timeout(text)) };
                    if let Some(revision) = guard.find(self, base).await? {
                        return Ok(Outcome::Committed(revision));
                    }
                    if !guard.is_once() {
                        return Err(Error::Timeout(text));
                    }
                    text
                }
            };
            self.endpoints.fail_over(at);
            attempts += 1;
            if Instant::now() >= end {
                return Err(if lost { Error::Timeout(error) } else { Error::Unavailable(error) });
            }
            if attempts % self.endpoints.len() == 0 {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Grants a lease.
    async fn grant(&self, seconds: i64) -> Result<i64, Error> {
        let call = |at: usize| {
            let mut lease = self.endpoints.lease(at);
            async move { lease.lease_grant(pb::LeaseGrantRequest { ttl: seconds, id: 0 }).await }
        };
        let response = self.endpoints.call(call).await?.into_inner();
        self.learn(response.header.as_ref());
        Ok(response.id)
    }
}

impl Etcd {
    /// Connects to the store and starts compactions.
    pub async fn connect(config: &Config, shutdown: &Shutdown) -> Result<Self, Error> {
        let inner = Arc::new(Inner {
            endpoints: Endpoints::new(config)?,
            prefix: Prefix::new(&config.prefix),
            known: AtomicI64::new(0),
            leading: Sender::new(false),
            lease: SharedLease::default(),
            watch_failures: Mutex::new(FailureLog::new("resumption of a watch on --etcd-servers")),
        });
        inner.barrier().await?;
        if !config.compaction.is_zero() {
            let task = compactor::run(inner.clone(), config.compaction, shutdown.clone());
            stdx::task::spawn("compactor", task);
        }
        Ok(Self(inner))
    }

    /// Takes part in the election of the API server that looks after definitions and API services.
    pub fn stand_for_election(&self, shutdown: &Shutdown) {
        let standing = leadership::run(Self(self.0.clone()), shutdown.clone());
        stdx::task::spawn("leadership", standing);
    }
}

#[async_trait]
impl Storage for Etcd {
    async fn barrier(&self) -> Result<i64, Error> {
        self.0.barrier().await
    }

    fn revision(&self) -> i64 {
        self.0.known.load(Ordering::Relaxed)
    }

    async fn get_local(&self, key: &Bytes) -> Result<Got, Error> {
        self.get_latest(key).await
    }

    async fn get_latest(&self, key: &Bytes) -> Result<Got, Error> {
        let request =
            pb::RangeRequest { key: self.0.prefix.with_prefix(key), ..Default::default() };
        let response = self.0.range(request).await?;
        let revision = embedded::revision(response.header.as_ref());
        let item = response.kvs.into_iter().next().map(embedded::item);
        Ok(Got { item: item.map(|item| self.0.prefix.item_without_prefix(item)), revision })
    }

    async fn range(&self, range: Range) -> Result<Page, Error> {
        let request = pb::RangeRequest {
            key: self.0.prefix.with_prefix(&range.start),
            range_end: self.0.prefix.with_prefix(&range.end),
            limit: i64::try_from(range.limit).unwrap_or(0),
            revision: range.revision,
            count_only: range.count_only,
            ..Default::default()
        };
        let response = self.0.range(request).await?;
        let items = response.kvs.into_iter().map(embedded::item);
        Ok(Page {
            revision: embedded::revision(response.header.as_ref()),
            more: response.more,
            count: usize::try_from(response.count).unwrap_or(0),
            items: items.map(|item| self.0.prefix.item_without_prefix(item)).collect(),
        })
    }

    async fn txn(&self, txn: Txn) -> Result<Outcome, Error> {
        let outcome = Box::pin(self.0.txn(self.0.prefix.txn_with_prefix(txn))).await?;
        Ok(match outcome {
            Outcome::Failed(current) => {
                let inner =
                    |item: Option<_>| item.map(|item| self.0.prefix.item_without_prefix(item));
                Outcome::Failed(current.into_iter().map(inner).collect())
            }
            committed @ Outcome::Committed(_) => committed,
        })
    }

    async fn watch(&self, start: Bytes, end: Bytes, from: i64) -> Result<Box<dyn Watch>, Error> {
        let bounds = (self.0.prefix.with_prefix(&start), self.0.prefix.with_prefix(&end));
        let cursor =
            watch::Cursor::open(self.0.clone(), bounds, from, watch::PROGRESS_INTERVAL).await?;
        Ok(Box::new(cursor))
    }

    async fn lease(&self, seconds: i64) -> Result<i64, Error> {
        self.0.lease.get(seconds, |seconds| self.0.grant(seconds)).await
    }

    async fn lease_keep_alive(&self, id: i64) -> Result<(), Error> {
        let call = |at: usize| {
            let mut lease = self.0.endpoints.lease(at);
            async move {
                let one = tokio_stream::once(pb::LeaseKeepAliveRequest { id });
                let mut responses = lease.lease_keep_alive(one).await?.into_inner();
                let ended = || Status::unavailable("the response to a keep-alive is missing");
                responses.message().await?.ok_or_else(ended)
            }
        };
        let response = self.0.endpoints.call(call).await?;
        self.0.learn(response.header.as_ref());
        if response.ttl > 0 {
            return Ok(());
        }
        Err(Error::Other("etcdserver: requested lease not found".to_owned()))
    }

    async fn lease_revoke(&self, id: i64) -> Result<(), Error> {
        let call = |at: usize| {
            let mut lease = self.0.endpoints.lease(at);
            async move {
                match lease.lease_revoke(pb::LeaseRevokeRequest { id }).await {
                    Err(status) if status.code() == tonic::Code::NotFound => Ok(()),
                    other => other.map(|_| ()),
                }
            }
        };
        self.0.endpoints.call(call).await
    }

    fn leading(&self) -> Receiver<bool> {
        self.0.leading.subscribe()
    }

    fn member(&self) -> u64 {
        0
    }

    fn stored_key(&self, key: &Bytes) -> Bytes {
        self.0.prefix.with_prefix(key)
    }
}
