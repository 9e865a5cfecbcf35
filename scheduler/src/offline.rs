//! Scheduling cycles without an API server, as `examples/decisions.rs` runs them.

use crate::{
    config::Config,
    framework::{DisruptionBudget, Listers},
    pod_info::PodInfo,
    state,
    volumes::{Plan, binding::Binding},
};
use k8s_openapi::api::core::v1::{Node, Pod};
use std::sync::Arc;
use tokio::time::Instant;

/// Result of a scheduling cycle.
pub enum Outcome {
    /// The Pod can be bound. It is already assumed on the node.
    Bind {
        info: Arc<PodInfo>,
        node: String,
        /// Volumes to bind or provision first.
        volumes: Plan,
    },
    Unschedulable {
        info: Arc<PodInfo>,
        message: String,
        /// Node that the Pod is nominated for.
        nominated: Option<String>,
        /// Pods to evict.
        victims: Vec<Arc<PodInfo>>,
        /// Pods of lower priority that lose their nomination.
        displaced: Vec<Arc<PodInfo>>,
    },
}

/// A scheduler with the default profile that knows only nodes and Pods. Pods that name a PodGroup or ResourceClaim wait.
pub struct State(state::State);

impl State {
    pub fn new(config: Config) -> Self {
        Self(state::State::new(config))
    }

    /// Handles a new or changed Pod.
    pub fn set_pod(&mut self, pod: Arc<Pod>, now: Instant) {
        self.0.set_pod(pod, now);
    }

    /// Handles a new or changed node.
    pub fn set_node(&mut self, node: Arc<Node>, now: Instant) {
        self.0.set_node(node, now);
    }

    /// Runs the scheduling cycle of the next Pod; `None` if no Pod is ready.
    pub fn schedule_one(
        &mut self,
        listers: Listers,
        budgets: &dyn Fn() -> Vec<DisruptionBudget>,
        now: Instant,
    ) -> Option<Outcome> {
        match self.0.schedule_one(listers, budgets, now)? {
            state::Outcome::Bind { info, node, reserved } => {
                let volumes =
                    reserved.get::<Binding>().map(|one| one.plan.clone()).unwrap_or_default();
                Some(Outcome::Bind { info, node, volumes })
            }
            state::Outcome::Unschedulable {
                info, message, nominated, victims, displaced, ..
            } => Some(Outcome::Unschedulable { info, message, nominated, victims, displaced }),
            // Neither occurs without PodGroups and extenders.
            state::Outcome::Gang { .. } | state::Outcome::Consult { .. } => None,
        }
    }

    pub fn binding_succeeded(&mut self, uid: &str) {
        self.0.binding_succeeded(uid);
    }
}
