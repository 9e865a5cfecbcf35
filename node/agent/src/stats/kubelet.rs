//! `/metrics`: the agent's own metrics, and the disk usage of claimed volumes.

use super::PodView;
use crate::pod::ephemeral_storage::VolumeUsage;
use crate::pod::runtime_pod::is_running;
use crate::volume::claim;
use runtime::ContainerState;
use std::collections::BTreeMap;
use stdx::metrics::{Exposition, Kind};

/// A metric of volumes with a claim.
struct VolumeMetric {
    name: &'static str,
    help: &'static str,
    value: fn(&VolumeUsage) -> u64,
}

const VOLUME_METRICS: &[VolumeMetric] = &[
    VolumeMetric {
        name: "kubelet_volume_stats_available_bytes",
        help: "[ALPHA] Bytes available in the volume",
        value: |volume| volume.disk.free,
    },
    VolumeMetric {
        name: "kubelet_volume_stats_capacity_bytes",
        help: "[ALPHA] Capacity of the volume in bytes",
        value: |volume| volume.disk.total,
    },
    VolumeMetric {
        name: "kubelet_volume_stats_inodes",
        help: "[ALPHA] Maximum number of inodes in the volume",
        value: |volume| volume.disk.inodes,
    },
    VolumeMetric {
        name: "kubelet_volume_stats_inodes_free",
        help: "[ALPHA] Free inodes in the volume",
        value: |volume| volume.disk.inodes_free,
    },
    VolumeMetric {
        name: "kubelet_volume_stats_inodes_used",
        help: "[ALPHA] Used inodes in the volume",
        value: |volume| volume.used.inodes,
    },
    VolumeMetric {
        name: "kubelet_volume_stats_used_bytes",
        help: "[ALPHA] Bytes used in the volume",
        value: |volume| volume.used.bytes,
    },
];

/// Metrics of this agent. Those of the whole process come before them.
pub(crate) fn encode(node: &str, pods: &[PodView]) -> String {
    let mut text = Exposition::default();
    let name = "kubelet_node_name";
    text.family(name, Kind::Gauge, "[ALPHA] Name of the node; the value is always 1");
    text.sample(&[&[("node", node)]], 1.0, None);
    let name = "kubelet_running_pods";
    text.family(name, Kind::Gauge, "[ALPHA] Number of Pods with a running sandbox");
    let running = pods.iter().filter(|pod| pod.runtime_pod.is_sandbox_ready()).count();
    text.sample(&[], running as f64, None);
    let mut states: BTreeMap<&str, u32> = BTreeMap::new();
    for container in pods.iter().flat_map(|pod| &pod.runtime_pod.containers) {
        let state = match container.state {
            _ if is_running(container) => "running",
            ContainerState::Created => "created",
            ContainerState::Unknown => "unknown",
            _ => "exited",
        };
        *states.entry(state).or_default() += 1;
    }
    let name = "kubelet_running_containers";
    text.family(name, Kind::Gauge, "[ALPHA] Number of containers by state");
    for (state, count) in states {
        text.sample(&[&[("container_state", state)]], f64::from(count), None);
    }
    // Several Pods may use the same claim.
    let mut claims: BTreeMap<(&str, String), VolumeUsage> = BTreeMap::new();
    for pod in pods {
        let volumes = pod.pod.spec.as_ref().and_then(|spec| spec.volumes.as_ref());
        for volume in volumes.into_iter().flatten() {
            let claim = claim::name(&pod.pod, volume);
            if let (Some(claim), Some(usage)) = (claim, pod.disk.volumes.get(&volume.name)) {
                claims.insert((&pod.id.namespace, claim), *usage);
            }
        }
    }
    for VolumeMetric { name, help, value } in VOLUME_METRICS {
        text.family(name, Kind::Gauge, help);
        for ((namespace, claim), usage) in &claims {
            let labels = [("namespace", *namespace), ("persistentvolumeclaim", &**claim)];
            text.sample(&[&labels], value(usage) as f64, None);
        }
    }
    text.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::machine::Disk;
    use crate::pod::ephemeral_storage::Usage;
    use runtime::DiskUsage;
    use serde_json::json;
    use std::sync::Arc;

    #[test]
    fn volumes_are_named_by_their_claims() {
        let (_, mut pods, _) = crate::stats::tests::fixture();
        let spec = json!({"containers": [], "volumes": [{"name": "v",
            "persistentVolumeClaim": {"claimName": "data"}}, {"name": "e", "emptyDir": {}}]});
        pods[0].pod = Arc::new(serde_json::from_value(json!({"spec": spec})).unwrap());
        let used = DiskUsage { bytes: 10, inodes: 2 };
        let volume = VolumeUsage { used, disk: Disk { total: 50, ..Disk::default() } };
        let volumes = [("v".to_owned(), volume), ("e".to_owned(), volume)].into();
        pods[0].disk = Arc::new(Usage { volumes, ..Usage::default() });
        let text = encode("n1", &pods);
        for line in [
            "kubelet_running_pods 1",
            "kubelet_running_containers{container_state=\"running\"} 1",
            "kubelet_volume_stats_used_bytes{namespace=\"n\",persistentvolumeclaim=\"data\"} 10",
        ] {
            assert!(text.lines().any(|found| found == line), "no {line:?} in {text}");
        }
        assert_eq!(text.matches("kubelet_volume_stats_capacity_bytes{").count(), 1);
    }
}
