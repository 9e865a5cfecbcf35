//! `/stats/summary`: the kubelet's Summary API (`stats/v1alpha1`).

use super::{NodeUsage, NodeView, PodView, Sample};
use crate::node::{machine, machine::Disk};
use crate::pod::ephemeral_storage::is_ephemeral;
use crate::timestamps;
use crate::volume::claim;
use runtime::stats::{Interface, Pressure, Stall};
use runtime::{DiskUsage, Stats};
use serde_json::{Map, Value, json};

/// Interface whose traffic is that of the Pod.
const DEFAULT_INTERFACE: &str = "eth0";

/// Figures of one reader.
pub(crate) struct Summary<'a> {
    pub(crate) node: &'a NodeView,
    pub(crate) pods: &'a [PodView],
    pub(crate) sample: &'a Sample,
    pub(crate) usage: &'a NodeUsage,
    /// Without disk, network and processes: `?only_cpu_and_memory=true`.
    pub(crate) is_short: bool,
}

fn time(at: i64) -> Value {
    json!(timestamps::from_nanos(at))
}

fn set(object: &mut Value, name: &str, value: Option<impl Into<Value>>) {
    if let Some(value) = value {
        object[name] = value.into();
    }
}

/// CPU, memory, swap and I/O. `limit` is the memory limit in bytes.
fn resources(stats: &Stats, nano_cores: Option<u64>, limit: Option<u64>, short: bool) -> Value {
    let (at, memory) = (time(stats.at), &stats.memory);
    let mut cpu = json!({"time": at, "usageCoreNanoSeconds": stats.cpu.total});
    set(&mut cpu, "usageNanoCores", nano_cores);
    set(&mut cpu, "psi", stats.cpu.pressure.map(psi));
    let mut memory_stats = json!({
        "time": at,
        "usageBytes": memory.usage,
        "workingSetBytes": memory.working_set,
        "rssBytes": memory.rss,
        "pageFaults": memory.page_faults,
        "majorPageFaults": memory.major_page_faults,
    });
    let available = limit.map(|limit| limit.saturating_sub(memory.working_set));
    set(&mut memory_stats, "availableBytes", available);
    set(&mut memory_stats, "psi", memory.pressure.map(psi));
    let swap = json!({"time": at, "swapUsageBytes": memory.swap});
    let mut object = json!({"cpu": cpu, "memory": memory_stats, "swap": swap});
    if let Some(pressure) = stats.io.pressure.filter(|_| !short) {
        object["io"] = json!({"time": at, "psi": psi(pressure)});
    }
    object
}

fn psi(pressure: Pressure) -> Value {
    let data = |stall: Stall| {
        json!({"total": stall.total, "avg10": stall.avg10, "avg60": stall.avg60,
            "avg300": stall.avg300})
    };
    json!({"full": data(pressure.full), "some": data(pressure.some)})
}

/// Traffic of a network namespace; `None` without an interface.
fn network(interfaces: &[Interface], at: i64) -> Option<Value> {
    let traffic = |interface: &Interface| {
        json!({"name": interface.name, "rxBytes": interface.received.bytes,
            "rxErrors": interface.received.errors, "txBytes": interface.sent.bytes,
            "txErrors": interface.sent.errors})
    };
    let all: Vec<Value> = interfaces.iter().map(traffic).collect();
    let default = interfaces.iter().find(|interface| interface.name == DEFAULT_INTERFACE);
    let mut network = default.map_or_else(|| json!({"name": ""}), traffic);
    network["time"] = time(at);
    network["interfaces"] = all.into();
    (!interfaces.is_empty()).then_some(network)
}

/// File system with the usage of one part of it.
fn file_system(disk: Disk, used: DiskUsage, at: i64) -> Value {
    json!({
        "time": time(at),
        "availableBytes": disk.free,
        "capacityBytes": disk.total,
        "usedBytes": used.bytes,
        "inodesFree": disk.inodes_free,
        "inodes": disk.inodes,
        "inodesUsed": used.inodes,
    })
}

