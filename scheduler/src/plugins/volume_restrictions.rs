//! Rejects all nodes while another Pod uses a `ReadWriteOncePod` claim of the Pod.

use crate::{
    event::Event,
    framework::{Plugin, PreFilter, Snapshot, Verdict},
    node_info::NodeInfo,
    pod_info::PodInfo,
};
use client::self_fencing::is_for_one_pod;
use std::collections::HashSet;

pub(crate) struct VolumeRestrictions;

/// Names of the Pod's `ReadWriteOncePod` claims.
fn exclusive<'a>(pod: &'a PodInfo, snapshot: &Snapshot) -> HashSet<&'a str> {
    let names = pod.claims.iter().map(|claim| claim.name.as_str());
    names
        .filter(|name| {
            let claim = snapshot.volumes.claim(&pod.namespace, name);
            claim.is_some_and(|claim| is_for_one_pod(&claim))
        })
        .collect()
}

impl Plugin for VolumeRestrictions {
    fn name(&self) -> &'static str {
        "VolumeRestrictions"
    }

    fn pre_filter<'a>(&self, pod: &'a PodInfo, snapshot: &Snapshot<'a>) -> PreFilter<'a> {
        if pod.claims.is_empty() {
            return PreFilter::Skip;
        }
        let names = exclusive(pod, snapshot);
        if names.is_empty() {
            return PreFilter::Skip;
        }
        let uses = |other: &PodInfo| {
            other.namespace == pod.namespace
                && other.claims.iter().any(|claim| names.contains(claim.name.as_str()))
        };
        if !snapshot.nodes().any(|node| node.pods.iter().any(|other| uses(other))) {
            return PreFilter::Skip;
        }
        PreFilter::Check(Box::new(|_: &NodeInfo| {
            Verdict::unschedulable(
                "node has pod using PersistentVolumeClaim with the same name and \
                 ReadWriteOncePod access mode",
            )
        }))
    }

    fn queueing_hint(&self, event: &Event, pod: &PodInfo) -> bool {
        match event {
            Event::StorageChanged => true,
            Event::PodRemoved(gone) => {
                let shared = |claim: &client::pod::Claim| pod.claims.contains(claim);
                gone.namespace == pod.namespace && gone.claims.iter().any(shared)
            }
            _ => false,
        }
    }
}
