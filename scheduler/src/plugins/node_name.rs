//! Rejects all nodes but the one in `spec.nodeName`.

use crate::{
    event::Event,
    framework::{Plugin, PreFilter, Snapshot, Verdict},
    node_info::NodeInfo,
    pod_info::PodInfo,
};

pub(crate) struct NodeName;

impl Plugin for NodeName {
    fn pre_filter<'a>(&self, pod: &'a PodInfo, _view: &Snapshot<'a>) -> PreFilter<'a> {
        let Some(wanted) = pod.node_name() else { return PreFilter::Skip };
        PreFilter::Check(Box::new(move |node: &NodeInfo| {
            if node.name == wanted {
                Verdict::Pass
            } else {
                Verdict::unresolvable("node(s) didn't match the requested node name")
            }
        }))
    }

    fn is_registered_for(&self, event: &Event) -> bool {
        event.node().is_some() || matches!(event, Event::SelfChanged { .. })
    }

    fn queueing_hint(&self, event: &Event, pod: &PodInfo) -> bool {
        event.node().is_some_and(|node| pod.node_name() == Some(node.name.as_str()))
    }
}
