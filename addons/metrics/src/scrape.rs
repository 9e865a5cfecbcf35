//! Scrapes the nodes, whose certificates must be from the cluster's authority.

use crate::usage::{Scrape, Store};
use client::Informer;
use futures::{StreamExt, stream};
use http::{Request, header};
use http_body_util::{BodyExt, Limited};
use hyper_util::rt::TokioIo;
use k8s_openapi::api::core::v1::Node;
use std::{collections::HashMap, path::PathBuf, sync::Arc, time::Duration};
use stdx::{FailureLog, serve::BoxError, tls::ClientTls};
use tokio::{net::TcpStream, time::MissedTickBehavior};
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};

const SCRAPE_TIMEOUT: Duration = Duration::from_secs(10);
const CONCURRENT_SCRAPES: usize = 128;
const MAX_RESPONSE_BYTES: usize = 8 << 20;
/// Types of a node's addresses, best first.
const ADDRESS_TYPES: [&str; 3] = ["InternalIP", "ExternalIP", "Hostname"];

pub(crate) struct Scraper {
    pub(crate) tls: ClientTls,
    pub(crate) token_file: PathBuf,
    pub(crate) nodes: Informer<Node>,
    pub(crate) store: Arc<Store>,
}

impl Scraper {
    pub(crate) async fn run(&self, resolution: Duration) {
        self.nodes.synced().await;
        let mut logs = HashMap::<String, FailureLog>::new();
        let mut ticks = tokio::time::interval(resolution);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            logs.retain(|name, _| self.nodes.get("", name).is_some());
            self.store.write().retain(|name, _| logs.contains_key(name));
            let updates: Vec<_> =
                self.nodes.list().into_iter().map(|node| self.update(node)).collect();
            let mut updates = stream::iter(updates).buffer_unordered(CONCURRENT_SCRAPES);
            while let Some((name, failure)) = updates.next().await {
                let new = |name: &String| FailureLog::new(format!("scrape of node {name}"));
                let log = logs.entry(name).or_insert_with_key(new);
                match failure {
                    None => log.succeeded(),
                    Some(error) => log.failed(error),
                }
            }
        }
    }

    /// Returns the node's name and the failure. A failure removes the node's figures: autoscalers
    /// must not act on old ones.
    async fn update(&self, node: Arc<Node>) -> (String, Option<String>) {
        let name = node.metadata.name.clone().unwrap_or_default();
        let scraped = tokio::time::timeout(SCRAPE_TIMEOUT, Box::pin(self.scrape(&node))).await;
        let mut store = self.store.write();
        let before = store.remove(&name);
        match scraped.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(mut scrape) => {
                if let Some(before) = before {
                    scrape.follow(&before);
                }
                store.insert(name.clone(), scrape);
                (name, None)
            }
            Err(error) => (name, Some(stdx::chain(&*error))),
        }
    }

    async fn scrape(&self, node: &Node) -> Result<Scrape, BoxError> {
        let (host, port) = endpoint(node).ok_or("the node has no address or port")?;
        let token = std::fs::read_to_string(&self.token_file)?;
        let request = Request::get("/metrics/resource")
            .header(header::HOST, host)
            .header(header::AUTHORIZATION, format!("Bearer {}", token.trim()))
            .body(String::new())?;
        let (tls, name) =
            (TlsConnector::from(self.tls.load()?), ServerName::try_from(host.to_owned())?);
        let stream = TcpStream::connect((host, port)).await?;
        let stream = TokioIo::new(tls.connect(name, stream).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        // It ends when the sender and the response are dropped.
        stdx::task::spawn("scrape", connection);
        let response = sender.send_request(request).await?;
        if !response.status().is_success() {
            return Err(format!("status {}", response.status()).into());
        }
        let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await?;
        Ok(Scrape::parse(&String::from_utf8_lossy(&body.to_bytes())))
    }
}

fn endpoint(node: &Node) -> Option<(&str, u16)> {
    let status = node.status.as_ref()?;
    let of_type = |kind: &str| status.addresses.iter().flatten().find(|one| one.type_ == kind);
    let address = ADDRESS_TYPES.into_iter().find_map(of_type)?;
    let port = status.daemon_endpoints.as_ref()?.kubelet_endpoint.as_ref()?.port;
    Some((&address.address, port.try_into().ok()?))
}
