//! The gRPC health check, `grpc.health.v1.Health/Check`. Its two messages have one field each and
//! are encoded here.

use bytes::{BufMut, Bytes, BytesMut};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::net::IpAddr;
use std::time::Duration;
use tokio::net::TcpStream;

/// Maximum size of a response, the default of gRPC clients.
const MAX_RESPONSE_BYTES: usize = 4 << 20;
/// `ServingStatus.SERVING`.
const SERVING: u8 = 1;
/// Names of `ServingStatus` by number.
const STATUSES: &[&str] = &["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"];
/// Tag of `HealthCheckRequest.service`, a string.
const SERVICE_TAG: u8 = 0x0a;
/// Tag of `HealthCheckResponse.status`, an enum.
const STATUS_TAG: u8 = 0x08;

/// Checks once. The error is the message for the event.
pub(super) async fn check(
    ip: IpAddr,
    port: u16,
    service: &str,
    timeout: Duration,
) -> Result<(), String> {
    match tokio::time::timeout(timeout, attempt(ip, port, service)).await {
        Ok(result) => result,
        Err(_) => Err(format!(
            "timeout: failed to connect service \"{}\" within {}s: context deadline exceeded",
            std::net::SocketAddr::new(ip, port),
            timeout.as_secs()
        )),
    }
}

/// Encodes the request as a length-prefixed message.
fn encode_request(service: &str) -> Bytes {
    let mut body = BytesMut::new();
    if !service.is_empty() {
        body.put_u8(SERVICE_TAG);
        // Length as a varint.
        let mut length = service.len();
        while length >= 0x80 {
            body.put_u8(u8::try_from(length & 0x7f).unwrap_or(0) | 0x80);
            length >>= 7;
        }
        body.put_u8(u8::try_from(length).unwrap_or(0));
        body.put_slice(service.as_bytes());
    }
    let mut framed = BytesMut::with_capacity(body.len() + 5);
    framed.put_u8(0);
    framed.put_u32(u32::try_from(body.len()).unwrap_or(0));
    framed.put_slice(&body);
    framed.freeze()
}

async fn attempt(ip: IpAddr, port: u16, service: &str) -> Result<(), String> {
    let plain = |error: &dyn std::fmt::Display| {
        format!("failed to connect service \"{}\": {error}", std::net::SocketAddr::new(ip, port))
    };
    let stream = TcpStream::connect((ip, port)).await.map_err(|error| plain(&error))?;
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream))
        .await
        .map_err(|error| plain(&error))?;
    let driver = stdx::task::spawn("probe-grpc", async move {
        if let Err(error) = connection.await {
            tracing::trace!(%error, "probe connection ended early");
        }
    });
    let host = std::net::SocketAddr::new(ip, port);
    let request = http::Request::post(format!("http://{host}/grpc.health.v1.Health/Check"))
        .header(http::header::CONTENT_TYPE, "application/grpc")
        .header(http::header::TE, "trailers")
        .header(http::header::USER_AGENT, "kube-probe/1.37")
        .body(Full::new(encode_request(service)))
        .map_err(|error| error.to_string())?;
    let response = sender.send_request(request).await.map_err(|error| plain(&error));
    let result = match response {
        Ok(response) => decode_response(response).await,
        Err(error) => Err(error),
    };
    driver.abort();
    result
}

async fn decode_response(response: http::Response<hyper::body::Incoming>) -> Result<(), String> {
    let early = response.headers().get("grpc-status").cloned();
    let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
    let body = body.map_err(|error| {
        if error.is::<LengthLimitError>() {
            format!("service unhealthy (responded with more than {MAX_RESPONSE_BYTES} bytes)")
        } else {
            error.to_string()
        }
    })?;
    let code = early.or_else(|| body.trailers().and_then(|all| all.get("grpc-status").cloned()));
    let code = code.as_ref().and_then(|code| code.to_str().ok()).unwrap_or("2").to_owned();
    if code != "0" {
        return Err(format!("service unhealthy (responded with gRPC status {code})"));
    }
    let bytes = body.to_bytes();
    let status = match bytes.get(5..).unwrap_or_default() {
        [STATUS_TAG, status, ..] => *status,
        _ => 0,
    };
    match status {
        SERVING => Ok(()),
        other => {
            let name = STATUSES.get(usize::from(other)).copied().unwrap_or("UNKNOWN");
            Err(format!("service unhealthy (responded with \"{name}\")"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::StreamBody;
    use hyper::body::Frame;
    use std::convert::Infallible;

    /// Serves one connection on loopback with endless responses; returns the port.
    async fn serve_endless_responses() -> u16 {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            let service = |_: http::Request<hyper::body::Incoming>| async {
                let piece = || Ok::<_, Infallible>(Frame::data(Bytes::from_static(&[0; 16 << 10])));
                let body = StreamBody::new(futures::stream::repeat_with(piece));
                Ok::<_, Infallible>(http::Response::new(body))
            };
            let service = hyper::service::service_fn(service);
            let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            // Fails when the probe closes the connection.
            let _ = server.serve_connection(TokioIo::new(stream), service).await;
        });
        port
    }

    #[tokio::test]
    async fn a_response_beyond_the_size_limit_fails_the_probe() {
        let port = serve_endless_responses().await;
        let ip = IpAddr::from([127, 0, 0, 1]);
        let error = check(ip, port, "", Duration::from_secs(60)).await.unwrap_err();
        assert_eq!(error, "service unhealthy (responded with more than 4194304 bytes)");
    }
}
