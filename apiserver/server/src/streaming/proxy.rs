//! Proxy subresources of Pods, Services and Nodes: forward HTTP requests to the object.

use api::status::Status;
use http::{HeaderValue, Method, Response, header};
use hyper::client::conn::http1::SendRequest;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use stdx::serve::Body;

use super::links::Links;
use super::pods;
use crate::backend;
use crate::backend::service::{self, Endpoint};
use crate::fields;
use crate::forward::{Passed, pass};
use crate::request::Authenticated;
use crate::request_info::RequestInfo;
use crate::state::ServerState;

/// Object name with optional scheme and port: `scheme:name:port`, `name:port`, `name`.
#[derive(Debug, PartialEq, Eq)]
struct Target<'a> {
    scheme: &'a str,
    name: &'a str,
    port: &'a str,
}

fn split<'a>(text: &'a str, what: &str) -> Result<Target<'a>, Status> {
    let parts: Vec<&str> = text.split(':').collect();
    match parts[..] {
        [name] => Ok(Target { scheme: "", name, port: "" }),
        [name, port] => Ok(Target { scheme: "", name, port }),
        [scheme @ ("" | "http" | "https"), name, port] => Ok(Target { scheme, name, port }),
        _ => Err(Status::bad_request(&format!("invalid {what} request {text:?}"))),
    }
}

/// `pods/NAME/proxy/…`
pub(super) async fn pod(
    server: &ServerState,
    request: Authenticated,
    info: &RequestInfo,
) -> Result<Response<Body>, Status> {
    let target = split(&info.name, "pod")?;
    let object = pods::pod(server, &info.namespace, target.name).await?;
    let port = match target.port {
        "" => ports(&object).next().map_or(80, |(_, number)| number),
        port => pod_port(&object, port)
            .ok_or_else(|| Status::bad_request(&format!("pod has no port {port:?}")))?,
    };
    if fields::text(&object, "/status/podIP").is_empty() {
        return Err(not_reached(backend::Error::NotAllowed));
    }
    let place = Endpoint::Pod { name: target.name.to_owned(), port };
    to_endpoint(server, request, info, &place, target.scheme == "https").await
}

/// `services/NAME/proxy/…`, to any ready endpoint
pub(super) async fn service(
    server: &ServerState,
    request: Authenticated,
    info: &RequestInfo,
) -> Result<Response<Body>, Status> {
    let target = split(&info.name, "service")?;
    let none = || {
        let text = format!("no endpoints available for service {:?}", target.name);
        Status::new(503, "ServiceUnavailable", &text)
    };
    let service =
        service::find(&server.storage, &info.namespace, target.name).await?.ok_or_else(none)?;
    let ports = fields::list(&service, "/spec/ports");
    let wanted = match target.port {
        "" if ports.len() == 1 => ports.first(),
        "" => ports.iter().find(|port| fields::text(port, "/name").is_empty()),
        text => ports.iter().find(|port| {
            let number = number(port, "/port").unwrap_or(0).to_string();
            fields::text(port, "/name") == text || number == text
        }),
    };
    let wanted = fields::text(wanted.ok_or_else(none)?, "/name");
    let endpoints =
        service::endpoints(&server.storage, &info.namespace, target.name, wanted).await?;
    let endpoint = endpoints.first().ok_or_else(none)?;
    to_endpoint(server, request, info, endpoint, target.scheme == "https").await
}

/// `nodes/NAME/proxy/…`, to the node agent or another port of the node
pub(super) async fn node(
    server: &ServerState,
    request: Authenticated,
    info: &RequestInfo,
) -> Result<Response<Body>, Status> {
    let target = split(&info.name, "node")?;
    let address = server.backends.agents.address(target.name).await?;
    let invalid = |_| Status::bad_request(&format!("invalid node request {:?}", info.name));
    let port =
        if target.port.is_empty() { address.port } else { target.port.parse().map_err(invalid)? };
    if port != address.port {
        // Only the agent gets this server's client certificate.
        let found = tokio::net::lookup_host((address.host.as_str(), port))
            .await
            .ok()
            .and_then(|mut all| all.next());
        let found = found.ok_or_else(|| {
            Status::bad_request(&format!("no addresses for hostname {:?}", address.host))
        })?;
        let place = Endpoint::Address { ip: found.ip().to_string(), port };
        return to_endpoint(server, request, info, &place, target.scheme == "https").await;
    }
    let connect = async {
        Ok((
            server.backends.agents.connect(&address).await?,
            backend::host_and_port(&address.host, port),
        ))
    };
    forward(request, info, Box::pin(connect)).await
}

/// Declared ports of a Pod's containers.
fn ports(pod: &Value) -> impl Iterator<Item = (&str, u16)> {
    let containers = fields::list(pod, "/spec/containers").iter();
    let ports = containers.flat_map(|container| fields::list(container, "/ports"));
    ports.filter_map(|port| Some((fields::text(port, "/name"), number(port, "/containerPort")?)))
}

/// Port number at a path.
fn number(port: &Value, path: &str) -> Option<u16> {
    u16::try_from(fields::integer(port, path)?).ok()
}

/// Resolves a port by number or by its name in the Pod.
fn pod_port(pod: &Value, text: &str) -> Option<u16> {
    if let Ok(port) = text.parse() {
        return Some(port);
    }
    ports(pod).find(|(name, _)| *name == text).map(|(_, number)| number)
}

