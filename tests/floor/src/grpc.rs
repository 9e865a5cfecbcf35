//! gRPC directly on the HTTP/2 library: requests are not decoded, responses are constant, and all calls of a connection
//! run in its task.

use crate::Quorum;
use anyhow::{Result, bail};
use bytes::{BufMut, Bytes};
use futures::stream::{FuturesUnordered, StreamExt};
use h2::RecvStream;
use h2::server::SendResponse;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use prost::Message;
use proto::etcdserverpb::{PutResponse, RangeResponse, ResponseHeader, StatusResponse};
use std::sync::LazyLock;
use tokio::net::TcpStream;

/// HTTP/2 flow-control window of a connection, in bytes.
const WINDOW_SIZE: u32 = 1 << 20;
const HEADER: Option<ResponseHeader> =
    Some(ResponseHeader { cluster_id: 1, member_id: 1, revision: 1, raft_term: 1 });

static PUT: LazyLock<Bytes> =
    LazyLock::new(|| frame(&PutResponse { header: HEADER, prev_kv: None }));
static RANGE: LazyLock<Bytes> =
    LazyLock::new(|| frame(&RangeResponse { header: HEADER, ..Default::default() }));

/// Serves a client's connection.
pub(crate) async fn serve(stream: TcpStream, quorum: Quorum) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut builder = h2::server::Builder::new();
    let handshake = builder.initial_connection_window_size(WINDOW_SIZE).handshake(stream);
    let (mut connection, mut calls) = (handshake.await?, FuturesUnordered::new());
    loop {
        tokio::select! {
            // Calls first: the connection then writes all their responses together.
            biased;
            Some(_) = calls.next() => {}
            accepted = connection.accept() => {
                let Some((request, respond)) = accepted.transpose()? else { return Ok(()) };
                calls.push(call(request, respond, &quorum));
            }
        }
    }
}

/// Answers a call. An error resets its stream.
async fn call(
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
    quorum: &Quorum,
) -> Result<()> {
    let (head, mut body) = request.into_parts();
    let mut message = Vec::new();
    while let Some(data) = body.data().await.transpose()? {
        body.flow_control().release_capacity(data.len())?;
        message.extend_from_slice(&data);
    }
    let response = match head.uri.path() {
        "/etcdserverpb.KV/Range" => RANGE.clone(),
        "/etcdserverpb.KV/Put" => quorum.store(&message.into()).await.map(|()| PUT.clone())?,
        "/etcdserverpb.Maintenance/Status" => {
            frame(&StatusResponse { header: HEADER, leader: 1, ..Default::default() })
        }
        other => bail!("{other} is not served"),
    };
    let mut head = Response::new(());
    head.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    let mut stream = respond.send_response(head, false)?;
    stream.send_data(response, false)?;
    let status = (HeaderName::from_static("grpc-status"), HeaderValue::from_static("0"));
    Ok(stream.send_trailers(HeaderMap::from_iter([status]))?)
}

/// An uncompressed message with its length.
fn frame(message: &impl Message) -> Bytes {
    let mut frame = vec![0];
    frame.put_u32(message.encoded_len().try_into().expect("a small message"));
    frame.extend(message.encode_to_vec());
    frame.into()
}
