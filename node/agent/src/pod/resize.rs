//! In-place resize of running containers.
//!
//! As in upstream's kubelet, resources have three states. *Desired* ones are in the API object.
//! *Allocated* ones fit on the node beside its other Pods: the worker's copy of the Pod has them,
//! so that everything else follows them. *Actuated* ones are in the cgroups; until those follow,
//! the status shows the old values.

use super::admission::{self, NodeCapacity};
use super::qos;
use super::requirements::{self, pod_level};
use super::runtime_pod::RuntimePod;
use super::spec;
use super::worker_state::{ResizePending, ResizeState};
use crate::resource_list::{self, milli_value_of};
use api::quantity::Quantity;
use k8s_openapi::api::core::v1::{Container, ContainerStatus, Pod, PodSpec, ResourceRequirements};
use runtime::{Resources, Runtime, Sandbox};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// Interval between attempts of a resize that was deferred or has failed.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Resources of containers by name.
pub(crate) type ResourcesByName = HashMap<String, Option<ResourceRequirements>>;

/// Whether two versions of a Pod have the same resources. Containers that only one of them has are
/// new, not resized.
pub(crate) fn has_same_resources(one: &Pod, other: &Pod) -> bool {
    let is_same = |container: &Container| {
        let counterpart = spec::container(other, &container.name);
        counterpart.is_none_or(|(_, found)| found.resources == container.resources)
    };
    pod_level(one) == pod_level(other)
        && spec::containers(one).iter().all(|(_, container)| is_same(container))
}

/// Init containers and containers, mutable.
fn containers_mut(spec: &mut PodSpec) -> impl Iterator<Item = &mut Container> {
    spec.init_containers.iter_mut().flatten().chain(&mut spec.containers)
}

/// Returns the Pod with the resources of another version of it.
pub(crate) fn with_resources(pod: &Pod, allocated: &Pod) -> Pod {
    let mut pod = pod.clone();
    let Some(spec) = &mut pod.spec else { return pod };
    spec.resources = pod_level(allocated).cloned();
    for container in containers_mut(spec) {
        if let Some((_, old)) = spec::container(allocated, &container.name) {
            container.resources.clone_from(&old.resources);
        }
    }
    pod
}

/// Returns the Pod with the resources that an earlier agent has allocated: those in the status of
/// the containers that run.
pub(crate) fn with_reported_resources(pod: &Pod, is_running: impl Fn(&str) -> bool) -> Pod {
    let mut reported = pod.clone();
    let status = pod.status.as_ref();
    let statuses = status.into_iter().flat_map(|status| {
        let inits = status.init_container_statuses.iter().flatten();
        status.container_statuses.iter().flatten().chain(inits)
    });
    let statuses: HashMap<&str, &ContainerStatus> =
        statuses.map(|one| (one.name.as_str(), one)).collect();
    let Some(spec) = &mut reported.spec else { return reported };
    for container in containers_mut(spec) {
        let status = statuses.get(container.name.as_str());
        if let Some(resources) = status.and_then(|status| status.resources.clone())
            && is_running(&container.name)
        {
            container.resources = Some(resources);
        }
    }
    if let Some(resources) = status.and_then(|status| status.resources.as_ref())
        && statuses.keys().any(|name| is_running(name))
    {
        restore_pod_level(spec, resources);
    }
    reported
}

/// Sets Pod-level resources to those of a status, which include the overhead.
fn restore_pod_level(spec: &mut PodSpec, reported: &ResourceRequirements) {
    let Some(own) = &mut spec.resources else { return };
    for (own, reported) in
        [(&mut own.requests, &reported.requests), (&mut own.limits, &reported.limits)]
    {
        for (name, amount) in own.iter_mut().flatten() {
            let [total, overhead] = [reported, &spec.overhead]
                .map(|list| Some(Quantity::of_validated(&list.as_ref()?.get(name)?.0)));
            let net = total.map(|total| total.minus(overhead.unwrap_or_default()));
            if let Some(net) =
                net.filter(|net| net.sign() > 0 && *net != Quantity::of_validated(&amount.0))
            {
                *amount = resource_list::as_stored(net);
            }
        }
    }
}

