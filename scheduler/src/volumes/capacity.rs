//! Free storage that CSI drivers report in CSIStorageCapacities.

use super::{Claims, Volumes, class_of, wanted_size};
use crate::{node_info::NodeInfo, resources::whole};
use client::selector::Selector;
use k8s_openapi::api::{core::v1::PersistentVolumeClaim, storage::v1::CSIStorageCapacity};
use std::collections::HashMap;

/// Storage that some nodes can reach.
struct Pool {
    nodes: Selector,
    max_volume_bytes: i64,
    free_bytes: i64,
}

impl Pool {
    /// `None` if the object has no size.
    fn of(object: &CSIStorageCapacity) -> Option<Self> {
        let free = object.capacity.as_ref().map(whole);
        let max_volume_bytes = object.maximum_volume_size.as_ref().map(whole).or(free)?;
        let nodes = Selector::compile(object.node_topology.as_ref());
        Some(Self { nodes, max_volume_bytes, free_bytes: free.unwrap_or(max_volume_bytes) })
    }
}

/// Pools for the waiting claims of a Pod, by class. Has only classes whose drivers report them.
pub(crate) struct Capacities(HashMap<String, Vec<Pool>>);

impl Capacities {
    pub(crate) fn look_up(claims: &Claims, volumes: &dyn Volumes) -> Self {
        let classes = claims.waiting.iter().filter_map(|claim| {
            let name = class_of(claim);
            let all = volumes.capacities(&*volumes.class(name)?)?;
            Some((name.to_owned(), all.iter().filter_map(|one| Pool::of(one)).collect()))
        });
        Self(classes.collect())
    }

    /// Whether a volume for the claim may fit on a node. As upstream, each claim is checked alone.
    pub(crate) fn fits(&self, claim: &PersistentVolumeClaim, node: &NodeInfo) -> bool {
        !self.0.contains_key(class_of(claim)) || self.free_bytes(claim, node).is_some()
    }

    /// Free storage in the node's largest pool that can hold the claim.
    pub(crate) fn free_bytes(&self, claim: &PersistentVolumeClaim, node: &NodeInfo) -> Option<i64> {
        let (pools, wanted) = (self.0.get(class_of(claim))?, wanted_size(claim));
        let fits =
            |pool: &&Pool| pool.max_volume_bytes >= wanted && pool.nodes.matches(node.labels());
        pools.iter().filter(fits).map(|pool| pool.free_bytes).max()
    }
}
