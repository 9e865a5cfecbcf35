//! Main loop: tracks changed Services and commits their rules.

use crate::dataplane::Dataplane;
use crate::plan::{self, Owner, Rules};
use crate::{Config, Error, HostPorts};
use client::{Change, Informer, Informers, Selection};
use futures::future::BoxFuture;
use k8s_openapi::api::{
    core::v1::{Node, Service},
    discovery::v1::EndpointSlice,
};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use stdx::Shutdown;
use tokio::sync::Notify;

/// Label of a slice with the name of its Service.
const SERVICE_NAME_LABEL: &str = "kubernetes.io/service-name";
/// Label of a Node with its zone.
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
/// Index of slices by Service.
const BY_SERVICE: &str = "service";
/// Time to collect further changes before a commit, because a rollout changes a Service many times.
const BATCH_DELAY: Duration = Duration::from_millis(5);
/// Interval at which the table in the kernel is checked.
const AUDIT_INTERVAL: Duration = Duration::from_secs(30);
/// Delay after a failed commit.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Services and pods whose rules may have changed.
#[derive(Default)]
pub(crate) struct ChangeTracker {
    owners: Mutex<BTreeSet<Owner>>,
    changed: Notify,
}

impl ChangeTracker {
    pub(crate) fn add(&self, owner: Owner) {
        self.owners.lock().insert(owner);
        self.changed.notify_one();
    }

    fn take(&self) -> BTreeSet<Owner> {
        std::mem::take(&mut *self.owners.lock())
    }

    /// Adds owners again after a failed commit.
    fn put_back(&self, owners: BTreeSet<Owner>) {
        self.owners.lock().extend(owners);
        self.changed.notify_one();
    }
}

struct Sync {
    config: Config,
    services: Informer<Service>,
    slices: Informer<EndpointSlice>,
    /// The Node object of this node.
    node: Informer<Node>,
    host_ports: HostPorts,
    changes: Arc<ChangeTracker>,
}

/// Runs the service proxy until the shutdown. The table stays, so that Services continue to work.
///
/// Must be called on a thread in the network namespace to be changed.
pub fn run(
    config: Config,
    informers: Informers,
    host_ports: HostPorts,
    shutdown: Shutdown,
) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(sync_until_shutdown(config, informers, host_ports, shutdown))
}

async fn sync_until_shutdown(
    config: Config,
    informers: Informers,
    host_ports: HostPorts,
    shutdown: Shutdown,
) -> Result<(), Error> {
    let mut dataplane = Dataplane::open(config.clone())?;
    let fields = format!("metadata.name={}", config.node_name);
    let sync = Sync {
        node: informers.selected(Selection { fields, ..Selection::default() }),
        config,
        services: informers.of::<Service>(),
        slices: informers.of::<EndpointSlice>(),
        changes: host_ports.changes.clone(),
        host_ports,
    };
    sync.slices.index(BY_SERVICE, |slice| service_name_of(slice).into_iter().collect());
    sync.track_changes(&shutdown);
    let synced = async {
        sync.services.synced().await;
        sync.slices.synced().await;
    };
    if shutdown.guard(synced).await.is_none() {
        return Ok(());
    }
    let mut pending: BTreeSet<Owner> =
        sync.services.list().iter().map(|service| owner_of(service)).collect();
    pending.extend(sync.host_ports.owners());
    let mut audit = tokio::time::interval(AUDIT_INTERVAL);
    audit.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    audit.reset();
    // The first commit replaces an existing table, even without Services.
    let mut is_table_pending = true;
    loop {
        pending.extend(sync.changes.take());
        if is_table_pending || !pending.is_empty() {
            let owners = std::mem::take(&mut pending);
            let (next, committed) = sync.commit(dataplane, owners, is_table_pending).await?;
            (dataplane, is_table_pending) = (next, !committed);
            if !committed {
                shutdown.guard(tokio::time::sleep(RETRY_DELAY)).await;
            }
        }
        tokio::select! {
            () = shutdown.triggered() => return Ok(()),
            () = sync.changes.changed.notified() => tokio::time::sleep(BATCH_DELAY).await,
            _ = audit.tick() => dataplane = sync.audit(dataplane).await?,
        }
    }
}

