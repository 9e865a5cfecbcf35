//! The [load of all nodes](api::placement::interference), collected from their agents when a client asks. Nothing is
//! stored, and a cluster without readers measures nothing.

use api::fields;
use api::placement::interference::{LOADS_PATH, NodeLoad};
use api::status::Status;
use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use http::{Request, header};
use http_body_util::{BodyExt, Limited};
use std::collections::BTreeMap;
use std::time::Duration;
use stdx::serve::{BoxError, full};
use tokio::time::{Instant, sleep, timeout};

use crate::backend::agents::Agents;
use crate::request_info::{RequestInfo, Verb};
use crate::storage::{Shared, keys, pages::Pages};

/// Time in which further readers get the same reports.
const CACHE_TIME: Duration = Duration::from_secs(2);
const NODE_TIMEOUT: Duration = Duration::from_secs(2);
const TOTAL_TIMEOUT: Duration = Duration::from_secs(10);
const CONCURRENT_NODES: usize = 256;
const MAX_REPORT_BYTES: usize = 4096;

/// Whether a request asks for the loads. If so, it is changed to be authorized as a list of all Nodes.
pub(crate) fn recognize(info: &mut RequestInfo) -> bool {
    let is_wanted = info.path == LOADS_PATH
        && info.verb == Verb::List
        && info.query.get("fieldSelector").is_none()
        && info.query.get("labelSelector").is_none();
    if is_wanted {
        info.group = String::new();
    }
    is_wanted
}

/// The last response, with its time.
#[derive(Default)]
pub(crate) struct NodeLoads(tokio::sync::Mutex<Option<(Instant, Bytes)>>);

impl NodeLoads {
    /// JSON of the reports by node name. Nodes that don't report in time are left out.
    pub(crate) async fn get(&self, storage: &Shared, agents: &Agents) -> Result<Bytes, Status> {
        // Held while collecting, so that concurrent readers share the result.
        let mut last = self.0.lock().await;
        if let Some((_, json)) = last.as_ref().filter(|(at, _)| at.elapsed() < CACHE_TIME) {
            return Ok(json.clone());
        }
        let requests: Vec<_> = node_names(storage)
            .await?
            .into_iter()
            .map(|name| report(agents, name).boxed())
            .collect();
        let reports = stream::iter(requests).buffer_unordered(CONCURRENT_NODES);
        let reports: Vec<_> = reports.take_until(sleep(TOTAL_TIMEOUT)).collect().await;
        let reports: BTreeMap<String, NodeLoad> = reports.into_iter().flatten().collect();
        let json = Bytes::from(serde_json::json!({"nodes": reports}).to_string());
        *last = Some((Instant::now(), json.clone()));
        Ok(json)
    }
}

/// Names of the nodes that have an agent.
async fn node_names(storage: &Shared) -> Result<Vec<String>, Status> {
    let prefix = keys::prefix(&keys::folder("", "nodes"), None);
    let mut pages = Pages::of_range(storage.clone(), prefix.clone()..keys::prefix_end(&prefix), 0);
    let mut names = Vec::new();
    while pages.has_more() {
        for item in pages.next(CONCURRENT_NODES).await? {
            let Ok((node, _)) = crate::document::decode_unmanaged(&item.value, 0) else { continue };
            if fields::integer(&node, "/status/daemonEndpoints/kubeletEndpoint/Port") > Some(0) {
                names.push(fields::text(&node, "/metadata/name").to_owned());
            }
        }
    }
    Ok(names)
}

async fn report(agents: &Agents, node: String) -> Option<(String, NodeLoad)> {
    let load = timeout(NODE_TIMEOUT, request(agents, &node))
        .await
        .unwrap_or_else(|elapsed| Err(elapsed.into()));
    let load =
        load.inspect_err(|error| tracing::debug!(node, %error, "load of node not read")).ok()?;
    Some((node, load))
}

async fn request(agents: &Agents, node: &str) -> Result<NodeLoad, BoxError> {
    let address = agents.address(node).await.map_err(|status| status.message)?;
    let mut sender = agents.connect(&address).await.map_err(|status| status.message)?;
    let request = Request::get("/stats/load").header(header::HOST, node).body(full(""))?;
    let response = sender.send_request(request).await?;
    if !response.status().is_success() {
        return Err(format!("status {}", response.status()).into());
    }
    let body = Limited::new(response.into_body(), MAX_REPORT_BYTES).collect().await?;
    Ok(serde_json::from_slice(&body.to_bytes())?)
}
