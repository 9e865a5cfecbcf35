//! Serves the usual unary call, whose message arrives in one frame, without tonic's codec.
//!
//! That codec is made for streams: each call gets two buffers of 8 KiB and several large futures, which cost more than
//! a small read. A request with another first frame, such as a large or malformed one, is left to tonic.

use std::convert::Infallible;

use bytes::{BufMut, Bytes};
use futures::{StreamExt, stream};
use http::{HeaderMap, HeaderValue, header::CONTENT_TYPE};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper::body::Frame;
use prost::Message;
use tonic::{
    Request, Response, Status,
    body::Body,
    metadata::{GRPC_CONTENT_TYPE, MetadataMap},
};

/// Bytes before a message: the compression flag and its length.
const PREFIX_BYTES: usize = 5;
/// Largest frame that is decoded here; no limit of a request is below it.
const MAX_FRAME_BYTES: usize = 64 << 10;

/// Serves a call, or returns its request.
pub(super) async fn serve<Q: Message + Default, R: Message, F>(
    request: http::Request<Body>,
    method: impl FnOnce(Request<Q>) -> F,
) -> Result<http::Response<Body>, Box<http::Request<Body>>>
where
    F: Future<Output = Result<Response<R>, Status>>,
{
    let (head, mut body) = request.into_parts();
    let first = body.frame().await;
    let data = first.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
    let message = data.filter(|_| !head.headers.contains_key("grpc-encoding")).and_then(decode);
    let Some(message) = message else {
        let frames = stream::iter(first).chain(BodyStream::new(body));
        return Err(Box::new(http::Request::from_parts(head, Body::new(StreamBody::new(frames)))));
    };
    drop(first);
    // A call that its client cancels before the end has no effect.
    while let Some(frame) = body.frame().await {
        let status = match frame {
            Ok(frame) if frame.data_ref().is_none_or(Bytes::is_empty) => continue,
            Ok(_) => Status::internal("a unary call has more than one message"),
            Err(status) => status,
        };
        return Ok(status.into_http());
    }
    let metadata = MetadataMap::from_headers(head.headers);
    let response = method(Request::from_parts(metadata, head.extensions, message)).await;
    Ok(response.and_then(encode).unwrap_or_else(Status::into_http))
}

/// Decodes a frame that is exactly one uncompressed message.
fn decode<Q: Message + Default>(frame: &Bytes) -> Option<Q> {
    let (&[is_compressed, length @ ..], message) = frame.split_first_chunk::<PREFIX_BYTES>()?;
    let is_whole = u32::try_from(message.len()) == Ok(u32::from_be_bytes(length));
    let is_usual = is_compressed == 0 && is_whole && frame.len() <= MAX_FRAME_BYTES;
    is_usual.then(|| Q::decode(frame.slice(PREFIX_BYTES..)).ok())?
}

fn encode<R: Message>(response: Response<R>) -> Result<http::Response<Body>, Status> {
    let (metadata, message, extensions) = response.into_parts();
    let length = message.encoded_len();
    let too_large =
        |_| Status::resource_exhausted(format!("a response of {length} bytes is too large"));
    let prefix = u32::try_from(length).map_err(too_large)?;
    let mut data = Vec::with_capacity(PREFIX_BYTES + length);
    data.put_u8(0);
    data.put_u32(prefix);
    message.encode(&mut data).map_err(|error| Status::internal(error.to_string()))?;
    let trailers = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]);
    let frames = [Frame::data(Bytes::from(data)), Frame::trailers(trailers)];
    let body = StreamBody::new(stream::iter(frames.map(Ok::<_, Infallible>)));
    let mut response = http::Response::new(Body::new(body));
    *response.headers_mut() = metadata.into_headers();
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    *response.extensions_mut() = extensions;
    Ok(response)
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::PutRequest;

    use super::*;

    /// A `PutRequest` for the key `a`.
    const FRAME: &[u8] = b"\0\0\0\0\x03\x0a\x01a";

    async fn echo(
        frames: &[&'static [u8]],
    ) -> Result<http::Response<Body>, Box<http::Request<Body>>> {
        let frame =
            |data: &&'static [u8]| Ok::<_, Infallible>(Frame::data(Bytes::from_static(data)));
        let frames: Vec<_> = frames.iter().map(frame).collect();
        let request = http::Request::new(Body::new(StreamBody::new(stream::iter(frames))));
        serve(request, async |put: Request<PutRequest>| Ok(Response::new(put.into_inner()))).await
    }

    #[tokio::test]
    async fn a_message_in_one_frame_is_answered_with_a_status() {
        let response = echo(&[FRAME, b""]).await.unwrap().into_body().collect().await.unwrap();
        assert_eq!(response.trailers().unwrap()["grpc-status"], "0");
        assert_eq!(response.to_bytes(), FRAME);
    }

    #[tokio::test]
    async fn a_second_message_is_rejected() {
        let response = echo(&[FRAME, FRAME]).await.unwrap();
        let status = Status::from_header_map(response.headers()).unwrap();
        assert_eq!(status.code(), tonic::Code::Internal);
    }

    #[tokio::test]
    async fn other_requests_are_returned_complete() {
        let split = [&FRAME[..6], &FRAME[6..]];
        let (compressed, malformed) = (b"\x01\0\0\0\x03\x0a\x01a", b"\0\0\0\0\x01\x0a");
        for frames in [&split[..], &[compressed], &[malformed], &[]] {
            let body = echo(frames).await.unwrap_err().into_body();
            assert_eq!(body.collect().await.unwrap().to_bytes(), frames.concat());
        }
    }
}