impl Sync {
    /// Tracks changes of Services, slices and this node's zone.
    fn track_changes(&self, shutdown: &Shutdown) {
        let (changes, services) = (self.changes.clone(), self.services.clone());
        self.node.on_event_until(shutdown, move |change: Change<Node>| {
            let old = match &change {
                Change::Updated { old, .. } => zone_of(old),
                _ => "",
            };
            if zone_of(change.object()) != old {
                services.list().iter().for_each(|service| changes.add(owner_of(service)));
            }
        });
        let changes = self.changes.clone();
        self.services.on_event_until(shutdown, move |change: Change<Service>| {
            changes.add(owner_of(change.object()));
        });
        let changes = self.changes.clone();
        self.slices.on_event_until(shutdown, move |change: Change<EndpointSlice>| {
            if let Change::Updated { old, .. } = &change
                && let Some(name) = service_name_of(old)
            {
                changes.add(Owner::Service(name.into()));
            }
            if let Some(name) = service_name_of(change.object()) {
                changes.add(Owner::Service(name.into()));
            }
        });
    }

    /// Updates the rules of some Services and pods. Returns whether the commit succeeded.
    async fn commit(
        &self,
        dataplane: Dataplane,
        owners: BTreeSet<Owner>,
        is_new_table: bool,
    ) -> Result<(Dataplane, bool), Error> {
        let rules: BTreeMap<Owner, Rules> =
            owners.iter().map(|owner| (owner.clone(), self.rules(owner))).collect();
        let (dataplane, applied) =
            blocking(dataplane, move |dataplane| dataplane.apply(&rules)).await?;
        if let Err(error) = applied {
            let (services, error) = (owners.len(), stdx::chain(&error));
            tracing::error!(services, error, "failed to update the rules of services, retrying");
            self.changes.put_back(owners);
            return Ok((dataplane, false));
        }
        if is_new_table {
            tracing::info!(services = dataplane.owner_count(), "created the rules of all services");
        } else {
            tracing::debug!(services = owners.len(), "updated the rules of services");
        }
        Ok((dataplane, true))
    }

    /// Checks the table in the kernel.
    async fn audit(&self, dataplane: Dataplane) -> Result<Dataplane, Error> {
        let (dataplane, audited) = blocking(dataplane, Dataplane::audit).await?;
        if let Err(error) = audited {
            let (table, error) = (&self.config.table, stdx::chain(&error));
            tracing::error!(table, error, "failed to check the nftables table");
        }
        Ok(dataplane)
    }

    /// Current rules of a Service or pod; empty if it does not exist.
    fn rules(&self, owner: &Owner) -> Rules {
        let service = match owner {
            Owner::Pod(uid) => return self.host_ports.rules(uid),
            Owner::Service(service) => service,
        };
        let (namespace, name) = service.split_once('/').unwrap_or(("", service));
        match self.services.get(namespace, name) {
            Some(object) => {
                let slices = self.slices.by_index(BY_SERVICE, service);
                // Without its Node object, for example before it has joined, a node has no zone.
                let node = self.node.get("", &self.config.node_name);
                let zone = node.as_deref().map_or("", zone_of);
                let place = plan::Place { node: &self.config.node_name, zone };
                plan::service_rules(&object, &slices, place)
            }
            None => Rules::default(),
        }
    }
}

/// Runs blocking work on a separate thread.
async fn blocking<T: Send + 'static>(
    mut dataplane: Dataplane,
    work: impl FnOnce(&mut Dataplane) -> T + Send + 'static,
) -> Result<(Dataplane, T), Error> {
    let done = tokio::task::spawn_blocking(move || {
        let result = work(&mut dataplane);
        (dataplane, result)
    });
    done.await.map_err(|_| Error::Task)
}

fn owner_of(service: &Service) -> Owner {
    let meta = &service.metadata;
    let (namespace, name) = (meta.namespace.as_deref(), meta.name.as_deref());
    let name = format!("{}/{}", namespace.unwrap_or_default(), name.unwrap_or_default());
    Owner::Service(name.into())
}

/// Zone of a node; empty if it has none.
fn zone_of(node: &Node) -> &str {
    let labels = node.metadata.labels.as_ref();
    labels.and_then(|labels| labels.get(ZONE_LABEL)).map_or("", String::as_str)
}

/// `namespace/name` of the Service of a slice.
fn service_name_of(slice: &EndpointSlice) -> Option<String> {
    let name = slice.metadata.labels.as_ref()?.get(SERVICE_NAME_LABEL)?;
    let namespace = slice.metadata.namespace.as_deref().unwrap_or_default();
    Some(format!("{namespace}/{name}"))
}

#[cfg(test)]
mod tests;
