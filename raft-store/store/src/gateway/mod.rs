//! The JSON gateway: every method of the API as `POST /v3/…`, for clients without gRPC.
//!
//! Each request becomes a call of the gRPC service, with the same checks. Messages are converted
//! with protobuf's descriptors, so there is no code per method. A streaming request is a sequence
//! of JSON objects, a streaming response one object per line.

mod call;
mod json_scanner;
pub(crate) mod message;
mod protojson;
mod routes;
mod websocket;

use std::sync::Arc;

use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, header,
    uri::PathAndQuery,
};
use hyper::body::Incoming;
use stdx::serve::{Body, PeerInfo, full};
use tonic::{Code, Status};

use crate::grpc::{GATEWAY_FIELD, Routes};

pub(crate) const PREFIX: &str = "/v3/";
/// Path prefix of etcd 3.3's gateway.
const V3BETA_PREFIX: &str = "/v3beta/";
/// Headers with this prefix become gRPC metadata.
const METADATA_HEADER_PREFIX: &str = "grpc-metadata-";

/// Rewrites a path of etcd 3.3's gateway to the current prefix.
pub(crate) fn rename(uri: &mut Uri) {
    let path = uri.path_and_query().map_or("", PathAndQuery::as_str);
    let Some(rest) = path.strip_prefix(V3BETA_PREFIX) else { return };
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = format!("{PREFIX}{rest}").parse().ok();
    if let Ok(renamed) = Uri::from_parts(parts) {
        *uri = renamed;
    }
}

/// Serves a request below [`PREFIX`].
pub(crate) async fn respond(
    routes: Arc<Routes>,
    peer: PeerInfo,
    request: Request<Incoming>,
    limit: usize,
) -> Response<Body> {
    let method = routes::find(request.uri().path());
    if websocket::is_upgrade(request.headers()) {
        let metadata = metadata(&websocket::headers(request.headers()));
        let call = method.map(|method| call::Call { routes, method, metadata, peer, limit });
        return websocket::respond(call, limit, request);
    }
    let Some(method) = method else { return not_found() };
    if request.method() != Method::POST {
        let status = Status::unimplemented("Method Not Allowed");
        return error_with_status(StatusCode::NOT_IMPLEMENTED, &status);
    }
    let metadata = metadata(request.headers());
    let call = call::Call { routes, method, metadata, peer, limit };
    call_with_body(call, request.into_body()).await
}

async fn call_with_body<B>(call: call::Call, body: B) -> Response<Body>
where
    B: hyper::body::Body<Data = bytes::Bytes> + Send + Unpin + 'static,
    B::Error: Into<stdx::serve::BoxError>,
{
    let outcome = if call.method.is_server_streaming() {
        call.stream(body).await
    } else {
        call.unary(body).await
    };
    match outcome {
        Ok(mut response) => {
            let kind = HeaderValue::from_static("application/grpc");
            response.headers_mut().insert("grpc-metadata-content-type", kind);
            response
        }
        Err(status) => error_response(&status),
    }
}

fn error_response(status: &Status) -> Response<Body> {
    error_with_status(http_status(status.code()), status)
}

fn not_found() -> Response<Body> {
    error_with_status(StatusCode::NOT_FOUND, &Status::not_found("Not Found"))
}

/// Converts headers to gRPC metadata.
fn metadata(headers: &HeaderMap) -> HeaderMap {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        if let Some(name) = name.as_str().strip_prefix(METADATA_HEADER_PREFIX)
            && let Ok(name) = HeaderName::from_bytes(name.as_bytes())
        {
            metadata.append(name, value.clone());
        }
    }
    if let Some(token) = headers.get(header::AUTHORIZATION) {
        metadata.insert(header::AUTHORIZATION, token.clone());
    }
    // Services ignore client certificates of requests with this field.
    let accept = headers.get(header::ACCEPT).cloned();
    metadata.insert(GATEWAY_FIELD, accept.unwrap_or(HeaderValue::from_static("*/*")));
    metadata
}

fn error_with_status(code: StatusCode, status: &Status) -> Response<Body> {
    json(code, message::error(status))
}

fn json(code: StatusCode, body: impl Into<bytes::Bytes>) -> Response<Body> {
    let mut response = Response::new(full(body));
    *response.status_mut() = code;
    let kind = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}

/// The HTTP status of a gRPC code.
fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::Cancelled => StatusCode::from_u16(499).expect("three digits"),
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
