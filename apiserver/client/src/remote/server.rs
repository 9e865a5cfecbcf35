//! Connection to one master, and its health.

use super::connect::{Connector, Sender};
use crate::{Error, error::Cause};
use bytes::Bytes;
use futures::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use http::{Request, Response, Uri, uri::PathAndQuery};
use http_body::{Frame, SizeHint};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use parking_lot::Mutex;
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use stdx::{
    backoff::Backoff,
    serve::{Body, BoxError},
};
use tokio::{sync::Notify, time::Instant};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use url::Url;

/// Timeout of a response's head.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(70);
/// A response that takes longer triggers a readiness probe.
const SLOW_RESPONSE: Duration = Duration::from_secs(1);
/// Time for which a master is avoided after its first failure, if there are others; it doubles up
/// to [`MAX_AVOIDANCE`].
const FIRST_AVOIDANCE: Duration = Duration::from_millis(500);
const MAX_AVOIDANCE: Duration = Duration::from_secs(5);

/// Failure of a request.
pub(super) enum Failure {
    /// The request was not sent, or the master refused it unread.
    NotSent(Cause),
    /// The connection broke during the request.
    Broken(Cause),
    Timeout(Duration),
}

/// Connection shared by all requests.
#[derive(Clone)]
struct Connection {
    sender: Sender,
    /// Ends the connection and all its streams.
    cut: CancellationToken,
    number: u64,
    /// Generation of the credentials that it was opened with.
    generation: u64,
}

type Connecting = Shared<BoxFuture<'static, Result<Connection, Arc<str>>>>;

/// A master.
pub(super) struct Server {
    pub(super) url: Url,
    connector: Arc<Connector>,
    state: Mutex<State>,
}

struct State {
    connection: Option<Connection>,
    connecting: Option<Connecting>,
    /// Number of the latest connection.
    number: u64,
    /// Last failure, if no response has arrived since.
    failure: Option<Failed>,
    avoidance: Backoff,
}

/// A failure of a master.
struct Failed {
    at: Instant,
    avoid_for: Duration,
}

impl Default for State {
    fn default() -> Self {
        let avoidance = Backoff::new(FIRST_AVOIDANCE, MAX_AVOIDANCE);
        Self { connection: None, connecting: None, number: 0, failure: None, avoidance }
    }
}

impl State {
    fn record_failure(&mut self) {
        self.failure = Some(Failed { at: Instant::now(), avoid_for: self.avoidance.next_delay() });
    }

    fn record_success(&mut self) {
        self.failure = None;
        self.avoidance.reset();
    }
}

impl Server {
    pub(super) fn new(url: Url, connector: Arc<Connector>) -> Result<Self, Error> {
        if !matches!(url.scheme(), "https" | "http") || url.host().is_none() {
            return Err(Error::Config(format!("master {url}: not an https URL")));
        }
        Ok(Self { url, connector, state: Mutex::default() })
    }

    /// Whether it failed recently.
    pub(super) fn is_down(&self) -> bool {
        self.state
            .lock()
            .failure
            .as_ref()
            .is_some_and(|failed| failed.at.elapsed() < failed.avoid_for)
    }

    /// Time of the last failure.
    pub(super) fn failed_at(&self) -> Option<Instant> {
        self.state.lock().failure.as_ref().map(|failed| failed.at)
    }

    pub(super) fn is_connected(&self) -> bool {
        self.state.lock().connection.as_ref().is_some_and(|one| !one.sender.is_closed())
    }

    /// Closes the connection and all its streams, unless the master is finishing them in a graceful stop.
    pub(super) fn abandon(&self) {
        let mut state = self.state.lock();
        state.record_failure();
        if let Some(connection) = state.connection.take().filter(|one| !one.sender.is_closed()) {
            connection.cut.cancel();
        }
    }

    /// Stops using a connection for new requests. Records the failure once, however many requests it affects.
    fn retire(&self, connection: &Connection) {
        let mut state = self.state.lock();
        if state.connection.take_if(|known| known.number == connection.number).is_some() {
            state.record_failure();
        }
    }

    /// Returns the open connection, or opens one.
    async fn connection(self: &Arc<Self>) -> Result<Connection, Cause> {
        let connecting = {
            let mut state = self.state.lock();
            // A connection with outdated credentials closes itself after its last stream.
            if let Some(connection) = &state.connection
                && !connection.sender.is_closed()
                && connection.generation == self.connector.generation()
            {
                return Ok(connection.clone());
            }
            let new = || self.clone().connect().boxed().shared();
            state.connecting.get_or_insert_with(new).clone()
        };
        connecting.await.map_err(|text| Cause::from(text.as_ref()))
    }