fn merge(object: &mut Value, other: Value) {
    if let (Value::Object(object), Value::Object(other)) = (object, other) {
        object.extend::<Map<String, Value>>(other);
    }
}

impl Summary<'_> {
    pub(crate) fn encode(&self) -> Value {
        let disk = self.node.disk();
        let pods = self.pods.iter().filter_map(|pod| self.pod(pod, disk));
        json!({"node": self.node(disk), "pods": pods.collect::<Vec<Value>>()})
    }

    fn node(&self, disk: Disk) -> Value {
        let (stats, short) = (&self.sample.stats, self.is_short);
        let nano_cores = self.sample.nano_cores(|stats| Some(&stats.pods));
        let mut pods = resources(&stats.pods, nano_cores, None, short);
        merge(&mut pods, json!({"name": "pods", "startTime": null}));
        let started_at = machine::boot_time().unwrap_or_default() * 1_000_000_000;
        let mut node = json!({"nodeName": self.node.name, "startTime": time(started_at),
            "systemContainers": [pods]});
        let nano_cores = self.sample.nano_cores(|stats| Some(&stats.machine));
        let memory = machine::meminfo("MemTotal");
        merge(&mut node, resources(&stats.machine, nano_cores, memory, short));
        if short {
            return node;
        }
        let at = stats.machine.at;
        set(&mut node, "network", network(&stats.interfaces, at));
        let used = DiskUsage { bytes: disk.used, inodes: disk.inodes_used() };
        node["fs"] = file_system(disk, used, at);
        if let Some(images) = self.usage.disk.images() {
            let images = file_system(disk, images, at);
            node["runtime"] = json!({"imageFs": images, "containerFs": images});
        }
        if let Some((running, max)) = machine::pids() {
            node["rlimit"] = json!({"time": time(at), "maxpid": max, "curproc": running});
        }
        node
    }

    /// `None` for Pods without a sandbox.
    fn pod(&self, pod: &PodView, disk: Disk) -> Option<Value> {
        let (stats, id, short) = (&self.sample.stats, &pod.id, self.is_short);
        let (sandbox, total) = (pod.runtime_pod.sandbox.as_ref()?, pod.sandbox(stats)?);
        let nano_cores = self.sample.nano_cores(|stats| Some(&pod.sandbox(stats)?.total));
        let limit = u64::try_from(sandbox.config.resources.memory_bytes).ok();
        let limit = limit.filter(|limit| *limit > 0);
        let mut object = resources(&total.total, nano_cores, limit, short);
        let status = pod.pod.status.as_ref().and_then(|status| status.start_time.clone());
        let started_at = status.or_else(|| timestamps::from_nanos(sandbox.created_at));
        let reference = json!({"name": id.name, "namespace": id.namespace, "uid": id.uid});
        merge(&mut object, json!({"podRef": reference, "startTime": started_at}));
        let containers = pod.containers(stats).map(|(container, usage)| {
            let nano_cores = self.sample.nano_cores(|stats| stats.containers.get(&container.id));
            let limit = u64::try_from(container.config.resources.memory_bytes).ok();
            let limit = limit.filter(|limit| *limit > 0);
            let mut object = resources(usage, nano_cores, limit, short);
            let (name, started_at) = (&container.config.name, time(container.started_at));
            merge(&mut object, json!({"name": name, "startTime": started_at}));
            if let Some(measured) = pod.disk.containers.get(name).filter(|_| !short) {
                object["rootfs"] = file_system(disk, measured.layer, usage.at);
                object["logs"] = file_system(disk, measured.logs, usage.at);
            }
            object
        });
        object["containers"] = containers.collect::<Vec<Value>>().into();
        if !short {
            set(&mut object, "network", network(&total.interfaces, total.total.at));
            let processes = pod.containers(stats).map(|(_, usage)| usage.processes).sum::<u64>();
            object["process_stats"] = json!({"process_count": processes});
            self.pod_disk(pod, disk, &mut object);
        }
        Some(object)
    }

    /// Adds volumes and ephemeral storage, once they have been measured.
    fn pod_disk(&self, pod: &PodView, disk: Disk, object: &mut Value) {
        let Some(measured_at) = pod.disk.measured_at else { return };
        let volumes = pod.pod.spec.as_ref().and_then(|spec| spec.volumes.as_ref());
        let volumes = volumes.into_iter().flatten();
        let mut ephemeral = pod.disk.hosts_file;
        for measured in pod.disk.containers.values() {
            ephemeral = ephemeral + measured.layer + measured.logs;
        }
        let mut all = Vec::new();
        for (volume, usage) in
            volumes.filter_map(|one| Some((one, pod.disk.volumes.get(&one.name)?)))
        {
            if is_ephemeral(volume) {
                ephemeral = ephemeral + usage.used;
            }
            let mut one = file_system(usage.disk, usage.used, measured_at);
            one["name"] = volume.name.clone().into();
            if let Some(claim) = claim::name(&pod.pod, volume) {
                one["pvcRef"] = json!({"name": claim, "namespace": pod.id.namespace});
            }
            all.push(one);
        }
        if !all.is_empty() {
            object["volume"] = all.into();
        }
        object["ephemeral-storage"] = file_system(disk, ephemeral, measured_at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod::ephemeral_storage::{ContainerUsage, Usage, VolumeUsage};
    use std::sync::Arc;

    #[test]
    fn a_pod_has_its_containers_volumes_and_network() {
        let (node, mut pods, sample) = crate::stats::tests::fixture();
        let spec = json!({"containers": [], "volumes": [{"name": "e", "emptyDir": {}},
            {"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]});
        pods[0].pod = Arc::new(serde_json::from_value(json!({"spec": spec})).unwrap());
        let used = |bytes: u64| DiskUsage { bytes, inodes: 1 };
        let volume = |bytes: u64| VolumeUsage { used: used(bytes), disk: Disk::default() };
        let container = ContainerUsage { layer: used(10), logs: used(20) };
        pods[0].disk = Arc::new(Usage {
            volumes: [("e".to_owned(), volume(100)), ("v".to_owned(), volume(1000))].into(),
            containers: [("a".to_owned(), container)].into(),
            hosts_file: used(1),
            measured_at: Some(1_000_000_000),
        });
        let runtime = runtime::simulated::Simulated::new(runtime::Config::new("n", "/".as_ref()));
        let usage = NodeUsage::new(Arc::new(runtime));
        let summary =
            Summary { node: &node, pods: &pods, sample: &sample, usage: &usage, is_short: false };
        let summary = summary.encode();
        assert_eq!(summary["node"]["nodeName"], "n1");
        assert_eq!(summary["node"]["cpu"]["usageNanoCores"], 50_000_000_000_u64);
        let pod = &summary["pods"][0];
        assert_eq!(pod["podRef"], json!({"name": "p", "namespace": "n", "uid": "u"}));
        assert_eq!(pod["memory"]["workingSetBytes"], 3000);
        assert_eq!(pod["network"]["rxBytes"], 100);
        assert_eq!(pod["ephemeral-storage"]["usedBytes"], 131, "without the claimed volume");
        assert_eq!(pod["volume"][1]["pvcRef"], json!({"name": "data", "namespace": "n"}));
        let container = &pod["containers"][0];
        assert_eq!(container["cpu"]["usageNanoCores"], 500_000_000);
        assert_eq!(container["cpu"]["psi"]["some"]["avg10"], 1.5);
        assert_eq!(container["cpu"]["time"], "1970-01-01T00:16:50Z");
        assert_eq!(
            (&container["rootfs"]["usedBytes"], &container["logs"]["usedBytes"]),
            (&json!(10), &json!(20))
        );
    }
}
