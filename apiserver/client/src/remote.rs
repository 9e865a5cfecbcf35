//! HTTPS transport to several masters.
//!
//! All requests go to one master while it is healthy, so that the watches and writes of a node see
//! the same state. A master that refuses or breaks a connection, or stops responding, is abandoned
//! at once: requests that were not executed, or are safe to repeat, continue at the next master,
//! and its streams end so that their readers resume elsewhere. A master that stops gracefully gets no
//! new requests, and finishes those that it has accepted.
//!
//! A master is unhealthy after a connection error, after an unanswered HTTP/2 ping ([`connect`]),
//! or if its readiness probe fails while that of another master succeeds ([`probe`]). The last
//! finds masters that run but are cut off from the quorum.

mod connect;
mod masters;
mod probe;
mod read_to_end;
mod server;
mod token;
mod user_config;

pub use connect::Connection;
pub use user_config::UserConfig;

use crate::{Error, Transport};
use async_trait::async_trait;
use bytes::Bytes;
use connect::Connector;
use http::{Method, Request, Response, StatusCode, header};
use masters::Masters;
use server::{Failure, Server};
use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use stdx::{backoff::Backoff, serve::Body};
use token::Token;
use tokio::{sync::Notify, time::Instant};
use url::Url;

/// Time during which a request looks for a reachable master.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time during which responses that ask for a retry are retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
/// First delay after all masters have failed; it doubles up to [`MAX_RETRY_DELAY`].
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(25);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(500);

/// Connection settings.
#[derive(Clone, Default)]
pub struct Config {
    /// URLs of the masters: `https://`, or `http://` in tests.
    pub servers: Vec<Url>,
    pub tls: Tls,
    /// Bearer token.
    pub token: Option<String>,
    /// File with a bearer token; read again every minute.
    pub token_file: Option<PathBuf>,
    pub user_agent: String,
}

impl std::fmt::Debug for Config {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Config")
            .field("servers", &self.servers)
            .field("user_agent", &self.user_agent)
            .finish_non_exhaustive()
    }
}

impl Config {
    /// Settings of a Pod: address, and token and authority of its ServiceAccount in `folder`.
    pub fn in_cluster(host: &str, port: u16, folder: &std::path::Path) -> Result<Self, Error> {
        let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        let url = format!("https://{host}:{port}");
        let server = url.parse().map_err(|error| Error::Config(format!("{url}: {error}")))?;
        let ca = Some(folder.join("ca.crt"));
        Ok(Self {
            servers: vec![server],
            tls: Tls::Files(stdx::tls::ClientTls { ca, ..Default::default() }),
            token_file: Some(folder.join("token")),
            ..Self::default()
        })
    }
}

/// Extension of a request that is not repeated if it may have been executed, whatever its method. A `429` is final too.
#[derive(Clone, Copy, Debug)]
pub struct AtMostOnce;

/// Certificate and key, PEM.
pub type Identity = (Vec<u8>, Vec<u8>);

/// Trusted authorities and the client certificate.
#[derive(Clone)]
pub enum Tls {
    /// Files; loaded again when they change.
    Files(stdx::tls::ClientTls),
    /// A kubeconfig; loaded again when it changes.
    Kubeconfig(PathBuf),
    /// PEM in memory.
    Pem { ca: Vec<u8>, identity: Option<Identity> },
    /// Trusts any server: only for data that is verified in another way.
    Unverified,
}

impl Tls {
    /// Trusted authorities, PEM; empty without.
    pub fn ca_pem(&self) -> Result<Vec<u8>, Error> {
        match self {
            Self::Files(files) => Ok(file(files.ca.as_ref())?.unwrap_or_default()),
            Self::Kubeconfig(path) => crate::kubeconfig::load(path)?.tls.ca_pem(),
            Self::Pem { ca, .. } => Ok(ca.clone()),
            Self::Unverified => Ok(Vec::new()),
        }
    }

    /// Client certificate and key, PEM.
    pub fn identity_pem(&self) -> Result<Option<Identity>, Error> {
        match self {
            Self::Files(files) => Ok(file(files.cert.as_ref())?.zip(file(files.key.as_ref())?)),
            Self::Kubeconfig(path) => crate::kubeconfig::load(path)?.tls.identity_pem(),
            Self::Pem { identity, .. } => Ok(identity.clone()),
            Self::Unverified => Ok(None),
        }
    }
}

fn file(path: Option<&PathBuf>) -> Result<Option<Vec<u8>>, Error> {
    let Some(path) = path else { return Ok(None) };
    let bytes = std::fs::read(path);
    bytes.map(Some).map_err(|source| Error::File { path: path.display().to_string(), source })
}

impl Default for Tls {
    fn default() -> Self {
        Self::Pem { ca: Vec::new(), identity: None }
    }
}

pub(crate) struct Remote {
    shared: Arc<Shared>,
}

/// State shared by requests and the readiness probe.
struct Shared {
    masters: Masters,
    /// Index of the master that requests go to.
    current: AtomicUsize,
    token: Token,
    /// Notified when the current master looks unhealthy.
    suspicion: Notify,
}

impl Remote {
    /// Connects on the first request.
    pub(crate) fn new(config: Config) -> Result<Self, Error> {
        let connector = Connector::new(config.tls.clone())?;
        Self::with(config, connector)
    }

