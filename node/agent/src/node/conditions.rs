//! Node conditions: `Ready`, `MemoryPressure`, `DiskPressure` and `PIDPressure`.

use k8s_openapi::api::core::v1::NodeCondition;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pressure {
    pub(crate) memory: bool,
    pub(crate) disk: bool,
    pub(crate) pids: bool,
}

/// All conditions. `not_ready` is the reason why the node cannot run Pods. Transition times are
/// those of `stored` where the status is the same.
pub(crate) fn conditions(
    pressure: Pressure,
    not_ready: Option<&str>,
    stored: &[NodeCondition],
    now: &Time,
) -> Vec<NodeCondition> {
    let one = |type_: &str, holds: bool, reason: &str, message: &str| {
        let status = if holds { "True" } else { "False" };
        let old = stored.iter().find(|old| old.type_ == type_ && old.status == status);
        let since = old.and_then(|old| old.last_transition_time.clone());
        NodeCondition {
            last_heartbeat_time: Some(now.clone()),
            last_transition_time: since.or_else(|| Some(now.clone())),
            message: Some(message.into()),
            reason: Some(reason.into()),
            status: status.into(),
            type_: type_.into(),
        }
    };
    let pick = |has_pressure: bool, [reason, message, no_reason, no_message]: [&'static str; 4]| {
        if has_pressure { (reason, message) } else { (no_reason, no_message) }
    };
    let memory = pick(
        pressure.memory,
        [
            "KubeletHasInsufficientMemory",
            "kubelet has insufficient memory available",
            "KubeletHasSufficientMemory",
            "kubelet has sufficient memory available",
        ],
    );
    let disk = pick(
        pressure.disk,
        [
            "KubeletHasDiskPressure",
            "kubelet has disk pressure",
            "KubeletHasNoDiskPressure",
            "kubelet has no disk pressure",
        ],
    );
    let pids = pick(
        pressure.pids,
        [
            "KubeletHasInsufficientPID",
            "kubelet has insufficient PID available",
            "KubeletHasSufficientPID",
            "kubelet has sufficient PID available",
        ],
    );
    let ready = match not_ready {
        Some(reason) => one("Ready", false, "KubeletNotReady", reason),
        None => one("Ready", true, "KubeletReady", "kubelet is posting ready status"),
    };
    vec![
        one("MemoryPressure", pressure.memory, memory.0, memory.1),
        one("DiskPressure", pressure.disk, disk.0, disk.1),
        one("PIDPressure", pressure.pids, pids.0, pids.1),
        ready,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transition_times_change_only_with_the_status() {
        let at = |seconds: i64| Time(jiff::Timestamp::from_second(seconds).unwrap());
        let first = conditions(Pressure::default(), Some("not yet"), &[], &at(1));
        let second = conditions(Pressure::default(), None, &first, &at(2));
        let since = |all: &[NodeCondition], name: &str| {
            let found = all.iter().find(|one| one.type_ == name).unwrap();
            (found.status.clone(), found.last_transition_time.clone().unwrap())
        };
        assert_eq!(since(&second, "Ready"), ("True".into(), at(2)));
        assert_eq!(since(&second, "DiskPressure"), ("False".into(), at(1)));
    }
}
