//! State of the node's resources that workers, eviction and status reports share.

use super::allocatable;
use super::conditions::Pressure;
use super::machine::{self, Machine};
use crate::config::Config;
use crate::resource_config::Reservation;
use parking_lot::Mutex;
use runtime::cgroup::Hierarchy;
use runtime::{Sandbox, Stats};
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
    /// Empty for the root, which takes no limits.
    pub(crate) path: String,
    pub(crate) limit: Reservation,
}

impl NodeResources {
    pub(crate) fn new(config: &Config) -> Self {
        let machine = machine::resources(&config.data_dir);
        let pods = config.resources.cgroup_parent.as_ref().and_then(|path| {
            Some(PodsCgroup {
                hierarchy: Hierarchy::detect().ok()?,
                path: path.trim_end_matches('/').to_owned(),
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

    /// Current usage of a Pod's cgroup, which is at the same path with every runtime.
    pub(crate) fn pod_stats(&self, sandbox: &Sandbox) -> Option<Stats> {
        let pods = self.pods.as_ref()?;
        Some(pods.hierarchy.stats(&format!("{}/{}", pods.path, sandbox.config.cgroup)))
    }
}
