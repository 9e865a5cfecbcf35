//! The request pipeline: panic handler, request info, audit event, timeout, authentication, impersonation, flow control,
//! authorization, dispatch. Requests from inside the process pass it like those over HTTPS.

mod body;
mod route;

pub(crate) use body::read;

use api::status::Status;
use futures::FutureExt;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response, header};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};
use stdx::serve::Body;
use tracing::Instrument as _;

use crate::access::authenticate::{EXTRA_SPACE, has_extra_space};
use crate::aggregation;
use crate::audit;
use crate::call::Call;
use crate::cluster_status::is_status_request;
use crate::endpoints;
use crate::error::no_such_resource;
use crate::identity::UserInfo;
use crate::metrics::{Labels, terminated};
use crate::negotiate::{Form, Offer};
use crate::request::{Authenticated, Incoming};
use crate::request_info::{RequestInfo, Subresource, Verb};
use crate::respond;
use crate::rest;
use crate::state::ServerState;
use crate::streaming;
use crate::streaming::websocket::Handshake;

/// Size above which a request runs beside the runtime's threads, because decoding its body takes long.
const LARGE_BODY_BYTES: usize = 64 << 10;
const AUDIT_ID: &str = "audit-id";

/// Serves a request.
pub(crate) async fn serve(server: Arc<ServerState>, request: Incoming) -> Response<Body> {
    let started = Instant::now();
    let audit_id = audit_id(&request.parts.headers);
    let uri = &request.parts.uri;
    let info = RequestInfo::parse(&request.parts.method, uri.path(), uri.query());
    if info.is_resource
        && matches!(info.resource.as_str(), "watch" | "proxy")
        && info.name.is_empty()
    {
        return endpoints::no_target(&info);
    }
    let running = server.metrics.begin(&info);
    let limit = time_limit(&server, &info);
    let labels = Labels::new(&request.parts, &info, &server.kinds.load());
    let form = error_form(&request.parts.headers);
    let is_head = request.parts.method == http::Method::HEAD;
    let span = tracing::info_span!("request", verb = info.verb_name(), path = info.path, audit_id);
    let trail = server.audit.as_ref();
    let trail = trail.map(|audit| audit::Trail::start(audit, &request, &info, &audit_id));
    let inner = authenticated(server.clone(), request, info, form).instrument(span);
    let inner = AssertUnwindSafe(Box::pin(inner));
    let responding = async {
        match limit {
            Ok(None) => guarded(inner.catch_unwind().await, form),
            Ok(Some(limit)) => match tokio::time::timeout(limit, inner.catch_unwind()).await {
                Ok(outcome) => guarded(outcome, form),
                Err(_) => terminated(timed_out()),
            },
            Err(status) => respond::failure(Form::default(), &status),
        }
    };
    let mut response = audit::observe(trail, responding).await;
    let head = response.headers_mut();
    if let Ok(mut value) = HeaderValue::try_from(audit_id) {
        // Keeps it out of HTTP/2's table of headers, where it would displace those that repeat.
        value.set_sensitive(true);
        head.insert(AUDIT_ID, value);
    }
    head.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-cache, private"));
    drop(running);
    server.metrics.end(&labels, &response, started.elapsed());
    if is_head {
        // hyper omits the body only in HTTP/1.
        let body = std::mem::replace(response.body_mut(), stdx::serve::empty());
        if let Some(length) = http_body::Body::size_hint(&body).exact() {
            response.headers_mut().entry(header::CONTENT_LENGTH).or_insert(length.into());
        }
    }
    response
}

/// Returns the client's audit id or generates one.
fn audit_id(headers: &HeaderMap) -> String {
    let given = headers.get(AUDIT_ID).and_then(|value| value.to_str().ok());
    let given = given.filter(|text| text.len() <= 64 && !text.is_empty());
    given.map_or_else(|| uuid::Uuid::new_v4().to_string(), str::to_owned)
}

