//! Watches of the ConfigMaps, Secrets and ClusterTrustBundles that Pods of this node refer to.
//!
//! A node may read only objects that its Pods refer to, so each object has a watch of its own. The
//! first Pod that needs the object starts the watch, and the last one ends it. When the object
//! changes, the workers of its Pods are woken. ClusterTrustBundles are public, and share one watch.

use crate::error::Result;
use crate::pod::handle::PodHandle;
use client::{Client, Informer, Informers, Kind, Selection};
use k8s_openapi::api::certificates::v1::ClusterTrustBundle;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use stdx::Shutdown;

/// Time that a new watch has to return the object before it is read directly.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// Namespace and field selector.
type Key = (String, String);
/// Pods that refer to an object, by uid.
type Users = Arc<Mutex<HashMap<String, Weak<PodHandle>>>>;

struct Watched<K> {
    informer: Informer<K>,
    users: Users,
    shutdown: Shutdown,
}

type Table<K> = Mutex<HashMap<Key, Watched<K>>>;

pub(crate) struct WatchedObjects {
    client: Client,
    shutdown: Shutdown,
    config_maps: Table<ConfigMap>,
    secrets: Table<Secret>,
    trust_bundles: Table<ClusterTrustBundle>,
}

impl WatchedObjects {
    pub(crate) fn new(client: Client, shutdown: Shutdown) -> Self {
        Self {
            client,
            shutdown,
            config_maps: Mutex::default(),
            secrets: Mutex::default(),
            trust_bundles: Mutex::default(),
        }
    }

    /// Returns a ConfigMap of the Pod's namespace, and wakes the Pod's worker when it changes.
    pub(crate) async fn config_map(
        &self,
        pod: &Arc<PodHandle>,
        name: &str,
    ) -> Result<Option<Arc<ConfigMap>>> {
        self.get(&self.config_maps, pod, name).await
    }

    /// Returns a Secret of the Pod's namespace, and wakes the Pod's worker when it changes.
    pub(crate) async fn secret(
        &self,
        pod: &Arc<PodHandle>,
        name: &str,
    ) -> Result<Option<Arc<Secret>>> {
        self.get(&self.secrets, pod, name).await
    }

    /// Returns all ClusterTrustBundles, and wakes the Pod's worker when one changes.
    pub(crate) async fn trust_bundles(
        &self,
        pod: &Arc<PodHandle>,
    ) -> Result<Vec<Arc<ClusterTrustBundle>>, String> {
        let informer = self.watch(&self.trust_bundles, pod, Key::default());
        let synced = tokio::time::timeout(SYNC_TIMEOUT, informer.synced()).await;
        synced.map_err(|_| "ClusterTrustBundle informer has not yet synced")?;
        Ok(informer.list())
    }

    /// Ends the watches of objects that only this Pod refers to.
    pub(crate) fn release(&self, uid: &str) {
        release(&self.config_maps, uid);
        release(&self.secrets, uid);
        release(&self.trust_bundles, uid);
    }

    async fn get<K: Kind>(
        &self,
        table: &Table<K>,
        pod: &Arc<PodHandle>,
        name: &str,
    ) -> Result<Option<Arc<K>>> {
        let namespace = pod.id.namespace.as_str();
        let informer = self.watch(table, pod, (namespace.into(), format!("metadata.name={name}")));
        if tokio::time::timeout(SYNC_TIMEOUT, informer.synced()).await.is_ok()
            && let Some(found) = informer.get(namespace, name)
        {
            return Ok(Some(found));
        }
        // The object may have been created a moment ago.
        Ok(self.client.find::<K>(namespace, name).await?.map(Arc::new))
    }

    /// Returns the informer of a selection, and starts it if there is none.
    fn watch<K: Kind>(&self, table: &Table<K>, pod: &Arc<PodHandle>, key: Key) -> Informer<K> {
        let (namespace, fields) = key.clone();
        let mut table = table.lock();
        let watched = table.entry(key).or_insert_with(|| {
            let shutdown = self.shutdown.child();
            let informers = Informers::new(self.client.clone(), shutdown.clone());
            let informer =
                informers.selected(Selection { namespace, fields, ..Selection::default() });
            let users = Users::default();
            let notified = users.clone();
            informer.on_event(move |_| {
                for user in notified.lock().values().filter_map(Weak::upgrade) {
                    user.objects_changed();
                }
            });
            Watched { informer, users, shutdown }
        });
        watched.users.lock().insert(pod.id.uid.clone(), Arc::downgrade(pod));
        watched.informer.clone()
    }
}

fn release<K>(table: &Table<K>, uid: &str) {
    table.lock().retain(|_, watched| {
        let mut users = watched.users.lock();
        users.remove(uid);
        if users.is_empty() {
            watched.shutdown.trigger();
        }
        !users.is_empty()
    });
}
