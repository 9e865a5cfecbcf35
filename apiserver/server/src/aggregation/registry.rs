//! APIServices that other servers serve, in step with the store.

use api::fields;
use arc_swap::{ArcSwap, ArcSwapOption};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Notify;

use super::metrics_addon;
use crate::backend::{Backend, Place, Pool};
use crate::storage::{Event, Item, Shared, follow, keys};

/// Port of a service that names none.
const DEFAULT_PORT: i64 = 443;

/// An APIService that another server serves.
#[derive(Debug, Clone)]
pub(crate) struct Service {
    pub name: String,
    pub group: String,
    pub version: String,
    pub backend: Backend,
    /// `groupPriorityMinimum` and `versionPriority`; higher ones come first in discovery.
    pub priority: (i64, i64),
}

/// OpenAPI documents of one APIService.
#[derive(Default)]
pub(super) struct Documents {
    /// URLs of the v3 documents by path, such as `apis/GROUP/VERSION`; `None` if the server has no v3 documents.
    pub v3: Option<BTreeMap<String, String>>,
    pub v2: Arc<V2>,
}

/// The part of a v2 document that describes the group-version.
#[derive(Default)]
pub(super) struct V2 {
    pub document: Value,
    /// ETag at the server.
    pub etag: String,
    pub hash: String,
}

/// All such APIServices by name, and what their servers serve.
pub(crate) struct Registry {
    pub(super) storage: Shared,
    pub(super) backends: Arc<Pool>,
    by_name: Mutex<BTreeMap<String, Arc<Service>>>,
    services: ArcSwap<Vec<Arc<Service>>>,
    /// Resource lists of the servers, by APIService.
    pub(super) resources: Mutex<BTreeMap<String, Value>>,
    /// Their OpenAPI documents, by APIService.
    pub(super) openapi: Mutex<BTreeMap<String, Arc<Documents>>>,
    pub(super) changed: Notify,
    addon: ArcSwapOption<Backend>,
}

impl Registry {
    pub(crate) fn new(storage: Shared, backends: Arc<Pool>) -> Self {
        let (by_name, services, resources, openapi, changed, addon) = Default::default();
        Self { storage, backends, by_name, services, resources, openapi, changed, addon }
    }

    /// The APIService of a group-version.
    pub(crate) fn find(&self, group: &str, version: &str) -> Option<Arc<Service>> {
        let services = self.services.load();
        services.iter().find(|one| one.group == group && one.version == version).cloned()
    }

    /// The [metrics addon](metrics_addon), if it serves this group-version.
    pub(crate) fn addon(&self, group: &str, version: &str) -> Option<Arc<Service>> {
        if group != metrics_addon::GROUP
            || !metrics_addon::VERSIONS.contains(&version)
            || self.services.load().iter().any(|one| one.group == group)
        {
            return None;
        }
        Some(Arc::new(Service {
            name: metrics_addon::NAME.to_owned(),
            group: group.to_owned(),
            version: version.to_owned(),
            backend: Arc::unwrap_or_clone(self.addon.load_full()?),
            priority: (0, 0),
        }))
    }

    /// All APIServices, best first.
    pub(crate) fn all(&self) -> Arc<Vec<Arc<Service>>> {
        self.services.load_full()
    }

    fn set(&self, by_name: &BTreeMap<String, Arc<Service>>) {
        let mut services: Vec<Arc<Service>> = by_name.values().cloned().collect();
        services.sort_by_key(|one| std::cmp::Reverse(one.priority));
        self.services.store(Arc::new(services));
        self.resources.lock().retain(|name, _| by_name.contains_key(name));
        self.openapi.lock().retain(|name, _| by_name.contains_key(name));
        self.changed.notify_one();
    }
}

impl follow::Follower for Arc<Registry> {
    fn replace(&self, items: Vec<Item>) {
        let mut by_name = self.by_name.lock();
        *by_name = items.iter().filter_map(|item| read(&item.value)).collect();
        self.set(&by_name);
    }

    fn change(&self, event: Event) {
        let key = String::from_utf8_lossy(&event.key);
        let name = key.rsplit('/').next().unwrap_or_default();
        let mut by_name = self.by_name.lock();
        let known = by_name.remove(name);
        let new = event.value.as_deref().and_then(read);
        let same = match (&known, &new) {
            (Some(known), Some((_, new))) => {
                known.backend == new.backend && known.priority == new.priority
            }
            (None, None) => true,
            _ => false,
        };
        by_name.extend(new);
        if !same {
            self.set(&by_name);
        }
    }
}

/// Follower of the ConfigMap of the [metrics addon](metrics_addon).
pub(super) struct AddonRoute(pub(super) Arc<Registry>);

impl AddonRoute {
    pub(super) fn key() -> bytes::Bytes {
        keys::object(&keys::folder("", "configmaps"), metrics_addon::NAMESPACE, metrics_addon::NAME)
    }

    fn set(&self, stored: Option<&[u8]>) {
        self.0.addon.store(stored.and_then(metrics_addon::backend).map(Arc::new));
    }
}

impl follow::Follower for AddonRoute {
    fn replace(&self, items: Vec<Item>) {
        self.set(items.iter().find(|item| item.key == Self::key()).map(|item| &item.value[..]));
    }

    fn change(&self, event: Event) {
        if event.key == Self::key() {
            self.set(event.value.as_deref());
        }
    }
}

/// Reads a stored APIService; `None` for those that this server serves itself.
fn read(stored: &[u8]) -> Option<(String, Arc<Service>)> {
    let object: Value = serde_json::from_slice(stored).ok()?;
    if !fields::has(&object, "/spec/service") {
        return None;
    }
    let text = |path| fields::text(&object, path).to_owned();
    let port = fields::integer(&object, "/spec/service/port").unwrap_or(DEFAULT_PORT);
    let name = text("/metadata/name");
    let service = Service {
        name: name.clone(),
        group: text("/spec/group"),
        version: text("/spec/version"),
        backend: Backend {
            place: Place::Service {
                namespace: text("/spec/service/namespace"),
                name: text("/spec/service/name"),
                port: u16::try_from(port).ok()?,
            },
            ca: STANDARD.decode(fields::text(&object, "/spec/caBundle")).ok()?.into(),
            insecure: fields::flag(&object, "/spec/insecureSkipTLSVerify"),
            front_proxy: true,
        },
        priority: (
            fields::integer(&object, "/spec/groupPriorityMinimum").unwrap_or(0),
            fields::integer(&object, "/spec/versionPriority").unwrap_or(0),
        ),
    };
    Some((name, Arc::new(service)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_services_of_others_are_kept() {
        let object = |service: Value| {
            json!({"metadata": {"name": "v1.a"}, "spec": {"group": "a", "version": "v1",
                "service": service, "insecureSkipTLSVerify": true}})
            .to_string()
        };
        assert!(read(object(Value::Null).as_bytes()).is_none());
        let (_, service) =
            read(object(json!({"namespace": "n", "name": "s"})).as_bytes()).expect("one");
        let place = Place::Service { namespace: "n".into(), name: "s".into(), port: 443 };
        assert!(service.backend.place == place && service.backend.insecure);
    }
}
