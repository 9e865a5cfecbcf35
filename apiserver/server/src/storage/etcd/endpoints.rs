//! Connections to the store's endpoints: selection, failover and classification of errors.

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use proto::etcdserverpb::{
    StatusRequest, kv_client::KvClient, lease_client::LeaseClient,
    maintenance_client::MaintenanceClient, watch_client::WatchClient,
};
use std::error::Error as _;
use std::future::Future;
use std::path::Path;
use std::sync::Once;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use stdx::FailureLog;
use stdx::reload::Reload;
use tokio::time::Instant;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, ConnectError, Status};

use super::{Config, Error, REQUEST_TIMEOUT};

/// Timeout for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout of requests other than writes.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of writes.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before a retry after all endpoints have failed.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Interval of HTTP/2 keep-alive pings on a connection with open requests; etcd doesn't allow less than 5 s.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout of keep-alive pings.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Flow control window per stream in bytes.
const STREAM_WINDOW: u32 = 1 << 20;
/// Flow control window per connection in bytes: the maximum, so that slow watches don't block other requests.
const CONNECTION_WINDOW: u32 = (1 << 31) - 1;

/// Endpoints of the store and the one in use.
pub(super) struct Endpoints {
    channels: ArcSwap<Vec<Channel>>,
    /// Channels with the current certificates. They take over after a failure, which may be an expired certificate.
    renewed: Reload<Vec<Channel>, Error>,
    current: AtomicUsize,
    /// Endpoints that are known to [order progress responses](orders_progress). Others may be upgraded any time.
    order_progress: Vec<AtomicBool>,
    version_warning: Once,
    failures: Mutex<FailureLog>,
}

/// Classification of an error.
pub(super) enum Failure {
    /// The request wasn't executed; another endpoint may accept it.
    NotSent(String),
    /// The request may have been executed.
    Unknown(String),
    /// The store has rejected the request.
    Refused(Error),
}

fn other(text: String) -> Error {
    Error::Other(text)
}

fn read(path: &Path) -> Result<Vec<u8>, Error> {
    std::fs::read(path).map_err(|error| other(format!("{}: {error}", path.display())))
}

fn tls(config: &Config) -> Result<ClientTlsConfig, Error> {
    let Some(ca) = &config.ca else {
        return Err(other("https endpoints require --etcd-cafile".to_owned()));
    };
    let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(read(ca)?));
    match (&config.cert, &config.key) {
        (Some(cert), Some(key)) => Ok(tls.identity(Identity::from_pem(read(cert)?, read(key)?))),
        (None, None) => Ok(tls),
        _ => Err(other("--etcd-certfile and --etcd-keyfile must be set together".to_owned())),
    }
}

fn channels(config: &Config) -> Result<Vec<Channel>, Error> {
    let channels = config.servers.iter().map(|url| {
        let bad = |error: tonic::transport::Error| {
            other(format!("--etcd-servers: {url:?}: {}", stdx::chain(&error)))
        };
        let mut endpoint = Endpoint::from_shared(url.clone()).map_err(bad)?;
        if url.starts_with("https://") {
            // tonic would take the brackets of an IPv6 address for a part of the server's name.
            let name = endpoint.uri().host().unwrap_or_default().trim_matches(['[', ']']);
            let tls = tls(config)?.domain_name(name);
            endpoint = endpoint.tls_config(tls).map_err(bad)?;
        } else if !url.starts_with("http://") {
            return Err(other(format!("--etcd-servers: {url:?} is neither http nor https")));
        }
        let endpoint = endpoint
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW);
        Ok(endpoint.connect_lazy())
    });
    channels.collect()
}

