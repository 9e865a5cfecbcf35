//! The scheduler's cache of the cluster: nodes with the sums over their Pods, including *assumed*
//! Pods, whose binding is still being written.

use crate::{
    node_info::{NodeInfo, Nodes},
    pod_info::{Namespaces, PodInfo},
    topology_counts::CountCache,
};
use client::selector::Labels;
use k8s_openapi::api::core::v1::Node;
use std::{collections::HashMap, sync::Arc};

/// The node that a Pod is counted on.
pub(crate) struct Placed {
    node: String,
    info: Arc<PodInfo>,
    /// The binding is not confirmed by the API server yet.
    assumed: bool,
}

/// Nodes, their Pods, and the nominated Pods.
#[derive(Default)]
pub(crate) struct Cache {
    /// All nodes by id, including those of which only Pods are known, and empty entries.
    nodes: Vec<NodeInfo>,
    /// Ids of the nodes whose object is known.
    known: Vec<usize>,
    /// Ids of the empty entries.
    free: Vec<usize>,
    /// Ids by name.
    index: HashMap<String, usize>,
    /// Bound and assumed Pods by uid.
    placed: HashMap<String, Placed>,
    nominations: Nominations,
    namespaces: Namespaces,
    topology_counts: CountCache,
}

impl Cache {
    /// Nodes whose object is known.
    pub(crate) fn nodes(&self) -> Nodes<'_> {
        Nodes::Cached { by_id: &self.nodes, ids: &self.known }
    }

    pub(crate) fn nodes_by_id(&self) -> &[NodeInfo] {
        &self.nodes
    }

    pub(crate) fn namespaces(&self) -> &Namespaces {
        &self.namespaces
    }

    pub(crate) fn topology_counts(&self) -> &CountCache {
        &self.topology_counts
    }

    pub(crate) fn nominations(&self) -> &Nominations {
        &self.nominations
    }

    /// Sets the labels of a namespace, or removes it; returns whether that changes anything.
    pub(crate) fn set_namespace(&mut self, name: &str, labels: Option<Labels>) -> bool {
        let before = match labels.clone() {
            Some(labels) => self.namespaces.insert(name.to_owned(), labels),
            None => self.namespaces.remove(name),
        };
        let changed = before != labels;
        if changed {
            self.topology_counts.clear();
        }
        changed
    }

    /// A node whose object is known.
    pub(crate) fn node(&self, name: &str) -> Option<&NodeInfo> {
        self.index.get(name).map(|at| &self.nodes[*at]).filter(|node| node.node.is_some())
    }

    /// The entry of a node, created if missing.
    fn entry(&mut self, name: &str) -> &mut NodeInfo {
        if !self.index.contains_key(name) {
            let id = self.free.pop().unwrap_or(self.nodes.len());
            self.nodes.resize_with(self.nodes.len().max(id + 1), NodeInfo::default);
            self.nodes[id] = NodeInfo { id, ..NodeInfo::named(name) };
            self.index.insert(name.to_owned(), id);
        }
        &mut self.nodes[self.index[name]]
    }

    /// Sets the object of a node and returns the previous one.
    pub(crate) fn set_node(&mut self, node: Arc<Node>) -> Option<Arc<Node>> {
        let name = node.metadata.name.clone().unwrap_or_default();
        let entry = self.entry(&name);
        let before = entry.node.take();
        let images = entry.images.clone();
        entry.set_node(node);
        let labels = |node: &Arc<Node>| node.metadata.labels.clone();
        let relabeled = before.as_ref().map(labels) != entry.node.as_ref().map(labels);
        let (id, now) = (entry.id, entry.images.clone());
        if before.is_none() {
            self.known.push(id);
        }
        if images != now {
            self.topology_counts.images_changed(&images, &now);
        }
        if relabeled {
            self.topology_counts.clear();
        }
        before
    }

    /// Removes the object of a node. The entry stays as long as Pods are counted on it.
    pub(crate) fn remove_node(&mut self, name: &str) {
        let Some(at) = self.index.get(name).copied() else { return };
        let entry = &mut self.nodes[at];
        entry.node = None;
        let images = std::mem::take(&mut entry.images);
        self.topology_counts.images_changed(&images, &HashMap::new());
        self.topology_counts.clear();
        self.known.retain(|id| *id != at);
        self.drop_if_empty(at);
    }

    /// Removes an entry without object and Pods.
    fn drop_if_empty(&mut self, at: usize) {
        if self.nodes[at].node.is_some() || !self.nodes[at].pods.is_empty() {
            return;
        }
        self.index.remove(&std::mem::take(&mut self.nodes[at]).name);
        self.free.push(at);
    }

    /// Counts a bound Pod; returns its previous version if that was bound, too.
    pub(crate) fn set_pod(&mut self, info: Arc<PodInfo>) -> Option<Arc<PodInfo>> {
        let node = info.node_name()?.to_owned();
        if let Some(old) = self.replace_version(&info, &node) {
            return old;
        }
        let before = self.take(&info.uid).filter(|placed| !placed.assumed);
        self.place(node, info, false);
        before.map(|placed| placed.info)
    }

    /// Replaces a Pod by a version that leaves all sums unchanged, as most updates do, and returns
    /// what [`Self::set_pod`] returns; `None` if the sums change.
    fn replace_version(&mut self, info: &Arc<PodInfo>, node: &str) -> Option<Option<Arc<PodInfo>>> {
        let placed = self.placed.get_mut(&info.uid)?;
        if placed.node != node || !placed.info.counts_like(info) {
            return None;
        }
        let entry = &mut self.nodes[*self.index.get(node)?];
        let slot = entry.pods.iter_mut().find(|one| one.uid == info.uid)?;
        *slot = info.clone();
        let old = std::mem::replace(&mut placed.info, info.clone());
        let assumed = std::mem::take(&mut placed.assumed);
        self.nominations.remove(&info.uid);
        Some((!assumed).then_some(old))
    }

    /// Counts a Pod on its selected node before it is bound.
    pub(crate) fn assume(&mut self, info: Arc<PodInfo>, node: &str) {
        self.take(&info.uid);
        self.place(node.to_owned(), info, true);
    }

    /// Removes a Pod that is only assumed; returns whether it was.
    pub(crate) fn forget_assumed(&mut self, uid: &str) -> bool {
        let assumed = self.placed.get(uid).is_some_and(|placed| placed.assumed);
        if assumed {
            self.take(uid);
        }
        assumed
    }

    /// Removes a Pod; returns its last version.
    pub(crate) fn remove_pod(&mut self, uid: &str) -> Option<Arc<PodInfo>> {
        self.nominations.remove(uid);
        self.take(uid).map(|placed| placed.info)
    }

    /// Whether a Pod is bound or assumed.
    pub(crate) fn is_placed(&self, uid: &str) -> bool {
        self.placed.contains_key(uid)
    }

    fn place(&mut self, node: String, info: Arc<PodInfo>, assumed: bool) {
        self.nominations.remove(&info.uid);
        let entry = self.entry(&node);
        entry.add_pod(info.clone());
        let at = self.index[&node];
        self.topology_counts.pod_added(&self.nodes[at], &info, &self.namespaces);
        self.placed.insert(info.uid.clone(), Placed { node, info, assumed });
    }

    /// Node and last version of a bound or assumed Pod.
    pub(crate) fn placed(&self, uid: &str) -> Option<(&str, &Arc<PodInfo>)> {
        self.placed.get(uid).map(|placed| (placed.node.as_str(), &placed.info))
    }

    /// Undoes [`Self::take`].
    pub(crate) fn put_back(&mut self, placed: Placed) {
        self.place(placed.node, placed.info, placed.assumed);
    }

    pub(crate) fn take(&mut self, uid: &str) -> Option<Placed> {
        let placed = self.placed.remove(uid)?;
        if let Some(at) = self.index.get(&placed.node).copied() {
            self.nodes[at].remove_pod(uid);
            self.topology_counts.pod_removed(&self.nodes[at], &placed.info, &self.namespaces);
            self.drop_if_empty(at);
        }
        Some(placed)
    }

    /// Nominates a Pod for a node, or removes its nomination.
    pub(crate) fn nominate(&mut self, info: &Arc<PodInfo>, node: Option<&str>) {
        match node {
            Some(node) if !self.is_placed(&info.uid) => self.nominations.set(info, node),
            _ => self.nominations.remove(&info.uid),
        }
    }
}