/// Timeout of a request; `None` for watches and streams.
fn time_limit(server: &ServerState, info: &RequestInfo) -> Result<Option<Duration>, Status> {
    // A log without `follow` is not long-running: a node that doesn't respond must not hold the request.
    let is_log = info.subresource == Subresource::Log && !info.query.flag("follow");
    if info.long_running() && !is_log {
        return Ok(None);
    }
    let longest = server.config.request_timeout;
    let Some(text) = info.query.get("timeout").filter(|text| !text.is_empty()) else {
        return Ok(Some(longest));
    };
    match stdx::go_duration::parse(text) {
        Ok(limit) if limit.is_zero() => Ok(Some(longest)),
        Ok(limit) => Ok(Some(limit.min(longest))),
        Err(why) => Err(Status::bad_request(&format!(
            "invalid timeout specified in the request URL - {why}"
        ))),
    }
}

/// Turns a panic into a 500 response.
fn guarded(
    outcome: Result<Response<Body>, Box<dyn std::any::Any + Send>>,
    form: Form,
) -> Response<Body> {
    outcome.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("unknown");
        tracing::error!(panic = text, "request handler panicked");
        audit::panicked(text);
        let text = "This request caused apiserver to panic. Look in the logs for details.";
        respond::failure(form, &Status::internal(text))
    })
}

/// 504 as plain text and without `kind`, as upstream sends it.
fn timed_out() -> Response<Body> {
    let text = "request did not complete within the allotted timeout";
    let body = serde_json::json!({"metadata": {}, "status": "Failure",
        "message": format!("Timeout: {text}"), "reason": "Timeout",
        "details": {}, "code": 504});
    respond::respond(504, "text/plain; charset=utf-8", stdx::serve::full(body.to_string()))
}

/// Authenticates and impersonates, then authorizes.
async fn authenticated(
    server: Arc<ServerState>,
    request: Incoming,
    info: RequestInfo,
    form: Form,
) -> Response<Body> {
    let Incoming { mut parts, body, peer, identity } = request;
    let user = match identity {
        Some(user) => Ok(user),
        None => server.access.authenticate(&parts, &peer).await,
    };
    let ignored = local_token_ignored(&parts, user.as_ref());
    let user = match user {
        Ok(user) => acting(&server, user, &parts.headers, &info).await,
        Err(status) => Err(status),
    };
    crate::access::impersonate::remove_headers(&mut parts.headers);
    let mut response = match user {
        Ok(user) => admitted(server, Authenticated { parts, body, peer, user }, info, form).await,
        Err(status) => {
            body::drain(body).await;
            respond::failure(form, &status)
        }
    };
    if ignored {
        respond::warn(&mut response, EXTRA_SPACE);
    }
    response
}

/// Records the request of an authenticated user and returns the user that it acts as.
async fn acting(
    server: &ServerState,
    user: UserInfo,
    headers: &HeaderMap,
    info: &RequestInfo,
) -> Result<UserInfo, Status> {
    audit::received(&user).await?;
    let acting = server.access.impersonate(user, headers, info).await?;
    if headers.contains_key("impersonate-user") {
        audit::impersonated(&acting);
    }
    Ok(acting)
}

/// Whether a request is anonymous only because its Authorization header has an extra blank.
fn local_token_ignored(parts: &Parts, user: Result<&UserInfo, &Status>) -> bool {
    user.is_ok_and(|user| user.name == crate::identity::ANONYMOUS) && has_extra_space(parts)
}

/// Serves a request once there are [seats](crate::flow_control) for it.
async fn admitted(
    server: Arc<ServerState>,
    request: Authenticated,
    info: RequestInfo,
    form: Form,
) -> Response<Body> {
    if let Some(_seat) = server.inflight.admit_heartbeat(&request.user, &info) {
        return authorized(server, request, info, form).await;
    }
    let Some(control) = &server.flow_control else {
        let Some(seat) = server.inflight.admit(&request.user, &info) else {
            body::drain(request.body).await;
            return terminated(endpoints::too_many_requests());
        };
        let response = authorized(server, request, info, form).await;
        drop(seat);
        return response;
    };
    let Some(mut ticket) = control.admit(&request.user, &info).await else {
        return authorized(server, request, info, form).await;
    };
    let mut response = match ticket.seat.take() {
        Some(seat) => {
            let response = authorized(server, request, info, form).await;
            drop(seat);
            response
        }
        None => {
            body::drain(request.body).await;
            terminated(endpoints::too_many_requests())
        }
    };
    ticket.label(&mut response);
    response
}

