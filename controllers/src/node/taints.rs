//! Taints that follow from a node's conditions.

use jiff::Timestamp;
use k8s_openapi::{
    api::core::v1::{Node, Taint},
    apimachinery::pkg::apis::meta::v1::Time,
};

/// Set while the Ready condition is False.
pub(crate) const NOT_READY: &str = "node.kubernetes.io/not-ready";
/// Set while the Ready condition is Unknown.
pub(crate) const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
/// Set by an administrator or the cloud controllers: the machine is off, and its Pods may be replaced.
pub const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// Effect: no new Pods are scheduled.
pub const NO_SCHEDULE: &str = "NoSchedule";
/// Effect: Pods are evicted.
pub const NO_EXECUTE: &str = "NoExecute";

/// Type and status of a condition, and the taint that follows.
const CONDITION_TAINTS: [(&str, &str, &str); 6] = [
    ("Ready", "False", NOT_READY),
    ("Ready", "Unknown", UNREACHABLE),
    ("MemoryPressure", "True", "node.kubernetes.io/memory-pressure"),
    ("DiskPressure", "True", "node.kubernetes.io/disk-pressure"),
    ("PIDPressure", "True", "node.kubernetes.io/pid-pressure"),
    ("NetworkUnavailable", "True", "node.kubernetes.io/network-unavailable"),
];
/// Set while the node is cordoned.
const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";

pub fn of(node: &Node) -> &[Taint] {
    let taints = node.spec.as_ref().and_then(|spec| spec.taints.as_deref());
    taints.unwrap_or_default()
}

pub(crate) fn has(node: &Node, key: &str, effect: &str) -> bool {
    of(node).iter().any(|taint| taint.key == key && taint.effect == effect)
}

/// Keys of the NoSchedule taints for a node's conditions.
pub(crate) fn no_schedule(node: &Node) -> Vec<&'static str> {
    let conditions = node.status.as_ref().and_then(|status| status.conditions.as_deref());
    let mut wanted: Vec<&str> = conditions
        .unwrap_or_default()
        .iter()
        .flat_map(|one| {
            let matching = CONDITION_TAINTS.iter();
            matching.filter(|row| row.0 == one.type_ && row.1 == one.status).map(|row| row.2)
        })
        .collect();
    if node.spec.as_ref().is_some_and(|spec| spec.unschedulable == Some(true)) {
        wanted.push(UNSCHEDULABLE);
    }
    wanted
}

/// Handling of the NoExecute taint that follows from the Ready condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Eviction {
    /// The taint may be added.
    Begin,
    /// An existing taint stays, and is updated when `not-ready` changes to `unreachable` or back.
    Keep,
    /// The taint is removed.
    Withdraw,
}

/// Time at which the NoExecute taint of an unhealthy node was added; `None` without such a taint.
pub(crate) fn no_execute_since(node: &Node) -> Option<Timestamp> {
    let mut taints = of(node).iter().filter(|taint| is_unhealthy_no_execute(taint));
    taints.next().map(|taint| taint.time_added.as_ref().map_or(Timestamp::MIN, |time| time.0))
}

fn is_unhealthy_no_execute(taint: &Taint) -> bool {
    taint.effect == NO_EXECUTE && (taint.key == NOT_READY || taint.key == UNREACHABLE)
}

/// The taints that a node should have; `None` if it has exactly these.
pub(crate) fn wanted(node: &Node, eviction: Eviction, now: Timestamp) -> Option<Vec<Taint>> {
    let schedule = no_schedule(node);
    let execute = match super::ready(node) {
        "False" => Some(NOT_READY),
        "Unknown" => Some(UNREACHABLE),
        _ => None,
    };
    let execute = execute.filter(|_| match eviction {
        Eviction::Begin => true,
        Eviction::Keep => no_execute_since(node).is_some(),
        Eviction::Withdraw => false,
    });
    let managed = |taint: &Taint| match taint.effect.as_str() {
        NO_SCHEDULE => {
            taint.key == UNSCHEDULABLE || CONDITION_TAINTS.iter().any(|row| row.2 == taint.key)
        }
        _ => is_unhealthy_no_execute(taint),
    };
    let wanted = |taint: &Taint| match taint.effect.as_str() {
        NO_SCHEDULE => schedule.contains(&taint.key.as_str()),
        _ => execute == Some(taint.key.as_str()),
    };
    let current = of(node);
    let mut new: Vec<Taint> =
        current.iter().filter(|taint| !managed(taint) || wanted(taint)).cloned().collect();
    let mut add = |key: &str, effect: &str| {
        if !new.iter().any(|taint| taint.key == key && taint.effect == effect) {
            new.push(Taint {
                key: key.into(),
                effect: effect.into(),
                value: None,
                time_added: Some(Time(now)),
            });
        }
    };
    for key in schedule {
        add(key, NO_SCHEDULE);
    }
    if let Some(key) = execute {
        add(key, NO_EXECUTE);
    }
    (new != current).then_some(new)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::node;
    use serde_json::json;

    fn keys(node: &Node, eviction: Eviction) -> Option<Vec<(String, String)>> {
        let new = wanted(node, eviction, Timestamp::UNIX_EPOCH)?;
        Some(new.into_iter().map(|taint| (taint.key, taint.effect)).collect())
    }

    #[test]
    fn conditions_become_taints_and_other_taints_stay() {
        let one = node(
            "n",
            json!({"spec": {"taints": [
            {"key": "mine", "effect": "NoSchedule"},
            {"key": "node.kubernetes.io/memory-pressure", "effect": "NoSchedule"}]},
            "status": {"conditions": [{"type": "Ready", "status": "Unknown"},
                {"type": "DiskPressure", "status": "Unknown"}]}}),
        );
        let wanted = [("mine", NO_SCHEDULE), (UNREACHABLE, NO_SCHEDULE), (UNREACHABLE, NO_EXECUTE)];
        let wanted: Vec<(String, String)> =
            wanted.iter().map(|(key, effect)| ((*key).into(), (*effect).into())).collect();
        assert_eq!(keys(&one, Eviction::Begin), Some(wanted.clone()));
        assert_eq!(keys(&one, Eviction::Keep), Some(wanted[..2].to_vec()));
    }

    #[test]
    fn condition_taints_are_removed_from_a_healthy_node() {
        let one = node(
            "n",
            json!({"spec": {"taints": [
            {"key": UNREACHABLE, "effect": "NoExecute"}, {"key": NOT_READY, "effect": "NoSchedule"}
        ]}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}}),
        );
        assert_eq!(keys(&one, Eviction::Begin), Some(Vec::new()));
        let clean =
            node("n", json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}}));
        assert_eq!(keys(&clean, Eviction::Begin), None);
    }

    #[test]
    fn no_execute_changes_from_unreachable_to_not_ready() {
        let one = node(
            "n",
            json!({"spec": {"taints": [{"key": UNREACHABLE, "effect": "NoExecute"}]},
                "status": {"conditions": [{"type": "Ready", "status": "False"}]}}),
        );
        let scheduled = (NOT_READY.to_owned(), NO_SCHEDULE.to_owned());
        let evicted = (NOT_READY.to_owned(), NO_EXECUTE.to_owned());
        assert_eq!(keys(&one, Eviction::Keep), Some(vec![scheduled.clone(), evicted]));
        assert_eq!(keys(&one, Eviction::Withdraw), Some(vec![scheduled]));
    }
}
