//! Asks aggregated API servers for their resources and OpenAPI documents, and writes whether they are available.

use api::fields;
use api::status::Status;
use futures::future::join_all;
use serde_json::{Value, json};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use stdx::Shutdown;
use stdx::metrics::{IntCounterVec, IntGaugeVec, counters, gauges};

use super::proxy::fetch;
use super::{GROUP, Registry, Service};
use crate::backend::{Place, service as endpoints};
use crate::document;
use crate::kind::Kinds;
use crate::storage::{Compare, Txn, keys};

/// Interval of checks of a service that is available.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Interval while any service is not.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

static UNAVAILABLE: LazyLock<IntGaugeVec> = LazyLock::new(|| {
    gauges("aggregator_unavailable_apiservice", "1 if the APIService is unavailable.", &["name"])
});
static OUTAGES: LazyLock<IntCounterVec> = LazyLock::new(|| {
    counters(
        "aggregator_unavailable_apiservice_total",
        "Times that an APIService became unavailable.",
        &["name", "reason"],
    )
});

/// Result of a check: reason and message of the condition.
type Check = Result<Value, (&'static str, String)>;

/// Checks all services until shutdown.
pub(crate) async fn run(registry: Arc<Registry>, shutdown: Shutdown) {
    let mut failures = stdx::FailureLog::new("availability check of aggregated API servers");
    let mut services = registry.all();
    loop {
        let earlier = std::mem::replace(&mut services, registry.all());
        for gone in earlier.iter().filter(|old| services.iter().all(|one| one.name != old.name)) {
            let _ = UNAVAILABLE.remove_label_values(&[&gone.name]);
        }
        let checks = services.iter().map(|service| settle(&registry, service));
        let Some(results) = shutdown.guard(join_all(checks)).await else { return };
        let errors: Vec<String> = results.into_iter().filter_map(Result::err).collect();
        let interval = if errors.is_empty() {
            failures.succeeded();
            CHECK_INTERVAL
        } else {
            failures.failed(errors.join("; "));
            RETRY_INTERVAL
        };
        let wait = tokio::time::timeout(interval, registry.changed.notified());
        if shutdown.guard(wait).await.is_none() {
            return;
        }
    }
}

/// Checks a service and takes over its resources. Fails if it is unavailable, or its condition is not written.
async fn settle(registry: &Registry, service: &Service) -> Result<(), String> {
    let checked = check(registry, service).await;
    let checked = checked
        .map_err(|status| format!("{}: Service not read: {}", service.name, status.message))?;
    remember(registry, service, &checked);
    if checked.is_ok() {
        super::openapi::update(registry, service).await;
    }
    if *registry.storage.leading().borrow()
        && let Err(error) = write(registry, service, &checked).await
    {
        return Err(format!("{}: condition not written: {error}", service.name));
    }
    checked.map(drop).map_err(|(_, message)| format!("{}: {message}", service.name))
}

fn remember(registry: &Registry, service: &Service, checked: &Check) {
    let unavailable = UNAVAILABLE.with_label_values(&[&service.name]);
    if let (Err((reason, _)), 0) = (checked, unavailable.get()) {
        OUTAGES.with_label_values(&[service.name.as_str(), reason]).inc();
    }
    unavailable.set(checked.is_err().into());
    let mut resources = registry.resources.lock();
    match checked {
        Ok(list) => resources.insert(service.name.clone(), list.clone()),
        Err(_) => resources.remove(&service.name),
    };
}

/// Checks a service. The error is a failed read, which says nothing about the service.
async fn check(registry: &Registry, service: &Service) -> Result<Check, Status> {
    let Place::Service { namespace, name, port } = &service.backend.place else {
        return Ok(Err(("ServiceNotFound", "no service".to_owned())));
    };
    let found = endpoints::find(&registry.storage, namespace, name).await?;
    let Some(found) = found else {
        let text = format!("service/{name} in {namespace:?} is not present");
        return Ok(Err(("ServiceNotFound", text)));
    };
    if fields::text(&found, "/spec/type") != "ExternalName" {
        let mut ports = fields::list(&found, "/spec/ports").iter();
        let wanted = ports.find(|one| fields::integer(one, "/port") == Some((*port).into()));
        let Some(wanted) = wanted else {
            let text = format!("service/{name} in {namespace:?} is not listening on port {port}");
            return Ok(Err(("ServicePortError", text)));
        };
        let port_name = fields::text(wanted, "/name");
        let ready = endpoints::endpoints(&registry.storage, namespace, name, port_name).await?;
        if ready.is_empty() {
            let text = format!(
                "endpoints for service/{name} in {namespace:?} have no addresses with port name {port_name:?}"
            );
            return Ok(Err(("MissingEndpoints", text)));
        }
    }
    let path = format!("/apis/{}/{}", service.group, service.version);
    let discovered = fetch(registry, service, &path, "").await.and_then(|response| {
        if !response.status().is_success() {
            return Err(format!("bad status from {path}: {}", response.status().as_u16()));
        }
        serde_json::from_slice(response.body()).map_err(|error| error.to_string())
    });
    Ok(discovered.map_err(|why| {
        let url = format!("https://{}{path}", service.backend.authority());
        let text = format!("failing or missing response from {url}: {why}");
        ("FailedDiscoveryCheck", text)
    }))
}

/// Writes the condition `Available`, if it changes.
async fn write(
    registry: &Registry,
    service: &Service,
    checked: &Check,
) -> Result<(), crate::storage::Error> {
    let key = keys::object(&keys::folder(GROUP, "apiservices"), "", &service.name);
    let Some(item) = registry.storage.get_local(&key).await?.item else { return Ok(()) };
    let Ok(old) = document::decode(&item.value, item.revision) else { return Ok(()) };
    let mut new = old.clone();
    match checked {
        Ok(_) => set_condition(&mut new, "Available", "True", "Passed", "all checks passed"),
        Err((reason, text)) => set_condition(&mut new, "Available", "False", reason, text),
    }
    if new == old {
        return Ok(());
    }
    if let Some(kind) = Kinds::built_in().any_version(GROUP, "apiservices") {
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
    registry.storage.txn(txn).await?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::{Backend, Pool, agents::Agents};
    use crate::storage::{Storage, memory::Memory};

    #[tokio::test]
    async fn an_unreadable_service_is_not_a_missing_one() {
        let storage = Memory::new();
        let agents = Agents::new(storage.clone(), stdx::tls::ClientTls::default(), Vec::new());
        let registry = Registry::new(storage.clone(), Arc::new(Pool::new(agents)));
        let client = json!({"service": {"namespace": "n", "name": "s"}});
        let (backend, _) = Backend::from_client_config(&client).unwrap();
        let (name, group, version) = ("v1.g".into(), "g".into(), "v1".into());
        let service = Service { name, group, version, backend, priority: (0, 0) };
        assert!(matches!(check(&registry, &service).await, Ok(Err(("ServiceNotFound", _)))));
        let mut txn = Txn::default();
        txn.put(keys::object(&keys::folder("", "services"), "n", "s"), "damaged".into(), None);
        storage.txn(txn).await.unwrap();
        remember(&registry, &service, &Ok(json!({})));
        assert!(settle(&registry, &service).await.is_err());
        assert!(registry.resources.lock().contains_key("v1.g"), "it stays in discovery");
    }
}
