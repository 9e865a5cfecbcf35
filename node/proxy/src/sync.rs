//! Main loop: tracks changed Services and commits their rules.
//!
//! Until an API server has listed the Services, they keep the rules of the last process.

use crate::dataplane::Dataplane;
use crate::health::Health;
use crate::metrics::Trigger;
use crate::plan::{self, Owner, Rules};
use crate::saved_rules::SavedRules;
use crate::{Config, Error, HostPorts, host_addresses};
use client::{Change, Informer, Informers, Selection};
use futures::future::BoxFuture;
use k8s_openapi::api::{
    core::v1::{Node, Service},
    discovery::v1::EndpointSlice,
    networking::v1::ServiceCIDR,
};
use nftables::{ForeignChange, Monitor};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use stdx::{FailureLog, Shutdown};
use tokio::sync::Notify;
use tokio::time::Instant;

/// Label of a slice with the name of its Service.
const SERVICE_NAME_LABEL: &str = "kubernetes.io/service-name";
/// Label of a Node with its zone.
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
/// Index of slices by Service.
const BY_SERVICE: &str = "service";
/// Time to collect further changes after a commit, because a rollout changes a Service many times.
const BATCH_DELAY: Duration = Duration::from_millis(5);
/// Interval at which the table in the kernel is checked.
const AUDIT_INTERVAL: Duration = Duration::from_secs(30);
/// Time to collect the changes of another program, which come in bursts.
const SETTLE_TIME: Duration = Duration::from_millis(200);
/// Delay after a failed commit.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Services and pods whose rules may have changed.
#[derive(Default)]
pub(crate) struct ChangeTracker {
    owners: Mutex<BTreeSet<Owner>>,
    changed: Notify,
    triggers: Mutex<Vec<Trigger>>,
    /// Addresses that pods have lost.
    pub(crate) released: Mutex<BTreeSet<IpAddr>>,
    /// Notified when the host ports of all pods are set.
    pub(crate) pods_complete: Notify,
}

impl ChangeTracker {
    pub(crate) fn add(&self, owner: Owner) {
        self.owners.lock().insert(owner);
        self.changed.notify_one();
    }

    fn take(&self) -> BTreeSet<Owner> {
        std::mem::take(&mut *self.owners.lock())
    }

    fn extend(&self, owners: BTreeSet<Owner>) {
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
    saved: SavedRules,
    ranges: Informer<ServiceCIDR>,
    health: Health,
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
    let dataplane = Dataplane::open(config.clone())?;
    let monitor = dataplane.monitor()?;
    let fields = format!("metadata.name={}", config.node_name);
    let node: Informer<Node> = informers.selected(Selection { fields, ..Selection::default() });
    let sync = Sync {
        health: Health::start(&config, node.clone(), &shutdown),
        node,
        ranges: informers.of::<ServiceCIDR>(),
        saved: SavedRules::load(config.state_file.clone()),
        config,
        services: informers.of::<Service>(),
        slices: informers.of::<EndpointSlice>(),
        changes: host_ports.changes.clone(),
        host_ports,
    };
    sync.slices.index(BY_SERVICE, |slice| service_name_of(slice).into_iter().collect());
    sync.track_changes(&shutdown);
    let saving = async {
        sync.saved.write_until(&shutdown).await;
        Ok(())
    };
    tokio::try_join!(sync.follow(dataplane, monitor, &shutdown), saving).map(drop)
}

impl Sync {
    /// Commits changes and repairs the table until the shutdown.
    async fn follow(
        &self,
        mut dataplane: Dataplane,
        mut monitor: Monitor,
        shutdown: &Shutdown,
    ) -> Result<(), Error> {
        let inherited = self.saved.all();
        dataplane.inherit(&inherited)?;
        if self.config.services {
            self.health.update(&inherited);
        }
        let has_saved_rules = !inherited.is_empty();
        let (mut old_pods, mut old_services): (BTreeSet<Owner>, _) =
            inherited.into_keys().partition(is_pod);
        let mut failures = FailureLog::new("update of the rules of services");
        let (mut is_listed, mut is_table_pending) = (false, false);
        let (mut audit_at, mut commit_at) = (Instant::now(), Instant::now());
        loop {
            let listed = futures::future::join(self.services.synced(), self.slices.synced());
            tokio::select! {
                () = shutdown.triggered() => return Ok(()),
                () = self.changes.changed.notified() => pause_until(commit_at).await,
                () = tokio::time::sleep_until(audit_at) => {}
                () = self.changes.pods_complete.notified() => {
                    self.changes.extend(std::mem::take(&mut old_pods));
                }
                _ = listed, if !is_listed => {
                    old_services.extend(self.services.list().iter().map(|one| owner_of(one)));
                    old_services.insert(Owner::ServiceCidrs);
                    self.changes.extend(std::mem::take(&mut old_services));
                    (is_listed, is_table_pending) = (true, true);
                }
                change = monitor.next() => {
                    if change == ForeignChange::OwnTable {
                        dataplane.invalidate();
                    }
                    audit_at = audit_at.min(Instant::now() + SETTLE_TIME);
                }
            }
            let triggers = std::mem::take(&mut *self.changes.triggers.lock());
            let released = std::mem::take(&mut *self.changes.released.lock());
            let rules = Arc::new(self.take_changed(is_listed, has_saved_rules));
            // The first commit after the list replaces an inherited table, even without changes.
            let is_changed = self.saved.update(&rules) || is_table_pending;
            let is_audit_due = audit_at <= Instant::now();
            if is_audit_due {
                audit_at = Instant::now() + AUDIT_INTERVAL;
            } else if !is_changed && released.is_empty() {
                continue;
            }
            let work = Work { rules: rules.clone(), is_changed, released, is_audit_due };
            let result;
            (dataplane, result) = blocking(dataplane, |dataplane| work.run(dataplane)).await?;
            commit_at = Instant::now() + BATCH_DELAY;
            if is_listed || has_saved_rules {
                self.health.record(result.is_ok());
            }
            self.health.update(&rules);
            failures.record(&result);
            triggers.into_iter().filter(|_| result.is_ok()).for_each(Trigger::record_programmed);
            if result.is_err() {
                // The audit replaces the whole table after a failed commit.
                shutdown.guard(tokio::time::sleep(RETRY_DELAY)).await;
                audit_at = Instant::now();
            } else if std::mem::take(&mut is_table_pending) {
                let services = dataplane.service_count();
                tracing::info!(services, "created the rules of all services");
            }
        }
    }

