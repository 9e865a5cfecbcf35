//! Quality of service classes of Pods, and the cgroup settings that follow from resources.
//!
//! A Pod is *Guaranteed* when every container limits CPU and memory and requests exactly that,
//! *BestEffort* when no container requests or limits either, and *Burstable* otherwise. Pod-level
//! resources replace those of the containers.

use super::{requirements, spec};
use crate::resource_list::{
    ResourceList, huge_page_size, integer_value, integer_value_of, milli_value_of,
};
use k8s_openapi::api::core::v1::{Container, Pod, ResourceRequirements};
use runtime::Resources;
use runtime::cgroup::huge_pages;
use std::collections::BTreeMap;

pub(crate) const BURSTABLE_CGROUP: &str = "burstable";
pub(crate) const BEST_EFFORT_CGROUP: &str = "besteffort";
const GUARANTEED_OOM_SCORE_ADJ: i32 = -997;

/// Bounds of `cpu.shares` in the kernel.
const MIN_CPU_SHARES: i64 = 2;
const MAX_CPU_SHARES: i64 = 262_144;
/// `cpu.shares` of one CPU.
const SHARES_PER_CPU: i64 = 1024;
const CPU_PERIOD_MICROS: i64 = 100_000;
/// Lower bound of the CPU quota in the kernel.
const MIN_CPU_QUOTA_MICROS: i64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QosClass {
    Guaranteed,
    Burstable,
    BestEffort,
}

impl QosClass {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Guaranteed => "Guaranteed",
            Self::Burstable => "Burstable",
            Self::BestEffort => "BestEffort",
        }
    }
}

/// The class in the Pod's status, or the one that follows from its resources.
pub(crate) fn class(pod: &Pod) -> QosClass {
    let stored = pod.status.as_ref().and_then(|status| status.qos_class.as_deref());
    match stored {
        Some("Guaranteed") => QosClass::Guaranteed,
        Some("Burstable") => QosClass::Burstable,
        Some("BestEffort") => QosClass::BestEffort,
        _ => computed_class(pod),
    }
}

fn computed_class(pod: &Pod) -> QosClass {
    let Some(spec) = &pod.spec else { return QosClass::BestEffort };
    let pod_level = class_of([spec.resources.as_ref()].into_iter());
    if pod_level != QosClass::BestEffort {
        return pod_level;
    }
    let containers = spec.init_containers.iter().flatten().chain(&spec.containers);
    class_of(containers.map(|container| container.resources.as_ref()))
}

fn class_of<'a>(all: impl Iterator<Item = Option<&'a ResourceRequirements>>) -> QosClass {
    let (mut has_any, mut is_exact) = (false, true);
    for resources in all {
        let requests = resources.and_then(|resources| resources.requests.as_ref());
        let limits = resources.and_then(|resources| resources.limits.as_ref());
        for name in ["cpu", "memory"] {
            let (request, limit) = (milli_value_of(requests, name), milli_value_of(limits, name));
            has_any |= request.unwrap_or(0) > 0 || limit.unwrap_or(0) > 0;
            is_exact &= limit.is_some_and(|limit| limit > 0 && request.unwrap_or(limit) == limit);
        }
    }
    match (has_any, is_exact) {
        (false, _) => QosClass::BestEffort,
        (true, true) => QosClass::Guaranteed,
        (true, false) => QosClass::Burstable,
    }
}

/// Path of a Pod's cgroup below that of the node.
pub(crate) fn cgroup(pod: &Pod) -> String {
    let uid = pod.metadata.uid.as_deref().unwrap_or_default();
    match class(pod) {
        QosClass::Guaranteed => format!("pod{uid}"),
        QosClass::Burstable => format!("{BURSTABLE_CGROUP}/pod{uid}"),
        QosClass::BestEffort => format!("{BEST_EFFORT_CGROUP}/pod{uid}"),
    }
}

