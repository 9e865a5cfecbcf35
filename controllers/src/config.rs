//! Settings of the controllers.

use ipnet::IpNet;
use std::{fmt, sync::Arc, time::Duration};
use stdx::pki::Authority;

/// Speed at which failed nodes are detected and their Pods replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// Seconds, for nodes whose agents renew their Lease every few hundred milliseconds.
    #[default]
    Fast,
    /// Upstream's defaults: 50 s until a node is NotReady, 300 s until its Pods are evicted.
    Upstream,
}

/// Times of a profile, named after kube-controller-manager's flags where those exist.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Times {
    /// `--node-monitor-period`.
    pub node_monitor_period: Duration,
    /// `--node-monitor-grace-period`: time after the last heartbeat until a node's status is
    /// unknown.
    pub node_monitor_grace_period: Duration,
    /// `--node-startup-grace-period`: the same for a node without any heartbeat.
    pub node_startup_grace_period: Duration,
    /// Maximum seconds for the default tolerations of admission (300 s of not-ready and
    /// unreachable); `None` leaves them unchanged.
    pub default_toleration: Option<i64>,
    /// Nodes per second and zone whose Pods are evicted while the zone is healthy; may be infinite.
    pub node_eviction_rate: f32,
    /// Time for which a node must be missing before its Pods are deleted.
    pub quarantine: Duration,
    /// Interval of the Pod garbage collector.
    pub pod_gc_interval: Duration,
    /// Time for which a Pod on an unreachable node may terminate before it is deleted by force;
    /// `None` for never.
    pub force_delete_after: Option<Duration>,
}

impl Profile {
    pub fn times(self) -> Times {
        match self {
            Self::Fast => Times {
                node_monitor_period: Duration::from_millis(250),
                node_monitor_grace_period: Duration::from_millis(2500),
                node_startup_grace_period: Duration::from_secs(10),
                default_toleration: Some(4),
                node_eviction_rate: f32::INFINITY,
                quarantine: Duration::from_secs(3),
                pod_gc_interval: Duration::from_secs(1),
                force_delete_after: Some(Duration::from_secs(1)),
            },
            Self::Upstream => Times {
                node_monitor_period: Duration::from_secs(5),
                node_monitor_grace_period: Duration::from_secs(50),
                node_startup_grace_period: Duration::from_secs(60),
                default_toleration: None,
                node_eviction_rate: 0.1,
                quarantine: Duration::from_secs(40),
                pod_gc_interval: Duration::from_secs(20),
                force_delete_after: None,
            },
        }
    }
}

/// Rate limits for evictions from failed nodes, by zone. Names, meaning and defaults are those of
/// kube-controller-manager's flags.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct EvictionLimits {
    /// `--node-eviction-rate`: nodes per second in a healthy zone; `None` for the profile's.
    pub node_eviction_rate: Option<f32>,
    /// `--secondary-node-eviction-rate`: nodes per second in a large unhealthy zone.
    pub secondary_node_eviction_rate: f32,
    /// `--unhealthy-zone-threshold`: share of nodes (at least three) that are not ready in an
    /// unhealthy zone.
    pub unhealthy_zone_threshold: f32,
    /// `--large-cluster-size-threshold`: an unhealthy zone of at most this many nodes has no
    /// evictions.
    pub large_cluster_size_threshold: usize,
}

impl Default for EvictionLimits {
    fn default() -> Self {
        Self {
            node_eviction_rate: None,
            secondary_node_eviction_rate: 0.01,
            unhealthy_zone_threshold: 0.55,
            large_cluster_size_threshold: 50,
        }
    }
}