    /// Rules that may have changed. Before the list these are host ports only, and none if their
    /// commit would replace an inherited table by one without Services.
    fn take_changed(&self, is_listed: bool, has_saved_rules: bool) -> BTreeMap<Owner, Rules> {
        if !is_listed && !has_saved_rules {
            return BTreeMap::new();
        }
        let owners = self.changes.take().into_iter().filter(|owner| is_listed || is_pod(owner));
        owners.map(|owner| (owner.clone(), self.rules(&owner))).collect()
    }

    /// Tracks changes of Services, slices, ServiceCIDRs and this node's zone.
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
        self.ranges.on_event_until(shutdown, move |_: Change<ServiceCIDR>| {
            changes.add(Owner::ServiceCidrs)
        });
        let changes = self.changes.clone();
        self.services.on_event_until(shutdown, move |change: Change<Service>| {
            changes.add(owner_of(change.object()));
        });
        let (changes, start) = (self.changes.clone(), jiff::Timestamp::now());
        self.slices.on_event_until(shutdown, move |change: Change<EndpointSlice>| {
            let trigger = match &change {
                Change::Added(new) => Trigger::of(new),
                Change::Updated { old, new } => {
                    Trigger::of(new).filter(|new| Trigger::of(old).as_ref() != Some(new))
                }
                Change::Deleted(_) => None,
            };
            changes.triggers.lock().extend(trigger.filter(|trigger| trigger.time > start));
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

    fn pod_rules(&self, uid: &str) -> Rules {
        let addresses = self.host_ports.addresses(uid).into_iter();
        let foreign_pods = addresses.filter(|ip| !self.config.cluster_cidr.contains(*ip)).collect();
        Rules { foreign_pods, ..self.host_ports.rules(uid) }
    }

    /// Rules of the ServiceCIDRs that are known. Services don't wait for their list, which an older
    /// API server may not have.
    fn range_rules(&self) -> Rules {
        let objects = self.ranges.list();
        let ranges = objects.iter().filter_map(|one| one.spec.as_ref()?.cidrs.as_ref()).flatten();
        let ranges = ranges.filter_map(|range| range.parse().ok());
        Rules {
            // A node that a mistaken range cuts off from the masters might never see its deletion.
            service_ranges: ranges.filter(host_addresses::is_outside_subnets).collect(),
            ..Rules::default()
        }
    }

    /// Current rules of a Service or pod; empty if it does not exist.
    fn rules(&self, owner: &Owner) -> Rules {
        let service = match owner {
            Owner::Pod(uid) => return self.pod_rules(uid),
            _ if !self.config.services => return Rules::default(),
            Owner::ServiceCidrs => return self.range_rules(),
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

/// The blocking part of one turn of the main loop.
struct Work {
    rules: Arc<BTreeMap<Owner, Rules>>,
    is_changed: bool,
    released: BTreeSet<IpAddr>,
    is_audit_due: bool,
}

impl Work {
    fn run(self, dataplane: &mut Dataplane) -> Result<(), Error> {
        let needs_commit = self.is_changed || !dataplane.is_trusted();
        let applied = if needs_commit { dataplane.apply(&self.rules) } else { Ok(()) };
        // Also after a failure: by the next attempt, other pods may have the addresses.
        dataplane.delete_stale_flows(&self.released);
        applied?;
        if self.is_audit_due { dataplane.audit() } else { Ok(()) }
    }
}

/// Waits for a time in the future. A timer would take up to a millisecond for one in the past.
async fn pause_until(time: Instant) {
    if Instant::now() < time {
        tokio::time::sleep_until(time).await;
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

fn is_pod(owner: &Owner) -> bool {
    matches!(owner, Owner::Pod(_))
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
