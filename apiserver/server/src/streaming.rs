//! Streaming subresources: exec, attach, port-forward, logs and proxy requests are forwarded to the agent of the
//! Pod's node.
//!
//! For exec, attach and port-forward the agent speaks the clients' protocols (WebSocket channels, SPDY), so that this
//! server copies bytes without decoding them. Proxy requests to Pods go through a tunnel that the agent opens,
//! because masters have no route into the pod network.

mod admission;
mod links;
mod pods;
mod proxy;
pub(crate) mod websocket;

use api::status::Status;
use http::Response;
use std::sync::Arc;
use stdx::serve::Body;

use crate::kind::Kind;
use crate::request::Authenticated;
use crate::request_info::{RequestInfo, Subresource};
use crate::state::ServerState;

/// Serves a streaming subresource.
pub(crate) async fn serve(
    server: Arc<ServerState>,
    request: Authenticated,
    info: RequestInfo,
    kind: Arc<Kind>,
) -> Result<Response<Body>, Status> {
    admission::admit(&server, &request.user, &request.parts.headers, &info, &kind).await?;
    match (kind.resource.plural, &info.subresource) {
        ("pods", Subresource::Exec) => pods::connect(&server, request, &info, pods::EXEC).await,
        ("pods", Subresource::Attach) => pods::connect(&server, request, &info, pods::ATTACH).await,
        ("pods", Subresource::PortForward) => pods::port_forward(&server, request, &info).await,
        ("pods", Subresource::Log) => pods::log(&server, request, &info).await,
        ("pods", Subresource::Proxy) => proxy::pod(&server, request, &info).await,
        ("services", Subresource::Proxy) => proxy::service(&server, request, &info).await,
        ("nodes", Subresource::Proxy) => proxy::node(&server, request, &info).await,
        _ => Err(crate::error::no_such_resource()),
    }
}
