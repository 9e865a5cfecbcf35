//! Endpoints of the Service `default/kubernetes`, through which Pods reach the API servers. Every replica registers
//! its address as a key under `/trireme/apiservers/` on a store lease, and every replica keeps the Service's
//! Endpoints and EndpointSlice equal to the registered addresses. When a replica dies, its key expires within [`TTL`]
//! seconds and its address leaves the endpoints.

use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

use crate::config::Config;
use crate::document;
use crate::fields;
use crate::kinds::core::service::first_address;
use crate::managers;
use crate::request_info::Subresource;
use crate::state::ServerState;
use crate::storage::follow::{Follower, follow};
use crate::storage::keys::API_SERVERS as PREFIX;
use crate::storage::{Compare, Error, Event, Item, Outcome, Txn, keys};
use crate::strategy::Generation;

/// Seconds until the key of a dead replica expires.
const TTL: i64 = 3;
/// Interval of lease renewals.
const RENEW_INTERVAL: Duration = Duration::from_secs(1);
/// Delay before a failed registration is retried.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Interval at which the endpoints are written even without a change of the keys.
const RESYNC_INTERVAL: Duration = Duration::from_secs(10);
const NAME: &str = "kubernetes";
const NAMESPACE: &str = "default";

/// Cluster IP of the Service `default/kubernetes`: the first address of the Service range.
pub(crate) fn service_address(config: &Config) -> IpAddr {
    first_address(config.service_cidr)
}

/// Sets cluster IP and target port of this cluster in the bootstrap Service.
pub(crate) fn service(config: &Config, object: &mut Value) {
    let ip = service_address(config).to_string();
    let family = if ip.contains(':') { "IPv6" } else { "IPv4" };
    fields::set(object, "/spec/clusterIP", ip.as_str());
    fields::set(object, "/spec/clusterIPs", vec![ip]);
    fields::set(object, "/spec/ipFamilies", vec![family]);
    for port in fields::list_mut(object, "/spec/ports") {
        fields::set(port, "/targetPort", config.listen.port());
    }
}

/// Addresses of the registered replicas, from a watch on the store.
#[derive(Default)]
struct Registered {
    addresses: Mutex<BTreeSet<String>>,
    changed: Notify,
}

struct Feed(Arc<Registered>);

fn address(key: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(key).ok()?.strip_prefix(PREFIX)?;
    text.parse::<IpAddr>().ok().map(|ip| ip.to_string())
}

impl Follower for Feed {
    fn replace(&self, items: Vec<Item>) {
        *self.0.addresses.lock() = items.iter().filter_map(|item| address(&item.key)).collect();
        self.0.changed.notify_one();
    }

    fn change(&self, event: Event) {
        let Some(address) = address(&event.key) else { return };
        let mut addresses = self.0.addresses.lock();
        if event.value.is_some() {
            addresses.insert(address);
        } else {
            addresses.remove(&address);
        }
        drop(addresses);
        self.0.changed.notify_one();
    }
}

/// Registers this replica and updates the Service's endpoints until shutdown.
pub(crate) async fn run(server: Arc<ServerState>) {
    let registered = Arc::<Registered>::default();
    let feed = Feed(registered.clone());
    let storage = server.storage.clone();
    let following = follow(storage, PREFIX.into(), feed, server.shutdown.clone());
    stdx::task::spawn("apiserver-endpoints", following);
    stdx::task::spawn("apiserver-registration", keep_registered(server.clone()));
    let shutdown = server.shutdown.clone();
    let mut failures =
        stdx::FailureLog::new("update of the endpoints of service default/kubernetes");
    loop {
        let waited = tokio::time::timeout(RESYNC_INTERVAL, registered.changed.notified());
        if shutdown.guard(waited).await.is_none() {
            return;
        }
        let mut addresses: Vec<String> = registered.addresses.lock().iter().cloned().collect();
        // An EndpointSlice has one family.
        let fits = |ip: &String| ip.contains(':') == server.config.service_cidr.addr().is_ipv6();
        if addresses.iter().any(fits) {
            addresses.retain(fits);
        }
        if addresses.is_empty() {
            continue;
        }
        let Some(written) = shutdown.guard(write_endpoints(&server, &addresses)).await else {
            return;
        };
        failures.record(&written);
        if !written.unwrap_or(false) {
            if shutdown.guard(tokio::time::sleep(RETRY_DELAY)).await.is_none() {
                return;
            }
            registered.changed.notify_one();
        }
    }
}

/// Keeps this replica registered; revokes its lease at shutdown.
async fn keep_registered(server: Arc<ServerState>) {
    let shutdown = server.withdrawn.clone();
    let lease = Mutex::new(None);
    let mut failures = stdx::FailureLog::new("registration of this API server");
    while !shutdown.is_triggered() {
        let lost = shutdown.guard(register(&server, &lease, &mut failures)).await;
        let Some(error) = lost else { break };
        failures.failed(error);
        if shutdown.guard(tokio::time::sleep(RETRY_DELAY)).await.is_none() {
            break;
        }
    }
    let lease = lease.lock().take();
    if let Some(lease) = lease {
        let ended = tokio::time::timeout(RETRY_DELAY, server.storage.lease_revoke(lease)).await;
        tracing::debug!(in_time = ended.is_ok(), "registration of this API server revoked");
    }
}

