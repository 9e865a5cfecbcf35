//! Settings of the cloud controllers.

use crate::provider::Definition;
use ipnet::IpNet;
use std::time::Duration;

/// Default name of the manager's Lease. Upstream's name is left to the clouds' own managers.
pub const LEASE: &str = "trireme-cloud-controller-manager";

/// Settings, named after the flags of upstream's cloud-controller-manager.
#[derive(Clone)]
pub struct Config {
    pub provider: &'static Definition,
    /// Text of `--cloud-config`, which may contain secrets.
    pub cloud_config: String,
    pub cluster_name: String,
    /// Ranges of the Pods' addresses; routes to other destinations are left alone.
    pub cluster_cidrs: Vec<IpNet>,
    pub configure_cloud_routes: bool,
    /// `--controllers`: `*`, `NAME` or `-NAME`.
    pub controllers: Vec<String>,
    /// Name of the manager's Lease.
    pub lease: String,
    pub concurrent_node_syncs: usize,
    pub concurrent_node_lifecycle_syncs: usize,
    pub concurrent_service_syncs: usize,
    pub node_monitor_period: Duration,
    pub node_status_update_frequency: Duration,
    pub route_reconciliation_period: Duration,
}
