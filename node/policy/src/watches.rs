//! Watches that keep a view up to date. They read the API server's [views](api::policy_views) of Pods and namespaces.

use crate::endpoint::Endpoint;
use crate::policy::Policy;
use crate::view::{Changes, View};
use client::selector::Labels;
use client::{Change, Client, Informer, Informers, Json, List, Partial};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::value::RawValue;
use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::Arc;
use stdx::Shutdown;
use tokio::sync::Notify;

/// Index of Pods.
const BY_ADDRESS: &str = "address";

/// The part of a kind that is kept in memory.
pub(crate) trait Digest: Serialize + Sized {
    const KIND: &str;
    const PLURAL: &str;

    fn decode(json: &[u8]) -> serde_json::Result<(Self, ObjectMeta)>;
}

impl Digest for Policy {
    const KIND: &str = "NetworkPolicy";
    const PLURAL: &str = "networkpolicies";

    fn decode(json: &[u8]) -> serde_json::Result<(Self, ObjectMeta)> {
        let object = NetworkPolicy::from_json(json)?;
        let metadata = object.metadata.clone();
        Ok((object.into(), metadata))
    }
}

impl Digest for Endpoint {
    const KIND: &str = "Pod";
    const PLURAL: &str = "pods";

    fn decode(json: &[u8]) -> serde_json::Result<(Self, ObjectMeta)> {
        Pod::from_json(json).map(|pod| (Self::of(&pod), pod.metadata))
    }
}

impl Digest for Labels {
    const KIND: &str = "Namespace";
    const PLURAL: &str = "namespaces";

    fn decode(json: &[u8]) -> serde_json::Result<(Self, ObjectMeta)> {
        Partial::from_json(json)
            .map(|mut one| (one.metadata.labels.take().unwrap_or_default(), one.metadata))
    }
}

/// A digest in an informer.
pub(crate) struct Cached<T> {
    metadata: ObjectMeta,
    digest: Arc<T>,
}

impl<T> Clone for Cached<T> {
    fn clone(&self) -> Self {
        Self { metadata: self.metadata.clone(), digest: self.digest.clone() }
    }
}

impl<T: Digest> k8s_openapi::Resource for Cached<T> {
    const API_VERSION: &'static str = "v1";
    const GROUP: &'static str = api::policy_views::GROUP;
    const KIND: &'static str = T::KIND;
    const VERSION: &'static str = "v1";
    const URL_PATH_SEGMENT: &'static str = T::PLURAL;
    type Scope = k8s_openapi::NamespaceResourceScope;
}

impl<T: Digest> k8s_openapi::Metadata for Cached<T> {
    type Ty = ObjectMeta;

    fn metadata(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn metadata_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

impl<T: Digest> Json for Cached<T> {
    fn from_json(bytes: &[u8]) -> serde_json::Result<Self> {
        let (digest, ObjectMeta { namespace, name, uid, resource_version, .. }) = T::decode(bytes)?;
        let metadata =
            ObjectMeta { namespace, name, uid, resource_version, ..ObjectMeta::default() };
        Ok(Self { metadata, digest: Arc::new(digest) })
    }

    fn list_from_json(bytes: &[u8]) -> serde_json::Result<List<Self>> {
        let list: List<Box<RawValue>> = serde_json::from_slice(bytes)?;
        let items = list.items.iter().map(|item| Self::from_json(item.get().as_bytes()));
        Ok(List { items: items.collect::<Result<_, _>>()?, metadata: list.metadata })
    }

    fn to_json(&self) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(&self.digest)
    }
}

/// Parts of the informers that the view lacks.
#[derive(Default)]
struct Pending {
    policies: bool,
    namespaces: bool,
    addresses: HashSet<IpAddr>,
}

/// Informers that only a cluster with policies needs.
struct Peers {
    pods: Informer<Cached<Endpoint>>,
    namespaces: Informer<Cached<Labels>>,
    shutdown: Shutdown,
    /// Whether their first lists are in the view.
    is_copied: bool,
}

pub(crate) struct Watches {
    client: Client,
    shutdown: Shutdown,
    policies: Informer<Cached<Policy>>,
    peers: Option<Peers>,
    pending: Arc<Mutex<Pending>>,
    wake: Arc<Notify>,
}

impl Watches {
    /// Starts to watch policies. `wake` is notified when [`Self::update`] has work.
    pub(crate) fn start(client: Client, wake: Arc<Notify>, shutdown: Shutdown) -> Self {
        let policies = Informers::new(client.clone(), shutdown.clone()).of();
        let pending = Arc::new(Mutex::new(Pending { policies: true, ..Pending::default() }));
        let watches = Self { client, shutdown, policies, peers: None, pending, wake };
        watches.follow(&watches.policies, &watches.shutdown, |pending, _| pending.policies = true);
        watches
    }