/// Writes this replica's key and renews its lease until that fails.
async fn register(
    server: &ServerState,
    current: &Mutex<Option<i64>>,
    failures: &mut stdx::FailureLog,
) -> Error {
    let storage = &server.storage;
    let lease = match storage.lease(TTL).await {
        Ok(lease) => lease,
        Err(error) => return error,
    };
    *current.lock() = Some(lease);
    let key: Bytes = format!("{PREFIX}{}", server.config.advertise_address).into();
    let value: Bytes = server.config.name.clone().into();
    let txn = Txn { puts: vec![(key, value, lease)], ..Txn::default() };
    if let Err(error) = storage.txn(txn).await {
        return error;
    }
    loop {
        tokio::time::sleep(RENEW_INTERVAL).await;
        match storage.lease_keep_alive(lease).await {
            Ok(()) => failures.succeeded(),
            Err(Error::Unavailable(text) | Error::Timeout(text)) => failures.failed(text),
            Err(error) => return error,
        }
    }
}

/// Writes Endpoints and EndpointSlice where they differ from the registered addresses; `false` after a conflict.
async fn write_endpoints(server: &ServerState, addresses: &[String]) -> Result<bool, Error> {
    let port = json!({"name": "https", "port": server.address.port(), "protocol": "TCP"});
    let ips: Vec<Value> = addresses.iter().map(|ip| json!({"ip": ip})).collect();
    let subsets = json!([{"addresses": ips, "ports": [port]}]);
    let wanted = json!({"metadata": {"labels": {
        "endpointslice.kubernetes.io/skip-mirror": "true"}}, "subsets": subsets});
    if !write_object(server, ("", "endpoints"), wanted).await? {
        return Ok(false);
    }
    let family = if addresses.iter().any(|ip| ip.contains(':')) { "IPv6" } else { "IPv4" };
    let endpoints: Vec<Value> = addresses
        .iter()
        .map(|ip| json!({"addresses": [ip], "conditions": {"ready": true}}))
        .collect();
    let wanted = json!({
        "metadata": {"labels": {"kubernetes.io/service-name": NAME}},
        "addressType": family, "endpoints": endpoints, "ports": [port],
    });
    write_object(server, ("discovery.k8s.io", "endpointslices"), wanted).await
}

/// Creates or updates an object unless it is up to date; `false` if another replica has written it meanwhile.
async fn write_object(
    server: &ServerState,
    (group, plural): (&str, &str),
    wanted: Value,
) -> Result<bool, Error> {
    let kinds = server.kinds.load_full();
    let Some(kind) = kinds.get(group, "v1", plural) else { return Ok(true) };
    let key = keys::object(&kind.folder, NAMESPACE, NAME);
    let item = server.storage.get_local(&key).await?.item;
    let old = item.as_ref().and_then(|item| document::decode(&item.value, item.revision).ok());
    let mut new = old.clone().unwrap_or_else(|| {
        json!({"metadata": {"name": NAME, "namespace": NAMESPACE,
            "uid": uuid::Uuid::new_v4().to_string(), "creationTimestamp": api::meta::now_rfc3339()}})
    });
    let gvk = kind.gvk();
    fields::set(&mut new, "/apiVersion", gvk.api_version());
    fields::set(&mut new, "/kind", gvk.kind);
    for (path, value) in wanted.as_object().into_iter().flatten() {
        if path != "metadata" {
            new[path] = value.clone();
        }
    }
    let labels = wanted["metadata"]["labels"].as_object().into_iter().flatten();
    let mut all =
        new.pointer("/metadata/labels").and_then(Value::as_object).cloned().unwrap_or_default();
    all.extend(labels.map(|(key, value)| (key.clone(), value.clone())));
    fields::set(&mut new, "/metadata/labels", all);
    if kind.strategy.rules().generation != Generation::Never {
        let before = old.as_ref().and_then(|old| fields::integer(old, "/metadata/generation"));
        let changed = old.as_ref().is_none_or(|old| old["endpoints"] != new["endpoints"]);
        let generation = before.unwrap_or(0) + i64::from(changed);
        fields::set(&mut new, "/metadata/generation", generation);
    }
    if old.as_ref() == Some(&new) {
        return Ok(true);
    }
    managers::record(&kind, &Subresource::None, old.as_ref(), &mut new, "kube-apiserver");
    let txn = Txn {
        compares: vec![Compare::unchanged(key.clone(), item.as_ref())],
        puts: vec![(key, document::encode(&new), 0)],
        deletes: Vec::new(),
    };
    Ok(matches!(server.storage.txn(txn).await?, Outcome::Committed(_)))
}
