//! The part of a Pod's admission that may have to wait: for the Node object, and for preempted Pods to end.

use super::Worker;
use crate::pod::admission::Rejection;
use crate::pod::handle::{PodHandle, TaskResult};
use crate::pod::worker_state::TerminationCause;
use crate::pod::{placement, spec};
use crate::sysctls;
use crate::timestamps::seconds;
use client::events::Type;
use k8s_openapi::api::core::v1::Node;
use std::sync::Arc;
use std::time::Duration;

const NODE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Worker {
    /// Rejects a new Pod that does not belong on this node, or else ends its victims.
    pub(super) async fn admit(&mut self, victims: Vec<Arc<PodHandle>>) {
        if self.runtime_pod.sandbox.is_some() || self.is_ending() || self.is_withdrawn() {
            return;
        }
        if let Some(Rejection { reason, message }) = self.rejection().await {
            self.ctx.events.pod(&self.pod, Type::Warning, &reason, &message);
            let rejection = Rejection { reason, message: format!("Pod was rejected: {message}") };
            self.state.is_rejected = true;
            self.handle.release_resources();
            return self.terminate(TerminationCause::Rejected(rejection), Duration::ZERO);
        }
        for victim in &victims {
            victim.send(TaskResult::Preempted);
        }
        while victims.iter().any(|one| one.holds_resources()) && !self.is_withdrawn() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn is_withdrawn(&self) -> bool {
        self.handle.is_deleted() || self.handle.pod().metadata.deletion_timestamp.is_some()
    }

    async fn rejection(&self) -> Option<Rejection> {
        let (pod, config) = (&*self.pod, &self.ctx.config);
        if let Some(message) = sysctls::forbidden(pod, &config.allowed_unsafe_sysctls) {
            return Some(Rejection { reason: "SysctlForbidden".into(), message });
        }
        // An earlier agent has admitted a Pod with a start time, and labels may have changed since.
        if pod.status.as_ref().is_some_and(|status| status.start_time.is_some()) {
            return None;
        }
        if let Some(rejection) = placement::check_os(pod) {
            return Some(rejection);
        }
        let cached = self.manager.node.get()?.get("", &config.name);
        if cached.map_or(spec::is_static(pod), |node| placement::check_node(pod, &node).is_none()) {
            return None;
        }
        // The scheduler may have seen a newer Node. A rejection is final, so there is none without the latest.
        let latest =
            tokio::time::timeout(NODE_TIMEOUT, self.ctx.client.get::<Node>("", &config.name));
        placement::check_node(pod, &latest.await.ok()?.ok()?)
    }

    pub(super) fn preempt(&mut self) {
        let cause = TerminationCause::Preempted;
        if !self.is_ending()
            && let Some((reason, message)) = cause.failure()
        {
            self.ctx.events.pod(&self.pod, Type::Warning, reason, message);
            self.terminate(TerminationCause::Preempted, seconds(spec::grace_seconds(&self.pod)));
        }
    }
}
