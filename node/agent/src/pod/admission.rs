//! Admission of Pods by the node, which checks again what the scheduler has decided: a Pod may have
//! been bound without the scheduler, or the node may have changed since.

use super::{security_context, spec};
use crate::resource_list::{ResourceList, milli_value_of};
use k8s_openapi::api::core::v1::{Container, ContainerPort, Pod};
use runtime::{AppArmor, apparmor};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// Resources of the node that Pods can have.
#[derive(Clone, Debug)]
pub(crate) struct NodeCapacity {
    pub(crate) max_pods: u32,
    pub(crate) allocatable: ResourceList,
}

/// Reason and message in the status of a Pod that the node does not admit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rejection {
    pub(crate) reason: String,
    pub(crate) message: String,
}

/// Why the node does not admit a Pod beside the others; `None` when it does.
pub(crate) fn check(pod: &Pod, others: &[Arc<Pod>], capacity: &NodeCapacity) -> Option<Rejection> {
    exceeds_free_resources(pod, others, capacity)
        .or_else(|| conflicting_host_port(pod, others))
        .or_else(|| unenforceable_apparmor(pod, apparmor::is_enabled))
        .or_else(|| invalid_name(pod))
}

/// Rejects a Pod with an AppArmor profile on a host without AppArmor, as the kubelet does.
fn unenforceable_apparmor(pod: &Pod, is_enabled: fn() -> bool) -> Option<Rejection> {
    spec::containers(pod).iter().find_map(|(_, container)| {
        let message = match security_context::apparmor(pod, container) {
            Ok(profile) if profile == AppArmor::Unconfined || is_enabled() => return None,
            Ok(_) => apparmor::NOT_ENABLED.to_owned(),
            Err(error) => error.text(),
        };
        Some(Rejection { reason: "AppArmor".into(), message })
    })
}

/// Rejects names that would lead out of the Pod's directories. No API server has validated those of
/// a static Pod.
fn invalid_name(pod: &Pod) -> Option<Rejection> {
    let containers = spec::containers(pod);
    let volumes = pod.spec.as_ref()?.volumes.iter().flatten().map(|volume| &volume.name);
    let names = containers.iter().map(|(_, container)| &container.name).chain(volumes);
    let mut names = names.chain(&pod.metadata.name).chain(&pod.metadata.namespace);
    let name = names.find(|name| name.contains('/') || matches!(name.as_str(), "." | ".."))?;
    let message = format!("{name:?} is not a valid name");
    Some(Rejection { reason: "UnexpectedAdmissionError".into(), message })
}

/// Message about a resource of which a Pod requests more than the whole node has.
pub(crate) fn exceeds_capacity(pod: &Pod, capacity: &NodeCapacity) -> Option<String> {
    [("memory", 1000), ("cpu", 1)].into_iter().find_map(|(name, unit)| {
        let requested = request_millis(pod, name);
        let allocatable = milli_value_of(Some(&capacity.allocatable), name)?;
        (requested > allocatable).then(|| {
            format!(
                "Node didn't have enough capacity: {name}, requested: {}, capacity: {}",
                requested / unit,
                allocatable / unit
            )
        })
    })
}

/// Rejects a Pod that requests more of a resource than the other Pods leave.
pub(crate) fn exceeds_free_resources(
    pod: &Pod,
    others: &[Arc<Pod>],
    capacity: &NodeCapacity,
) -> Option<Rejection> {
    let Shortage { name, requested, used, allocatable } =
        shortages(pod, others, capacity).into_iter().next()?;
    let message = format!(
        "Node didn't have enough resource: {name}, requested: {requested}, used: {used}, \
         capacity: {allocatable}"
    );
    Some(Rejection { reason: format!("OutOf{name}"), message })
}

/// A resource of which a Pod requests more than is free, in the unit of [`request`].
pub(super) struct Shortage<'a> {
    pub(super) name: &'a str,
    pub(super) requested: i64,
    pub(super) used: i64,
    pub(super) allocatable: i64,
}

pub(super) fn shortages<'a>(
    pod: &Pod,
    others: &[Arc<Pod>],
    capacity: &'a NodeCapacity,
) -> Vec<Shortage<'a>> {
    let first = ["pods", "cpu", "memory"];
    let rest = capacity.allocatable.keys().map(String::as_str).filter(|name| !first.contains(name));
    let all = first.into_iter().chain(rest).filter_map(|name| {
        let requested = Some(request(pod, name)).filter(|amount| *amount > 0)?;
        let allocatable = match name {
            "pods" => i64::from(capacity.max_pods),
            _ => in_unit(name, milli_value_of(Some(&capacity.allocatable), name)?),
        };
        let used = others.iter().map(|other| request(other, name)).fold(0, i64::saturating_add);
        (requested > allocatable - used).then_some(Shortage { name, requested, used, allocatable })
    });
    all.collect()
}

/// A Pod's request: thousandths for CPU, whole units otherwise.
pub(super) fn request(pod: &Pod, name: &str) -> i64 {
    if name == "pods" { 1 } else { in_unit(name, request_millis(pod, name)) }
}

fn in_unit(name: &str, millis: i64) -> i64 {
    if name == "cpu" { millis } else { millis / 1000 }
}

/// A Pod's request in thousandths: its containers and sidecars together, or the largest init
/// container with the sidecars before it, plus the Pod's overhead.
fn request_millis(pod: &Pod, name: &str) -> i64 {
    let Some(spec) = &pod.spec else { return 0 };
    let of = |container: &Container| {
        let resources = container.resources.as_ref();
        milli_value_of(resources.and_then(|all| all.requests.as_ref()), name).unwrap_or(0)
    };
    let mut sidecars = 0;
    let mut largest_init = 0;
    for init in spec.init_containers.iter().flatten() {
        if spec::is_sidecar(init) {
            sidecars += of(init);
        } else {
            largest_init = largest_init.max(sidecars + of(init));
        }
    }
    let mains: i64 = spec.containers.iter().map(of).sum();
    let pod_level = spec.resources.as_ref().and_then(|all| all.requests.as_ref());
    let request =
        milli_value_of(pod_level, name).unwrap_or_else(|| largest_init.max(mains + sidecars));
    request + milli_value_of(spec.overhead.as_ref(), name).unwrap_or(0)
}

