//! Keeps Pods with scheduling gates out of the active queue until the gates are removed.

use crate::{event::Event, framework::Plugin, pod_info::PodInfo};

pub(crate) struct SchedulingGates;

impl Plugin for SchedulingGates {
    fn name(&self) -> &'static str {
        "SchedulingGates"
    }

    fn is_gated(&self, pod: &PodInfo) -> bool {
        let gates = pod.pod.spec.as_ref().and_then(|spec| spec.scheduling_gates.as_ref());
        gates.is_some_and(|gates| !gates.is_empty())
    }

    fn queueing_hint(&self, event: &Event, pod: &PodInfo) -> bool {
        matches!(event, Event::SelfChanged { .. }) && !self.is_gated(pod)
    }
}
