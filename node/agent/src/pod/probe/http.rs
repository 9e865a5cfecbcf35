//! HTTP GET requests of probes and hooks, by the rules of upstream's `pkg/probe/http`: certificates are not
//! verified, and only redirects to the same host are followed.

use crate::url_host::bracketed;
use bytes::Bytes;
use http::header::{ACCEPT, CONNECTION, HOST, LOCATION, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue};
use http_body_util::{BodyExt, Empty};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use k8s_openapi::api::core::v1::HTTPGetAction;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use url::{Position, Url};

const MAX_BODY_BYTES: usize = 10 << 10;
const MAX_REDIRECTS: usize = 10;

#[derive(Clone, Debug)]
pub(crate) struct Get {
    url: Url,
    headers: HeaderMap,
}

#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    /// The first `MAX_BODY_BYTES`.
    pub(crate) body: String,
    location: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("http: server gave HTTP response to HTTPS client")]
    NoTls,
    #[error("{0}")]
    Other(String),
}

fn failure(error: impl std::error::Error + 'static) -> Failure {
    Failure::Other(stdx::chain(&error))
}

impl Get {
    /// The request of an action, with its host and port resolved.
    pub(crate) fn new(
        action: &HTTPGetAction,
        host: &str,
        port: u16,
        user_agent: &'static str,
    ) -> Result<Self, Failure> {
        let scheme = if action.scheme.as_deref() == Some("HTTPS") { "https" } else { "http" };
        let path = action.path.as_deref().unwrap_or_default();
        let path = path.strip_prefix('/').unwrap_or(path);
        let url = Url::parse(&format!("{scheme}://{}:{port}/{path}", bracketed(host)))
            .map_err(failure)?;
        let mut headers = HeaderMap::new();
        for header in action.http_headers.iter().flatten() {
            let name = HeaderName::try_from(&header.name).map_err(failure)?;
            headers.append(name, HeaderValue::try_from(&header.value).map_err(failure)?);
        }
        // An empty value removes one of these headers.
        for (name, default) in
            [(USER_AGENT, user_agent), (ACCEPT, "*/*"), (CONNECTION, "close"), (HOST, "")]
        {
            if headers.entry(&name).or_insert(HeaderValue::from_static(default)).is_empty() {
                headers.remove(name);
            }
        }
        Ok(Self { url, headers })
    }

    /// A failure as Go's client reports it.
    pub(crate) fn describe(&self, failure: &Failure) -> String {
        let (scheme, rest) = (self.url.scheme(), &self.url[Position::BeforePath..]);
        format!("Get \"{scheme}://{}{rest}\": {failure}", self.address())
    }

    /// Host and port.
    pub(crate) fn address(&self) -> String {
        let port = self.url.port_or_known_default().unwrap_or_default();
        format!("{}:{port}", self.url.host_str().unwrap_or_default())
    }

    /// Sends the request, and follows redirects.
    pub(crate) async fn send(&self, timeout: Duration) -> Result<Response, Failure> {
        let text = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)";
        let response = tokio::time::timeout(timeout, self.clone().follow()).await;
        response.unwrap_or_else(|_| Err(Failure::Other(text.into())))
    }

    async fn follow(mut self) -> Result<Response, Failure> {
        for _ in 0..MAX_REDIRECTS {
            let response = self.attempt().await?;
            let (301..=303 | 307 | 308, Some(location)) = (response.status, &response.location)
            else {
                return Ok(response);
            };
            let next = self.url.join(location).map_err(failure)?;
            if next.host() != self.url.host() {
                return Ok(response);
            }
            // Go's client keeps a custom host only for relative redirects.
            if Url::parse(location).is_ok() {
                self.headers.remove(HOST);
            }
            self.url = next;
        }
        Err(Failure::Other(format!("stopped after {MAX_REDIRECTS} redirects")))
    }

    async fn attempt(&self) -> Result<Response, Failure> {
        let address = self.address();
        let request = http::Request::get(&self.url[Position::BeforePath..Position::AfterQuery]);
        let mut request = request.body(Empty::new()).map_err(failure)?;
        request.headers_mut().clone_from(&self.headers);
        request
            .headers_mut()
            .entry(HOST)
            .or_insert(HeaderValue::try_from(&address).map_err(failure)?);
        let stream = dial(&address).await.map_err(Failure::Other)?;
        if self.url.scheme() != "https" {
            return send_request(stream, request).await;
        }
        let host = self.url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let name = rustls_pki_types::ServerName::try_from(host.to_owned()).map_err(failure)?;
        let connector =
            tokio_rustls::TlsConnector::from(Arc::new(stdx::tls::unverified::config(&[])));
        let stream = connector.connect(name, stream).await.map_err(|error| {
            match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
                Some(rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType)) => {
                    Failure::NoTls
                }
                _ => failure(error),
            }
        })?;
        send_request(stream, request).await
    }
}

