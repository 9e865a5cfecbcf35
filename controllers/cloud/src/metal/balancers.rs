//! The provider's load balancers: reads the cluster, and remembers each decision.
//!
//! No address is given twice, because decisions are made one at a time, and each counts from before its write. A
//! term starts from a consistent list, and the writes of the term before are fenced.

use super::allocation::{Cluster, Decision};
use super::assignment::{self, Assignment};
use super::nodes;
use super::settings::{NAME, NAMESPACE, Settings};
use crate::provider::{Context, Error, LoadBalancers, Owner, Provider};
use async_trait::async_trait;
use client::events::{Recorder, Type};
use client::{Change, Informer, ListOptions, Selection};
use k8s_openapi::api::core::v1::{ConfigMap, LoadBalancerStatus, Node, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

struct Metal {
    context: Context,
    services: Informer<Service>,
    slices: Informer<EndpointSlice>,
    nodes: Informer<Node>,
    recorder: Recorder,
    ledger: Arc<Mutex<Ledger>>,
}

#[derive(Default)]
struct Ledger {
    /// The versions of each Service that may be stored: several while a write is unconfirmed.
    versions: BTreeMap<Owner, Vec<Arc<Service>>>,
    /// Services that lack an address or a port.
    waiting: BTreeSet<Owner>,
}

impl Ledger {
    /// Reserves the addresses of a stored Service and those decided for it; returns whether others became free.
    fn record(&mut self, stored: &Service, decided: Option<&Assignment>) -> bool {
        let versions = self.versions.entry(Owner::of(stored)).or_default();
        let mut current = vec![Arc::new(stored.clone())];
        current.extend(decided.map(|assignment| Arc::new(assignment.applied_to(stored))));
        versions.retain(|old| {
            current.iter().all(|new| assignment::ingress(old) != assignment::ingress(new))
        });
        // Writes are conditional, so one that was based on an earlier version can't take effect any more.
        let is_outdated = |old: &mut Arc<Service>| {
            old.metadata.resource_version != stored.metadata.resource_version
        };
        let freed = versions
            .extract_if(.., is_outdated)
            .filter(|old| Assignment::of(old).is_some())
            .count();
        versions.extend(current);
        freed > 0
    }

    /// The matching Services among those on the nodes' addresses.
    fn on_nodes(&self, matches: impl Fn(&Owner, &Service) -> bool) -> Vec<Owner> {
        let is_on_nodes =
            |one: &Service| matches!(Assignment::of(one), Some(Assignment::Nodes(..)));
        let found = self
            .versions
            .iter()
            .filter(|(owner, all)| all.iter().any(|one| matches(owner, one) && is_on_nodes(one)));
        found.map(|(owner, _)| owner.clone()).collect()
    }
}

pub(super) async fn build(context: Context) -> Result<Arc<dyn Provider>, Error> {
    let mut ledger = Ledger::default();
    for service in context.client.list::<Service>("", &ListOptions::default()).await?.items {
        if Assignment::of(&service).is_some() {
            ledger.versions.insert(Owner::of(&service), vec![Arc::new(service)]);
        }
    }
    let metal = Metal {
        services: context.informers.of(),
        slices: context.informers.of(),
        nodes: context.informers.of(),
        recorder: Recorder::new(context.client.clone(), "service-controller", ""),
        ledger: Arc::new(Mutex::new(ledger)),
        context,
    };
    tokio::join!(metal.services.synced(), metal.slices.synced(), metal.nodes.synced());
    metal.watch();
    Ok(Arc::new(metal))
}

impl Metal {
    /// Requests a sync after the changes that the service controller doesn't follow.
    fn watch(&self) {
        let selection = Selection {
            namespace: NAMESPACE.into(),
            fields: format!("metadata.name={NAME}"),
            ..Selection::default()
        };
        let (settings, resync) =
            (self.context.informers.selected::<ConfigMap>(selection), self.context.resync.clone());
        settings.on_event_until(&self.context.shutdown, move |_| resync.all_services());
        self.resync_on(&self.services, |change, ledger| {
            let (old, new) = match change {
                Change::Added(_) => return Vec::new(),
                Change::Updated { old, new } => {
                    (assignment::ingress(old), assignment::ingress(new))
                }
                Change::Deleted(old) => (assignment::ingress(old), &[][..]),
            };
            // The sync of the Service itself frees its previous addresses.
            let own =
                Some(Owner::of(change.object())).filter(|own| ledger.versions.contains_key(own));
            let waiting = ledger.waiting.iter().filter(|_| !old.is_empty()).cloned();
            if old == new { Vec::new() } else { own.into_iter().chain(waiting).collect() }
        });
        self.resync_on(&self.nodes, |change, ledger| match change {
            Change::Updated { old, new } if nodes::is_ready(old) != nodes::is_ready(new) => {
                ledger.on_nodes(|_, _| true)
            }
            _ => Vec::new(),
        });
        self.resync_on(&self.slices, |change, ledger| {
            let changed = nodes::service_of(change.object());
            ledger.on_nodes(|owner, service| {
                changed == Some((&owner.namespace, &owner.name)) && nodes::is_local(service)
            })
        });
    }

    fn resync_on<K: client::Kind>(
        &self,
        informer: &Informer<K>,
        affected: fn(&Change<K>, &Ledger) -> Vec<Owner>,
    ) {
        let (ledger, resync) = (self.ledger.clone(), self.context.resync.clone());
        informer.on_event_until(&self.context.shutdown, move |change| {
            let owners = affected(&change, &ledger.lock());
            owners.iter().for_each(|owner| resync.service(&owner.namespace, &owner.name));
        });
    }

    fn resync_waiting(&self, ledger: &Ledger) {
        ledger
            .waiting
            .iter()
            .for_each(|one| self.context.resync.service(&one.namespace, &one.name));
    }

    fn decide(&self, service: &Service, eligible: &[Arc<Node>], settings: &ConfigMap) -> Decision {
        let owner = Owner::of(service);
        let mut ledger = self.ledger.lock();
        let mut others = self.services.list();
        others.extend(ledger.versions.values().flatten().cloned());
        others.retain(|other| other.metadata.uid != service.metadata.uid);
        let cluster = Cluster {
            settings: Settings::parse(settings),
            others,
            nodes: self.nodes.list(),
            eligible: eligible.to_vec(),
            own_slices: nodes::slices_of(&self.slices, &owner.namespace, &owner.name),
            masters: nodes::slices_of(&self.slices, "default", "kubernetes"),
        };
        let (assignment, refusal) = cluster.decide(service);
        ledger.waiting.remove(&owner);
        if ledger.record(service, assignment.as_ref()) {
            self.resync_waiting(&ledger);
        }
        ledger.waiting.extend(refusal.is_some().then_some(owner));
        (assignment, refusal)
    }
}

impl Provider for Metal {
    fn load_balancers(&self) -> Option<&dyn LoadBalancers> {
        Some(self)
    }
}

#[async_trait]
impl LoadBalancers for Metal {
    fn class(&self) -> Option<&str> {
        Some(assignment::CLASS)
    }

    async fn ensure(
        &self,
        service: &Service,
        nodes: &[Arc<Node>],
    ) -> Result<LoadBalancerStatus, Error> {
        // Not from the informer: a Service that is applied together with a pool must not get the nodes' addresses.
        let settings = self.context.client.find::<ConfigMap>(NAMESPACE, NAME).await?;
        let (assignment, refusal) = self.decide(service, nodes, &settings.unwrap_or_default());
        let Some(assignment) = assignment else {
            return Err(Error::Invalid(refusal.unwrap_or_default()));
        };
        if let Some(reason) = refusal {
            self.recorder.about(service, Type::Warning, "SyncLoadBalancerFailed", &reason, "");
        }
        Ok(assignment.status())
    }

    async fn delete(&self, owner: &Owner) -> Result<(), Error> {
        // The informer keeps the addresses in use until the controller has cleared the status.
        let mut ledger = self.ledger.lock();
        let cached = self.services.get(&owner.namespace, &owner.name);
        let is_wanted =
            |one: &Service| assignment::is_served(one) && one.metadata.deletion_timestamp.is_none();
        // If the informer lags, it may lack them, and the next sweep frees them.
        if cached.is_none_or(|one| Owner::of(&one) != *owner || !is_wanted(&one)) {
            ledger.versions.remove(owner);
        }
        ledger.waiting.remove(owner);
        self.resync_waiting(&ledger);
        Ok(())
    }

    async fn list(&self) -> Result<Vec<Owner>, Error> {
        Ok(self.ledger.lock().versions.keys().cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_reserved_as_long_as_its_write_can_take_effect() {
        let pool = |last: u8| Assignment::Pool(vec![[10, 0, 0, last].into()]);
        let reserved = |ledger: &Ledger| {
            let all = ledger.versions.values().flatten().flat_map(|one| assignment::published(one));
            all.collect::<BTreeSet<_>>().len()
        };
        let pending = serde_json::json!({"metadata": {"resourceVersion": "1"}, "spec": {"type": "LoadBalancer"}});
        let pending: Service = serde_json::from_value(pending).unwrap();
        let mut ledger = Ledger::default();
        assert!(!ledger.record(&pending, Some(&pool(1))));
        assert!(!ledger.record(&pending, Some(&pool(2))));
        assert_eq!(reserved(&ledger), 2);
        let mut stored = pool(2).applied_to(&pending);
        stored.metadata.resource_version = Some("2".into());
        assert!(ledger.record(&stored, Some(&pool(2))));
        assert_eq!(reserved(&ledger), 1);
    }
}