/// Rejects a Pod with a host port that another Pod has.
fn conflicting_host_port(pod: &Pod, others: &[Arc<Pod>]) -> Option<Rejection> {
    let own = host_ports(pod);
    let conflicts = |a: &HostPort, b: &HostPort| {
        let is_any_ip = a.ip.is_unspecified() || b.ip.is_unspecified();
        (a.number, &a.protocol) == (b.number, &b.protocol) && (is_any_ip || a.ip == b.ip)
    };
    let mut taken = others.iter().flat_map(|other| host_ports(other));
    taken.any(|taken| own.iter().any(|own| conflicts(own, &taken))).then(|| Rejection {
        reason: "NodePorts".into(),
        message:
            "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod \
                  ports"
                .into(),
    })
}

struct HostPort {
    ip: IpAddr,
    number: i32,
    protocol: String,
}

fn host_ports(pod: &Pod) -> Vec<HostPort> {
    let containers = pod.spec.iter().flat_map(|spec| {
        let inits = spec.init_containers.iter().flatten();
        inits.filter(|init| spec::is_sidecar(init)).chain(&spec.containers)
    });
    let ports = containers.flat_map(|container| container.ports.iter().flatten());
    let host_port = |port: &ContainerPort| {
        let ip = port.host_ip.as_deref().and_then(|ip| ip.parse().ok());
        Some(HostPort {
            ip: ip.unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
            number: port.host_port.filter(|number| *number > 0)?,
            protocol: port.protocol.clone().unwrap_or_else(|| "TCP".into()),
        })
    };
    ports.filter_map(host_port).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn pod(spec: Value) -> Pod {
        serde_json::from_value(json!({"spec": spec})).unwrap()
    }

    /// Reason and message of a Pod's rejection by a node with 2 CPUs, 1 GiB and room for 2 Pods.
    fn check(spec: Value, others: &[Value]) -> Option<(String, String)> {
        let allocatable = serde_json::from_value(json!({"cpu": "2", "memory": "1Gi"})).unwrap();
        let others: Vec<Arc<Pod>> = others.iter().map(|spec| Arc::new(pod(spec.clone()))).collect();
        let rejection =
            super::check(&pod(spec), &others, &NodeCapacity { max_pods: 2, allocatable });
        rejection.map(|rejection| (rejection.reason, rejection.message))
    }

    fn requesting(cpu: &str, memory: &str) -> Value {
        let requests = json!({"cpu": cpu, "memory": memory});
        json!({"containers": [{"name": "c", "resources": {"requests": requests}}]})
    }

    #[test]
    fn a_pod_that_requests_more_than_is_free_is_rejected() {
        assert_eq!(check(requesting("1", "1Gi"), &[requesting("1", "0")]), None);
        let (reason, message) = check(requesting("1500m", "1"), &[requesting("1", "1")]).unwrap();
        let expected = "Node didn't have enough resource: cpu, requested: 1500, used: 1000, \
                        capacity: 2000";
        assert_eq!((reason.as_str(), message.as_str()), ("OutOfcpu", expected));
        let (reason, message) = check(requesting("1m", "1Ki"), &[requesting("1m", "1Gi")]).unwrap();
        assert_eq!(reason, "OutOfmemory");
        assert!(message.ends_with("requested: 1024, used: 1073741824, capacity: 1073741824"));
    }

    #[test]
    fn a_node_admits_no_more_than_its_maximum_of_pods() {
        let empty = || json!({"containers": []});
        assert_eq!(check(empty(), &[empty()]), None);
        assert_eq!(check(empty(), &[empty(), empty()]).unwrap().0, "OutOfpods");
    }

    #[test]
    fn a_host_port_belongs_to_one_pod() {
        let on = |ip: &str, protocol: &str| {
            let port = json!({"containerPort": 1, "hostPort": 80, "hostIP": ip,
                "protocol": protocol});
            json!({"containers": [{"name": "c", "ports": [port]}]})
        };
        assert_eq!(check(on("10.0.0.1", "TCP"), &[on("10.0.0.2", "TCP")]), None);
        assert_eq!(check(on("", "UDP"), &[on("", "TCP")]), None);
        assert_eq!(check(on("", "TCP"), &[on("10.0.0.2", "TCP")]).unwrap().0, "NodePorts");
    }

    #[test]
    fn an_apparmor_profile_needs_a_host_with_apparmor() {
        let with = |type_: &str| {
            let context = json!({"appArmorProfile": {"type": type_}});
            pod(json!({"containers": [{"name": "c"}], "securityContext": context}))
        };
        assert_eq!(unenforceable_apparmor(&with("Unconfined"), || false), None);
        assert_eq!(unenforceable_apparmor(&with("RuntimeDefault"), || true), None);
        let rejection = unenforceable_apparmor(&with("RuntimeDefault"), || false).unwrap();
        assert_eq!(rejection.reason, "AppArmor");
    }

    #[test]
    fn names_of_containers_and_volumes_are_no_paths() {
        for (container, volume) in [("..", "v"), ("c", "/data"), ("c", "../v")] {
            let spec = json!({"containers": [{"name": container}], "volumes": [{"name": volume}]});
            assert!(check(spec, &[]).unwrap().1.ends_with("is not a valid name"));
        }
    }
}
