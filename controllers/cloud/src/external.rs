//! Detection of a cloud's own manager, by its Lease in `kube-system`.
//!
//! An expired Lease counts too. All managers use the same finalizer, and removing it for one that is only down would
//! leak its load balancer.

use crate::config::LEASE;
use client::{Change, Informer, Informers, Selection};
use k8s_openapi::api::coordination::v1::Lease;
use std::sync::Arc;
use stdx::Shutdown;
use tokio::sync::Notify;

/// Upstream's default name of the Lease, to which some clouds add their own.
const UPSTREAM_LEASE: &str = "cloud-controller-manager";

pub(crate) struct ExternalManager {
    leases: Informer<Lease>,
    own_lease: String,
    changed: Arc<Notify>,
}

impl ExternalManager {
    pub(crate) async fn watch(informers: &Informers, own_lease: &str, shutdown: &Shutdown) -> Self {
        // Informers of this term: only the leader needs the renewals, and it must start with a current list.
        let informers = Informers::new(informers.client().clone(), shutdown.clone());
        let selection = Selection { namespace: "kube-system".into(), ..Selection::default() };
        let leases = informers.selected::<Lease>(selection);
        let changed = Arc::new(Notify::new());
        let notify = changed.clone();
        leases.on_event(move |change| {
            if !matches!(change, Change::Updated { .. }) {
                notify.notify_one();
            }
        });
        leases.synced().await;
        Self { leases, own_lease: own_lease.to_owned(), changed }
    }

    /// Name of an external manager's Lease.
    pub(crate) fn lease(&self) -> Option<String> {
        let mut names = self.leases.list().into_iter().filter_map(|one| one.metadata.name.clone());
        names.find(|name| name.contains(UPSTREAM_LEASE) && name != LEASE && *name != self.own_lease)
    }

    /// Waits until there is such a Lease, or until there is none.
    pub(crate) async fn until(&self, exists: bool) {
        while self.lease().is_some() != exists {
            self.changed.notified().await;
        }
    }
}
