//! Limits of a Pod's local ephemeral storage, by the rules of upstream's kubelet. Pure.
//!
//! Local ephemeral storage is the disk space of emptyDir and ConfigMap volumes, of the writable
//! layers and logs of containers, and of the hosts file. The limits are checked in this order:
//!
//! 1. each emptyDir against its `sizeLimit`;
//! 2. the sum of all against the sum of the containers' `limits.ephemeral-storage`. Containers
//!    without one add nothing: a Pod is limited as soon as one of its containers is;
//! 3. writable layer and logs of each container against its own `limits.ephemeral-storage`.
//!
//! An emptyDir in memory is limited by the size of its tmpfs.

use super::{requirements, spec};
use crate::node::machine::Disk;
use api::quantity::{Format, Quantity};
use k8s_openapi::api::core::v1::{Container, Pod, Volume};
use runtime::DiskUsage;
use std::collections::BTreeMap;
use std::time::Duration;

const RESOURCE: &str = "ephemeral-storage";
/// Grace period of Pods that a limit or a hard threshold evicts, whatever their spec says.
pub(crate) const EVICTION_GRACE: Duration = Duration::from_secs(1);

/// Parts of a Pod that have to be measured.
#[derive(Debug, Default)]
pub(crate) struct Measured<'a> {
    pub(crate) volumes: Vec<&'a Volume>,
    /// Whether containers and the hosts file are measured too.
    pub(crate) whole_pod: bool,
}

/// Disk usage of a Pod's parts, each as last measured.
#[derive(Clone, Debug, Default)]
pub(crate) struct Usage {
    /// By volume name.
    pub(crate) volumes: BTreeMap<String, VolumeUsage>,
    /// By container name.
    pub(crate) containers: BTreeMap<String, ContainerUsage>,
    pub(crate) hosts_file: DiskUsage,
    /// Time of the last measurement of all parts in nanoseconds since 1970.
    pub(crate) measured_at: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct VolumeUsage {
    pub(crate) used: DiskUsage,
    /// File system of the volume.
    pub(crate) disk: Disk,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ContainerUsage {
    /// Writable layer.
    pub(crate) layer: DiskUsage,
    pub(crate) logs: DiskUsage,
}

/// All parts of a Pod, for readers of its disk usage.
pub(crate) fn all_parts(pod: &Pod) -> Measured<'_> {
    let volumes = pod.spec.as_ref().and_then(|spec| spec.volumes.as_ref());
    let volumes = volumes.into_iter().flatten();
    let volumes = volumes.filter(|volume| volume.host_path.is_none() && volume.image.is_none());
    Measured { volumes: volumes.collect(), whole_pod: true }
}

/// Parts of a Pod to measure for its limits; `None` if it has no limit or is not evicted.
pub(crate) fn measured_parts(pod: &Pod) -> Option<Measured<'_>> {
    let spec = pod.spec.as_ref()?;
    if spec::is_critical(pod) {
        return None;
    }
    let whole_pod = pod_limit(pod).is_some();
    let volumes = spec.volumes.iter().flatten();
    let volumes =
        volumes.filter(
            |volume| {
                if whole_pod { is_ephemeral(volume) } else { size_limit(volume).is_some() }
            },
        );
    let volumes: Vec<&Volume> = volumes.collect();
    (whole_pod || !volumes.is_empty()).then_some(Measured { volumes, whole_pod })
}

