//! Node with the sums over its Pods, updated as Pods are added and removed.

use crate::{pod_info::PodInfo, resources::Resources};
use api::placement::locality::{DATA_SETS, Share};
use client::selector::Labels;
use k8s_openapi::api::core::v1::{Node, Taint};
use std::{collections::HashMap, rc::Rc, sync::Arc};

#[derive(Clone, Debug, Default)]
pub(crate) struct NodeInfo {
    /// Small number that no other node has at the same time.
    pub(crate) id: usize,
    pub(crate) name: String,
    /// `None` while only Pods of the node are known.
    pub(crate) node: Option<Arc<Node>>,
    pub(crate) allocatable: Resources,
    /// Maximum number of Pods.
    pub(crate) allowed_pods: i64,
    /// Sum of the Pods' requests.
    pub(crate) requested: Resources,
    /// Sum of the Pods' cpu (milli) and memory, with defaults for containers without requests.
    pub(crate) scoring: (i64, i64),
    /// Bound and assumed Pods.
    pub(crate) pods: Vec<Arc<PodInfo>>,
    /// Number of Pods with affinity or anti-affinity to other Pods.
    pub(crate) with_affinity: usize,
    /// Lowest priority of its Pods; `None` without Pods.
    pub(crate) lowest_priority: Option<i32>,
    /// Image sizes in bytes, by name.
    pub(crate) images: Arc<HashMap<String, i64>>,
    /// `spec.unschedulable`.
    pub(crate) cordoned: bool,
    pub(crate) taints: Vec<Taint>,
    /// Data sets that the node stores.
    pub(crate) data_sets: Option<Arc<[Share]>>,
}

impl NodeInfo {
    /// A node without object and Pods.
    pub(crate) fn named(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    pub(crate) fn set_node(&mut self, node: Arc<Node>) {
        let status = node.status.as_ref();
        let allocatable = status.and_then(|status| status.allocatable.as_ref());
        self.allocatable = Resources::parse(allocatable);
        self.allowed_pods =
            allocatable.and_then(|list| list.get("pods")).map_or(0, crate::resources::whole);
        let images = status.and_then(|status| status.images.as_ref());
        let sizes = images.into_iter().flatten().flat_map(|image| {
            let size = image.size_bytes.unwrap_or(0);
            image.names.iter().flatten().map(move |name| (name.clone(), size))
        });
        self.images = Arc::new(sizes.collect());
        let spec = node.spec.as_ref();
        self.cordoned = spec.and_then(|spec| spec.unschedulable).unwrap_or(false);
        self.taints = spec.and_then(|spec| spec.taints.clone()).unwrap_or_default();
        self.data_sets = DATA_SETS.of(node.metadata.annotations.as_ref()).map(Arc::from);
        self.node = Some(node);
    }

    pub(crate) fn add_pod(&mut self, pod: Arc<PodInfo>) {
        self.requested.add(&pod.requests);
        self.scoring.0 += pod.scoring.0;
        self.scoring.1 += pod.scoring.1;
        self.with_affinity += usize::from(!pod.affinity.is_empty());
        let lowest = self.lowest_priority.map_or(pod.priority, |lowest| lowest.min(pod.priority));
        self.lowest_priority = Some(lowest);
        self.pods.push(pod);
    }

    pub(crate) fn remove_pod(&mut self, uid: &str) -> Option<Arc<PodInfo>> {
        let at = self.pods.iter().position(|pod| pod.uid == uid)?;
        let pod = self.pods.swap_remove(at);
        self.requested.subtract(&pod.requests);
        self.scoring.0 -= pod.scoring.0;
        self.scoring.1 -= pod.scoring.1;
        self.with_affinity -= usize::from(!pod.affinity.is_empty());
        if Some(pod.priority) == self.lowest_priority {
            self.lowest_priority = self.pods.iter().map(|pod| pod.priority).min();
        }
        Some(pod)
    }

    /// The node's object. Snapshots contain only nodes that have one.
    pub(crate) fn object(&self) -> &Node {
        self.node.as_deref().expect("the snapshot holds only nodes whose object is known")
    }

    pub(crate) fn labels(&self) -> Option<&Labels> {
        self.node.as_ref()?.metadata.labels.as_ref()
    }

    pub(crate) fn label(&self, key: &str) -> Option<&str> {
        self.labels()?.get(key).map(String::as_str)
    }
}

/// A list of nodes that is cheap to clone.
#[derive(Clone)]
pub(crate) enum Nodes<'a> {
    /// Nodes of a cache: all by id, and the ids in the list.
    Cached {
        by_id: &'a [NodeInfo],
        ids: &'a [usize],
    },
    Listed(Rc<[&'a NodeInfo]>),
}

impl<'a> Nodes<'a> {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Cached { ids, .. } => ids.len(),
            Self::Listed(nodes) => nodes.len(),
        }
    }

    pub(crate) fn at(&self, at: usize) -> &'a NodeInfo {
        match self {
            Self::Cached { by_id, ids } => &by_id[ids[at]],
            Self::Listed(nodes) => nodes[at],
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &'a NodeInfo> {
        (0..self.len()).map(|at| self.at(at))
    }
}