/// Cgroup settings of one container. `memory_capacity`, the node's in bytes, is for
/// `oom_score_adj`.
pub(crate) fn container_resources(
    pod: &Pod,
    container: &Container,
    memory_capacity: i64,
) -> Resources {
    let own = container.resources.as_ref();
    let request = milli_value_of(own.and_then(|own| own.requests.as_ref()), "cpu");
    let cpu = requirements::container_limit(pod, own, "cpu");
    let memory = requirements::container_limit(pod, own, "memory");
    // Pages that only other containers have asked for are not for this one.
    let sizes = huge_page_limits(Some(&requirements::limits(pod))).into_keys();
    let mut huge_pages: BTreeMap<String, u64> = sizes.map(|size| (size, 0)).collect();
    for resources in [requirements::pod_level(pod), own].into_iter().flatten() {
        huge_pages.extend(huge_page_limits(resources.limits.as_ref()));
    }
    let oom_score_adj = Some(oom_score_adj(pod, container, memory_capacity));
    Resources { oom_score_adj, huge_pages, ..from_millis(request.or(cpu), cpu, memory) }
}

/// Upstream's `GetContainerOOMScoreAdjust`: the more memory a container requests, the later the
/// kernel kills it.
fn oom_score_adj(pod: &Pod, container: &Container, memory_capacity: i64) -> i32 {
    let Some(spec) = &pod.spec else { return 1000 };
    let is_node_critical = spec::is_critical(pod)
        && spec.priority_class_name.as_deref() == Some("system-node-critical");
    match class(pod) {
        _ if is_node_critical => return GUARANTEED_OOM_SCORE_ADJ,
        QosClass::Guaranteed => return GUARANTEED_OOM_SCORE_ADJ,
        QosClass::BestEffort => return 1000,
        QosClass::Burstable => {}
    }
    let memory = |resources: &Option<ResourceRequirements>| {
        integer_value_of(resources.as_ref()?.requests.as_ref(), "memory")
    };
    let mut request = memory(&container.resources).unwrap_or(0);
    let inits = spec.init_containers.as_deref().unwrap_or_default();
    if inits.iter().any(|init| init.name == container.name && spec::is_sidecar(init)) {
        // A sidecar is not killed before the containers that it serves.
        let mains = spec.containers.iter().map(|main| memory(&main.resources).unwrap_or(0));
        request = request.max(mains.min().unwrap_or(0));
    }
    if let Some(whole) = memory(&spec.resources) {
        let assigned = integer_value_of(Some(&requirements::container_requests(spec)), "memory");
        let count = i64::try_from(inits.len() + spec.containers.len()).unwrap_or(1).max(1);
        request += (whole - assigned.unwrap_or(0)).max(0) / count;
    }
    let share = 1000 * request / memory_capacity.max(1);
    i32::try_from((1000 - share).clamp(3, 999)).unwrap_or(999)
}

/// Cgroup settings of a whole Pod, as upstream's `ResourceConfigForPod`.
pub(crate) fn pod_resources(pod: &Pod) -> Resources {
    let all = requirements::of_cgroup(pod);
    let limit = |name: &str| milli_value_of(all.limits.as_ref(), name).filter(|limit| *limit > 0);
    // Overhead alone gives no weight.
    let request =
        milli_value_of(all.requests.as_ref(), "cpu").filter(|_| class(pod) != QosClass::BestEffort);
    let huge_pages = huge_page_limits(all.limits.as_ref());
    Resources { huge_pages, ..from_millis(request, limit("cpu"), limit("memory")) }
}

fn huge_page_limits(list: Option<&ResourceList>) -> BTreeMap<String, u64> {
    let limits = list.into_iter().flatten().filter_map(|(name, amount)| {
        Some((
            huge_pages::size_name(huge_page_size(name)?),
            u64::try_from(integer_value(amount)).ok()?,
        ))
    });
    limits.collect()
}

/// Settings with the higher limits of both; 0 is no limit.
pub(crate) fn widest(one: &Resources, other: &Resources) -> Resources {
    let wider = |one: i64, other: i64| if one == 0 || other == 0 { 0 } else { one.max(other) };
    Resources {
        cpu_quota: wider(one.cpu_quota, other.cpu_quota),
        memory_bytes: wider(one.memory_bytes, other.memory_bytes),
        ..other.clone()
    }
}

fn from_millis(
    cpu_request: Option<i64>,
    cpu_limit: Option<i64>,
    memory_limit: Option<i64>,
) -> Resources {
    Resources {
        cpu_shares: cpu_shares(cpu_request.unwrap_or(0)),
        cpu_quota: cpu_limit.map_or(0, cpu_quota_micros),
        cpu_period: u64::try_from(CPU_PERIOD_MICROS).unwrap_or_default(),
        memory_bytes: memory_limit.map_or(0, |millis| (millis + 999) / 1000),
        ..Resources::default()
    }
}