/// Message for the status of a Pod that exceeds a limit.
pub(crate) fn exceeded_limit(pod: &Pod, usage: &Usage) -> Option<String> {
    let spec = pod.spec.as_ref()?;
    for volume in spec.volumes.iter().flatten() {
        let used = usage.volumes.get(&volume.name).map_or(0, |volume| volume.used.bytes);
        if let Some(limit) = size_limit(volume).filter(|limit| is_over(used, *limit)) {
            let name = &volume.name;
            return Some(format!(
                "Usage of EmptyDir volume \"{name}\" exceeds the limit \"{limit}\". "
            ));
        }
    }
    let (layers, files) = layers_and_files(pod, usage);
    let used = (layers + files).bytes;
    if let Some(limit) = pod_limit(pod).filter(|limit| is_over(used, *limit)) {
        return Some(format!(
            "Pod ephemeral local storage usage exceeds the total limit of containers {limit}. "
        ));
    }
    let sidecars = spec.init_containers.iter().flatten().filter(|init| spec::is_sidecar(init));
    spec.containers.iter().chain(sidecars).find_map(|container| {
        let name = &container.name;
        let limit = limit(container).filter(|limit| !limit.is_zero())?;
        let used = usage.containers.get(name).copied().unwrap_or_default();
        let used = (used.layer + used.logs).bytes;
        is_over(used, limit).then(|| {
            format!("Container {name} exceeded its local ephemeral storage limit \"{limit}\". ")
        })
    })
}

/// Usage of a Pod's writable layers, and of the rest of its local ephemeral storage.
pub(crate) fn layers_and_files(pod: &Pod, usage: &Usage) -> (DiskUsage, DiskUsage) {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let volumes = volumes.filter(|volume| is_ephemeral(volume));
    let volumes = volumes.filter_map(|volume| Some(usage.volumes.get(&volume.name)?.used));
    let logs = usage.containers.values().map(|container| container.logs);
    let layers = usage.containers.values().fold(DiskUsage::default(), |sum, one| sum + one.layer);
    (layers, volumes.chain(logs).fold(usage.hosts_file, |sum, part| sum + part))
}

fn is_over(bytes: u64, limit: Quantity) -> bool {
    Quantity::from_value(i64::try_from(bytes).unwrap_or(i64::MAX), Format::Binary) > limit
}

/// Whether a volume counts as local ephemeral storage.
pub(crate) fn is_ephemeral(volume: &Volume) -> bool {
    is_on_disk(volume) || volume.config_map.is_some()
}

/// Whether a volume is an emptyDir on the node's disk.
fn is_on_disk(volume: &Volume) -> bool {
    let source = volume.empty_dir.as_ref();
    source.is_some_and(|source| source.medium.as_deref().unwrap_or_default().is_empty())
}

/// `sizeLimit` of an emptyDir on the node's disk.
fn size_limit(volume: &Volume) -> Option<Quantity> {
    let limit = volume.empty_dir.as_ref()?.size_limit.as_ref()?;
    let limit = Quantity::of_validated(&limit.0);
    (is_on_disk(volume) && limit.sign() > 0).then_some(limit)
}

fn limit(container: &Container) -> Option<Quantity> {
    let limit = container.resources.as_ref()?.limits.as_ref()?.get(RESOURCE)?;
    Some(Quantity::of_validated(&limit.0))
}