/// Authorizes and dispatches a request.
async fn authorized(
    server: Arc<ServerState>,
    mut request: Authenticated,
    mut info: RequestInfo,
    form: Form,
) -> Response<Body> {
    if crate::flows::recognize(&info) {
        return Box::pin(flows(&server, request, &info, form)).await;
    }
    let wants_loads = crate::node_loads::recognize(&mut info);
    if let Err(status) = server.access.authorize(&request.user, &info).await {
        body::drain(request.body).await;
        return respond::failure(form, &status);
    }
    if wants_loads {
        return match Box::pin(server.node_loads.get(&server.storage, &server.backends.agents)).await
        {
            Ok(json) => {
                respond::respond_bytes(200, "application/json", json, &request.parts.headers)
            }
            Err(status) => respond::failure(form, &status),
        };
    }
    if let Some(handler) = server.cluster_status.get().filter(|_| is_status_request(&info)) {
        return json_or_failure(handler(server.storage.clone()).await, form);
    }
    if let Some(handler) = server.faults.get().filter(|_| info.group == crate::faults::GROUP) {
        let (storage, body) = (server.storage.clone(), read(request.body).await);
        let serving = crate::faults::serve(handler, storage, info, request.user.name.clone(), body);
        return json_or_failure(Box::pin(serving).await, form);
    }
    let aggregated = match info.prefix.as_str() {
        // An APIService for their group must not take the nodes' Leases away.
        "apis" if crate::inflight::is_node_lease(&info) => None,
        "apis" => server.aggregation.find(&info.group, &info.version).or_else(|| {
            server.aggregation.addon(&info.group, &info.version).filter(|_| info.is_resource)
        }),
        _ => aggregation::openapi::server_of(&server.aggregation, &info.path),
    };
    if let Some(service) = aggregated {
        let passing =
            aggregation::proxy::serve(&server.aggregation, &server.config, &service, request);
        return Box::pin(passing).await.unwrap_or_else(|status| respond::failure(form, &status));
    }
    crate::policy_views::redirect(&mut info);
    let config = &server.config.runtime_config;
    if info.is_resource
        && request.peer.addr.is_some()
        && config.disables(&info.group, &info.version, &info.resource)
    {
        body::drain(request.body).await;
        return respond::failure(form, &no_such_resource());
    }
    if !info.is_resource {
        body::drain(request.body).await;
        return Box::pin(endpoints::serve(server, request.parts, info)).await;
    }
    let handshake = match (info.verb == Verb::Watch).then(|| Handshake::take(&mut request.parts)) {
        Some(Err(status)) => return respond::failure(form, &status),
        Some(Ok(handshake)) => handshake.map(Box::new),
        None => None,
    };
    match (resource(server, request, info).await, handshake) {
        (Ok(response), Some(handshake)) => handshake.watch(response),
        (Ok(response), None) => response,
        (Err(status), _) => respond::failure(form, &status),
    }
}

fn json_or_failure(outcome: Result<String, Status>, form: Form) -> Response<Body> {
    match outcome {
        Ok(json) => respond::respond(200, "application/json", stdx::serve::full(json)),
        Err(status) => respond::failure(form, &status),
    }
}

/// Serves flows, which have their own authorization.
async fn flows(
    server: &ServerState,
    request: Authenticated,
    info: &RequestInfo,
    form: Form,
) -> Response<Body> {
    body::drain(request.body).await;
    match server.flows.list(&server.config, &server.access, &request.user, info).await {
        Ok(json) => respond::respond_bytes(200, "application/json", json, &request.parts.headers),
        Err(status) => respond::failure(form, &status),
    }
}

/// Negotiates the encoding of errors that occur before the kind is known.
fn error_form(headers: &HeaderMap) -> Form {
    let offer = Offer { protobuf: true, yaml: true, metadata: true, tables: true, watch: false };
    offer.choose(headers, None).unwrap_or_default()
}

