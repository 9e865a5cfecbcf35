//! *Bare streams*: the messages of `Append` and `Forward` directly on a connection of their own.
//!
//! A write passes these two calls four times. Over gRPC, each message passes three tasks on either side, and wakes further
//! threads on its way. A bare stream is read and written by the task that uses it.
//!
//! The client requests the call's path by HTTP/1.1, with the call's headers and an upgrade to [`PROTOCOL`]. After the
//! response 101, each message follows its length in four big-endian bytes. The length [`PING`] has no message. If the
//! upgrade fails, as it does with an older version, the client repeats the call over gRPC.

use std::{
    io,
    marker::PhantomData,
    pin::{Pin, pin},
    task::{Context, Poll},
    time::Duration,
};

use bytes::{Buf, BufMut, BytesMut};
use futures::{FutureExt, Stream, StreamExt, TryStreamExt, future::ready, stream};
use http::{
    HeaderMap, HeaderValue, Request, Response, StatusCode,
    header::{CONNECTION, HOST, UPGRADE},
};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use prost::Message;
use stdx::serve::{Body, empty};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, MissedTickBehavior, Sleep, interval_at, sleep},
};
use tokio_util::codec::{Decoder, Encoder, FramedRead, FramedWrite};
use tonic::Status;

use super::limits::{KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, MAX_MESSAGE_BYTES};
use crate::{Io, wire::invalid};

/// Value of the header `Upgrade`.
const PROTOCOL: &str = "trireme-bare";
/// Length that stands for a ping, which both sides send every [`KEEPALIVE_INTERVAL`].
const PING: u32 = u32::MAX;
const LENGTH_BYTES: usize = 4;
/// Time without a received byte after which a connection counts as broken.
const SILENCE_TIMEOUT: Duration = KEEPALIVE_INTERVAL.saturating_add(KEEPALIVE_TIMEOUT);
/// Size of the read buffer, and of the messages that are written together.
const BUFFER_BYTES: usize = 64 << 10;

/// A connection after the upgrade.
pub(crate) struct Connection(Box<dyn Io>);

/// Asks for the upgrade of a new connection; `None` if the server declines.
pub(super) async fn request_upgrade(
    io: Box<dyn Io>,
    path: &'static str,
    headers: HeaderMap,
) -> Result<Option<Connection>, hyper::Error> {
    let mut request = Request::new(empty());
    *request.uri_mut() = http::Uri::from_static(path);
    *request.headers_mut() = headers;
    request.headers_mut().insert(HOST, HeaderValue::from_static("peer"));
    request.headers_mut().extend(upgrade_headers());
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(io)).await?;
    let upgrading = async {
        let response = sender.send_request(request).await?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Ok(None);
        }
        Connection::after(hyper::upgrade::on(response)).await.map(Some)
    };
    let mut upgrading = pin!(upgrading);
    tokio::select! {
        biased;
        // It ends with the upgrade. If it fails, so does the request.
        _ = connection.with_upgrades() => upgrading.await,
        upgraded = &mut upgrading => upgraded,
    }
}

/// Whether a request asks for a bare stream.
pub(super) fn is_requested<B>(request: &Request<B>) -> bool {
    request.headers().get(UPGRADE).is_some_and(|protocol| protocol == PROTOCOL)
}

