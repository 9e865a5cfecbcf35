//! Keeps Pods with scheduling gates out of the active queue until the gates are removed.

use crate::{
    event::Event,
    framework::{Finding, Fix, Plugin, Snapshot},
    pod_info::PodInfo,
};

pub(crate) struct SchedulingGates;

impl Plugin for SchedulingGates {
    fn is_gated(&self, pod: &PodInfo) -> bool {
        let gates = pod.pod.spec.as_ref().and_then(|spec| spec.scheduling_gates.as_ref());
        gates.is_some_and(|gates| !gates.is_empty())
    }

    fn explain_pod(&self, pod: &PodInfo, _view: &Snapshot) -> Vec<Finding> {
        let gates = pod.pod.spec.iter().flat_map(|spec| spec.scheduling_gates.iter().flatten());
        let names = Vec::from_iter(gates.map(|gate| gate.name.as_str())).join(", ");
        let fix = Fix::remove("remove the scheduling gates", "/spec/schedulingGates");
        Vec::from_iter(
            self.is_gated(pod)
                .then(|| Finding::new(format!("has the scheduling gates {names}")).with(fix)),
        )
    }

    fn queueing_hint(&self, event: &Event, pod: &PodInfo) -> bool {
        matches!(event, Event::SelfChanged { .. }) && !self.is_gated(pod)
    }
}