/// Divides a path after the subresource; both parts keep their encoding.
fn split_path(path: &str, info: &RequestInfo) -> Result<(String, String), Status> {
    // api/v1/[namespaces/NAMESPACE/]RESOURCE/NAME/proxy
    let segments = if info.namespace.is_empty() { 5 } else { 7 };
    let path = path.trim_start_matches('/');
    let end = path.match_indices('/').nth(segments - 1).map_or(path.len(), |(at, _)| at);
    let (prefix, rest) = path.split_at(end);
    // Otherwise admission would have seen another path than the target gets.
    if percent_decode_str(prefix).filter(|byte| *byte == b'/').count() >= segments {
        return Err(Status::bad_request("the path of a proxy may not contain an encoded '/'"));
    }
    Ok((format!("/{prefix}"), rest.to_owned()))
}

fn not_reached(error: backend::Error) -> Status {
    match error {
        backend::Error::NotAllowed => Status::bad_request(&error.to_string()),
        _ => Status::new(
            503,
            "ServiceUnavailable",
            &format!("error trying to reach service: {error}"),
        ),
    }
}

/// Forwards a request to an endpoint. As upstream, its certificate is not verified.
async fn to_endpoint(
    server: &ServerState,
    request: Authenticated,
    info: &RequestInfo,
    endpoint: &Endpoint,
    https: bool,
) -> Result<Response<Body>, Status> {
    let connect = async {
        let (mut io, host) = service::open(&server.backends.agents, &info.namespace, endpoint)
            .await
            .map_err(not_reached)?;
        if https {
            io = backend::unverified(io).await.map_err(not_reached)?;
        }
        Ok((backend::handshake(io).await.map_err(not_reached)?, host))
    };
    forward(request, info, Box::pin(connect)).await
}

/// Forwards a request so that a web page works below the proxy's path, as upstream's `UpgradeAwareHandler` does.
/// `connect` yields the connection and its `Host` header.
async fn forward(
    request: Authenticated,
    info: &RequestInfo,
    connect: impl Future<Output = Result<(SendRequest<Body>, String), Status>>,
) -> Result<Response<Body>, Status> {
    let Authenticated { mut parts, body, peer, .. } = request;
    let value = |text: String| {
        HeaderValue::try_from(text).map_err(|error| Status::bad_request(&error.to_string()))
    };
    let (prefix, path) = split_path(parts.uri.path(), info)?;
    let query = parts.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    if path.is_empty()
        && matches!(parts.method, Method::GET | Method::HEAD)
        && !parts.headers.contains_key(header::UPGRADE)
    {
        // Relative links need the slash.
        let mut response = Response::new(stdx::serve::empty());
        *response.status_mut() = http::StatusCode::MOVED_PERMANENTLY;
        response.headers_mut().insert(header::LOCATION, value(format!("{prefix}/{query}"))?);
        return Ok(response);
    }
    parts.headers.insert("x-forwarded-uri", value(format!("{prefix}{path}"))?);
    if let Some(client) = peer.addr {
        parts.headers.append("x-forwarded-for", value(client.ip().to_canonical().to_string())?);
    }
    let target = format!("{}{query}", if path.is_empty() { "/" } else { &path });
    let (to, host) = connect.await?;
    let mut response = pass(to, Passed { parts, body, target, host: host.clone() }).await?;
    // The target doesn't decide which other sites may use this server's origin.
    for allowed in ["credentials", "headers", "methods", "origin"] {
        response.headers_mut().remove(format!("access-control-allow-{allowed}"));
    }
    Ok(Links { prefix, host }.rewrite(response).await)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn proxy_targets_can_have_scheme_and_port() {
        assert_eq!(split("web", "pod").expect("ok"), Target { scheme: "", name: "web", port: "" });
        assert_eq!(
            split("web:80", "pod").expect("ok"),
            Target { scheme: "", name: "web", port: "80" }
        );
        let full = Target { scheme: "http", name: "web", port: "x" };
        assert_eq!(split("http:web:x", "pod").expect("ok"), full);
        assert!(split("a:b:c:d", "pod").is_err() && split("ftp:b:c", "pod").is_err());
    }

    #[test]
    fn the_path_is_divided_after_the_subresource_whatever_the_names_are() {
        let split =
            |path: &str| split_path(path, &RequestInfo::parse(&Method::GET, path, None)).ok();
        for prefix in
            ["/api/v1/namespaces/proxy/pods/proxy/proxy", "/api/v1/nodes/proxy%3A80/proxy"]
        {
            for rest in ["", "/", "/proxy/a%2Fb/"] {
                assert_eq!(split(&format!("{prefix}{rest}")), Some((prefix.into(), rest.into())));
            }
        }
        assert_eq!(split("/api/v1/nodes/n/proxy%2Fa/b"), None);
    }

    #[test]
    fn ports_are_resolved_by_number_or_name() {
        let pod =
            json!({"spec": {"containers": [{"ports": [{"name": "http", "containerPort": 8080}]}]}});
        assert_eq!(pod_port(&pod, "http"), Some(8080));
        assert_eq!(pod_port(&pod, "99"), Some(99));
        assert_eq!(ports(&pod).next(), Some(("http", 8080)));
    }
}
