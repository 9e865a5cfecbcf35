//! exec, attach, port-forward and logs of Pods, each forwarded to a path of the node's agent.

use api::status::{FieldError, Status};
use http::{Response, StatusCode};
use serde_json::Value;
use std::fmt::Write;
use stdx::serve::Body;

use super::websocket::Handshake;
use crate::backend::{agents::error_text, host_and_port};
use crate::document;
use crate::fields;
use crate::forward::{Passed, pass};
use crate::identity::UserInfo;
use crate::request::Authenticated;
use crate::request_info::{RequestInfo, Verb};
use crate::state::ServerState;
use crate::storage::keys;

/// Agent path for exec.
pub(super) const EXEC: &str = "exec";
/// Agent path for attach.
pub(super) const ATTACH: &str = "attach";

/// Annotation for the default container.
const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";
/// Query parameters of exec and attach: names of the API and of the agent.
const STREAM_PARAMETERS: [(&str, &str); 4] =
    [("stdin", "input"), ("stdout", "output"), ("stderr", "error"), ("tty", "tty")];
/// Query parameters of logs.
const LOG_PARAMETERS: [&str; 8] = [
    "follow",
    "previous",
    "sinceSeconds",
    "sinceTime",
    "timestamps",
    "tailLines",
    "limitBytes",
    "stream",
];

/// Reads a Pod.
pub(super) async fn pod(
    server: &ServerState,
    namespace: &str,
    name: &str,
) -> Result<Value, Status> {
    let key = keys::object(&keys::folder("", "pods"), namespace, name);
    let item = server.storage.get_latest(&key).await?.item;
    let item = item.ok_or_else(|| Status::not_found("", "pods", name))?;
    document::decode(&item.value, item.revision)
        .map_err(|error| Status::internal(&error.to_string()))
}

/// Serves exec and attach.
pub(super) async fn connect(
    server: &ServerState,
    request: Authenticated,
    info: &RequestInfo,
    what: &str,
) -> Result<Response<Body>, Status> {
    let pod = pod(server, &info.namespace, &info.name).await?;
    may_create(server, &request.user, info).await?;
    let container = container(&pod, info.query.text("container"))?;
    if matches!(fields::text(&pod, "/status/phase"), "Succeeded" | "Failed") {
        let phase = fields::text(&pod, "/status/phase");
        let text =
            format!("cannot exec into a container in a completed pod; current phase is {phase}");
        return Err(Status::new(500, "", &text));
    }
    let mut query = Vec::new();
    for (theirs, ours) in STREAM_PARAMETERS {
        if info.query.flag(theirs) {
            query.push((ours, "1"));
        }
    }
    query.extend(info.query.all("command").map(|word| ("command", word)));
    to_agent(server, request, &pod, what, Some(&container), &query).await
}

/// Serves port-forward.
pub(super) async fn port_forward(
    server: &ServerState,
    request: Authenticated,
    info: &RequestInfo,
) -> Result<Response<Body>, Status> {
    let pod = pod(server, &info.namespace, &info.name).await?;
    may_create(server, &request.user, info).await?;
    let ports: Vec<String> = forwarded_ports(info)?.iter().map(u16::to_string).collect();
    let query: Vec<(&str, &str)> = ports.iter().map(|port| ("port", port.as_str())).collect();
    to_agent(server, request, &pod, "portForward", None, &query).await
}

/// Ports of a port-forward over WebSocket channels. SPDY clients name theirs later, in each stream.
pub(super) fn forwarded_ports(info: &RequestInfo) -> Result<Vec<u16>, Status> {
    let parse = |port: &str| {
        port.parse().map_err(|error| {
            Status::bad_request(&format!("unable to parse {port:?} as a port: {error}"))
        })
    };
    info.query.all("ports").flat_map(|list| list.split(',')).map(parse).collect()
}

/// Serves logs.
pub(super) async fn log(
    server: &ServerState,
    mut request: Authenticated,
    info: &RequestInfo,
) -> Result<Response<Body>, Status> {
    let pod = pod(server, &info.namespace, &info.name).await?;
    log_options(info)?;
    let container = container(&pod, info.query.text("container"))?;
    let mut query = Vec::new();
    for name in LOG_PARAMETERS {
        query.extend(info.query.get(name).map(|value| (name, value)));
    }
    if fields::text(&pod, "/spec/nodeName").is_empty() {
        // As upstream, the log of a container that hasn't started is empty.
        let mut response = Response::new(stdx::serve::empty());
        *response.status_mut() = StatusCode::NO_CONTENT;
        return Ok(response);
    }
    let handshake = Handshake::take(&mut request.parts)?;
    let response =
        to_agent(server, request, &pod, "containerLogs", Some(&container), &query).await?;
    match handshake {
        Some(handshake) => handshake.log(response),
        None => Ok(response),
    }
}