/// Connects to `host:port`; errors have Go's wording.
pub(super) async fn dial(address: &str) -> Result<TcpStream, String> {
    TcpStream::connect(address).await.map_err(|error| match error.kind() {
        std::io::ErrorKind::ConnectionRefused => {
            format!("dial tcp {address}: connect: connection refused")
        }
        _ => format!("dial tcp {address}: connect: {error}"),
    })
}

async fn send_request<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    stream: S,
    request: http::Request<Empty<Bytes>>,
) -> Result<Response, Failure> {
    // Simple servers know the names of headers only as Go writes them.
    let handshake =
        http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(failure)?;
    // Dropping the set closes the connection.
    let mut driver = tokio::task::JoinSet::new();
    driver.spawn(connection);
    let (head, mut frames) = sender.send_request(request).await.map_err(failure)?.into_parts();
    // Only the status code decides, even if the body breaks off.
    let mut body = Vec::new();
    while body.len() < MAX_BODY_BYTES
        && let Some(Ok(frame)) = frames.frame().await
    {
        body.extend_from_slice(&frame.into_data().unwrap_or_default());
    }
    body.truncate(MAX_BODY_BYTES);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let location = head.headers.get(LOCATION).map(|value| text(value.as_bytes()));
    Ok(Response { status: head.status.as_u16(), body: text(&body), location })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    /// Sends a request to a server that redirects `/to?URL` and echoes other requests with status 503.
    async fn get(action: Value) -> Result<Response, Failure> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = Vec::with_capacity(8192);
                stream.read_buf(&mut request).await.unwrap();
                let request = String::from_utf8_lossy(&request).into_owned();
                let response = match request
                    .strip_prefix("GET /to?")
                    .and_then(|rest| rest.split_once(' '))
                {
                    Some((url, _)) => format!("HTTP/1.1 302 Found\r\nLocation: {url}\r\n\r\nmoved"),
                    None => format!("HTTP/1.1 503 Busy\r\n\r\n{request}"),
                };
                stream
                    .write_all(response.replace("PORT", &port.to_string()).as_bytes())
                    .await
                    .unwrap();
            }
        });
        let action = serde_json::from_value(action).unwrap();
        Get::new(&action, "127.0.0.1", port, "agent")?.send(Duration::from_secs(300)).await
    }

    #[tokio::test]
    async fn redirects_are_followed_on_the_same_host_only() {
        let status =
            async |path: &str| get(json!({"path": path})).await.map(|response| response.status);
        assert_eq!(status("/to?/page").await.unwrap(), 503);
        assert_eq!(status("/to?http://127.0.0.1:PORT/").await.unwrap(), 503);
        assert_eq!(status("/to?http://localhost:PORT/").await.unwrap(), 302);
        assert_eq!(
            status(&"/to?".repeat(11)).await.unwrap_err().to_string(),
            "stopped after 10 redirects"
        );
    }

    #[tokio::test]
    async fn paths_are_escaped_and_headers_replace_the_defaults() {
        let headers = json!([{"name": "accept", "value": ""}, {"name": "Host", "value": "web"}]);
        let sent =
            get(json!({"path": "a b/%2F?x=1#part", "httpHeaders": headers})).await.unwrap().body;
        assert!(sent.starts_with("GET /a%20b/%2F?x=1 HTTP"), "{sent}");
        assert!(sent.contains("Host: web\r") && sent.contains("User-Agent: agent\r"), "{sent}");
        assert!(!sent.contains("Accept"), "{sent}");
    }

    #[tokio::test]
    async fn a_server_without_tls_is_recognized() {
        assert!(matches!(get(json!({"scheme": "HTTPS"})).await, Err(Failure::NoTls)));
    }
}
