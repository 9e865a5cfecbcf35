//! Choice of the Pods that make way for a critical Pod on a full node, by the rules of upstream's
//! `pkg/kubelet/preemption`: as few Guaranteed Pods as possible, then as few Burstable, then BestEffort ones. Pure.

use super::admission::{self, NodeCapacity, request};
use super::qos::{self, QosClass};
use super::spec;
use k8s_openapi::api::core::v1::Pod;
use std::sync::Arc;

/// Amounts that are missing, by resource.
type Needs<'a> = Vec<(&'a str, i64)>;

/// The Pods to end so that `pod` fits; `None` if it may not preempt, or that would not get it admitted.
pub(super) fn victims(
    pod: &Pod,
    others: &[Arc<Pod>],
    capacity: &NodeCapacity,
) -> Option<Vec<Arc<Pod>>> {
    let unlimited =
        NodeCapacity { max_pods: u32::MAX, allocatable: crate::resource_list::ResourceList::new() };
    if !spec::is_critical(pod) || admission::check(pod, others, &unlimited).is_some() {
        return None;
    }
    let shortages = admission::shortages(pod, others, capacity);
    let needs: Needs = shortages
        .iter()
        .map(|one| (one.name, one.requested.saturating_add(one.used) - one.allocatable))
        .collect();
    let mut rest: Vec<_> = others.iter().filter(|other| outranks(pod, other)).cloned().collect();
    let mut victims = Vec::new();
    for class in [QosClass::Guaranteed, QosClass::Burstable, QosClass::BestEffort] {
        let mut candidates: Vec<_> = rest.extract_if(.., |one| qos::class(one) == class).collect();
        // Of two Pods that help equally, the smaller one goes.
        candidates.sort_by_cached_key(|one| (request(one, "memory"), request(one, "cpu")));
        let mut left = without(&without(&needs, &rest), &victims);
        while !left.is_empty() {
            let distances = candidates.iter().map(|one| distance(&left, one)).enumerate();
            let victim = candidates.remove(distances.min_by(|a, b| a.1.total_cmp(&b.1))?.0);
            left = without(&left, std::slice::from_ref(&victim));
            victims.push(victim);
        }
    }
    Some(victims)
}

fn outranks(critical: &Pod, other: &Pod) -> bool {
    let priority = |pod: &Pod| pod.spec.as_ref()?.priority;
    !spec::is_critical(other)
        || priority(critical).zip(priority(other)).is_some_and(|(own, other)| own > other)
}

/// The needs that are left when these Pods have ended.
fn without<'a>(needs: &Needs<'a>, pods: &[Arc<Pod>]) -> Needs<'a> {
    let left = needs.iter().map(|&(name, amount)| {
        (name, pods.iter().map(|pod| request(pod, name)).fold(amount, i64::saturating_sub))
    });
    left.filter(|(_, amount)| *amount > 0).collect()
}

/// Sum of the squares of the shares of the needs that a Pod's end leaves open.
fn distance(needs: &Needs, pod: &Pod) -> f64 {
    needs
        .iter()
        .map(|&(name, amount)| {
            ((amount - request(pod, name)).max(0) as f64 / amount as f64).powi(2)
        })
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    fn pod(cpus: u32, is_guaranteed: bool, priority: i32) -> Arc<Pod> {
        let requests = json!({"cpu": cpus.to_string(), "memory": "1Mi"});
        let resources = json!({"requests": requests, "limits": is_guaranteed.then_some(&requests)});
        let spec = json!({"priority": priority, "containers": [{"resources": resources}]});
        Arc::new(from_value(json!({"spec": spec})).unwrap())
    }

    #[test]
    fn the_fewest_and_smallest_pods_of_the_lowest_class_are_preempted() {
        const CRITICAL: i32 = 2_000_000_000;
        let others = [pod(3, false, 0), pod(1, false, 0), pod(4, true, 0), pod(2, false, CRITICAL)];
        let capacity =
            NodeCapacity { max_pods: 10, allocatable: from_value(json!({"cpu": "10"})).unwrap() };
        let preempted = |cpus, priority| {
            let victims = victims(&pod(cpus, false, priority), &others, &capacity)?;
            Some(victims.iter().map(|one| request(one, "cpu") / 1000).collect::<Vec<_>>())
        };
        assert_eq!(preempted(1, 1000), None);
        assert_eq!(preempted(1, CRITICAL), Some(vec![1]));
        assert_eq!(preempted(4, CRITICAL), Some(vec![3, 1]));
        assert_eq!(preempted(5, CRITICAL), Some(vec![4, 1]));
        assert_eq!(preempted(9, CRITICAL), None);
        assert_eq!(preempted(9, CRITICAL + 1), Some(vec![4, 3, 2]));
    }
}
