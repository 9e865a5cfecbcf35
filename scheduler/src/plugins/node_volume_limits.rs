//! Rejects nodes to which a storage driver can't attach more volumes, or which lack a driver with
//! `preventPodSchedulingIfMissing`.

use crate::{
    event::Event,
    framework::{Plugin, PreFilter, Snapshot, Verdict},
    node_info::NodeInfo,
    pod_info::PodInfo,
    volumes::{Volumes, class_of, volume_name},
};
use std::collections::HashSet;

pub(crate) struct NodeVolumeLimits;

/// Driver and handle of a volume.
type VolumeId = (String, String);

/// CSI volumes of a Pod.
fn volumes_of(pod: &PodInfo, volumes: &dyn Volumes) -> HashSet<VolumeId> {
    let of_claim = |name: &str| {
        let claim = volumes.claim(&pod.namespace, name)?;
        if let Some(volume) = volume_name(&claim).and_then(|name| volumes.volume(name)) {
            let volume = client::csi_migration::translate(&volume);
            let csi = volume.spec.as_ref()?.csi.as_ref()?;
            return Some((csi.driver.clone(), csi.volume_handle.clone()));
        }
        // Not provisioned yet: it will be one volume, identified by its claim until then.
        let class = volumes.class(class_of(&claim))?;
        Some((class.provisioner.clone(), format!("{}/{name}", pod.namespace)))
    };
    pod.claims.iter().filter_map(|claim| of_claim(&claim.name)).collect()
}

/// Whether a driver can attach the additional volumes to a node.
fn fits(wanted: &HashSet<VolumeId>, snapshot: &Snapshot, node: &NodeInfo) -> bool {
    let Some(known) = snapshot.volumes.drivers(&node.name) else { return true };
    let with_claims = node.pods.iter().filter(|pod| !pod.claims.is_empty());
    let used: HashSet<VolumeId> =
        with_claims.flat_map(|pod| volumes_of(pod, snapshot.volumes)).collect();
    known.spec.drivers.iter().all(|driver| {
        let count = driver.allocatable.as_ref().and_then(|allocatable| allocatable.count);
        let Some(limit) = count.and_then(|count| usize::try_from(count).ok()) else { return true };
        let mine = |one: &&VolumeId| one.0 == driver.name;
        let new = wanted.iter().filter(mine).filter(|one| !used.contains(*one)).count();
        new == 0 || used.iter().filter(mine).count() + new <= limit
    })
}

/// A driver of the volumes that must be on the node, and has not registered there.
fn missing_driver<'a>(
    wanted: &'a HashSet<VolumeId>,
    volumes: &dyn Volumes,
    node: &str,
) -> Option<&'a String> {
    let is_registered = |driver: &String| {
        volumes
            .drivers(node)
            .is_some_and(|all| all.spec.drivers.iter().any(|one| one.name == *driver))
    };
    let drivers = wanted.iter().map(|(driver, _)| driver);
    drivers.filter(|driver| volumes.must_be_on_node(driver) && !is_registered(driver)).min()
}

impl Plugin for NodeVolumeLimits {
    fn pre_filter<'a>(&self, pod: &'a PodInfo, snapshot: &Snapshot<'a>) -> PreFilter<'a> {
        if pod.claims.is_empty() {
            return PreFilter::Skip;
        }
        let wanted = volumes_of(pod, snapshot.volumes);
        if wanted.is_empty() {
            return PreFilter::Skip;
        }
        let snapshot = snapshot.clone();
        PreFilter::Check(Box::new(move |node: &NodeInfo| {
            if let Some(driver) = missing_driver(&wanted, snapshot.volumes, &node.name) {
                Verdict::Unschedulable(vec![
                    format!("{driver} CSI driver is not installed on the node").into(),
                ])
            } else if fits(&wanted, &snapshot, node) {
                Verdict::Pass
            } else {
                Verdict::unschedulable("node(s) exceed max volume count")
            }
        }))
    }

    fn queueing_hint(&self, event: &Event, _pod: &PodInfo) -> bool {
        match event {
            Event::StorageChanged => true,
            Event::PodRemoved(gone) => !gone.claims.is_empty(),
            _ => event.changes_topology(),
        }
    }
}
