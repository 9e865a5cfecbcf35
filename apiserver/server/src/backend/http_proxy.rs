//! Connections through the proxy of `HTTPS_PROXY`, for servers that are named by a URL.

use futures::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::connect::{HttpConnector, proxy::Tunnel};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use stdx::serve::BoxError;
use tokio::net::TcpStream;
use tower::Service;

/// Opens TCP connections, through the proxy where it applies.
#[derive(Clone, Debug)]
pub(crate) struct Connector(Arc<Matcher>);

impl Connector {
    /// Reads the variables that Go reads; `ALL_PROXY` is not among them.
    pub(crate) fn from_env() -> Self {
        let first = |names: [&str; 2]| {
            names
                .into_iter()
                .flat_map(std::env::var)
                .find(|value| !value.is_empty())
                .unwrap_or_default()
        };
        Self::new(&first(["HTTPS_PROXY", "https_proxy"]), &first(["NO_PROXY", "no_proxy"]))
    }

    fn new(proxy: &str, exceptions: &str) -> Self {
        Self(Arc::new(Matcher::builder().https(proxy).no(exceptions).build()))
    }

    /// The proxy for a URL. As in Go, loopback has none.
    pub(crate) fn proxy(&self, uri: &Uri) -> Option<Intercept> {
        let host = uri.host()?.trim_matches(['[', ']']);
        let is_loopback =
            host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        self.0.intercept(uri).filter(|_| !is_loopback)
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<TcpStream>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let proxy = self.proxy(&uri);
        let mut tcp = HttpConnector::new();
        tcp.set_nodelay(true);
        // The password of a proxy that expects TLS must not go out in plain text.
        tcp.enforce_http(proxy.is_some());
        Box::pin(async move {
            let Some(proxy) = proxy else { return Ok(tcp.call(uri).await?) };
            let mut tunnel = Tunnel::new(proxy.uri().clone(), tcp);
            if let Some(auth) = proxy.basic_auth() {
                tunnel = tunnel.with_auth(auth.clone());
            }
            tunnel.call(uri).await.map_err(|error| {
                format!("proxyconnect {}: {}", proxy.uri(), stdx::chain(&error)).into()
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn urls_are_reached_through_the_proxy_unless_they_are_excepted() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut connector = Connector::new(
            &format!("http://u:p@{}", listener.local_addr().unwrap()),
            ".inside.test",
        );
        for direct in ["https://a.inside.test", "https://localhost", "https://[::1]:1"] {
            assert!(connector.proxy(&Uri::from_static(direct)).is_none(), "{direct}");
        }
        let issuer = Uri::from_static("https://issuer.test/keys");
        assert!(connector.proxy(&issuer).is_some());
        let connecting = tokio::spawn(connector.call(issuer));
        let (mut proxy, _) = listener.accept().await.unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head.push(proxy.read_u8().await.unwrap().into());
        }
        assert!(
            head.starts_with("CONNECT issuer.test:443 ") && head.contains("Basic dTpw"),
            "{head}"
        );
        proxy.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        connecting.await.unwrap().unwrap().into_inner().write_u8(7).await.unwrap();
        assert_eq!(proxy.read_u8().await.unwrap(), 7);
    }
}