    fn follow<K: client::Kind>(
        &self,
        informer: &Informer<K>,
        shutdown: &Shutdown,
        record: fn(&mut Pending, &Change<K>),
    ) {
        let (pending, wake) = (self.pending.clone(), self.wake.clone());
        informer.on_event(move |change| {
            let mut pending = pending.lock();
            record(&mut pending, &change);
            if pending.policies || pending.namespaces || !pending.addresses.is_empty() {
                wake.notify_one();
            }
        });
        let (informer, wake, shutdown) = (informer.clone(), self.wake.clone(), shutdown.clone());
        stdx::task::spawn("policy-first-list", async move {
            shutdown.guard(informer.synced()).await;
            wake.notify_one();
        });
    }

    fn watch_peers(&self) -> Peers {
        let shutdown = self.shutdown.child();
        let informers = Informers::new(self.client.clone(), shutdown.clone());
        let peers =
            Peers { pods: informers.of(), namespaces: informers.of(), shutdown, is_copied: false };
        peers
            .pods
            .index(BY_ADDRESS, |pod| pod.digest.addresses.iter().map(IpAddr::to_string).collect());
        self.follow(&peers.namespaces, &peers.shutdown, |pending, _| pending.namespaces = true);
        self.follow(&peers.pods, &peers.shutdown, |pending, change| {
            match change {
                Change::Updated { old, new } if old.digest == new.digest => return,
                Change::Updated { old, .. } => pending.addresses.extend(&old.digest.addresses),
                Change::Added(_) | Change::Deleted(_) => {}
            }
            pending.addresses.extend(&change.object().digest.addresses);
        });
        peers
    }

    /// Copies changes into the view. Returns false, and leaves the view, while a first list is missing: a policy without
    /// its peers would drop allowed connections.
    pub(crate) fn update(&mut self, view: &mut View, changes: &mut Changes) -> bool {
        if !self.policies.has_synced() {
            return false;
        }
        let has_changed = std::mem::take(&mut self.pending.lock().policies);
        // Read first, so that the list has at least this revision.
        let revision = self.policies.revision();
        let policies = has_changed.then(|| digests(&self.policies.list()));
        if policies.as_ref().map_or(view.policies.is_empty(), Vec::is_empty) {
            self.peers.take().inspect(|peers| peers.shutdown.trigger());
            (view.reported, view.namespaces) = Default::default();
        } else if !self.update_peers(view, changes) {
            self.pending.lock().policies = true;
            return false;
        }
        if let Some(policies) = policies {
            view.set_policies(policies, changes);
            view.revision = Some(revision);
        }
        true
    }

    fn update_peers(&mut self, view: &mut View, changes: &mut Changes) -> bool {
        let peers = self.peers.take().unwrap_or_else(|| self.watch_peers());
        let peers = self.peers.insert(peers);
        if !peers.pods.has_synced() || !peers.namespaces.has_synced() {
            return false;
        }
        let is_first = !std::mem::replace(&mut peers.is_copied, true);
        let mut addresses = std::mem::take(&mut self.pending.lock().addresses);
        if is_first {
            addresses.extend(view.reported.keys());
            addresses.extend(peers.pods.list().iter().flat_map(|pod| &pod.digest.addresses));
        }
        for address in addresses {
            view.set_reported(
                address,
                &digests(&peers.pods.by_index(BY_ADDRESS, &address.to_string())),
                changes,
            );
        }
        if std::mem::take(&mut self.pending.lock().namespaces) || is_first {
            let all = peers.namespaces.list().into_iter();
            let all = all.filter_map(|one| Some((one.metadata.name.clone()?, one.digest.clone())));
            view.set_namespaces(all.collect(), changes);
        }
        true
    }
}

fn digests<T>(all: &[Arc<Cached<T>>]) -> Vec<Arc<T>> {
    all.iter().map(|one| one.digest.clone()).collect()
}