    fn with(config: Config, connector: Connector) -> Result<Self, Error> {
        let Config { servers, tls, token, token_file, user_agent: _ } = config;
        if servers.is_empty() {
            return Err(Error::Config("the configuration names no master".into()));
        }
        // Spreads clients over the masters.
        let first = rand::random_range(0..servers.len());
        let masters = Masters::new(servers, &tls, connector)?;
        let shared = Arc::new(Shared {
            masters,
            current: AtomicUsize::new(first),
            token: Token::new(token, token_file),
            suspicion: Notify::new(),
        });
        if shared.masters.may_be_many() {
            stdx::task::spawn("client-probe", probe::run(Arc::downgrade(&shared)));
        }
        Ok(Self { shared })
    }
}

#[async_trait]
impl Transport for Remote {
    async fn send(&self, mut request: Request<Bytes>) -> Result<Response<Body>, Error> {
        if let Some(value) = self.shared.token.header()? {
            request.headers_mut().insert(header::AUTHORIZATION, value);
        }
        self.shared.send(&request).await
    }

    fn is_local(&self) -> bool {
        false
    }
}

/// Attempts of one request.
struct Attempts {
    start: Instant,
    /// Attempts since the last delay.
    round: usize,
    backoff: Backoff,
}

impl Attempts {
    fn new() -> Self {
        let backoff = Backoff::new(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
        Self { start: Instant::now(), round: 0, backoff }
    }

    /// Prepares another attempt: at once while there are masters left to try, then after a delay.
    /// Returns `false` after the timeout.
    async fn retry(&mut self, masters: usize, timeout: Duration) -> bool {
        self.round += 1;
        if self.round >= masters {
            let delay = self.backoff.next_delay();
            if self.start.elapsed() + delay > timeout {
                return false;
            }
            tokio::time::sleep(delay.mul_f64(rand::random_range(0.75..1.25))).await;
            self.round = 0;
        }
        true
    }
}

impl Shared {
    async fn send(&self, request: &Request<Bytes>) -> Result<Response<Body>, Error> {
        let once = request.extensions().get::<AtMostOnce>().is_some();
        let idempotent = !once && is_idempotent(request);
        let mut attempts = Attempts::new();
        loop {
            let all = self.masters.get();
            let masters = all.len();
            let (index, server) = self.pick(&all);
            let start = Instant::now();
            let sent = server.send(request, &self.suspicion).await;
            let host = &server.url[url::Position::BeforeHost..url::Position::AfterPort];
            let status = sent.as_ref().ok().map(Response::status);
            crate::metrics::request(host, request.method(), status, start.elapsed());
            match sent {
                Ok(response) if once && response.status() == StatusCode::TOO_MANY_REQUESTS => {
                    return Ok(response);
                }
                Ok(response) => {
                    let Some(delay) = retry_delay(&response, idempotent) else {
                        return Ok(response);
                    };
                    self.suspicion.notify_one();
                    if attempts.start.elapsed() + delay > RETRY_TIMEOUT {
                        return Ok(response);
                    }
                    tokio::time::sleep(delay).await;
                }
                Err(Failure::NotSent(cause)) => {
                    self.abandon(index, masters);
                    if !attempts.retry(masters, FAILOVER_TIMEOUT).await {
                        return Err(Error::Unreachable(Some(cause)));
                    }
                }
                Err(Failure::Broken(cause)) => {
                    self.abandon(index, masters);
                    if !idempotent || !attempts.retry(masters, FAILOVER_TIMEOUT).await {
                        return Err(Error::Broken(cause));
                    }
                }
                Err(Failure::Timeout(limit)) => return Err(Error::Timeout(limit)),
            }
        }
    }

    /// The master to use: the current one, or the next that isn't marked as down.
    fn pick(&self, servers: &[Arc<Server>]) -> (usize, Arc<Server>) {
        let count = servers.len();
        let current = self.current.load(Ordering::Relaxed) % count;
        let order = (0..count).map(|step| (current + step) % count);
        let index = order.clone().find(|index| !servers[*index].is_down());
        // All are down: use the one that failed longest ago.
        let index = index
            .or_else(|| order.min_by_key(|index| servers[*index].failed_at()))
            .unwrap_or(current);
        if index != current {
            self.current.store(index, Ordering::Relaxed);
            tracing::debug!(master = %servers[index].url, "switched to another master");
        }
        (index, servers[index].clone())
    }

    /// Switches to the next master, unless another request already did.
    fn abandon(&self, index: usize, masters: usize) {
        let next = (index + 1) % masters;
        let _ = self.current.compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
    }
}

/// Whether a request can be repeated safely: it has no second effect, or fails with a conflict.
fn is_idempotent(request: &Request<Bytes>) -> bool {
    let media_type = request.headers().get(header::CONTENT_TYPE).map(|value| value.as_bytes());
    match *request.method() {
        Method::POST => false,
        Method::PATCH => media_type != Some(b"application/json-patch+json".as_slice()),
        _ => true,
    }
}

/// Delay before the request is repeated; `None` if the response is final.
fn retry_delay(response: &Response<Body>, idempotent: bool) -> Option<Duration> {
    let code = response.status();
    let asked = response.headers().get(header::RETRY_AFTER).and_then(|value| {
        let seconds: u64 = value.to_str().ok()?.parse().ok()?;
        Some(Duration::from_secs(seconds.min(5)))
    });
    match code {
        StatusCode::TOO_MANY_REQUESTS => asked,
        StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE => {
            asked.or_else(|| idempotent.then_some(Duration::from_millis(100)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests;
