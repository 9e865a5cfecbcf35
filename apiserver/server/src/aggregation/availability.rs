//! Asks aggregated API servers for their resources and OpenAPI documents, and writes whether they are available.

use api::fields;
use bytes::Bytes;
use futures::future::join_all;
use http::{HeaderValue, Request, Response, header};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

use super::{GROUP, Service};
use crate::backend::{Place, service as endpoints};
use crate::document;
use crate::server::Server;
use crate::storage::{Compare, Txn, keys};

/// Interval of checks of a service that is available.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Interval while any service is not.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Result of a check: reason and message of the condition.
type Check = Result<Value, (&'static str, String)>;

/// Checks all services until shutdown.
pub(crate) async fn run(server: Arc<Server>) {
    let shutdown = server.shutdown.clone();
    let mut failures = stdx::FailureLog::new("availability check of aggregated API servers");
    loop {
        let services = server.aggregation.all();
        let checks = services.iter().map(|service| settle(&server, service));
        let Some(results) = shutdown.guard(join_all(checks)).await else { return };
        let errors: Vec<String> = results.into_iter().filter_map(Result::err).collect();
        let interval = if errors.is_empty() {
            failures.succeeded();
            CHECK_INTERVAL
        } else {
            failures.failed(errors.join("; "));
            RETRY_INTERVAL
        };
        let wait = tokio::time::timeout(interval, server.aggregation.changed.notified());
        if shutdown.guard(wait).await.is_none() {
            return;
        }
    }
}

/// Checks a service and takes over its resources. Fails if it is unavailable, or its condition is not written.
async fn settle(server: &Server, service: &Service) -> Result<(), String> {
    let checked = check(server, service).await;
    remember(server, service, &checked);
    if checked.is_ok() {
        super::openapi::update(server, service).await;
    }
    if *server.storage.leading().borrow()
        && let Err(error) = write(server, service, &checked).await
    {
        return Err(format!("{}: condition not written: {error}", service.name));
    }
    checked.map(drop).map_err(|(_, message)| format!("{}: {message}", service.name))
}

fn remember(server: &Server, service: &Service, checked: &Check) {
    let mut resources = server.aggregation.resources.lock();
    match checked {
        Ok(list) => resources.insert(service.name.clone(), list.clone()),
        Err(_) => resources.remove(&service.name),
    };
}

async fn check(server: &Server, service: &Service) -> Check {
    let Place::Service { namespace, name, port } = &service.backend.place else {
        return Err(("ServiceNotFound", "no service".to_owned()));
    };
    let found = endpoints::find(server, namespace, name).await.ok().flatten();
    let Some(found) = found else {
        let text = format!("service/{name} in {namespace:?} is not present");
        return Err(("ServiceNotFound", text));
    };
    if fields::text(&found, "/spec/type") != "ExternalName" {
        let mut ports = fields::list(&found, "/spec/ports").iter();
        let wanted = ports.find(|one| fields::integer(one, "/port") == Some((*port).into()));
        let Some(wanted) = wanted else {
            let text = format!("service/{name} in {namespace:?} is not listening on port {port}");
            return Err(("ServicePortError", text));
        };
        let port_name = fields::text(wanted, "/name");
        let ready =
            endpoints::endpoints(server, namespace, name, port_name).await.unwrap_or_default();
        if ready.is_empty() {
            let text = format!(
                "endpoints for service/{name} in {namespace:?} have no addresses with port name {port_name:?}"
            );
            return Err(("MissingEndpoints", text));
        }
    }
    let path = format!("/apis/{}/{}", service.group, service.version);
    let discovered = fetch(server, service, &path, "").await.and_then(|response| {
        if !response.status().is_success() {
            return Err(format!("bad status from {path}: {}", response.status().as_u16()));
        }
        serde_json::from_slice(response.body()).map_err(|error| error.to_string())
    });
    discovered.map_err(|why| {
        let url = format!("https://{}{path}", service.backend.authority());
        let text = format!("failing or missing response from {url}: {why}");
        ("FailedDiscoveryCheck", text)
    })
}

/// Reads a document of an aggregated server, unless it still has the given ETag.
pub(super) async fn fetch(
    server: &Server,
    service: &Service,
    path: &str,
    etag: &str,
) -> Result<Response<Bytes>, String> {
    let mut request = Request::get(path)
        .header(header::ACCEPT, "application/json")
        .body(Bytes::new())
        .map_err(|error| error.to_string())?;
    if let Ok(etag) = HeaderValue::from_str(etag)
        && !etag.is_empty()
    {
        request.headers_mut().insert(header::IF_NONE_MATCH, etag);
    }
    let user =
        crate::identity::UserInfo::new("system:kube-aggregator", &[crate::identity::MASTERS]);
    super::proxy::identify(request.headers_mut(), &user);
    let called = server.backends.call(server, &service.backend, request);
    match tokio::time::timeout(CHECK_TIMEOUT, called).await {
        Ok(response) => response.map_err(|error| error.to_string()),
        Err(_) => Err("context deadline exceeded".to_owned()),
    }
}

/// Writes the condition `Available`, if it changes.
async fn write(
    server: &Server,
    service: &Service,
    checked: &Check,
) -> Result<(), crate::storage::Error> {
    let key = keys::object(&keys::folder(GROUP, "apiservices"), "", &service.name);
    let Some(item) = server.storage.get_local(&key).await?.item else { return Ok(()) };
    let Ok(old) = document::decode(&item.value, item.revision) else { return Ok(()) };
    let mut new = old.clone();
    match checked {
        Ok(_) => set_condition(&mut new, "Available", "True", "Passed", "all checks passed"),
        Err((reason, text)) => set_condition(&mut new, "Available", "False", reason, text),
    }
    if new == old {
        return Ok(());
    }
    if let Some(kind) = server.kinds.load().any_version(GROUP, "apiservices") {
        crate::managers::record(
            &kind,
            &crate::request_info::Subresource::Status,
            Some(&old),
            &mut new,
            "kube-apiserver",
        );
    }
    let txn = Txn {
        compares: vec![Compare::Revision(key.clone(), item.revision)],
        puts: vec![(key, document::encode(&new), item.lease)],
        deletes: Vec::new(),
    };
    server.storage.txn(txn).await?;
    Ok(())
}

/// Sets a condition; its transition time moves when its status does.
fn set_condition(object: &mut Value, kind: &str, status: &str, reason: &str, message: &str) {
    let mut conditions = fields::list(object, "/status/conditions").to_vec();
    let at = conditions.iter().position(|condition| fields::text(condition, "/type") == kind);
    let same = at.filter(|at| fields::text(&conditions[*at], "/status") == status);
    let since = same.map(|at| fields::text(&conditions[at], "/lastTransitionTime").to_owned());
    let condition = json!({"type": kind, "status": status, "reason": reason, "message": message,
        "lastTransitionTime": since.unwrap_or_else(api::meta::now_rfc3339)});
    match at {
        Some(at) => conditions[at] = condition,
        None => conditions.push(condition),
    }
    fields::set(object, "/status/conditions", conditions);
}
