//! Paths that are not resources: discovery, OpenAPI, health, metrics, version and OpenID configuration; and the
//! errors for unknown paths.

mod debug;
mod discovery;
pub(crate) mod health;
mod openapi;
mod openid;

use api::status::Status;
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Response, header};
use serde_json::{Value, json};
use std::sync::Arc;
use stdx::serve::{Body, full};

use crate::negotiate::{Form, Offer, names_any_of};
use crate::request_info::{RequestInfo, Verb};
use crate::respond;
use crate::rest;
use crate::state::ServerState;

/// Media type of plain text, in Go's spelling.
pub(crate) const TEXT: &str = "text/plain; charset=utf-8";

/// Serves a path that is not a resource.
pub(crate) async fn serve(
    server: Arc<ServerState>,
    head: Parts,
    info: RequestInfo,
) -> Response<Body> {
    let path = info.path.clone();
    let trimmed = path.trim_matches('/');
    let parts: Vec<&str> = trimmed.split('/').collect();
    let request = Request { server, head, info };
    if let Some(response) = health::serve(&request, &parts).await {
        return response;
    }
    match parts[..] {
        [""] if path == "/" => request.root(),
        ["version"] => request.version(),
        ["metrics"] => metrics(crate::metrics::encode()),
        ["metrics", "slis"] => {
            metrics(crate::metrics::encode_slis(health::as_metrics(&request.server).await))
        }
        ["revisions"] => request
            .only_get()
            .unwrap_or_else(|| request.json(&request.server.revision_times.encode())),
        ["openapi", ..] => openapi::serve(&request, &path).unwrap_or_else(unknown_path),
        [".well-known", "openid-configuration"] => openid::configuration(&request),
        ["openid", "v1", "jwks"] => openid::jwks(&request),
        ["api" | "apis", ..] => discovery::serve(&request, &parts),
        ["version", ..] => request.fail(&crate::error::no_such_resource()),
        _ => debug::serve(&request, &path).unwrap_or_else(unknown_path),
    }
}

/// Request with its server.
struct Request {
    server: Arc<ServerState>,
    head: Parts,
    info: RequestInfo,
}

impl Request {
    fn headers(&self) -> &HeaderMap {
        &self.head.headers
    }

    fn method(&self) -> &Method {
        &self.head.method
    }

    /// Encodes an error in the media type that the client accepts.
    fn fail(&self, status: &Status) -> Response<Body> {
        let offer =
            Offer { protobuf: true, yaml: true, metadata: true, tables: true, watch: false };
        let form = offer.choose(self.headers(), None).unwrap_or_default();
        respond::failure(form, status)
    }

    /// 405 for methods other than GET.
    fn only_get(&self) -> Option<Response<Body>> {
        (*self.method() != Method::GET).then(|| self.fail(&rest::not_allowed()))
    }

    /// 406 unless the client accepts one of these types.
    fn only_accepting(&self, types: &[&str]) -> Option<Response<Body>> {
        (!names_any_of(self.headers(), types)).then(|| self.fail(&unacceptable(types)))
    }

    /// JSON response; large ones are compressed for clients that accept gzip.
    fn json(&self, value: &Value) -> Response<Body> {
        let text = serde_json::to_vec(value).expect("a JSON value can be written");
        respond::respond_bytes(200, "application/json", text.into(), self.headers())
    }

    /// `/`: the list of all paths.
    fn root(&self) -> Response<Body> {
        let kinds = self.server.kinds.load();
        let mut paths: Vec<String> = ["/.well-known/openid-configuration", "/api", "/apis"]
            .map(str::to_owned)
            .into_iter()
            .collect();
        for kind in kinds.all() {
            let resource = &kind.resource;
            if resource.group.is_empty() {
                paths.push(format!("/api/{}", resource.version));
            } else {
                paths.push(format!("/apis/{}", resource.group));
                paths.push(format!("/apis/{}/{}", resource.group, resource.version));
            }
        }
        paths.extend(health::paths(&self.server));
        let others = [
            "/metrics",
            "/metrics/slis",
            "/openapi/v2",
            "/openapi/v3",
            "/openid/v1/jwks",
            "/version",
        ];
        paths.extend(others.map(str::to_owned));
        paths.sort();
        paths.dedup();
        self.json(&json!({ "paths": paths }))
    }

    /// `/version`.
    fn version(&self) -> Response<Body> {
        if let Some(refusal) = self.only_get() {
            return refusal;
        }
        if let Some(refusal) = self.only_accepting(&["application/json"]) {
            return refusal;
        }
        // As upstream, the version is always indented.
        let text = serde_json::to_vec_pretty(&version()).expect("a JSON value can be written");
        respond::respond_bytes(200, "application/json", text.into(), self.headers())
    }
}

/// Document of `/version`: API version and build.
pub(crate) fn version() -> Value {
    json!({
        "major": "1", "minor": "37",
        "emulationMajor": "1", "emulationMinor": "37",
        "minCompatibilityMajor": "1", "minCompatibilityMinor": "36",
        "gitVersion": api::KUBERNETES_VERSION,
        "gitCommit": option_env!("TRIREME_COMMIT").unwrap_or("unknown"),
        "gitTreeState": "clean",
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": "none (trireme is written in Rust)",
        "compiler": "gc",
        "platform": format!("{}/{}", std::env::consts::OS, go_arch()),
    })
}

/// Architecture under its name in Go.
fn go_arch() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn metrics(text: String) -> Response<Body> {
    let kind = format!("{}; escaping=underscores", stdx::metrics::MEDIA_TYPE);
    respond::respond(200, &kind, full(text))
}

/// 404 for a path outside the API.
pub(crate) fn unknown_path() -> Response<Body> {
    let mut response = respond::respond(404, TEXT, full("404 page not found\n"));
    let nosniff = HeaderValue::from_static("nosniff");
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, nosniff);
    response
}

/// 500 for the legacy prefix `/watch/` without a resource.
pub(crate) fn no_target(info: &RequestInfo) -> Response<Body> {
    let path = &info.path;
    text(
        500,
        format!(
            "Internal Server Error: {path:?}: failed to create RequestInfo: unable to determine kind and \
         namespace from url, {path}\n"
        ),
    )
}

/// 429 for a request without a free [seat](crate::inflight), with upstream's text.
pub(crate) fn too_many_requests() -> Response<Body> {
    let mut response = text(429, "Too many requests, please try again later.\n");
    response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    response
}

/// 406 with the supported media types.
fn unacceptable(types: &[&str]) -> Status {
    let text = format!("406: Not Acceptable\n\nAvailable representations: {}", types.join(", "));
    Status::new(406, "NotAcceptable", &text)
}

/// Media types of objects.
const OBJECTS: [&str; 3] =
    ["application/json", "application/yaml", "application/vnd.kubernetes.protobuf"];

/// Whether the client accepts a media type of objects.
pub(crate) fn produces(headers: &HeaderMap) -> bool {
    names_any_of(headers, &OBJECTS)
}

/// 406 for a resource.
pub(crate) fn not_acceptable(info: &RequestInfo) -> Response<Body> {
    let mut types = OBJECTS.to_vec();
    if matches!(info.verb, Verb::List | Verb::Watch) {
        types.push("application/json;stream=watch");
        types.push("application/vnd.kubernetes.protobuf;stream=watch");
    }
    respond::failure(Form::default(), &unacceptable(&types))
}

fn text(code: u16, text: impl Into<Bytes>) -> Response<Body> {
    let mut response = respond::respond(code, TEXT, full(text));
    let nosniff = HeaderValue::from_static("nosniff");
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, nosniff);
    response
}
