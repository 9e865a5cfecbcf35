//! Rejects all nodes while another Pod uses a `ReadWriteOncePod` claim of the Pod.

use crate::{
    event::Event,
    framework::{Finding, Fix, Plugin, PreFilter, Snapshot, Verdict},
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

    fn explain_node(&self, pod: &PodInfo, snapshot: &Snapshot, _node: &NodeInfo) -> Vec<Finding> {
        let names = exclusive(pod, snapshot);
        let others = snapshot
            .nodes()
            .flat_map(|one| &one.pods)
            .filter(|other| other.namespace == pod.namespace);
        Vec::from_iter(others.filter_map(|other| {
            let claim = other.claims.iter().find(|claim| names.contains(claim.name.as_str()))?;
            let message =
                format!("claim {} is ReadWriteOncePod, and {} uses it", claim.name, other.name);
            Some(Finding::new(message).with(Fix::advice(format!("end the Pod {}", other.name))))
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