/// Running containers whose limits at the runtime differ from the allocated ones, with the
/// resources that their status shows meanwhile. An agent that ended in the middle of a resize
/// leaves such.
pub(crate) fn not_actuated(
    pod: &Pod,
    runtime_pod: &RuntimePod,
    memory_capacity: i64,
) -> ResourcesByName {
    let differing = runtime_pod.running().filter_map(|running| {
        let (_, container) = spec::container(pod, &running.config.name)?;
        let allocated = qos::container_resources(pod, &container, memory_capacity);
        let differs = limits(&allocated) != limits(&running.config.resources);
        differs.then(|| (container.name.clone(), container.resources.clone()))
    });
    differing.collect()
}

/// The settings that a resize changes.
fn limits(all: &Resources) -> (u64, i64, i64) {
    (all.cpu_shares, all.cpu_quota, all.memory_bytes)
}

/// Whether the cgroup of a running Pod lacks its allocated resources.
pub(crate) fn is_pod_outdated(pod: &Pod, runtime_pod: &RuntimePod) -> bool {
    let sandbox = runtime_pod.sandbox.as_ref().filter(|sandbox| sandbox.ready);
    sandbox.is_some_and(|one| limits(&one.config.resources) != limits(&qos::pod_resources(pod)))
}

/// Adds the running containers whose resources change from one version of the Pod to another.
pub(crate) fn add_changed(
    actuated: &mut ResourcesByName,
    runtime_pod: &RuntimePod,
    old: &Pod,
    new: &Pod,
) {
    let affects_all = pod_level(old) != pod_level(new);
    for running in runtime_pod.running() {
        let name = &running.config.name;
        let of = |pod: &Pod| spec::container(pod, name).and_then(|(_, one)| one.resources.clone());
        if affects_all || of(old) != of(new) {
            actuated.entry(name.clone()).or_insert_with(|| of(old));
        }
    }
}

/// Why the node cannot allocate the desired resources of a running Pod now; `None` when it can.
pub(crate) fn check(
    pod: &Pod,
    others: &[Arc<Pod>],
    capacity: &NodeCapacity,
) -> Option<ResizePending> {
    if let Some(message) = admission::exceeds_capacity(pod, capacity) {
        return Some(ResizePending::Infeasible(message));
    }
    let rejection = admission::exceeds_free_resources(pod, others, capacity);
    rejection.map(|rejection| ResizePending::Deferred(rejection.message))
}

/// Whether the resize policy asks for a restart to get from the actuated to the allocated
/// resources.
pub(crate) fn needs_restart(pod: &Pod, container: &Container, state: &ResizeState) -> bool {
    let Some(actuated) = state.actuated.get(&container.name) else { return false };
    let amounts = |pod: &Pod, own: Option<&ResourceRequirements>, name: &str| {
        let request = milli_value_of(own.and_then(|own| own.requests.as_ref()), name);
        (request.unwrap_or(0), requirements::container_limit(pod, own, name))
    };
    let before = state.actuated_pod.as_deref().unwrap_or(pod);
    container.resize_policy.iter().flatten().any(|policy| {
        let name = policy.resource_name.as_str();
        policy.restart_policy == "RestartContainer"
            && amounts(pod, container.resources.as_ref(), name)
                != amounts(before, actuated.as_ref(), name)
    })
}