    async fn connect(self: Arc<Self>) -> Result<Connection, Arc<str>> {
        let cut = CancellationToken::new();
        let generation = self.connector.generation();
        let connected = self.connector.connect(&self.url, cut.clone()).await;
        let mut state = self.state.lock();
        state.connecting = None;
        match connected {
            Ok(sender) => {
                state.number += 1;
                let connection = Connection { sender, cut, number: state.number, generation };
                state.connection = Some(connection.clone());
                tracing::debug!(master = %self.url, "connected");
                Ok(connection)
            }
            Err(error) => {
                state.record_failure();
                Err(format!("{}: {}", self.url, stdx::chain(&*error)).into())
            }
        }
    }

    /// Sends a request and waits for the head of the response.
    pub(super) async fn send(
        self: &Arc<Self>,
        request: &Request<Bytes>,
        suspicion: &Notify,
    ) -> Result<Response<Body>, Failure> {
        let mut connection = self.connection().await.map_err(Failure::NotSent)?;
        let has_body = !request.body().is_empty();
        let request = self.address(request).map_err(Failure::NotSent)?;
        let response = connection.sender.try_send_request(request);
        let response = with_suspicion(response, suspicion);
        let response = tokio::select! {
            biased;
            response = tokio::time::timeout(RESPONSE_TIMEOUT, response) => response,
            () = connection.cut.cancelled() => {
                return Err(Failure::Broken("switched to another master".into()));
            }
        };
        match response {
            Ok(Ok(response)) => {
                self.state.lock().record_success();
                Ok(response.map(|body| cuttable(body, connection.cut)))
            }
            Ok(Err(mut error)) => {
                self.retire(&connection);
                let unsent = error.take_message().is_some();
                let error = error.into_error();
                let is_refused = is_refused(&error);
                // A master that stops gracefully still answers the requests that it has accepted.
                if !unsent && !is_refused {
                    connection.cut.cancel();
                }
                let is_unprocessed = unsent || (is_refused && has_body);
                let cause = error.into();
                Err(if is_unprocessed { Failure::NotSent(cause) } else { Failure::Broken(cause) })
            }
            Err(_) => Err(Failure::Timeout(RESPONSE_TIMEOUT)),
        }
    }

    /// Converts the path to an absolute URI of this master.
    fn address(&self, request: &Request<Bytes>) -> Result<Request<Full<Bytes>>, Cause> {
        let mut new = Request::new(Full::new(request.body().clone()));
        *new.method_mut() = request.method().clone();
        *new.headers_mut() = request.headers().clone();
        let wanted = request.uri().path_and_query().map_or("/", PathAndQuery::as_str);
        let prefix = self.url.path().trim_end_matches('/');
        let (host, port) = (self.url.host_str().unwrap_or_default(), self.url.port());
        let authority = port.map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
        *new.uri_mut() = Uri::builder()
            .scheme(self.url.scheme())
            .authority(authority)
            .path_and_query(format!("{prefix}{wanted}"))
            .build()?;
        Ok(new)
    }
}

/// Whether the server has declared that it won't process a request (RFC 9113, 8.7). hyper also reports a `GOAWAY` that
/// arrives just after it has sent the head. It doesn't send the body then, but a request without one is complete.
fn is_refused(error: &hyper::Error) -> bool {
    let cause =
        std::error::Error::source(error).and_then(|cause| cause.downcast_ref::<h2::Error>());
    cause.is_some_and(|cause| {
        cause.is_remote()
            && (cause.is_go_away() || cause.reason() == Some(h2::Reason::REFUSED_STREAM))
    })
}

/// Notifies `suspicion` if a response is slow.
async fn with_suspicion<T>(response: impl Future<Output = T>, suspicion: &Notify) -> T {
    let mut response = std::pin::pin!(response);
    if let Ok(output) = tokio::time::timeout(SLOW_RESPONSE, &mut response).await {
        return output;
    }
    suspicion.notify_one();
    response.await
}

/// Response body that fails when its connection is cancelled, even if that looks alive.
struct Cuttable {
    inner: Incoming,
    cut: Pin<Box<WaitForCancellationFutureOwned>>,
}

fn cuttable(inner: Incoming, cut: CancellationToken) -> Body {
    Cuttable { inner, cut: Box::pin(cut.cancelled_owned()) }.boxed_unsync()
}

impl http_body::Body for Cuttable {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.inner).poll_frame(cx) {
            return Poll::Ready(frame.map(|frame| frame.map_err(Into::into)));
        }
        match self.cut.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(Some(Err("switched to another master".into()))),
            Poll::Pending => Poll::Pending,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
