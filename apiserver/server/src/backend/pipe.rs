//! Plain connections into Pods, through the agents of their nodes.

use api::status::Status;
use http::{Request, StatusCode, header};
use hyper_util::rt::TokioIo;
use serde_json::Value;

use super::Io;
use super::agents::{Agents, error_text};
use crate::fields;

/// Name of the agent's protocol for a plain connection into a Pod.
const PROTOCOL: &str = "trireme-pipe";

/// Connects to a port of a Pod.
pub(crate) async fn open(agents: &Agents, pod: &Value, port: u16) -> Result<Box<dyn Io>, Status> {
    let node = fields::text(pod, "/spec/nodeName");
    if node.is_empty() || fields::text(pod, "/status/podIP").is_empty() {
        return Err(Status::bad_request("address not allowed"));
    }
    let address = agents.address(node).await?;
    let mut agent = agents.connect(&address).await?;
    let (namespace, name) =
        (fields::text(pod, "/metadata/namespace"), fields::text(pod, "/metadata/name"));
    let failed =
        |error: &dyn std::fmt::Display| Status::new(503, "ServiceUnavailable", &error.to_string());
    let request = Request::get(format!("/pipe/{namespace}/{name}/{port}"))
        .header(header::HOST, &address.host)
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, PROTOCOL)
        .body(stdx::serve::empty())
        .map_err(|error| failed(&error))?;
    let mut response = agent.send_request(request).await.map_err(|error| failed(&error))?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Err(failed(&error_text(response.into_body()).await));
    }
    let upgraded = hyper::upgrade::on(&mut response).await.map_err(|error| failed(&error))?;
    Ok(Box::new(TokioIo::new(upgraded)))
}