/// Resources of a Pod in the notes of upstream's resize events.
pub(crate) fn event_summary(pod: &Pod, error: Option<&str>) -> Value {
    let list = |containers: &[Container]| -> Value {
        let one = |container: &Container| {
            let resources = container.resources.clone().unwrap_or_default();
            json!({"name": container.name, "resources": resources})
        };
        containers.iter().map(one).collect()
    };
    let spec = pod.spec.as_ref();
    let inits = spec.and_then(|spec| spec.init_containers.as_deref()).unwrap_or_default();
    let mut summary = json!({
        "containers": list(spec.map(|spec| spec.containers.as_slice()).unwrap_or_default()),
        "generation": pod.metadata.generation.unwrap_or(0),
    });
    if !inits.is_empty() {
        summary["initContainers"] = list(inits);
    }
    if let Some(error) = error {
        summary["error"] = error.into();
    }
    summary
}

/// Raises the limits of the Pod's cgroup to the allocated ones, and lowers none.
pub(crate) async fn raise_pod(
    runtime: &dyn Runtime,
    runtime_pod: &mut RuntimePod,
    pod: &Pod,
) -> runtime::Result<()> {
    let Some(sandbox) = &mut runtime_pod.sandbox else { return Ok(()) };
    let raised = qos::widest(&sandbox.config.resources, &qos::pod_resources(pod));
    update_pod(runtime, sandbox, raised).await
}

async fn update_pod(
    runtime: &dyn Runtime,
    sandbox: &mut Sandbox,
    resources: Resources,
) -> runtime::Result<()> {
    let resources = Resources { pids: sandbox.config.resources.pids, ..resources };
    if resources != sandbox.config.resources {
        runtime.update_pod_sandbox(&sandbox.id, &resources).await?;
        sandbox.config.resources = resources;
    }
    Ok(())
}

/// Changes the cgroups of the Pod and of the containers in `actuated` to the allocated resources.
/// The Pod's cgroup is raised first and lowered last, because it bounds those of its containers.
pub(crate) async fn actuate(
    runtime: &dyn Runtime,
    runtime_pod: &mut RuntimePod,
    pod: &Pod,
    actuated: &ResourcesByName,
    memory_capacity: i64,
) -> Result<(), String> {
    let failed = |error: runtime::Error| stdx::chain(&error);
    let mut updates = Vec::new();
    for running in runtime_pod.running() {
        let name = &running.config.name;
        let container = spec::container(pod, name).filter(|_| actuated.contains_key(name));
        let Some((_, container)) = container else { continue };
        let resources = qos::container_resources(pod, &container, memory_capacity);
        if lowers_memory(&running.config.resources, &resources) {
            let used = runtime.container_stats(&running.id).await.map_err(failed)?.memory.usage;
            check_memory(&format!("container {name:?}"), &resources, used)?;
        }
        updates.push((running.id.clone(), resources));
    }
    let target = qos::pod_resources(pod);
    if let Some(sandbox) = &runtime_pod.sandbox
        && lowers_memory(&sandbox.config.resources, &target)
    {
        let stats = runtime.stats().await.map_err(failed)?;
        let used = stats.sandboxes.get(&sandbox.id).map_or(0, |one| one.total.memory.usage);
        check_memory("pod", &target, used)?;
    }
    raise_pod(runtime, runtime_pod, pod).await.map_err(failed)?;
    for (id, resources) in updates {
        runtime.update_container(&id, &resources).await.map_err(failed)?;
    }
    let Some(sandbox) = &mut runtime_pod.sandbox else { return Ok(()) };
    update_pod(runtime, sandbox, target).await.map_err(failed)
}

fn lowers_memory(old: &Resources, new: &Resources) -> bool {
    new.memory_bytes > 0 && (old.memory_bytes == 0 || new.memory_bytes < old.memory_bytes)
}

/// Upstream's `validateMemoryResizeAction`: on cgroup v2, such a limit kills processes.
fn check_memory(subject: &str, resources: &Resources, used: u64) -> Result<(), String> {
    let limit = resources.memory_bytes.unsigned_abs();
    if used < limit {
        return Ok(());
    }
    Err(format!(
        "cannot decrease memory limits: attempting to set {subject} memory limit ({limit}) below \
         current usage ({used})"
    ))
}
