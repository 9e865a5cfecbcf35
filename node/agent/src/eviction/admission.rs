//! Admission of new Pods under pressure, as `Admit` of upstream's eviction manager. Pure.

use crate::node::conditions::Pressure;
use crate::pod::admission::Rejection;
use crate::pod::qos::{self, QosClass};
use crate::pod::spec;
use k8s_openapi::api::core::v1::{Pod, Taint};

/// Rejects all but critical Pods. Memory pressure alone rejects only BestEffort Pods that don't
/// tolerate it.
pub(crate) fn check(pod: &Pod, pressure: Pressure) -> Option<Rejection> {
    let Pressure { memory, disk, pids } = pressure;
    let is_affected = disk || pids || (memory && !tolerates_memory_pressure(pod));
    if !is_affected || spec::is_critical(pod) {
        return None;
    }
    let all = [(memory, "MemoryPressure"), (disk, "DiskPressure"), (pids, "PIDPressure")];
    let names: Vec<&str> = all.iter().filter(|(holds, _)| *holds).map(|(_, name)| *name).collect();
    let message = format!("The node had condition: [{}]. ", names.join(" "));
    Some(Rejection { reason: "Evicted".into(), message })
}

fn tolerates_memory_pressure(pod: &Pod) -> bool {
    let key = "node.kubernetes.io/memory-pressure".to_owned();
    let taint = Taint { key, effect: "NoSchedule".into(), ..Taint::default() };
    let tolerations = pod.spec.as_ref().and_then(|spec| spec.tolerations.as_deref());
    qos::class(pod) != QosClass::BestEffort
        || client::toleration::is_tolerated(&taint, tolerations.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn memory_pressure_rejects_best_effort_pods_and_disk_pressure_all_but_critical_ones() {
        let specs = [
            json!({"containers": []}),
            json!({"containers": [], "tolerations": [{"operator": "Exists"}]}),
            json!({"containers": [{"name": "c", "resources": {"requests": {"cpu": "1"}}}]}),
            json!({"containers": [], "priority": 2_000_000_000}),
        ];
        let pods = specs.map(|spec| serde_json::from_value::<Pod>(json!({"spec": spec})).unwrap());
        let rejected = |memory, disk| {
            pods.each_ref().map(|pod| check(pod, Pressure { memory, disk, pids: false }).is_some())
        };
        assert_eq!(rejected(false, false), [false; 4]);
        assert_eq!(rejected(true, false), [true, false, false, false]);
        assert_eq!(rejected(false, true), [true, true, true, false]);
    }
}
