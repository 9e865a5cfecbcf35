//! Calls a gRPC service of this process with a JSON request, and converts the response to JSON.

use std::{convert::Infallible, pin::Pin, sync::Arc};

use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt};
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use hyper::body::{Body as _, Frame};
use prost_reflect::MethodDescriptor;
use stdx::serve::{Body, BoxError, PeerInfo};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use super::message::{self, Frames};
use crate::{grpc::Routes, memory_budget::MemoryPermit};

/// Messages of a streaming request that are queued for the service.
const REQUEST_QUEUE: usize = 16;

pub(super) struct Call {
    pub(super) routes: Arc<Routes>,
    pub(super) method: MethodDescriptor,
    pub(super) metadata: HeaderMap,
    pub(super) peer: PeerInfo,
    /// Limit of a request in bytes.
    pub(super) limit: usize,
}

impl Call {
    /// Calls a method with one request and one response.
    pub(super) async fn unary<B>(self, body: B) -> Result<Response<Body>, Status>
    where
        B: hyper::body::Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<BoxError>,
    {
        let request = self.whole(body).await?;
        let mut responses = self.make(Full::new(request)).await?;
        let Some(message) = responses.next().await? else {
            return Err(Status::internal("no response from the service"));
        };
        // The status follows the message.
        responses.next().await?;
        let text = Bytes::from(message::to_json(&message)?);
        let text = match responses.permit {
            Some(permit) => permit.attach(text),
            None => text,
        };
        Ok(super::json(StatusCode::OK, text))
    }

    /// Calls a method with a stream of requests, of responses or both.
    pub(super) async fn stream<B>(self, body: B) -> Result<Response<Body>, Status>
    where
        B: hyper::body::Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<BoxError>,
    {
        let (unreadable, unreadable_out) = oneshot::channel();
        let responses = if self.method.is_client_streaming() {
            let (out, requests) = mpsc::channel(REQUEST_QUEUE);
            let kind = self.method.input();
            let limit = self.limit;
            stdx::task::spawn("store-gateway", async move {
                if let Err(status) = pump(kind, body, limit, out).await {
                    // The call may have ended first.
                    let _ = unreadable.send(status);
                }
            });
            self.make(StreamBody::new(ReceiverStream::new(requests).map(data))).await
        } else {
            let request = self.whole(body).await?;
            self.make(Full::new(request)).await
        };
        let lines = match responses {
            Ok(responses) => lines(responses, unreadable_out),
            Err(status) => return Ok(super::json(super::http_status(status.code()), end(&status))),
        };
        let body = BodyExt::boxed_unsync(StreamBody::new(
            lines.map(|line| Ok::<_, BoxError>(Frame::data(line))),
        ));
        let mut response = Response::new(body);
        let kind = HeaderValue::from_static("application/json");
        response.headers_mut().insert(header::CONTENT_TYPE, kind);
        Ok(response)
    }

    /// Reads the whole request as one gRPC frame.
    async fn whole<B>(&self, body: B) -> Result<Bytes, Status>
    where
        B: hyper::body::Body<Data = Bytes>,
        B::Error: Into<BoxError>,
    {
        let body = Limited::new(body, self.limit).collect().await.map_err(|error| {
            let text = format!("reading the request: {error}");
            Status::new(Code::InvalidArgument, text)
        })?;
        let message = message::from_json(&self.method.input(), &body.to_bytes())?;
        Ok(message::frame(&message))
    }

