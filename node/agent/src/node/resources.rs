//! State of the node's resources that workers, eviction and status reports share.

use super::allocatable;
use super::conditions::Pressure;
use super::machine::{self, Machine};
use crate::config::Config;
use crate::resource_config::Reservation;
use parking_lot::Mutex;
use runtime::cgroup::Hierarchy;
use runtime::engine::cgroups::{apply_slice, slice_path};
use runtime::{Resources, Runtime, Sandbox, Stats};
use std::sync::Arc;
use tokio::sync::Notify;

pub(crate) struct NodeResources {
    pub(crate) machine: Machine,
    /// Absent if Pods have no cgroups.
    pub(crate) pods: Option<PodsCgroup>,
    /// Notifies that the sandbox of a Pod may have changed.
    pub(crate) pods_changed: Notify,
    /// Notifies the status reporter.
    pub(crate) pressure_changed: Notify,
    pressure: Mutex<Pressure>,
}

/// The cgroup of all Pods.
pub(crate) struct PodsCgroup {
    pub(crate) hierarchy: Hierarchy,
    parent: String,
    runtime: Arc<dyn Runtime>,
    pub(crate) limit: Reservation,
}

impl PodsCgroup {
    /// Path of a group below this one, or of this one for an empty name. The root's path is empty.
    pub(crate) fn path(&self, below: &str) -> String {
        let path = format!("{}/{below}", self.parent);
        if self.is_slice() { slice_path(&path) } else { path.trim_end_matches('/').to_owned() }
    }

    pub(crate) fn is_slice(&self) -> bool {
        self.runtime.features().systemd_slices
    }

    /// Creates the group at a path if it is missing, and sets its limits.
    pub(crate) async fn apply(&self, path: &str, resources: &Resources) -> Result<(), String> {
        if self.is_slice() {
            return apply_slice(path, resources).await.map_err(|error| stdx::chain(&error));
        }
        let created = self.hierarchy.create_group(path);
        let set = created.and_then(|()| self.hierarchy.set_limits(path, resources));
        set.map_err(|error| format!("cgroup {path}: {error}"))
    }
}

impl NodeResources {
    pub(crate) fn new(config: &Config, runtime: &Arc<dyn Runtime>) -> Self {
        let machine = machine::resources(&config.data_dir);
        let pods = config.resources.cgroup_parent.as_ref().and_then(|path| {
            Some(PodsCgroup {
                hierarchy: Hierarchy::detect().ok()?,
                runtime: runtime.clone(),
                parent: path.trim_end_matches('/').to_owned(),
                limit: allocatable::pods_limit(&config.resources, &machine),
            })
        });
        let (pods_changed, pressure_changed) = (Notify::new(), Notify::new());
        Self { machine, pods, pods_changed, pressure_changed, pressure: Mutex::default() }
    }

    pub(crate) fn pressure(&self) -> Pressure {
        *self.pressure.lock()
    }

    pub(crate) fn set_pressure(&self, pressure: Pressure) {
        if std::mem::replace(&mut *self.pressure.lock(), pressure) != pressure {
            let Pressure { memory, disk, pids } = pressure;
            tracing::info!(memory, disk, pids, "node pressure changed");
            self.pressure_changed.notify_one();
        }
    }

    /// Current usage of a Pod's cgroup. Needs no response of the runtime.
    pub(crate) fn pod_stats(&self, sandbox: &Sandbox) -> Option<Stats> {
        let pods = self.pods.as_ref()?;
        Some(pods.hierarchy.stats(&pods.path(&sandbox.config.cgroup)))
    }
}