/// The response that accepts an upgrade.
pub(super) fn accept() -> Response<Body> {
    let mut response = Response::new(empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    response.headers_mut().extend(upgrade_headers());
    response
}

fn upgrade_headers() -> [(http::HeaderName, HeaderValue); 2] {
    [(CONNECTION, "upgrade"), (UPGRADE, PROTOCOL)]
        .map(|(name, value)| (name, HeaderValue::from_static(value)))
}

impl Connection {
    pub(super) async fn after(upgrade: OnUpgrade) -> Result<Self, hyper::Error> {
        Ok(Self(Box::new(TokioIo::new(upgrade.await?))))
    }

    /// As the client, returns the responses. The requests are sent while that stream is polled.
    pub(super) fn call<Q: Message, R: Message + Default>(
        self,
        requests: impl Stream<Item = Q>,
    ) -> impl Stream<Item = Result<R, Status>> {
        let (reader, writer) = tokio::io::split(self.0);
        let failure = send(writer, requests).map(Result::err).into_stream().filter_map(ready);
        with_extras(receive(reader), failure.map(|error| Err(broken(&error))))
    }

    /// As the server, sends the responses of a handler, up to its first error.
    pub(super) async fn serve<Q: Message + Default + 'static, R: Message, S>(
        self,
        handler: impl FnOnce(stream::BoxStream<'static, Result<Q, Status>>) -> S,
    ) -> io::Result<()>
    where
        S: Stream<Item = Result<R, Status>>,
    {
        let (reader, writer) = tokio::io::split(self.0);
        let responses = handler(receive(reader).boxed());
        send(writer, responses.scan((), |(), response| ready(response.ok()))).await
    }
}

/// Merges the items of `extras` into a stream, as long as that lasts.
pub(super) fn with_extras<T>(
    main: impl Stream<Item = T>,
    extras: impl Stream<Item = T>,
) -> impl Stream<Item = T> {
    let (mut main, mut extras) = (Box::pin(main), Box::pin(extras.fuse()));
    stream::poll_fn(move |cx| match main.poll_next_unpin(cx) {
        Poll::Pending => match extras.poll_next_unpin(cx) {
            Poll::Ready(None) => Poll::Pending,
            extra => extra,
        },
        item => item,
    })
}

/// Writes messages and pings; messages that are ready together leave together. Closes this direction at their end.
async fn send<M: Message>(
    writer: impl AsyncWrite,
    messages: impl Stream<Item = M>,
) -> io::Result<()> {
    let mut ticks = interval_at(Instant::now() + KEEPALIVE_INTERVAL, KEEPALIVE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let pings = stream::poll_fn(move |cx| ticks.poll_tick(cx).map(|_| Some(None)));
    let mut frames = FramedWrite::new(writer, Frames::new());
    frames.set_backpressure_boundary(BUFFER_BYTES);
    with_extras(messages.map(Some), pings).map(Ok).forward(frames).await
}

fn receive<M: Message + Default>(
    reader: impl AsyncRead + Unpin,
) -> impl Stream<Item = Result<M, Status>> {
    let reader = SilenceTimeout { inner: reader, deadline: Box::pin(sleep(SILENCE_TIMEOUT)) };
    FramedRead::with_capacity(reader, Frames::new(), BUFFER_BYTES).map_err(|error| broken(&error))
}

fn broken(error: &io::Error) -> Status {
    Status::unavailable(stdx::chain(error))
}

/// Codec of messages and pings.
pub(crate) struct Frames<M>(PhantomData<fn() -> M>);

impl<M> Frames<M> {
    pub(crate) fn new() -> Self {
        Self(PhantomData)
    }
}

impl<M: Message> Encoder<Option<M>> for Frames<M> {
    type Error = io::Error;

    /// Encodes a message, or a ping for `None`.
    fn encode(&mut self, message: Option<M>, out: &mut BytesMut) -> io::Result<()> {
        if out.is_empty() && out.capacity() > 4 * BUFFER_BYTES {
            // The memory of a large message is not kept.
            *out = BytesMut::new();
        }
        let Some(message) = message else {
            out.put_u32(PING);
            return Ok(());
        };
        let length = checked(message.encoded_len())?;
        out.reserve(LENGTH_BYTES + length);
        out.put_u32(u32::try_from(length).map_err(io::Error::other)?);
        message.encode(out).map_err(io::Error::other)
    }
}

impl<M: Message + Default> Decoder for Frames<M> {
    type Item = M;
    type Error = io::Error;

    fn decode(&mut self, input: &mut BytesMut) -> io::Result<Option<M>> {
        while input.starts_with(&PING.to_be_bytes()) {
            input.advance(LENGTH_BYTES);
        }
        let Some(length) = input.first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
        let length = checked(u32::from_be_bytes(*length) as usize)?;
        if input.len() < LENGTH_BYTES + length {
            input.reserve((LENGTH_BYTES + length - input.len()).min(input.len() + BUFFER_BYTES));
            return Ok(None);
        }
        input.advance(LENGTH_BYTES);
        M::decode(input.split_to(length).freeze()).map(Some).map_err(io::Error::other)
    }
}

fn checked(length: usize) -> io::Result<usize> {
    if length > MAX_MESSAGE_BYTES {
        return Err(invalid(&format!("a message of {length} bytes is too large")));
    }
    Ok(length)
}

/// Fails a read after [`SILENCE_TIMEOUT`].
struct SilenceTimeout<R> {
    inner: R,
    deadline: Pin<Box<Sleep>>,
}

impl<R: AsyncRead + Unpin> AsyncRead for SilenceTimeout<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.inner).poll_read(cx, buffer);
        if read.is_ready() {
            self.deadline.as_mut().reset(Instant::now() + SILENCE_TIMEOUT);
            return read;
        }
        let silent = || Err(io::Error::new(io::ErrorKind::TimedOut, "the member is silent"));
        self.deadline.poll_unpin(cx).map(|()| silent())
    }
}

#[cfg(test)]
mod tests {
    use proto::peer::ForwardResponse;
    use tokio::io::{AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    fn pair() -> (Connection, DuplexStream) {
        let (near, far) = duplex(1000);
        (Connection(Box::new(near)), far)
    }

    /// A client whose server returns each message.
    fn echoed(
        requests: impl Stream<Item = ForwardResponse>,
    ) -> impl Stream<Item = Result<ForwardResponse, Status>> {
        let (client, server) = pair();
        tokio::spawn(Connection(Box::new(server)).serve::<ForwardResponse, _, _>(|all| all));
        client.call(requests)
    }

    fn message(bytes: usize) -> ForwardResponse {
        ForwardResponse { answer: vec![0xff; bytes].into(), ..ForwardResponse::default() }
    }

    /// The error of a client that has received these bytes, and then nothing more.
    async fn error_after(bytes: &[u8]) -> Status {
        let (client, mut server) = pair();
        server.write_all(bytes).await.unwrap();
        let responses = client.call::<ForwardResponse, ForwardResponse>(stream::pending());
        pin!(responses).next().await.unwrap().unwrap_err()
    }

    #[tokio::test(start_paused = true)]
    async fn messages_of_all_sizes_arrive_in_order_and_the_stream_ends_with_them() {
        let sent = [0, 1, 10 * BUFFER_BYTES, 0, 300].map(message);
        let received: Vec<_> = echoed(stream::iter(sent.clone())).try_collect().await.unwrap();
        assert_eq!(received, sent);
    }

    #[tokio::test(start_paused = true)]
    async fn pings_keep_an_idle_stream_open() {
        let late = sleep(10 * SILENCE_TIMEOUT).map(|()| message(1)).into_stream();
        let received: Vec<_> = echoed(late).try_collect().await.unwrap();
        assert_eq!(received, [message(1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_connection_breaks() {
        let start = Instant::now();
        assert_eq!(error_after(&PING.to_be_bytes()).await.message(), "the member is silent");
        assert_eq!(start.elapsed(), SILENCE_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn invalid_frames_break_the_stream() {
        assert!(error_after(&[0xff, 0, 0, 0]).await.message().ends_with("is too large"));
        assert!(error_after(&[0, 0, 0, 1, 0xff]).await.message().contains("failed to decode"));
    }
}