pub(crate) fn cpu_shares(milli_cpus: i64) -> u64 {
    let shares = milli_cpus.saturating_mul(SHARES_PER_CPU) / 1000;
    u64::try_from(shares.clamp(MIN_CPU_SHARES, MAX_CPU_SHARES)).unwrap_or_default()
}

fn cpu_quota_micros(milli_cpus: i64) -> i64 {
    (milli_cpus.saturating_mul(CPU_PERIOD_MICROS) / 1000).max(MIN_CPU_QUOTA_MICROS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod_of(resources: serde_json::Value) -> Pod {
        serde_json::from_value(json!({
            "metadata": {"name": "p", "uid": "u"},
            "spec": {"containers": [{"name": "c", "image": "i", "resources": resources}]},
        }))
        .unwrap()
    }

    /// Settings of a Pod's cgroup, then of its containers', on a node with 1000 bytes of memory.
    fn settings<T>(spec: serde_json::Value, pick: impl Fn(Resources) -> T) -> Vec<T> {
        let pod: Pod = serde_json::from_value(json!({"spec": spec})).unwrap();
        let all = spec::containers(&pod);
        let containers = all.iter().map(|(_, one)| container_resources(&pod, one, 1000));
        [pod_resources(&pod)].into_iter().chain(containers).map(pick).collect()
    }

    #[test]
    fn pod_level_limits_reach_containers_and_overhead_only_the_pod() {
        let own = json!({"limits": {"memory": "100", "cpu": "1", "hugepages-2Mi": "4Mi"}});
        let spec = json!({"resources": {"limits": {"memory": "300"}},
            "overhead": {"memory": "10", "cpu": "1"},
            "containers": [{"name": "a", "resources": own}, {"name": "b"}]});
        let found = settings(spec, |all| (all.memory_bytes, all.cpu_quota, all.huge_pages["2MB"]));
        assert_eq!(found, [(310, 0, 4 << 20), (100, 100_000, 4 << 20), (300, 0, 0)]);
    }

    #[test]
    fn sidecars_pod_level_requests_and_critical_priority_lower_the_oom_score() {
        let scores = |spec| settings(spec, |all| all.oom_score_adj.unwrap_or(0)).split_off(1);
        let mut spec = json!({"initContainers": [{"name": "s", "restartPolicy": "Always"}, {"name": "i"}],
            "containers": [{"name": "a", "resources": {"requests": {"memory": "100"}}}]});
        assert_eq!(scores(spec.clone()), [900, 999, 900]);
        spec["resources"] = json!({"requests": {"memory": "400"}});
        assert_eq!(scores(spec.clone()), [800, 900, 800]);
        spec["priorityClassName"] = "system-node-critical".into();
        spec["priority"] = 2_000_001_000.into();
        assert_eq!(scores(spec), [-997; 3]);
    }

    #[test]
    fn the_class_follows_from_requests_and_limits() {
        assert_eq!(class(&pod_of(json!({}))), QosClass::BestEffort);
        assert_eq!(class(&pod_of(json!({"requests": {"cpu": "1"}}))), QosClass::Burstable);
        let exact = json!({"limits": {"cpu": "1", "memory": "1Gi"}});
        assert_eq!(class(&pod_of(exact.clone())), QosClass::Guaranteed);
        assert_eq!(cgroup(&pod_of(exact)), "podu");
        assert_eq!(cgroup(&pod_of(json!({}))), "besteffort/podu");
    }

    #[test]
    fn resources_become_cpu_shares_cpu_quota_and_a_memory_limit() {
        let resources = json!({
            "requests": {"cpu": "250m", "memory": "32Mi"},
            "limits": {"cpu": "500m", "memory": "64Mi"},
        });
        let pod = pod_of(resources);
        let cgroup_settings =
            container_resources(&pod, &pod.spec.as_ref().unwrap().containers[0], 1 << 30);
        assert_eq!((cgroup_settings.cpu_shares, cgroup_settings.cpu_quota), (256, 50_000));
        assert_eq!(cgroup_settings.memory_bytes, 64 << 20);
        assert_eq!(cgroup_settings.oom_score_adj, Some(1000 - 31));
    }
}
