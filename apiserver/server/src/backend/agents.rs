//! Connections to node agents, with this server's client certificate.

use api::status::Status;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::client::conn::http1::SendRequest;
use hyper_util::rt::TokioIo;
use rustls_pki_types::ServerName;
use serde_json::Value;
use std::net::IpAddr;
use std::time::Duration;
use stdx::serve::Body;
use stdx::tls::ClientTls;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::document;
use crate::fields;
use crate::storage::{self, keys};

/// Timeout for connecting, including the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Default port of agents.
const DEFAULT_PORT: u64 = 10_250;
/// Maximum number of bytes read from an error response.
const MAX_ERROR_BYTES: usize = 16 * 1024;
/// Timeout for reading an error response.
const ERROR_TIMEOUT: Duration = Duration::from_secs(5);

/// Address of an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Address {
    /// IP address or host name.
    pub host: String,
    pub port: u16,
}

/// Client for node agents.
pub(crate) struct Agents {
    pub(super) storage: storage::Shared,
    tls: ClientTls,
    /// Types of a Node's addresses, in the order of preference.
    address_types: Vec<String>,
}

impl Agents {
    pub(crate) fn new(
        storage: storage::Shared,
        tls: ClientTls,
        address_types: Vec<String>,
    ) -> Self {
        Self { storage, tls: ClientTls { alpn: vec!["http/1.1"], ..tls }, address_types }
    }

    /// Reads the address of a node's agent.
    pub(crate) async fn address(&self, node: &str) -> Result<Address, Status> {
        let key = keys::object(&keys::folder("", "nodes"), "", node);
        let item = self.storage.get_expected(&key).await?;
        let item = item.ok_or_else(|| Status::not_found("", "nodes", node))?;
        let node_object = document::decode(&item.value, item.revision)
            .map_err(|error| Status::internal(&error.to_string()))?;
        address_of(&node_object, &self.address_types).ok_or_else(|| {
            let known = fields::list(&node_object, "/status/addresses").iter().map(|one| {
                format!("{{{} {}}}", fields::text(one, "/type"), fields::text(one, "/address"))
            });
            let known: Vec<String> = known.collect();
            let text =
                format!("no preferred addresses found; known addresses: [{}]", known.join(" "));
            Status::new(500, "", &text)
        })
    }

    /// Connects to an agent. The connection carries one request.
    pub(crate) async fn connect(&self, address: &Address) -> Result<SendRequest<Body>, Status> {
        let failed = |what: &str, error: &dyn std::fmt::Display| {
            let text = format!("error dialing backend: {what} {}: {error}", address.host);
            Status::new(500, "InternalError", &text)
        };
        let tls = self.tls.load().map_err(|error| failed("TLS", &error))?;
        let host = match address.host.parse::<IpAddr>() {
            Ok(ip) => ServerName::from(ip),
            Err(_) => ServerName::try_from(address.host.clone())
                .map_err(|error| failed("name of", &error))?,
        };
        let dial = TcpStream::connect((address.host.as_str(), address.port));
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, async {
            let stream = dial.await?;
            stream.set_nodelay(true)?;
            TlsConnector::from(tls).connect(host, stream).await
        });
        let stream = match connected.await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => return Err(failed("dial tcp", &error)),
            Err(_) => return Err(failed("dial tcp", &"i/o timeout")),
        };
        let connected = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
        let (sender, connection) = connected.map_err(|error| failed("HTTP with", &error))?;
        stdx::task::spawn("agent-connection", async move {
            if let Err(error) = connection.with_upgrades().await {
                tracing::debug!(%error, "connection to a node agent failed");
            }
        });
        Ok(sender)
    }
}

/// Address of the agent in a Node's status.
fn address_of(node: &Value, types: &[String]) -> Option<Address> {
    let all = fields::list(node, "/status/addresses");
    let of = |kind: &String| all.iter().find(|one| fields::text(one, "/type") == *kind);
    let found = types.iter().find_map(of)?;
    let port = node.pointer("/status/daemonEndpoints/kubeletEndpoint/Port").and_then(Value::as_u64);
    let port = port.filter(|port| *port != 0).unwrap_or(DEFAULT_PORT);
    Some(Address {
        host: fields::text(found, "/address").to_owned(),
        port: u16::try_from(port).ok()?,
    })
}

/// Reads the text of an error response; truncated at the size limit or timeout.
pub(crate) async fn error_text<B>(mut body: B) -> String
where
    B: http_body::Body<Data = Bytes> + Unpin,
{
    let mut text = Vec::new();
    let reading = async {
        while let Some(Ok(frame)) = body.frame().await {
            let data = frame.into_data().unwrap_or_default();
            text.extend_from_slice(&data[..data.len().min(MAX_ERROR_BYTES - text.len())]);
            if text.len() == MAX_ERROR_BYTES {
                break;
            }
        }
    };
    if tokio::time::timeout(ERROR_TIMEOUT, reading).await.is_err() {
        tracing::debug!("timeout while reading an error response of a node agent");
    }
    String::from_utf8_lossy(&text).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{StreamExt, stream};
    use http_body::Frame;
    use http_body_util::StreamBody;
    use serde_json::json;
    use std::convert::Infallible;

    #[test]
    fn agents_are_reached_at_the_internal_ip_and_kubelet_port() {
        let node = json!({"status": {"addresses": [
            {"type": "Hostname", "address": "n"}, {"type": "InternalIP", "address": "10.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": 1234}}}});
        let wanted = Address { host: "10.0.0.1".into(), port: 1234 };
        let types = ["InternalIP", "Hostname"].map(str::to_owned);
        assert_eq!(address_of(&node, &types), Some(wanted));
        assert_eq!(address_of(&node, &types[1..]).expect("an address").host, "n");
        assert_eq!(address_of(&json!({}), &types), None);
    }

    #[tokio::test(start_paused = true)]
    async fn error_responses_of_agents_are_truncated() {
        let frame = |text: &'static str| Ok::<_, Infallible>(Frame::data(Bytes::from(text)));
        assert_eq!(error_text(stdx::serve::full("no such container")).await, "no such container");
        let endless = StreamBody::new(stream::repeat_with(|| frame("12345")));
        assert_eq!(error_text(endless).await.len(), MAX_ERROR_BYTES);
        let silent = stream::iter([frame("broken")]).chain(stream::pending());
        assert_eq!(error_text(StreamBody::new(silent)).await, "broken");
    }
}
