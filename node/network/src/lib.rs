//! The pod network of one node: a routed veth pair per pod, addresses from the node's pod range,
//! and routes to the pod ranges of other nodes, through a tunnel where a router is between the
//! nodes.
//!
//! Routed instead of bridged: every packet passes the host's `forward` hook, so that Services and
//! network policies see traffic between pods of the same node too, and no bridge module is needed.
//! Traffic that leaves the cluster is masqueraded by the service proxy (crate `proxy`), because a
//! single nftables table must decide all source translation.
//!
//! All functions act on the network namespace of the calling process, which may itself be a test's
//! namespace instead of the host's.

mod address;
pub mod cni;
mod error;
mod host;
mod ipam;
mod link;
pub mod netns;
pub mod plugins;
mod pod;
mod route;
mod routes;
mod saved_peers;
mod state;
mod tunnel;

pub use address::{Config, Peer, PodAddress, PodRequest, Routing};
pub use error::Error;
pub use ipam::Pool;
pub use link::LinkChanges;
pub use state::INTERFACE_PREFIX;
pub use tunnel::PORT as TUNNEL_PORT;

use ipnet::IpNet;
use std::{collections::HashSet, path::Path, sync::Arc};
use stdx::{HasFamily, IpFamily};

/// The pod network of this node. Clones share its state.
#[derive(Clone)]
pub struct Network {
    inner: Arc<Inner>,
}

struct Inner {
    config: Config,
    /// Addresses and interfaces of the pods. The lock is held for memory and file access only,
    /// never across `.await`.
    state: parking_lot::Mutex<state::State>,
    /// Ranges of the ServiceCIDR objects, once they are known.
    service_cidrs: parking_lot::Mutex<Option<Vec<IpNet>>>,
    /// Serializes route syncs.
    routes: tokio::sync::Mutex<()>,
}

impl Network {
    /// Opens the network: reads the address file of an earlier run, enables IP forwarding and adds
    /// the host's routes.
    ///
    /// Requires root.
    pub async fn new(mut config: Config) -> Result<Self, Error> {
        config.check()?;
        for range in
            config.pod_cidr.iter().filter(|range| config.node_ip.get(range.family()).is_none())
        {
            tracing::warn!(%range, "pod range is not used: --node-ip has no address of its family");
        }
        if config.mtu.is_none() {
            config.mtu = Some(host::uplink_mtu(config.node_ip.primary()).await?);
        }
        let state = state::State::open(&config)?;
        host::prepare(&config).await?;
        Ok(Self {
            inner: Arc::new(Inner {
                config,
                state: parking_lot::Mutex::new(state),
                service_cidrs: parking_lot::Mutex::default(),
                routes: tokio::sync::Mutex::new(()),
            }),
        })
    }

    /// Connects a pod: assigns an address and sets up the interface in `request.netns`, which must
    /// exist (see [`netns::create`]).
    ///
    /// Idempotent: a second call for the same uid repairs the connection and returns the same
    /// address.
    pub async fn setup_pod(&self, request: &PodRequest) -> Result<PodAddress, Error> {
        let lease = self.inner.state.lock().acquire(&request.uid, &request.name)?;
        if let Err(error) = pod::connect(&self.inner.config, &lease, &request.netns).await {
            let _ = pod::disconnect(&lease).await;
            let _ = self.inner.state.lock().release(&request.uid);
            return Err(error);
        }
        Ok(lease.into_address(&self.inner.config))
    }

    /// Assigns an address to a pod that an engine will connect through [`cni`]. Idempotent.
    pub fn reserve(&self, uid: &str, name: &str) -> Result<PodAddress, Error> {
        Ok(self.inner.state.lock().acquire(uid, name)?.into_address(&self.inner.config))
    }

    /// Configuration with which [`cni`] connects pods to this network.
    pub fn cni_configuration(&self) -> serde_json::Value {
        cni::configuration(&self.inner.config)
    }

    /// Removes a pod's interface and releases its address. Succeeds if the pod is unknown.
    pub async fn teardown_pod(&self, uid: &str) -> Result<(), Error> {
        let Some(lease) = self.inner.state.lock().get(uid) else { return Ok(()) };
        pod::disconnect(&lease).await?;
        self.inner.state.lock().release(uid)
    }

    /// Address of a connected pod, including pods of an earlier run of the agent.
    pub fn address(&self, uid: &str) -> Option<PodAddress> {
        let lease = self.inner.state.lock().get(uid)?;
        Some(lease.into_address(&self.inner.config))
    }

    /// Adds, replaces and removes routes, so that they match this node's pods and the pod ranges of
    /// `peers`. Has to be called again after [`Self::link_changes`].
    pub async fn sync_routes(&self, peers: &[Peer]) -> Result<(), Error> {
        let _lock = self.inner.routes.lock().await;
        let saved = saved_peers::save(&self.inner.config, peers);
        let synced = routes::sync(&self.inner.config, peers).await;
        synced.and(self.add_local_routes().await).and(saved)
    }

    /// Sets further ranges of Services, for the next [`Self::sync_routes`].
    pub fn set_service_cidrs(&self, ranges: Vec<IpNet>) {
        *self.inner.service_cidrs.lock() = Some(ranges);
    }

    /// Like [`Self::sync_routes`] with the peers of its last call, also in an earlier process.
    /// Without any, routes to other nodes stay as they are.
    pub async fn restore_routes(&self) -> Result<(), Error> {
        match saved_peers::load(&self.inner.config) {
            Some(peers) => self.sync_routes(&peers).await,
            None => self.add_local_routes().await,
        }
    }

    async fn add_local_routes(&self) -> Result<(), Error> {
        let (netlink, config) = (link::Netlink::open()?, &self.inner.config);
        let reloaded = self.inner.state.lock().reload();
        let leases = self.inner.state.lock().leases();
        let to_pods = pod::restore_routes(&netlink, config, &leases).await;
        let services = self.inner.service_cidrs.lock().clone();
        to_pods.and(host::sync_routes(&netlink, config, services.as_deref()).await).and(reloaded)
    }

    /// Stream of the changes after which routes may be missing.
    pub fn link_changes(&self) -> Result<LinkChanges, Error> {
        link::changes()
    }

    /// Releases the addresses and interfaces of all pods that are not in `alive`. Called once at
    /// startup, after the agent has found its running pods.
    pub async fn reclaim(&self, alive: &HashSet<String>) -> Result<(), Error> {
        let uids = self.inner.state.lock().uids();
        for uid in uids {
            if !alive.contains(&uid) && !uid.starts_with(cni::KEY_PREFIX) {
                self.teardown_pod(&uid).await?;
            }
        }
        self.inner.state.lock().reload()?;
        let known = self.inner.state.lock().interfaces();
        host::remove_unknown_interfaces(&known).await
    }
}

/// Checks whether this process can create pod networks. The error says what is missing.
pub async fn probe(netns_dir: &Path) -> Result<(), Error> {
    host::probe(netns_dir).await
}

/// Removes the interfaces and routes of all pod networks from this network namespace.
pub async fn clear() -> Result<(), Error> {
    host::remove_unknown_interfaces(&HashSet::new()).await?;
    let netlink = link::Netlink::open()?;
    for route in netlink.own_routes().await? {
        netlink.delete_route("of the pod network", route).await?;
    }
    for family in IpFamily::BOTH {
        netlink.remove(tunnel::name(family)).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
