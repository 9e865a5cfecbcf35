//! Updates the records from the API server. While it is unavailable, the last known records stay.

use super::records::Records;
use client::{Change, Informer, Informers, Kind, Partial, Resource};
use k8s_openapi::api::core::v1::{Namespace, Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Records of the cluster, with the informers that update them. Created for the first Corefile that
/// uses the `kubernetes` plugin.
pub(crate) struct Watch {
    pub(crate) records: Arc<RwLock<Records>>,
    /// Taken by [`Self::watch_pods`].
    informers: Mutex<Option<Informers>>,
    has_synced: Arc<AtomicBool>,
}

impl Watch {
    /// Starts the informers.
    pub(crate) fn start(informers: Informers) -> Self {
        let records = Arc::new(RwLock::new(Records::default()));
        let namespaces: Informer<Partial> = informers.metadata(&resource::<Namespace>());
        let (services, slices) = (informers.of::<Service>(), informers.of::<EndpointSlice>());
        apply_changes(&namespaces, &records, |records, namespace, exists| {
            records.set_namespace(namespace.metadata.name.as_deref().unwrap_or_default(), exists);
        });
        apply_changes(&services, &records, Records::set_service);
        apply_changes(&slices, &records, Records::set_slice);
        let has_synced = Arc::new(AtomicBool::new(false));
        let done = has_synced.clone();
        stdx::task::spawn("kubernetes-names", async move {
            tokio::join!(namespaces.synced(), services.synced(), slices.synced());
            tracing::info!(services = services.len(), "received all DNS records of the cluster");
            done.store(true, Ordering::Release);
        });
        Self { records, informers: Mutex::new(Some(informers)), has_synced }
    }

    #[cfg(test)]
    pub(crate) fn fixed(records: Records) -> Arc<Self> {
        let records = Arc::new(RwLock::new(records));
        Arc::new(Self { records, informers: Mutex::default(), has_synced: Arc::new(true.into()) })
    }

    /// Whether the records have been complete once.
    pub(crate) fn has_synced(&self) -> bool {
        self.has_synced.load(Ordering::Acquire)
    }

    /// Starts the informer for pods. Only used with `pods verified`, because it takes much memory.
    pub(crate) fn watch_pods(&self) {
        let Some(informers) = self.informers.lock().take() else { return };
        apply_changes(&informers.of::<Pod>(), &self.records, |records, pod: &Pod, exists| {
            let status = pod.status.as_ref();
            let has_ended = status
                .and_then(|status| status.phase.as_deref())
                .is_some_and(|phase| phase == "Succeeded" || phase == "Failed");
            let meta = &pod.metadata;
            let namespace = meta.namespace.as_deref().unwrap_or_default();
            let key = (namespace, meta.name.as_deref().unwrap_or_default());
            for ip in status.iter().filter_map(|status| status.pod_ips.as_ref()).flatten() {
                if let Ok(address) = ip.ip.parse() {
                    records.set_pod(key, address, exists && !has_ended);
                }
            }
        });
    }
}

fn resource<K: Kind>() -> Resource {
    K::resource()
}

/// Applies every change of a kind to the records.
fn apply_changes<K: Kind>(
    informer: &Informer<K>,
    records: &Arc<RwLock<Records>>,
    apply: impl Fn(&mut Records, &K, bool) + Send + Sync + 'static,
) {
    let (apply, target) = (Arc::new(apply), records.clone());
    let first = apply.clone();
    informer.on_event(move |change| {
        let exists = !matches!(change, Change::Deleted(_));
        apply(&mut target.write(), change.object(), exists);
    });
    // Objects that were received before the handler was registered.
    let mut records = records.write();
    informer.list().iter().for_each(|object| first(&mut records, object, true));
}