/// Nominated Pods: those for which preemption keeps a node's resources free.
#[derive(Default)]
pub(crate) struct Nominations {
    /// Node by uid of the Pod.
    nodes: HashMap<String, String>,
    by_node: HashMap<String, Vec<Arc<PodInfo>>>,
}

impl Nominations {
    fn set(&mut self, info: &Arc<PodInfo>, node: &str) {
        self.remove(&info.uid);
        self.nodes.insert(info.uid.clone(), node.to_owned());
        self.by_node.entry(node.to_owned()).or_default().push(info.clone());
    }

    fn remove(&mut self, uid: &str) {
        let Some(node) = self.nodes.remove(uid) else { return };
        if let Some(all) = self.by_node.get_mut(&node) {
            all.retain(|one| one.uid != uid);
            if all.is_empty() {
                self.by_node.remove(&node);
            }
        }
    }

    /// The node that a Pod is nominated for.
    pub(crate) fn node(&self, uid: &str) -> Option<&str> {
        self.nodes.get(uid).map(String::as_str)
    }

    /// Pods nominated for a node with at least the priority of `pod`.
    pub(crate) fn of_higher_or_equal_priority(
        &self,
        pod: &PodInfo,
        node: &str,
    ) -> Vec<Arc<PodInfo>> {
        if self.by_node.is_empty() {
            return Vec::new();
        }
        let all = self.by_node.get(node).into_iter().flatten();
        all.filter(|one| one.uid != pod.uid && one.priority >= pod.priority).cloned().collect()
    }

    /// Pods nominated for a node with a lower priority than `pod`.
    pub(crate) fn of_lower_priority(&self, pod: &PodInfo, node: &str) -> Vec<Arc<PodInfo>> {
        let all = self.by_node.get(node).into_iter().flatten();
        all.filter(|one| one.uid != pod.uid && one.priority < pod.priority).cloned().collect()
    }
}
