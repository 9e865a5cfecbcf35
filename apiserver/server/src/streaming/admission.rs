//! Admission of connections: exec, attach, port-forward and proxies are reviewed as operation `CONNECT`.

use api::status::Status;
use bytes::Bytes;
use http::HeaderMap;
use serde_json::{Value, json};
use std::sync::Arc;

use crate::admission::Operation;
use crate::call::Call;
use crate::identity::UserInfo;
use crate::kind::Kind;
use crate::negotiate::Form;
use crate::request_info::{RequestInfo, Subresource};
use crate::rest::admission;
use crate::state::ServerState;

/// Asks webhooks and policies about a connection. Their object are its options.
pub(super) async fn admit(
    server: &Arc<ServerState>,
    user: &UserInfo,
    headers: &HeaderMap,
    info: &RequestInfo,
    kind: &Arc<Kind>,
) -> Result<(), Status> {
    if !server.admission.has_extensions() {
        return Ok(());
    }
    let Some(mut options) = options(info, kind) else { return Ok(()) };
    let (server, info, kind) = (server.clone(), info.clone(), kind.clone());
    let call =
        Call::new(server, info, kind, user.clone(), headers.clone(), Bytes::new(), Form::default());
    admission::mutate(&call, Operation::Connect, Some(&mut options), None, false).await?;
    admission::validate(&call, Operation::Connect, Some(&options), None, false).await
}

/// Options of a connection, as the API's own types; `None` for logs, which are read.
fn options(info: &RequestInfo, kind: &Kind) -> Option<Value> {
    let query = &info.query;
    let streams = |name: &str| {
        let mut options = json!({"kind": name, "apiVersion": "v1"});
        for stream in ["stdin", "stdout", "stderr", "tty"] {
            if query.flag(stream) {
                options[stream] = true.into();
            }
        }
        if let Some(container) = query.get("container") {
            options["container"] = container.into();
        }
        options
    };
    Some(match &info.subresource {
        Subresource::Exec => {
            let mut options = streams("PodExecOptions");
            options["command"] = query.all("command").collect::<Vec<&str>>().into();
            options
        }
        Subresource::Attach => streams("PodAttachOptions"),
        Subresource::PortForward => {
            let ports = super::pods::forwarded_ports(info).unwrap_or_default();
            json!({"kind": "PodPortForwardOptions", "apiVersion": "v1", "ports": ports})
        }
        Subresource::Proxy => {
            let name = format!("{}ProxyOptions", kind.gvk().kind);
            json!({"kind": name, "apiVersion": "v1", "path": format!("/{}", info.rest)})
        }
        _ => return None,
    })
}