/// Serves a request for a resource.
async fn resource(
    server: Arc<ServerState>,
    request: Authenticated,
    info: RequestInfo,
) -> Result<Response<Body>, Status> {
    let mut kinds = server.kinds.load_full();
    if kinds.get(&info.group, &info.version, &info.resource).is_none() && info.group.contains('.') {
        if let Err(status) = Box::pin(server.custom.catch_up(&info.group, &info.resource)).await {
            body::drain(request.body).await;
            return Err(status);
        }
        kinds = server.kinds.load_full();
    }
    let Authenticated { parts, body, peer, user } = request;
    let found = kinds.get(&info.group, &info.version, &info.resource);
    let is_served = found.as_ref().is_some_and(|kind| matches_scope(kind, &info));
    if !kinds.has_group(&info.group) || !(is_served || has_built_in_group(&info.group)) {
        body::drain(body).await;
        return Ok(endpoints::unknown_path());
    }
    let Some(kind) = found else {
        body::drain(body).await;
        return Err(no_such_resource());
    };
    if let Err(status) =
        route::check(&parts.method, &info, &kind).and_then(|()| check_segment(&info.name))
    {
        body::drain(body).await;
        let warning = kind.custom.as_ref().and_then(|custom| custom.version().deprecation.as_ref());
        let Some(warning) = warning else { return Err(status) };
        let mut response = respond::failure(error_form(&parts.headers), &status);
        respond::warn(&mut response, warning);
        return Ok(response);
    }
    if info.subresource == Subresource::Log && asks_for_shape(&parts.headers) {
        let offer =
            Offer { protobuf: true, yaml: true, metadata: false, tables: false, watch: false };
        offer.choose(&parts.headers, None)?;
    }
    if info.subresource.is_streamed() {
        let request = Authenticated { parts, body, peer, user };
        return Box::pin(streaming::serve(server, request, info, kind)).await;
    }
    if kind.is_built_in() && !endpoints::produces(&parts.headers) {
        body::drain(body).await;
        return Ok(endpoints::not_acceptable(&info));
    }
    let offer = rest::offer(&kind, &info);
    let form = match offer.choose(&parts.headers, info.query.get("pretty")) {
        Ok(form) => form,
        Err(status) => {
            body::drain(body).await;
            let formed = names_media_type(&parts.headers);
            if !formed {
                return Ok(endpoints::not_acceptable(&info));
            }
            let Some(warning) = kind.strategy.rules().deprecation else { return Err(status) };
            let mut response = respond::failure(Form::default(), &status);
            respond::warn(&mut response, warning);
            return Ok(response);
        }
    };
    let call = Call::new(server, info, kind, user, parts.headers, read(body).await?, form);
    let served = std::pin::pin!(rest::serve(&call));
    Ok(match call.body.len() > LARGE_BODY_BYTES {
        true => stdx::task::poll_in_place(served).await,
        false => served.await,
    })
}

/// Whether a group has built-in kinds. Groups of definitions alone answer unknown paths otherwise.
fn has_built_in_group(group: &str) -> bool {
    group.is_empty() || api::discovery::group(group).is_some()
}

/// Whether a namespace in the path fits the scope of a custom resource.
fn matches_scope(kind: &crate::kind::Kind, info: &RequestInfo) -> bool {
    let across_namespaces =
        info.namespace.is_empty() && matches!(info.verb, Verb::List | Verb::Watch);
    kind.resource.namespaced != info.namespace.is_empty()
        || (kind.resource.namespaced && across_namespaces)
}

/// Rejects names that can't be path segments.
fn check_segment(name: &str) -> Result<(), Status> {
    let why = match name {
        "." => "may not be '.'",
        ".." => "may not be '..'",
        name if name.contains('%') => "may not contain '%'",
        _ => return Ok(()),
    };
    Err(Status::bad_request(&format!("Name parameter invalid: {name:?}: {why}")))
}

/// Whether a client asks for a Table or PartialObjectMetadata, which logs don't support.
fn asks_for_shape(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    accept.is_some_and(|text| text.contains(";as="))
}

/// Whether a 406 lists media types (for `Accept: application/…`) or representations.
fn names_media_type(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    accept.is_some_and(|text| text.contains("application/"))
}
