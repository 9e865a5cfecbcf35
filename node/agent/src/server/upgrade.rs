//! Negotiation of the protocol after an HTTP upgrade: WebSocket or SPDY.

use http::{HeaderMap, HeaderValue, Response, header};
use hyper::upgrade::OnUpgrade;
use stdx::serve::{Body, empty};
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use super::request::{Request, plain};
use super::websocket::{PROTOCOLS, TUNNEL};

/// Header with the stream protocols that an SPDY client supports.
const STREAM_PROTOCOL: &str = "x-stream-protocol-version";
/// Stream protocol of exec and attach, whose status is JSON.
const SPDY_EXEC: &str = "v4.channel.k8s.io";
const SPDY_FORWARD: &str = "portforward.k8s.io";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Protocol {
    /// Channels in WebSocket messages.
    WebSocket {
        /// `None` if the client supports none by name.
        subprotocol: Option<&'static str>,
        /// Whether messages are text in base64.
        base64: bool,
    },
    Spdy {
        stream_protocol: &'static str,
    },
    /// SPDY frames in WebSocket messages.
    Tunnel,
}

/// Chooses the protocol; `None` if client and server have none in common.
pub(super) fn choose(headers: &HeaderMap) -> Option<Protocol> {
    let upgrade = headers.get(header::UPGRADE)?.to_str().ok()?;
    if upgrade.eq_ignore_ascii_case("SPDY/3.1") {
        let offered = values(headers, STREAM_PROTOCOL);
        let known = [SPDY_EXEC, SPDY_FORWARD];
        let stream_protocol = known.into_iter().find(|name| offered.contains(name))?;
        return Some(Protocol::Spdy { stream_protocol });
    }
    if !upgrade.eq_ignore_ascii_case("websocket") {
        return None;
    }
    let offered = values(headers, header::SEC_WEBSOCKET_PROTOCOL.as_str());
    if offered.contains(&TUNNEL) {
        return Some(Protocol::Tunnel);
    }
    if offered.is_empty() {
        return Some(Protocol::WebSocket { subprotocol: None, base64: false });
    }
    // As upstream: version 5 if it is offered at all, otherwise the client's order.
    let known = |name: &&str| PROTOCOLS.into_iter().find(|(known, _)| known == name);
    let (name, base64) = offered.iter().filter_map(known).min_by_key(|one| *one != PROTOCOLS[0])?;
    Some(Protocol::WebSocket { subprotocol: Some(name), base64 })
}

/// All values of a header that may occur several times with comma-separated lists.
fn values<'a>(headers: &'a HeaderMap, name: &str) -> Vec<&'a str> {
    let all = headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
    all.flat_map(|value| value.split(','))
        .map(str::trim)
        .filter(|value| !value.is_empty())
        .collect()
}

/// Response with status 101, and the upgraded connection.
pub(super) fn accept(
    request: Request,
    protocol: &Protocol,
) -> Result<(Response<Body>, OnUpgrade), Response<Body>> {
    let mut response = Response::new(empty());
    *response.status_mut() = http::StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    let subprotocol = match protocol {
        Protocol::Spdy { stream_protocol } => {
            headers.insert(header::UPGRADE, HeaderValue::from_static("SPDY/3.1"));
            headers.insert(STREAM_PROTOCOL, HeaderValue::from_static(stream_protocol));
            return Ok((response, request.upgrade));
        }
        Protocol::WebSocket { subprotocol, .. } => *subprotocol,
        Protocol::Tunnel => Some(TUNNEL),
    };
    let Some(key) = request.headers.get(header::SEC_WEBSOCKET_KEY) else {
        return Err(plain(400, "a WebSocket upgrade needs Sec-WebSocket-Key"));
    };
    let key = derive_accept_key(key.as_bytes());
    let key = HeaderValue::from_str(&key).map_err(|_| plain(400, "invalid Sec-WebSocket-Key"))?;
    headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(header::SEC_WEBSOCKET_ACCEPT, key);
    if let Some(subprotocol) = subprotocol {
        headers.insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(subprotocol));
    }
    Ok((response, request.upgrade))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let pairs = pairs.iter().map(|(name, value)| {
            (http::HeaderName::from_static(name), HeaderValue::from_static(value))
        });
        pairs.collect()
    }

    #[test]
    fn the_preferred_common_protocol_is_chosen() {
        let offer = |list| headers(&[("upgrade", "websocket"), ("sec-websocket-protocol", list)]);
        let websocket =
            |name, base64| Some(Protocol::WebSocket { subprotocol: Some(name), base64 });
        assert_eq!(
            choose(&offer("v4.channel.k8s.io, v5.channel.k8s.io")),
            websocket("v5.channel.k8s.io", false)
        );
        assert_eq!(
            choose(&offer("base64.channel.k8s.io, v4.channel.k8s.io")),
            websocket("base64.channel.k8s.io", true)
        );
        assert_eq!(choose(&offer("SPDY/3.1+portforward.k8s.io")), Some(Protocol::Tunnel));
        assert_eq!(choose(&offer("nonsense")), None);
        let spdy =
            headers(&[("upgrade", "SPDY/3.1"), ("x-stream-protocol-version", "v4.channel.k8s.io")]);
        assert_eq!(choose(&spdy), Some(Protocol::Spdy { stream_protocol: "v4.channel.k8s.io" }));
        assert_eq!(choose(&headers(&[])), None);
    }
}