fn pod_limit(pod: &Pod) -> Option<Quantity> {
    Some(Quantity::of_validated(&requirements::limits(pod).get(RESOURCE)?.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    const MIB: u64 = 1 << 20;

    fn pod(spec: Value) -> Pod {
        serde_json::from_value(json!({"spec": spec})).unwrap()
    }

    fn container(name: &str, limit: Option<&str>) -> Value {
        let limits = limit.map(|limit| json!({"ephemeral-storage": limit}));
        json!({"name": name, "resources": {"limits": limits}})
    }

    fn usage(volumes: &[(&str, u64)], containers: &[(&str, u64)]) -> Usage {
        let used = |mib: u64| DiskUsage { bytes: mib * MIB, inodes: 1 };
        let volume = |mib: u64| VolumeUsage { used: used(mib), ..VolumeUsage::default() };
        let container = |mib: u64| ContainerUsage { logs: used(mib), ..ContainerUsage::default() };
        let volumes = volumes.iter().map(|(name, mib)| ((*name).to_owned(), volume(*mib)));
        let containers = containers.iter().map(|(name, mib)| ((*name).to_owned(), container(*mib)));
        Usage { volumes: volumes.collect(), containers: containers.collect(), ..Usage::default() }
    }

    #[test]
    fn an_empty_dir_may_use_its_whole_size_limit() {
        let volumes = json!([{"name": "a", "emptyDir": {}},
            {"name": "b", "emptyDir": {"sizeLimit": "5Mi"}}]);
        let pod = pod(json!({"containers": [container("c", None)], "volumes": volumes}));
        assert_eq!(exceeded_limit(&pod, &usage(&[("a", 100), ("b", 5)], &[("c", 100)])), None);
        let message = exceeded_limit(&pod, &usage(&[("b", 6)], &[]));
        let expected = "Usage of EmptyDir volume \"b\" exceeds the limit \"5Mi\". ";
        assert_eq!(message.as_deref(), Some(expected));
    }

    #[test]
    fn the_pods_limit_includes_volumes_and_each_container_has_its_own() {
        let containers = [container("c", Some("5Mi")), container("d", Some("3Mi"))];
        let volumes = json!([{"name": "a", "emptyDir": {}}]);
        let pod = pod(json!({"containers": containers, "volumes": volumes}));
        assert_eq!(exceeded_limit(&pod, &usage(&[("a", 2)], &[("c", 4), ("d", 2)])), None);
        let message = exceeded_limit(&pod, &usage(&[("a", 3)], &[("c", 4), ("d", 2)]));
        let expected =
            "Pod ephemeral local storage usage exceeds the total limit of containers 8Mi. ";
        assert_eq!(message.as_deref(), Some(expected));
        let message = exceeded_limit(&pod, &usage(&[], &[("c", 1), ("d", 4)]));
        let expected = "Container d exceeded its local ephemeral storage limit \"3Mi\". ";
        assert_eq!(message.as_deref(), Some(expected));
    }

    #[test]
    fn init_containers_raise_the_limit_of_a_pod_and_sidecars_add_to_it() {
        let mut sidecar = container("s", Some("2Mi"));
        sidecar["restartPolicy"] = "Always".into();
        let limit = |inits: Value| {
            let spec = json!({"containers": [container("c", Some("3Mi"))],
                "initContainers": inits, "overhead": {"ephemeral-storage": "1Mi"}});
            pod_limit(&pod(spec)).map(|limit| limit.to_string())
        };
        assert_eq!(limit(json!([])).as_deref(), Some("4Mi"));
        assert_eq!(limit(json!([sidecar, container("i", Some("2Mi"))])).as_deref(), Some("6Mi"));
        assert_eq!(limit(json!([sidecar, container("i", Some("7Mi"))])).as_deref(), Some("10Mi"));
    }

    #[test]
    fn only_storage_with_a_limit_is_measured() {
        let parts = |spec: Value| {
            let pod = pod(spec);
            measured_parts(&pod).map(|found| {
                let names = found.volumes.iter().map(|volume| volume.name.clone());
                (names.collect::<Vec<String>>().join(" "), found.whole_pod)
            })
        };
        let volumes = json!([{"name": "free", "emptyDir": {}},
            {"name": "host", "hostPath": {"path": "/"}},
            {"name": "memory", "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}},
            {"name": "zero", "emptyDir": {"sizeLimit": "0"}}, {"name": "map", "configMap": {}}]);
        let mut spec = json!({"containers": [container("c", None)], "volumes": volumes});
        assert_eq!(parts(spec.clone()), None);
        spec["volumes"][0]["emptyDir"]["sizeLimit"] = "1Mi".into();
        assert_eq!(parts(spec.clone()), Some(("free".into(), false)));
        spec["containers"][0] = container("c", Some("1Mi"));
        assert_eq!(parts(spec.clone()), Some(("free zero map".into(), true)));
        spec["priority"] = spec::CRITICAL_PRIORITY.into();
        assert_eq!(parts(spec), None, "critical Pods are not evicted");
    }
}
