//! Rejects nodes on which a host port of the Pod is in use.

use crate::{
    event::Event,
    framework::{Finding, Fix, Plugin, PreFilter, Snapshot, Verdict},
    node_info::NodeInfo,
    pod_info::PodInfo,
};

pub(crate) struct NodePorts;

/// Whether a Pod of the node uses a host port that the Pod needs.
fn conflicts(pod: &PodInfo, node: &NodeInfo) -> bool {
    let taken = node.pods.iter().flat_map(|one| &one.ports);
    taken.into_iter().any(|taken| pod.ports.iter().any(|wanted| wanted.conflicts(taken)))
}

impl Plugin for NodePorts {
    fn pre_filter<'a>(&self, pod: &'a PodInfo, _view: &Snapshot<'a>) -> PreFilter<'a> {
        if pod.ports.is_empty() {
            return PreFilter::Skip;
        }
        PreFilter::Check(Box::new(|node: &NodeInfo| {
            if conflicts(pod, node) {
                let reason = "node(s) didn't have free ports for the requested pod ports";
                Verdict::unschedulable(reason)
            } else {
                Verdict::Pass
            }
        }))
    }

    fn is_registered_for(&self, event: &Event) -> bool {
        matches!(event, Event::NodeAdded(_) | Event::PodRemoved(_))
    }

    fn explain_node(&self, pod: &PodInfo, _view: &Snapshot, node: &NodeInfo) -> Vec<Finding> {
        let users =
            node.pods.iter().flat_map(|other| other.ports.iter().map(move |port| (other, port)));
        let users = users.filter(|(_, port)| pod.ports.iter().any(|wanted| wanted.conflicts(port)));
        Vec::from_iter(users.map(|(other, taken)| {
            let (port, protocol) = (taken.port, &taken.protocol);
            Finding::new(format!("needs host port {port}/{protocol}, which {} uses", other.key()))
                .with(Fix::advice(format!("use another host port than {port}")))
        }))
    }

    fn queueing_hint(&self, event: &Event, pod: &PodInfo) -> bool {
        match event {
            Event::NodeAdded(node) => !conflicts(pod, node),
            Event::PodRemoved(gone) => {
                let freed = |wanted: &crate::pod_info::HostPort| {
                    gone.ports.iter().any(|port| port.conflicts(wanted))
                };
                pod.ports.iter().any(freed)
            }
            _ => false,
        }
    }
}
