//! Keeps Pods out of the room that the first waiting job holds, unless they end in time; see [`crate::backfill`].

use super::dynamic_resources::demand_of;
use crate::{
    backfill::line::Line,
    event::Event,
    framework::{Finding, Fix, Plugin, PreFilter, Snapshot, Verdict},
    node_info::NodeInfo,
    pod_info::PodInfo,
};
use api::placement::deadline::EXPECTED_DURATION;
use std::time::Duration;

pub(crate) use crate::backfill::line::NAME;

pub(crate) struct Deadline;

impl Plugin for Deadline {
    fn pre_filter<'a>(&self, pod: &'a PodInfo, view: &Snapshot<'a>) -> PreFilter<'a> {
        let (data, now) = (view.data, view.now);
        let Some(hold) = Line::hold_against(data, pod, now) else { return PreFilter::Skip };
        let demand = if hold.pools.is_empty() { None } else { demand_of(data, pod) };
        PreFilter::Check(Box::new(move |node: &NodeInfo| {
            let devices = demand.as_ref().and_then(|demand| demand.plan(node.object()).ok());
            let leaves_devices =
                devices.is_none_or(|plan| plan.pools().all(|pool| !hold.pools.contains(&pool)));
            // The hold was planned around nominated Pods.
            let is_nominated = pod.nominated_node() == Some(&node.name);
            match is_nominated || (leaves_devices && hold.leaves_room(pod, node, data, now)) {
                true => Verdict::Pass,
                false => Verdict::unschedulable("node(s) were reserved for a waiting job"),
            }
        }))
    }

    fn retry_after(&self, pod: &PodInfo, view: &Snapshot) -> Option<Duration> {
        Line::hold_against(view.data, pod, view.now)?.opens_in(view.now)
    }

    fn explain_node(&self, pod: &PodInfo, view: &Snapshot, node: &NodeInfo) -> Vec<Finding> {
        let Some(hold) = Line::hold_against(view.data, pod, view.now) else { return Vec::new() };
        let job = match hold.job.is_stand_in() {
            true => format!("pod group {}", hold.job.uid),
            false => format!("Pod {}", hold.job.key()),
        };
        let limit = hold.horizon().map(|time| format!(" by {time:.0}")).unwrap_or_default();
        let advice =
            format!("if the Pod ends{limit}, say so in the annotation {}", EXPECTED_DURATION.key);
        vec![
            Finding::new(format!("the room on {} is reserved for {job}", node.name))
                .with(Fix::advice(advice)),
        ]
    }

    fn is_registered_for(&self, event: &Event) -> bool {
        matches!(event, Event::PodRemoved(_) | Event::NodeAdded(_))
    }

    fn queueing_hint(&self, event: &Event, _pod: &PodInfo) -> bool {
        self.is_registered_for(event)
    }
}