/// Rejects invalid sizes and times.
fn log_options(info: &RequestInfo) -> Result<(), Status> {
    let number = |name: &str| info.query.get(name).and_then(|text| text.parse::<i64>().ok());
    let mut errors = Vec::new();
    for (name, least, text) in [
        ("tailLines", 0, "must be greater than or equal to 0"),
        ("limitBytes", 1, "must be greater than 0"),
        ("sinceSeconds", 1, "must be greater than 0"),
    ] {
        if let Some(number) = number(name).filter(|number| *number < least) {
            errors.push(FieldError::invalid(name, number, text));
        }
    }
    if info.query.get("sinceSeconds").is_some() && info.query.get("sinceTime").is_some() {
        let text = "at most one of `sinceTime` or `sinceSeconds` may be specified";
        errors.clear();
        errors.push(FieldError::forbidden("[]", text));
    }
    if errors.is_empty() {
        return Ok(());
    }
    Err(Status::invalid("", "PodLogOptions", &info.name, errors))
}

/// Authorizes a WebSocket request, which is a GET, as the POST that it replaces.
async fn may_create(
    server: &ServerState,
    user: &UserInfo,
    info: &RequestInfo,
) -> Result<(), Status> {
    if info.verb == Verb::Create {
        return Ok(());
    }
    let info = RequestInfo { verb: Verb::Create, ..info.clone() };
    server.access.authorize(user, &info).await
}

/// Selects the container: the named one, the annotated default or the only one.
fn container(pod: &Value, named: &str) -> Result<String, Status> {
    let name = fields::text(pod, "/metadata/name");
    let names = |path| -> Vec<&str> {
        fields::list(pod, path).iter().map(|one| fields::text(one, "/name")).collect()
    };
    let containers = names("/spec/containers");
    let init = names("/spec/initContainers");
    let ephemeral = names("/spec/ephemeralContainers");
    if !named.is_empty() {
        let known = [&containers, &init, &ephemeral].iter().any(|all| all.contains(&named));
        let text = format!("container {named} is not valid for pod {name}");
        return known.then(|| named.to_owned()).ok_or_else(|| Status::bad_request(&text));
    }
    if let [only] = containers[..] {
        return Ok(only.to_owned());
    }
    let annotations = pod.pointer("/metadata/annotations");
    let default = annotations.and_then(|all| all.get(DEFAULT_CONTAINER)).and_then(Value::as_str);
    if let Some(default) = default.filter(|default| containers.contains(default)) {
        return Ok(default.to_owned());
    }
    let mut text = format!("a container name must be specified for pod {name}");
    let _ = write!(text, ", choose one of: [{}]", containers.join(" "));
    if !init.is_empty() {
        let _ = write!(text, " or one of the init containers: [{}]", init.join(" "));
    }
    Err(Status::bad_request(&text))
}

/// Forwards the request to the agent of the Pod's node.
async fn to_agent(
    server: &ServerState,
    request: Authenticated,
    pod: &Value,
    what: &str,
    container: Option<&str>,
    query: &[(&str, &str)],
) -> Result<Response<Body>, Status> {
    let (namespace, name) =
        (fields::text(pod, "/metadata/namespace"), fields::text(pod, "/metadata/name"));
    let node = fields::text(pod, "/spec/nodeName");
    if node.is_empty() {
        return Err(Status::bad_request(&format!("pod {name} does not have a host assigned")));
    }
    let address =
        server.backends.agents.address(node).await.map_err(|status| match status.code {
            // As upstream, a missing node is reported with the Pod's resource name.
            404 => Status::not_found("", "pods", node),
            _ => status,
        })?;
    let to = server.backends.agents.connect(&address).await?;
    let query = encoded(query);
    let container = container.map(|one| format!("/{one}")).unwrap_or_default();
    let target = format!("/{what}/{namespace}/{name}{container}?{query}");
    let host = host_and_port(&address.host, address.port);
    let Authenticated { parts, body, .. } = request;
    let response = pass(to, Passed { parts, body, target, host }).await?;
    refused(response).await
}

/// Encodes query parameters.
fn encoded(query: &[(&str, &str)]) -> String {
    let mut pairs = url::form_urlencoded::Serializer::new(String::new());
    for (key, value) in query {
        pairs.append_pair(key, value);
    }
    pairs.finish()
}

/// Converts an agent's error response to a Status.
async fn refused(response: Response<Body>) -> Result<Response<Body>, Status> {
    let code = response.status().as_u16();
    if code < 400 {
        return Ok(response);
    }
    let text = error_text(response.into_body()).await;
    Err(match code {
        400 => Status::bad_request(&text),
        404 => Status::new(404, "NotFound", &text),
        code => Status::new(code, "InternalError", &text),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_default_container_is_the_only_or_annotated_one() {
        let one = json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "a"}]}});
        assert_eq!(container(&one, "").expect("the only one"), "a");
        assert_eq!(
            container(&one, "b").expect_err("unknown").message,
            "container b is not valid for pod p"
        );
        let two = json!({"metadata": {"name": "p"},
            "spec": {"containers": [{"name": "a"}, {"name": "b"}]}});
        let wanted = "a container name must be specified for pod p, choose one of: [a b]";
        assert_eq!(container(&two, "").expect_err("none named").message, wanted);
        assert_eq!(container(&two, "b").expect("named"), "b");
    }
}
