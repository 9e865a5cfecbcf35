//! Chooses the Pod to evict and words the reason, as upstream's `eviction/helpers.go` does. Pure.

use super::tracker::Shortage;
use crate::pod::{requirements, spec};
use crate::resource_list::integer_value_of;
use crate::threshold::Signal;
use api::quantity::{Format, Quantity};
use k8s_openapi::api::core::v1::{Pod, ResourceRequirements};
use std::cmp::Reverse;
use std::sync::Arc;

/// If all Pods together can't end a shortage of disk space, those with less than this part of the
/// missing amount stay. Upstream evicts them all, to no avail.
const NEGLIGIBLE_DIVISOR: u64 = 10;

/// A Pod with its usage of the resource that is short.
pub(super) struct Candidate {
    pub(super) pod: Arc<Pod>,
    pub(super) used: u64,
}

/// The next Pod to evict: Pods above their request first, then by priority, then by usage above the
/// request.
pub(super) fn choose<'a>(shortage: &Shortage, all: &'a [Candidate]) -> Option<&'a Candidate> {
    let evictable = || all.iter().filter(|one| !spec::is_critical(&one.pod));
    let signal = shortage.signal;
    let missing = shortage.goal.saturating_sub(shortage.available);
    let can_end = !signal.is_disk() || evictable().map(|one| one.used).sum::<u64>() >= missing;
    let useful = evictable().filter(|one| can_end || one.used > missing / NEGLIGIBLE_DIVISOR);
    useful.min_by_key(|one| {
        let request = integer_value_of(Some(&requirements::requests(&one.pod)), signal.resource());
        let excess = i128::from(one.used) - i128::from(request.unwrap_or(0));
        (signal != Signal::Pids && excess <= 0, spec::priority(&one.pod), Reverse(excess))
    })
}

/// Message for status and event. `containers` has their usage by name.
pub(super) fn message(
    shortage: &Shortage,
    victim: &Candidate,
    containers: &[(String, u64)],
) -> String {
    let (signal, pod) = (shortage.signal, &*victim.pod);
    let resource = signal.resource();
    let is_count = signal == Signal::Pids || signal.counts_inodes();
    let format = if is_count { Format::Decimal } else { Format::Binary };
    let quantity =
        |amount: u64| Quantity::from_value(amount.try_into().unwrap_or(i64::MAX), format);
    let request = |resources: Option<&ResourceRequirements>| {
        Some(Quantity::of_validated(&resources?.requests.as_ref()?.get(resource)?.0))
    };
    let (threshold, available) = (quantity(shortage.threshold), quantity(shortage.available));
    let mut message = format!(
        "The node was low on resource: {resource}. Threshold quantity: {threshold}, available: \
         {available}. "
    );
    let mut add = |kind: &str, name: &str, used: Quantity, request: Quantity| {
        message += &format!(
            "{kind} {name} was using {used}, request is {request}, has larger consumption of \
             {resource}. "
        );
    };
    if let Some(request) = request(requirements::pod_level(pod)) {
        add("Pod", &spec::id(pod).name, quantity(victim.used), request);
    }
    for (name, used) in containers {
        let Some((_, container)) = spec::container(pod, name) else { continue };
        let request = request(container.resources.as_ref()).unwrap_or_default();
        if quantity(*used) > request {
            add("Container", name, quantity(*used), request);
        }
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn candidate(name: &str, priority: i32, request: &str, used: u64) -> Candidate {
        let requests = json!({"memory": request, "ephemeral-storage": request});
        let pod = json!({"metadata": {"name": name}, "spec": {"priority": priority,
            "containers": [{"name": "c", "resources": {"requests": requests}}]}});
        Candidate { pod: Arc::new(serde_json::from_value(pod).unwrap()), used }
    }

    fn shortage(signal: Signal, goal: u64) -> Shortage {
        Shortage { signal, is_soft: false, threshold: goal, available: 0, goal }
    }

    /// Names of the Pods that are evicted while this amount is missing.
    fn order(signal: Signal, missing: u64) -> String {
        let mut all = vec![
            candidate("critical", 2_000_000_000, "0", 9000),
            candidate("within", -1, "500", 400),
            candidate("important", 9, "0", 800),
            candidate("over", 0, "300", 310),
            candidate("greedy", 0, "0", 50),
        ];
        let mut names = Vec::new();
        while let Some(victim) = choose(&shortage(signal, missing), &all) {
            let name = spec::id(&victim.pod).name;
            all.retain(|one| spec::id(&one.pod).name != name);
            names.push(name);
        }
        names.join(" ")
    }

    #[test]
    fn requests_come_before_priority_and_priority_before_usage() {
        assert_eq!(order(Signal::Memory, 1), "greedy over important within");
        assert_eq!(order(Signal::NodeFs, 1), "greedy over important within");
        assert_eq!(order(Signal::NodeFsInodes, 1), "within over greedy important");
        assert_eq!(order(Signal::Pids, 1), "within over greedy important");
    }

    #[test]
    fn small_pods_stay_when_other_files_have_filled_the_disk() {
        assert_eq!(order(Signal::NodeFs, 5000), "important");
        assert_eq!(order(Signal::NodeFs, 1 << 30), "");
    }

    #[test]
    fn the_message_names_containers_above_their_request() {
        let victim = candidate("p", 0, "1Mi", 3 << 20);
        let found = message(&shortage(Signal::Memory, 1 << 30), &victim, &[("c".into(), 2 << 20)]);
        let expected = "The node was low on resource: memory. Threshold quantity: 1Gi, available: 0. \
                        Container c was using 2Mi, request is 1Mi, has larger consumption of memory. ";
        assert_eq!(found, expected);
    }
}