impl Endpoints {
    /// Configures the endpoints; connections are opened on first use.
    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        if config.servers.is_empty() {
            return Err(other("--etcd-servers is empty".to_owned()));
        }
        let files =
            [&config.ca, &config.cert, &config.key].into_iter().flatten().cloned().collect();
        let own = config.clone();
        let renewed = Reload::new(files, move || channels(&own))?;
        Ok(Self {
            channels: ArcSwap::new(renewed.get()),
            renewed,
            current: AtomicUsize::new(0),
            order_progress: config.servers.iter().map(|_| AtomicBool::new(false)).collect(),
            version_warning: Once::new(),
            failures: Mutex::new(FailureLog::new("request to --etcd-servers")),
        })
    }

    pub(super) fn len(&self) -> usize {
        self.order_progress.len()
    }

    /// Index of the endpoint in use.
    pub(super) fn current(&self) -> usize {
        self.current.load(Ordering::Relaxed)
    }

    /// Switches to the next endpoint unless another request has already left `at`.
    pub(super) fn fail_over(&self, at: usize) {
        self.channels.store(self.renewed.get());
        let next = (at + 1) % self.len();
        let order = Ordering::Relaxed;
        if self.current.compare_exchange(at, next, order, order).is_ok() && self.len() > 1 {
            tracing::debug!(at, next, "switching to the next store endpoint");
        }
    }

    pub(super) fn kv(&self, at: usize) -> KvClient<Channel> {
        KvClient::new(self.channels.load()[at].clone()).max_decoding_message_size(usize::MAX)
    }

    pub(super) fn lease(&self, at: usize) -> LeaseClient<Channel> {
        LeaseClient::new(self.channels.load()[at].clone())
    }

    pub(super) fn watch(&self, at: usize) -> WatchClient<Channel> {
        WatchClient::new(self.channels.load()[at].clone()).max_decoding_message_size(usize::MAX)
    }

    /// Whether a watch may ask an endpoint for its progress; not if its version is unknown.
    pub(super) async fn allows_progress_requests(&self, at: usize) -> bool {
        if self.order_progress[at].load(Ordering::Relaxed) {
            return true;
        }
        let mut client = MaintenanceClient::new(self.channels.load()[at].clone());
        let Ok(status) = client.status(StatusRequest {}).await else { return false };
        let version = status.into_inner().version;
        let allows = orders_progress(&version);
        self.order_progress[at].store(allows, Ordering::Relaxed);
        if !allows {
            self.version_warning.call_once(|| {
                tracing::warn!(version, "etcd before 3.4.31 and 3.5.13 gets no progress requests; idle watches expire sooner");
            });
        }
        allows
    }

    /// Sends an idempotent request to one endpoint after another until one responds.
    pub(super) async fn call<T, F>(&self, request: impl Fn(usize) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let end = Instant::now() + REQUEST_TIMEOUT;
        let mut attempts = 0;
        loop {
            let at = self.current();
            let text = match timed(READ_TIMEOUT, request(at)).await {
                Ok(response) => {
                    self.failures.lock().succeeded();
                    return Ok(response);
                }
                Err(status) => match failure(&status) {
                    Failure::Refused(error) => return Err(error),
                    Failure::NotSent(text) | Failure::Unknown(text) => text,
                },
            };
            self.fail_over(at);
            attempts += 1;
            if Instant::now() >= end {
                return Err(Error::Unavailable(text));
            }
            if attempts % self.len() == 0 {
                self.failures.lock().failed(&text);
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Whether a version of etcd responds to a progress request only after all earlier events (etcd#15220, etcd#17507). The
/// versions are those of upstream's `endpointSupportsRequestWatchProgress`.
fn orders_progress(version: &str) -> bool {
    let numbers = version.split(['.', '-', '+']).take(3).map_while(|part| part.parse().ok());
    let numbers: Vec<u32> = numbers.collect();
    let [major, minor, patch] = numbers[..] else { return false };
    matches!((major, minor, patch), (3, 4, 31..) | (3, 5, 13..) | (3, 6.., _) | (4.., _, _))
}

/// Applies a timeout to a request.
pub(super) async fn timed<T>(
    time: Duration,
    response: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let late = |_| Err(Status::deadline_exceeded("etcdserver: request timed out"));
    tokio::time::timeout(time, response).await.unwrap_or_else(late)
}

/// Classifies an error.
pub(super) fn failure(status: &Status) -> Failure {
    let text = status.message().to_owned();
    let has = |part: &str| text.contains(part);
    if is_connect(status) || has("etcdserver: no leader") || has("too many requests") {
        return Failure::NotSent(text);
    }
    let no_response = matches!(
        status.code(),
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown
    );
    match status.code() {
        // Transport errors have a source, errors from the server don't.
        Code::Internal if status.source().is_some() => Failure::Unknown(text),
        Code::Internal | Code::Unknown if has("etcdserver: ") => Failure::Refused(other(text)),
        Code::OutOfRange if has("compacted") => Failure::Refused(Error::Compacted),
        Code::OutOfRange if has("future revision") => Failure::Refused(Error::Future),
        // The limits of gRPC messages, in the words of grpc-go and of tonic.
        Code::ResourceExhausted | Code::OutOfRange
            if has("larger than max") || has("too large") =>
        {
            Failure::Refused(Error::TooLarge(text))
        }
        Code::InvalidArgument if has("request is too large") || has("too many operations") => {
            Failure::Refused(Error::TooLarge(text))
        }
        _ if no_response => Failure::Unknown(text),
        _ => Failure::Refused(other(text)),
    }
}

/// Whether the connection could not be opened.
fn is_connect(status: &Status) -> bool {
    let mut source = status.source();
    while let Some(error) = source {
        if error.is::<ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_trusted_from_the_releases_that_order_it() {
        assert_eq!(["3.4.31", "3.5.13", "3.6.0-rc.1", "4.0.0"].map(orders_progress), [true; 4]);
        assert_eq!(["3.3.40", "3.4.30", "3.5.12", ""].map(orders_progress), [false; 4]);
    }

    #[test]
    fn errors_are_classified_by_whether_the_request_was_executed() {
        let of = |code, text: &str| failure(&Status::new(code, text));
        let text = "etcdserver: request timed out";
        assert!(matches!(of(Code::Unavailable, text), Failure::Unknown(_)));
        assert!(matches!(of(Code::Unavailable, "etcdserver: no leader"), Failure::NotSent(_)));
        let text = "etcdserver: mvcc: required revision has been compacted";
        assert!(matches!(of(Code::OutOfRange, text), Failure::Refused(Error::Compacted)));
        let text = "etcdserver: mvcc: required revision is a future revision";
        assert!(matches!(of(Code::OutOfRange, text), Failure::Refused(Error::Future)));
        let text = "etcdserver: request is too large";
        assert!(matches!(of(Code::InvalidArgument, text), Failure::Refused(Error::TooLarge(_))));
        let text = "etcdserver: permission denied";
        assert!(matches!(of(Code::PermissionDenied, text), Failure::Refused(Error::Other(_))));
    }
}
