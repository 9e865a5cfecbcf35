//! Forwards a request over a connection and returns the response; upgraded connections are copied in both directions.

use api::status::Status;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, header};
use http_body_util::BodyExt;
use hyper::client::conn::http1::SendRequest;
use hyper_util::rt::TokioIo;
use stdx::serve::Body;

use crate::access::authenticate::TOKEN_PROTOCOL;

/// Hop-by-hop headers. Those of an upgrade are added again.
const HOP_BY_HOP: [HeaderName; 6] = [
    header::CONNECTION,
    header::PROXY_AUTHENTICATE,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
];

/// Request to be forwarded.
pub(crate) struct Passed {
    /// Method, headers and the client's upgrade.
    pub parts: Parts,
    pub body: Body,
    /// Path and query on the target.
    pub target: String,
    /// Host header.
    pub host: String,
}

/// Forwards a request.
pub(crate) async fn pass(to: SendRequest<Body>, passed: Passed) -> Result<Response<Body>, Status> {
    let mut to = to;
    let Passed { parts, body, target, host } = passed;
    let failed = |error: &dyn std::fmt::Display| {
        Status::new(503, "ServiceUnavailable", &format!("error trying to reach service: {error}"))
    };
    let upgrade = parts.headers.get(header::UPGRADE).cloned();
    let mut request = Request::new(body);
    *request.method_mut() = parts.method.clone();
    *request.uri_mut() = target.parse().map_err(|error| failed(&error))?;
    *request.headers_mut() = without_hop_by_hop(&parts.headers);
    let headers = request.headers_mut();
    remove_credentials(headers);
    join_cookies(headers);
    headers.remove(header::HOST);
    headers.insert(header::HOST, host.parse().map_err(|error| failed(&error))?);
    if let Some(protocol) = &upgrade {
        headers.insert(header::UPGRADE, protocol.clone());
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    }
    let mut response = to.send_request(request).await.map_err(|error| failed(&error))?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        let (mut head, body) = response.into_parts();
        head.headers = without_hop_by_hop(&head.headers);
        return Ok(Response::from_parts(head, body.map_err(Into::into).boxed_unsync()));
    }
    let there = hyper::upgrade::on(&mut response);
    let mut client = Request::from_parts(parts, ());
    let here = hyper::upgrade::on(&mut client);
    let trail = crate::audit::current();
    stdx::task::spawn("passed-upgrade", async move {
        let (Ok(here), Ok(there)) = tokio::join!(here, there) else { return };
        let (mut here, mut there) = (TokioIo::new(here), TokioIo::new(there));
        // Either side can close the connection; errors can't be reported to the client any more.
        let _ = tokio::io::copy_bidirectional(&mut here, &mut there).await;
        drop((to, trail));
    });
    let (head, _) = response.into_parts();
    Ok(Response::from_parts(head, stdx::serve::empty()))
}

/// Removes the user's token, with which the target could act as that user.
fn remove_credentials(headers: &mut HeaderMap) {
    headers.remove(header::AUTHORIZATION);
    let protocols = protocols(headers).join(", ");
    headers.remove(header::SEC_WEBSOCKET_PROTOCOL);
    if !protocols.is_empty()
        && let Ok(protocols) = protocols.try_into()
    {
        headers.insert(header::SEC_WEBSOCKET_PROTOCOL, protocols);
    }
}

/// HTTP/2 may have a header for each cookie; HTTP/1.1 has one for all (RFC 9113, 8.2.3).
fn join_cookies(headers: &mut HeaderMap) {
    let cookies: Vec<&[u8]> =
        headers.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1
        && let Ok(joined) = HeaderValue::from_bytes(&cookies.join(&b"; "[..]))
    {
        headers.insert(header::COOKIE, joined);
    }
}

fn without_hop_by_hop(headers: &HeaderMap) -> HeaderMap {
    let mut kept = headers.clone();
    for name in HOP_BY_HOP {
        kept.remove(name);
    }
    kept
}

/// Subprotocols that a client offers, without its token.
pub(crate) fn protocols(headers: &HeaderMap) -> Vec<String> {
    let lists = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter();
    let names = lists.filter_map(|list| list.to_str().ok()).flat_map(|list| list.split(','));
    names
        .map(str::trim)
        .filter(|name| !name.is_empty() && !name.starts_with(TOKEN_PROTOCOL))
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_target_gets_cookies_but_no_token() {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let (near, mut far) = tokio::io::duplex(1024);
        let (parts, body) = Request::get("/")
            .header("authorization", "Bearer secret")
            .header("sec-websocket-protocol", "base64url.bearer.authorization.k8s.io.secret, chat")
            .header("cookie", "a=1")
            .header("cookie", "b=2")
            .body(stdx::serve::empty())
            .unwrap()
            .into_parts();
        let to = crate::backend::handshake(Box::new(near)).await.unwrap();
        let target = async {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(far.read_u8().await.unwrap().into());
            }
            far.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
            head
        };
        let (_, head) = tokio::join!(
            pass(to, Passed { parts, body, target: "/".into(), host: "pod".into() }),
            target
        );
        assert!(
            head.contains("cookie: a=1; b=2\r\n") && head.contains("protocol: chat\r\n"),
            "{head}"
        );
        assert!(!head.contains("secret"), "{head}");
    }
}
