//! Checks of `Host`, against DNS rebinding, and of `Origin`, against requests of other sites' pages.

use api::status::Status;
use http::{request::Parts, uri::Authority};

/// The addon accepts any host: it doesn't know the names of its Ingresses, and a page under another name has no token.
pub(crate) fn check(request: &Parts, is_local: bool) -> Result<(), Status> {
    let header = |name| request.headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let refuse = |message: String| Err(Status::new(403, "Forbidden", &message));
    let host = request.uri.authority().map(Authority::as_str).or(header("host")).unwrap_or("");
    if is_local && !is_loopback(host) {
        return refuse(format!("host {host:?} is not allowed: use 127.0.0.1 or localhost"));
    }
    let Some(origin) = header("origin") else { return Ok(()) };
    // A page can't set this header on a WebSocket, or without a preflight, which is never granted.
    let forwarded = header("x-forwarded-host").filter(|_| !is_local);
    let forwarded = forwarded.and_then(|hosts| hosts.split(',').next());
    if is_origin_of(origin, host) || forwarded.is_some_and(|host| is_origin_of(origin, host)) {
        return Ok(());
    }
    refuse(format!("origin {origin:?} does not match host {host:?}"))
}

/// Any port counts: `ssh -L` may use another one.
fn is_loopback(host: &str) -> bool {
    let name = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    let name = name.map_or(host, |(name, _)| name);
    ["127.0.0.1", "localhost", "[::1]"].iter().any(|known| name.eq_ignore_ascii_case(known))
}

fn is_origin_of(origin: &str, host: &str) -> bool {
    [("http://", ":80"), ("https://", ":443")].iter().any(|(scheme, default_port)| {
        let host = host.strip_suffix(default_port).unwrap_or(host);
        origin.strip_prefix(scheme).is_some_and(|rest| rest.eq_ignore_ascii_case(host))
    })
}

#[cfg(test)]
mod tests {
    fn passes(headers: &[(&str, &str)], is_local: bool) -> bool {
        let request =
            headers.iter().fold(http::Request::get("/"), |all, one| all.header(one.0, one.1));
        super::check(&request.body(()).unwrap().into_parts().0, is_local).is_ok()
    }

    #[test]
    fn a_local_gateway_serves_loopback_names_on_any_port() {
        for host in ["127.0.0.1:1", "LOCALHOST:9000", "[::1]:80", "[::1]", "localhost"] {
            assert!(passes(&[("host", host)], true), "{host}");
        }
        for host in ["", "a.test", "localhost.a.test", "127.0.0.1.a.test:1", "localhost:1@a.test"] {
            assert!(!passes(&[("host", host)], true), "{host}");
        }
    }

    #[test]
    fn the_origin_must_be_the_host_with_its_port() {
        for is_local in [true, false] {
            let from = |origin| passes(&[("host", "localhost:1"), ("origin", origin)], is_local);
            assert!(from("http://localhost:1"));
            for origin in ["http://localhost:2", "http://localhost", "null", "", "http://a.test:1"]
            {
                assert!(!from(origin), "{origin}");
            }
        }
    }

    #[test]
    fn only_the_addon_trusts_a_forwarded_host() {
        let headers = [
            ("host", "localhost"),
            ("x-forwarded-host", "a.test:443"),
            ("origin", "https://a.test"),
        ];
        assert!(passes(&headers, false));
        assert!(!passes(&headers, true));
    }
}