/// Settings of the horizontal Pod autoscaler. Names, meaning and defaults are those of
/// kube-controller-manager's flags.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Autoscaling {
    /// `--concurrent-horizontal-pod-autoscaler-syncs`.
    pub concurrent_syncs: usize,
    /// `--horizontal-pod-autoscaler-sync-period`: interval at which metrics are evaluated.
    pub sync_period: Duration,
    /// `--horizontal-pod-autoscaler-downscale-stabilization`: time for which the highest
    /// recommendation prevents scaling down further.
    pub downscale_stabilization: Duration,
    /// `--horizontal-pod-autoscaler-tolerance`: relative difference between metric and target that
    /// is ignored.
    pub tolerance: f64,
    /// `--horizontal-pod-autoscaler-cpu-initialization-period`: time after the start of a Pod in
    /// which its CPU usage counts only if it was ready in the whole window.
    pub cpu_initialization_period: Duration,
    /// `--horizontal-pod-autoscaler-initial-readiness-delay`: time after the start of a Pod in which
    /// a change to unready counts as its first state.
    pub initial_readiness_delay: Duration,
}

impl Default for Autoscaling {
    fn default() -> Self {
        Self {
            concurrent_syncs: 5,
            sync_period: Duration::from_secs(15),
            downscale_stabilization: Duration::from_secs(300),
            tolerance: 0.1,
            cpu_initialization_period: Duration::from_secs(300),
            initial_readiness_delay: Duration::from_secs(30),
        }
    }
}

/// The authority that signs certificate requests. Its key is never printed.
#[derive(Clone)]
pub struct Signing(Arc<Authority>);

impl Signing {
    pub fn new(authority: Authority) -> Self {
        Self(Arc::new(authority))
    }

    pub(crate) fn get(&self) -> &Authority {
        &self.0
    }
}

impl fmt::Debug for Signing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Signing")
    }
}

#[derive(Clone, Debug)]
pub struct Config {
    /// Speed of failure detection.
    pub profile: Profile,
    /// Rate limits for evictions from failed nodes.
    pub eviction: EvictionLimits,
    pub autoscaling: Autoscaling,
    /// Range of the Pods' addresses, of which each node gets a part; `None` if another component
    /// assigns them.
    pub cluster_cidr: Option<IpNet>,
    /// Prefix length of a node's part.
    pub node_cidr_mask: u8,
    /// Range and prefix length of the other IP family, in a dual-stack cluster.
    pub secondary_cluster_cidr: Option<(IpNet, u8)>,
    /// CA certificate of the API server, PEM; published in every namespace.
    pub root_ca_pem: String,
    /// Authority for approved certificate requests; without it they stay unsigned.
    pub signing: Option<Signing>,
    /// Maximum lifetime of a signed certificate.
    pub signing_duration: Duration,
    /// Time without a use after which a generated token Secret is invalidated.
    pub legacy_token_clean_up_period: Duration,
    /// Workers per reconciler.
    pub concurrency: usize,
    /// Instance in events, for example `controllers-master-1`.
    pub instance: String,
    /// Number of finished Pods that are kept; the oldest others are deleted.
    pub terminated_pod_threshold: usize,
    /// Range of the Services' addresses, which include that of the cluster's DNS.
    pub service_cidr: IpNet,
    /// Range of the other IP family, in a dual-stack cluster.
    pub secondary_service_cidr: Option<IpNet>,
    pub cluster_domain: String,
    /// Whether a cloud's own controller manager initializes the nodes.
    pub external_cloud_provider: bool,
    /// Names of addons that are not installed.
    pub disabled_addons: Vec<String>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            profile: Profile::Fast,
            eviction: EvictionLimits::default(),
            autoscaling: Autoscaling::default(),
            cluster_cidr: Some("10.244.0.0/16".parse().expect("a valid network")),
            node_cidr_mask: 24,
            secondary_cluster_cidr: None,
            root_ca_pem: String::new(),
            signing: None,
            signing_duration: Duration::from_secs(365 * 24 * 3600),
            legacy_token_clean_up_period: Duration::from_secs(365 * 24 * 3600),
            concurrency: 5,
            instance: "controllers".into(),
            terminated_pod_threshold: 12_500,
            service_cidr: "10.96.0.0/16".parse().expect("a valid network"),
            secondary_service_cidr: None,
            cluster_domain: "cluster.local".to_owned(),
            external_cloud_provider: false,
            disabled_addons: Vec::new(),
        }
    }
}
