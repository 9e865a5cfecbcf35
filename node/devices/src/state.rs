//! Resources and allocations. The serialized fields are the checkpoint.

use crate::pb::v1beta1::{Device, Edits};
use crate::plugin::Plugin;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, path::PathBuf, time::Duration};
use tokio::time::Instant;

pub(crate) const HEALTHY: &str = "Healthy";
/// Time for which the devices of a stopped plugin stay in the node's capacity, as upstream.
const STOP_GRACE: Duration = Duration::from_secs(300);

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) resources: BTreeMap<String, Resource>,
    /// Allocations by uid of their Pod, in the order of its containers.
    pub(crate) pods: BTreeMap<String, Vec<Allocation>>,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Resource {
    /// Number of devices that were last listed.
    pub(crate) capacity: usize,
    #[serde(skip)]
    pub(crate) needs_pre_start: bool,
    /// The last one counts. There are two during an update of the plugin with `maxSurge`.
    #[serde(skip)]
    pub(crate) endpoints: Vec<Endpoint>,
    #[serde(skip)]
    pub(crate) stopped_at: Option<Instant>,
}

/// A connected plugin.
pub(crate) struct Endpoint {
    pub(crate) socket: PathBuf,
    pub(crate) plugin: Plugin,
    pub(crate) devices: BTreeMap<String, Device>,
}

/// The devices of one resource that a container has.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Allocation {
    pub(crate) container: String,
    pub(crate) resource: String,
    pub(crate) ids: Vec<String>,
    /// Whether later containers of the Pod can have the same devices.
    pub(crate) is_init: bool,
    #[serde(skip)]
    pub(crate) edits: Option<Edits>,
}

/// Numbers of devices, for the node's status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Count {
    pub capacity: usize,
    pub allocatable: usize,
}

impl Resource {
    pub(crate) fn healthy(&self) -> impl Iterator<Item = &Device> {
        let all = self.endpoints.last().into_iter().flat_map(|one| one.devices.values());
        all.filter(|device| device.health == HEALTHY)
    }

    pub(crate) fn count(&self) -> Count {
        let is_gone = self.stopped_at.is_some_and(|at| at.elapsed() > STOP_GRACE);
        Count {
            capacity: if is_gone { 0 } else { self.capacity },
            allocatable: self.healthy().count(),
        }
    }
}

impl State {
    pub(crate) fn device(&self, resource: &str, id: &str) -> Option<&Device> {
        self.resources.get(resource)?.endpoints.last()?.devices.get(id)
    }

    pub(crate) fn of_container(&self, uid: &str, container: &str) -> Vec<Allocation> {
        let all = self.pods.get(uid).into_iter().flatten();
        all.filter(|one| one.container == container).cloned().collect()
    }

    /// Healthy devices that only init containers of this Pod have, and those that are free.
    pub(crate) fn available(&self, uid: &str, resource: &str) -> (Vec<String>, Vec<String>) {
        let mut is_reusable = BTreeMap::new();
        for (owner, allocations) in &self.pods {
            for one in allocations.iter().filter(|one| one.resource == resource) {
                is_reusable.extend(one.ids.iter().map(|id| (id, owner == uid && one.is_init)));
            }
        }
        let healthy = self.resources.get(resource).into_iter().flat_map(Resource::healthy);
        let ids = healthy.map(|device| device.id.clone());
        ids.filter(|id| is_reusable.get(id) != Some(&false))
            .partition(|id| is_reusable.contains_key(id))
    }
}
