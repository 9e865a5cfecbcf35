//! Requests and limits of a whole Pod, as upstream's `PodRequests` and `PodLimits`.
//!
//! The amount of a resource is the Pod-level one, if there is one. Otherwise it is that of the
//! containers and sidecars together, or of an init container with the sidecars before it, whichever
//! is larger. The Pod's overhead is added.

use super::spec;
use crate::resource_list::{self, ResourceList};
use api::quantity::Quantity;
use k8s_openapi::api::core::v1::{Container, Pod, PodSpec, ResourceRequirements};
use std::collections::BTreeMap;

type Amounts<'a> = BTreeMap<&'a str, Quantity>;
/// Selects requests or limits.
type Side = fn(&ResourceRequirements) -> Option<&ResourceList>;

/// `spec.resources`.
pub(crate) fn pod_level(pod: &Pod) -> Option<&ResourceRequirements> {
    pod.spec.as_ref()?.resources.as_ref()
}

pub(crate) fn requests(pod: &Pod) -> ResourceList {
    let Some(spec) = &pod.spec else { return ResourceList::new() };
    let mut total = total(spec, |all| all.requests.as_ref());
    add(&mut total, parse(spec.overhead.as_ref()));
    to_list(total)
}

/// Containers without a limit add nothing.
pub(crate) fn limits(pod: &Pod) -> ResourceList {
    let Some(spec) = &pod.spec else { return ResourceList::new() };
    let mut total = total(spec, |all| all.limits.as_ref());
    let mut overhead = parse(spec.overhead.as_ref());
    overhead.retain(|name, _| total.get(name).is_some_and(|limit| !limit.is_zero()));
    add(&mut total, overhead);
    to_list(total)
}

/// Requirements of the Pod's cgroup: CPU and memory are limited only if they are for all containers.
pub(crate) fn of_cgroup(pod: &Pod) -> ResourceRequirements {
    let mut limits = limits(pod);
    for name in ["cpu", "memory"] {
        let specs = pod.spec.iter();
        let mut all =
            specs.flat_map(|spec| spec.init_containers.iter().flatten().chain(&spec.containers));
        if all.any(|one| container_limit(pod, one.resources.as_ref(), name).is_none()) {
            limits.remove(name);
        }
    }
    let unless_empty = |list: ResourceList| Some(list).filter(|list| !list.is_empty());
    let (requests, limits) = (unless_empty(requests(pod)), unless_empty(limits));
    ResourceRequirements { requests, limits, claims: None }
}

/// Limit in thousandths of a container with these resources: its own, else the Pod-level one.
pub(crate) fn container_limit(
    pod: &Pod,
    own: Option<&ResourceRequirements>,
    name: &str,
) -> Option<i64> {
    [own, pod_level(pod)].into_iter().find_map(|resources| {
        resource_list::milli_value_of(resources?.limits.as_ref(), name).filter(|limit| *limit > 0)
    })
}

/// Requests of the containers alone, without Pod-level ones and overhead.
pub(super) fn container_requests(spec: &PodSpec) -> ResourceList {
    to_list(of_containers(spec, |all| all.requests.as_ref()))
}

fn total(spec: &PodSpec, side: Side) -> Amounts<'_> {
    let mut total = of_containers(spec, side);
    total.extend(parse(spec.resources.as_ref().and_then(side)));
    total
}

fn of_containers<'a>(spec: &'a PodSpec, side: Side) -> Amounts<'a> {
    let of = |container: &'a Container| parse(container.resources.as_ref().and_then(side));
    let (mut lasting, mut peaks) = (Amounts::new(), Vec::new());
    for init in spec.init_containers.iter().flatten() {
        let mut together = lasting.clone();
        add(&mut together, of(init));
        if spec::is_sidecar(init) {
            lasting = together;
        } else {
            peaks.extend(together);
        }
    }
    for container in &spec.containers {
        add(&mut lasting, of(container));
    }
    for (name, peak) in peaks {
        lasting.entry(name).and_modify(|amount| *amount = peak.max(*amount)).or_insert(peak);
    }
    lasting
}

fn parse(list: Option<&ResourceList>) -> Amounts<'_> {
    let all = list.into_iter().flatten();
    all.map(|(name, amount)| (name.as_str(), Quantity::of_validated(&amount.0))).collect()
}

fn add<'a>(total: &mut Amounts<'a>, more: Amounts<'a>) {
    for (name, amount) in more {
        total.entry(name).and_modify(|sum| *sum = sum.plus(amount)).or_insert(amount);
    }
}

fn to_list(amounts: Amounts) -> ResourceList {
    let all = amounts.into_iter();
    all.map(|(name, amount)| (name.to_owned(), resource_list::as_stored(amount))).collect()
}