    async fn make<B>(self, body: B) -> Result<ResponseStream, Status>
    where
        B: hyper::body::Body<Data = Bytes, Error = Infallible> + Send + 'static,
    {
        let service = self.method.parent_service().full_name();
        let path = format!("/{service}/{}", self.method.name());
        let mut request = Request::new(body);
        *request.method_mut() = http::Method::POST;
        *request.uri_mut() = path.parse().map_err(|_| Status::internal("invalid path"))?;
        *request.headers_mut() = self.metadata;
        let headers = request.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        headers.insert(header::TE, HeaderValue::from_static("trailers"));
        request.extensions_mut().insert(self.peer);
        let response = self.routes.call(request.map(tonic::body::Body::new)).await;
        let (mut head, body) = response.into_parts();
        let permit = head.extensions.remove();
        match Status::from_header_map(&head.headers) {
            Some(status) if status.code() != Code::Ok => Err(status),
            _ => Ok(ResponseStream { body, frames: Frames::new(self.method.output()), permit }),
        }
    }
}

/// Messages of a gRPC response.
struct ResponseStream {
    body: tonic::body::Body,
    frames: Frames,
    /// Memory of the response.
    permit: Option<MemoryPermit>,
}

impl ResponseStream {
    /// The next message; `None` when the call has succeeded.
    async fn next(&mut self) -> Result<Option<prost_reflect::DynamicMessage>, Status> {
        loop {
            if let Some(message) = self.frames.next()? {
                return Ok(Some(message));
            }
            if self.body.is_end_stream() {
                return Ok(None);
            }
            let Some(frame) = self.body.frame().await else { return Ok(None) };
            match frame?.into_data() {
                Ok(data) => self.frames.push(&data),
                Err(frame) => {
                    let trailers = frame.into_trailers().unwrap_or_default();
                    match Status::from_header_map(&trailers) {
                        Some(status) if status.code() != Code::Ok => return Err(status),
                        _ => return Ok(None),
                    }
                }
            }
        }
    }
}

type Lines = Pin<Box<dyn Stream<Item = Bytes> + Send>>;

/// Responses as JSON lines. The last one is the error if the call fails or the request is invalid.
fn lines(responses: ResponseStream, unreadable: oneshot::Receiver<Status>) -> Lines {
    let unreadable = Box::pin(async move { unreadable.await.ok() }.fuse());
    let state = Some((responses, unreadable));
    let lines = futures::stream::unfold(state, |state| async move {
        let (mut responses, mut unreadable) = state?;
        loop {
            let next = tokio::select! {
                next = responses.next() => next,
                status = &mut unreadable => match status {
                    Some(status) => Err(status),
                    None => continue,
                },
            };
            let text = match next {
                Ok(Some(message)) => message::to_json(&message),
                Ok(None) => return None,
                Err(status) => Err(status),
            };
            return Some(match text {
                Ok(text) => {
                    let line = [b"{\"result\":", text.as_slice(), b"}\n"].concat();
                    (line.into(), Some((responses, unreadable)))
                }
                Err(status) => ((end(&status) + "\n").into(), None),
            });
        }
    });
    Box::pin(lines)
}

fn end(status: &Status) -> String {
    format!("{{\"error\":{}}}", message::error(status))
}

fn data(bytes: Bytes) -> Result<Frame<Bytes>, Infallible> {
    Ok(Frame::data(bytes))
}

/// Converts the JSON values of a streaming request to messages as they arrive.
async fn pump<B: hyper::body::Body<Data = Bytes> + Unpin>(
    kind: prost_reflect::MessageDescriptor,
    mut body: B,
    limit: usize,
    out: mpsc::Sender<Bytes>,
) -> Result<(), Status> {
    let mut values = message::JsonValues::default();
    while let Some(frame) = body.frame().await.and_then(Result::ok) {
        let Ok(data) = frame.into_data() else { continue };
        values.push(&data);
        while let Some(value) = values.next()? {
            let message = message::from_json(&kind, &value)?;
            if out.send(message::frame(&message)).await.is_err() {
                return Ok(());
            }
        }
        if values.waiting() > limit {
            return Err(Status::invalid_argument("request is too large"));
        }
    }
    match values.finish()? {
        // Only a number ends with the stream, and it is no valid message.
        Some(value) => message::from_json(&kind, &value).map(|_| ()),
        None => Ok(()),
    }
}
