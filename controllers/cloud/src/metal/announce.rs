//! The node's part: tells its announcer which addresses it may hold.
//!
//! The last plan is kept in a file, for a start without masters. Ready nodes are preferred, because a node that has
//! lost the masters forwards to outdated endpoints.

use super::assignment::{self, Assignment};
use super::nodes;
use crate::provider::Owner;
use crate::service::is_target;
use announcer::{Held, Plan};
use client::events::{Recorder, Type};
use client::{Change, Informer, Informers};
use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::{Node, NodeAddress, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use std::path::{Path, PathBuf};
use std::{io, net::IpAddr, sync::Arc, time::Duration};
use stdx::{FailureLog, HasFamily, Shutdown};
use tokio::sync::{Notify, watch};

/// Time for a restart of the node's process. A move would reset the open connections.
const RESTART_GRACE: Duration = Duration::from_secs(5);
const BATCH_DELAY: Duration = Duration::from_millis(10);
const SAVE_RETRY_DELAY: Duration = Duration::from_secs(10);

/// Settings of a node.
#[derive(Clone, Debug)]
pub struct Config {
    pub node_name: String,
    pub node_ip: IpAddr,
    /// File with the last plan.
    pub state_file: PathBuf,
}

/// Announces the addresses from the pool until the shutdown. Needs the permissions of a service proxy.
pub fn run(config: Config, informers: Informers, shutdown: Shutdown) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let Config { node_name: name, node_ip: own_address, state_file } = config;
        let (plan, plans) = watch::channel(load(&state_file));
        let (held_sender, held) = watch::channel(Held::new());
        let recorder = Recorder::new(informers.client().clone(), "announcer", &name);
        let view = View {
            name: name.clone(),
            services: informers.of(),
            slices: informers.of(),
            nodes: informers.of(),
        };
        let config = announcer::Config { name, own_address, restart_grace: RESTART_GRACE };
        tokio::join!(
            announcer::run(config, plans.clone(), held_sender, shutdown.clone()),
            shutdown.guard(view.follow(&plan, &shutdown)),
            shutdown.guard(view.report(held, recorder)),
            shutdown.guard(keep_saved(plans, state_file)),
        );
    })
}

/// The cluster, as the node with this name sees it.
struct View {
    name: String,
    services: Informer<Service>,
    slices: Informer<EndpointSlice>,
    nodes: Informer<Node>,
}

impl View {
    async fn follow(&self, plan: &watch::Sender<Plan>, shutdown: &Shutdown) {
        let changed = Arc::new(Notify::new());
        let services = self.services.clone();
        notify(&self.services, &changed, shutdown, |change| match change {
            Change::Updated { old, new } => {
                assignment::is_served(old) || assignment::is_served(new)
            }
            Change::Added(one) | Change::Deleted(one) => {
                assignment::is_served(one) || assignment::key(one) == "default/kubernetes"
            }
        });
        notify(&self.slices, &changed, shutdown, move |change| {
            let service = nodes::service_of(change.object())
                .and_then(|(namespace, name)| services.get(namespace, name));
            service.is_some_and(|service| nodes::is_local(&service))
        });
        notify(&self.nodes, &changed, shutdown, |change| {
            fn state(node: &Node) -> (bool, bool, &[NodeAddress]) {
                (nodes::is_ready(node), is_target(node), crate::node::addresses(node))
            }
            !matches!(change, Change::Updated { old, new } if state(old) == state(new))
        });
        tokio::join!(self.services.synced(), self.slices.synced(), self.nodes.synced());
        loop {
            let old = plan.borrow().clone();
            let new = self.plan(&old);
            if new != old {
                plan.send_replace(new);
            }
            changed.notified().await;
            tokio::time::sleep(BATCH_DELAY).await;
        }
    }

    fn plan(&self, old: &Plan) -> Plan {
        let addresses: Held =
            self.services.list().iter().flat_map(|one| self.addresses(one)).collect();
        let addresses = without_nodes(addresses, &self.nodes.list());
        if addresses.is_empty()
            || self.nodes.get("", &self.name).is_none_or(|node| !is_target(&node))
        {
            return Plan::default();
        }
        let ready = self.nodes.list().into_iter().filter(|node| nodes::is_ready(node));
        let preferred = ready.map(|node| nodes::name(&node).to_owned()).collect();
        // Of the objects that a service proxy may read, this one lives as long as the cluster.
        let group =
            self.services.get("default", "kubernetes").and_then(|one| one.metadata.uid.clone());
        // A restore from a backup can lower the revision.
        let limit = if preferred == old.preferred { old.revision } else { u64::MAX };
        let revision = self.nodes.revision().min(limit);
        Plan { group: group.unwrap_or_else(|| old.group.clone()), addresses, preferred, revision }
    }

    /// Addresses of a Service that this node may hold.
    fn addresses(&self, service: &Service) -> Vec<IpAddr> {
        let Some(Assignment::Pool(mut addresses)) = Assignment::of(service) else {
            return Vec::new();
        };
        if nodes::is_local(service) {
            let Owner { namespace, name, .. } = Owner::of(service);
            let slices = nodes::slices_of(&self.slices, &namespace, &name);
            addresses
                .retain(|one| nodes::with_endpoints(&slices, one.family()).contains(&*self.name));
        }
        addresses
    }

    /// Records an event for each address that this node takes.
    async fn report(&self, mut held: watch::Receiver<Held>, recorder: Recorder) {
        self.services.synced().await;
        let mut old = Held::new();
        while held.changed().await.is_ok() {
            let new = held.borrow_and_update().clone();
            let taken = &new - &old;
            for service in self.services.list() {
                for address in assignment::published(&service).filter(|one| taken.contains(one)) {
                    let note = format!("Node {} announces {address}", self.name);
                    recorder.about(&*service, Type::Normal, "Announcing", &note, "");
                }
            }
            old = new;
        }
    }
}

/// A node may get an address after a Service did, and an announcement would divert all of that machine's traffic.
pub(super) fn without_nodes(mut addresses: Held, all: &[Arc<Node>]) -> Held {
    if !addresses.is_empty() {
        for address in all.iter().flat_map(|node| nodes::addresses(node)) {
            addresses.remove(&address);
        }
    }
    addresses
}

fn notify<K: client::Kind>(
    informer: &Informer<K>,
    changed: &Arc<Notify>,
    shutdown: &Shutdown,
    matters: impl Fn(&Change<K>) -> bool + Send + Sync + 'static,
) {
    let changed = changed.clone();
    informer.on_event_until(shutdown, move |change| {
        if matters(&change) {
            changed.notify_one();
        }
    });
}

fn load(path: &Path) -> Plan {
    let plan: io::Result<Plan> =
        std::fs::read(path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    plan.unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::warn!(file = %path.display(), %error, "ignoring the saved addresses of load balancers");
        }
        Plan::default()
    })
}

async fn keep_saved(mut plans: watch::Receiver<Plan>, path: PathBuf) {
    let mut failures = FailureLog::new(format!("write of {}", path.display()));
    while plans.changed().await.is_ok() {
        let (plan, path) = (plans.borrow_and_update().clone(), path.clone());
        let save = move || stdx::file::replace(&path, &serde_json::to_vec(&plan)?, 0o600);
        let saved =
            tokio::task::spawn_blocking(save).await.unwrap_or_else(|error| Err(error.into()));
        failures.record(&saved);
        if saved.is_err() {
            tokio::time::sleep(SAVE_RETRY_DELAY).await;
            plans.mark_changed();
        }
    }
}
