//! A worker's calls of [`NetworkPolicies`].

use super::Worker;
use crate::pod::network_policy::{NetworkPolicies, StartingPod};
use crate::pod::spec;
use crate::pod::worker_state::{FailureReason, RETRY_DELAY};
use std::sync::Arc;
use tokio::time::Instant;

impl Worker {
    fn network_policies(&self) -> Option<Arc<dyn NetworkPolicies>> {
        self.ctx.policies.clone().filter(|_| !spec::host_network(&self.pod))
    }

    /// Passes on the Pod's labels. Without a sandbox, its addresses may belong to another Pod by now.
    pub(super) fn update_network_policy(&self) {
        if let Some(policies) = self.network_policies()
            && self.runtime_pod.is_sandbox_ready()
            && !self.state.ips.is_empty()
        {
            policies.set(&self.pod, &self.state.ips);
        }
    }

    pub(super) fn remove_network_policy(&self) {
        if let Some(policies) = self.network_policies() {
            policies.remove(&self.handle.id.uid);
        }
    }

    /// Waits for the Pod's rules before the first container of a sandbox. Returns whether the container can start.
    pub(super) async fn enforce_network_policy(&mut self, container: &str) -> bool {
        let (sandbox, containers) =
            (self.runtime_pod.sandbox.as_ref(), &self.runtime_pod.containers);
        let is_used =
            sandbox.is_some_and(|sandbox| containers.iter().any(|one| one.sandbox == sandbox.id));
        let Some(policies) = self.network_policies().filter(|_| !is_used) else { return true };
        self.status_writer.write(self.status(), policies.needs_status());
        let (is_static, has_run) = (spec::is_static(&self.pod), !containers.is_empty());
        let pod = StartingPod { pod: &self.pod, ips: &self.state.ips, is_static, has_run };
        let Err(message) = policies.enforce(pod).await else { return true };
        let reason = FailureReason::WaitingForNetworkPolicy;
        self.state.start_failed(container, reason, message, Instant::now() + RETRY_DELAY);
        false
    }
}
