//! Settings of graceful node shutdown.

use super::inhibitor::{Inhibitor, Logind};
use crate::pod::spec::{self, CRITICAL_PRIORITY};
use k8s_openapi::api::core::v1::Pod;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Grace periods of Pods when the machine shuts down.
#[derive(Clone, Debug)]
pub struct GracefulShutdown {
    /// Period of each group of Pods, by the group's lowest priority.
    pub periods: BTreeMap<i32, Duration>,
    pub(crate) inhibitor: Arc<dyn Inhibitor>,
}

impl GracefulShutdown {
    /// Delays shutdowns through systemd-logind.
    pub fn by_priority(periods: BTreeMap<i32, Duration>) -> Self {
        Self { periods, inhibitor: Arc::new(Logind) }
    }

    /// Like [`Self::by_priority`], with one group of regular Pods and one of critical Pods.
    pub fn new(regular: Duration, critical: Duration) -> Self {
        Self::by_priority([(0, regular), (CRITICAL_PRIORITY, critical)].into())
    }

    /// Lowest priority and period of a Pod's group. Priorities below all groups are in the first.
    pub(crate) fn group_of(&self, pod: &Pod) -> Option<(i32, Duration)> {
        // No API server resolves the priority class of a static Pod, which may be a master.
        let default = if spec::is_static(pod) { CRITICAL_PRIORITY } else { 0 };
        let priority = pod.spec.as_ref().and_then(|spec| spec.priority).unwrap_or(default);
        let group = self.periods.range(..=priority).next_back().or(self.periods.first_key_value());
        group.map(|(priority, period)| (*priority, *period))
    }
}
