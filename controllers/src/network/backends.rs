//! Selects the Pods behind a Service and their ports, for Endpoints and EndpointSlices.

use crate::{
    ctx::{Ctx, Key},
    pods,
};
use client::selector::{Labels, Selector};
use jiff::Timestamp;
use k8s_openapi::{
    api::core::v1::{ObjectReference, Pod, Service, ServicePort},
    apimachinery::pkg::util::intstr::IntOrString,
};
use std::{net::IpAddr, sync::Arc};

/// Annotation with the time of the last change that the endpoints reflect.
pub(crate) const TRIGGER_TIME: &str = "endpoints.kubernetes.io/last-change-trigger-time";
/// Label of the endpoints of headless Services.
pub(crate) const HEADLESS: &str = "service.kubernetes.io/headless";

/// The Services that select a Pod before or after a change.
pub(crate) fn services_of(ctx: &Ctx, old: Option<&Pod>, new: Option<&Pod>) -> Vec<Key> {
    if let (Some(old), Some(new)) = (old, new)
        && !affects_endpoints(old, new)
    {
        return Vec::new();
    }
    let cache = ctx.cache::<Service>();
    let mut services: Vec<Arc<Service>> =
        old.into_iter().chain(new).flat_map(|pod| client::pod::services(&cache, pod)).collect();
    services.sort_by(|one, two| one.metadata.name.cmp(&two.metadata.name));
    services.dedup_by(|one, two| one.metadata.name == two.metadata.name);
    let has_endpoints = |service: &&Arc<Service>| selector(service).is_some();
    services.iter().filter(has_endpoints).map(|service| Key::of(&**service)).collect()
}

fn affects_endpoints(old: &Pod, new: &Pod) -> bool {
    let ips = |pod: &Pod| pod.status.as_ref().and_then(|status| status.pod_ips.clone());
    pods::is_ready(old) != pods::is_ready(new)
        || pods::is_terminating(old) != pods::is_terminating(new)
        || pods::phase(old) != pods::phase(new)
        || pods::node(old) != pods::node(new)
        || old.metadata.labels != new.metadata.labels
        || ips(old) != ips(new)
}

/// Selector of a Service with endpoints from Pods.
pub(crate) fn selector(service: &Service) -> Option<Selector> {
    let spec = service.spec.as_ref()?;
    let labels = spec.selector.as_ref().filter(|labels| !labels.is_empty())?;
    let external = spec.type_.as_deref() == Some("ExternalName");
    (!external).then(|| Selector::from_map(labels))
}

/// Running Pods that a selector matches, ready or not, sorted by name.
pub(crate) fn candidates(ctx: &Ctx, namespace: &str, selector: &Selector) -> Vec<Arc<Pod>> {
    let mut all = ctx.cache::<Pod>().select(namespace, selector);
    all.retain(|pod| !pods::is_finished(pod) && !pods::node(pod).is_empty());
    all.sort_by(|one, two| one.metadata.name.cmp(&two.metadata.name));
    all
}

pub(crate) fn is_headless(service: &Service) -> bool {
    let spec = service.spec.as_ref();
    spec.is_some_and(|spec| spec.cluster_ip.as_deref() == Some("None"))
}

/// Whether Pods are published before they are ready.
pub(crate) fn publishes_not_ready(service: &Service) -> bool {
    service.spec.as_ref().is_some_and(|spec| spec.publish_not_ready_addresses == Some(true))
}

/// IP families of a Service; IPv4 by default.
pub(crate) fn families(service: &Service) -> Vec<String> {
    let families = service.spec.as_ref().and_then(|spec| spec.ip_families.clone());
    families.filter(|all| !all.is_empty()).unwrap_or_else(|| vec!["IPv4".into()])
}

pub(crate) fn address<'a>(pod: &'a Pod, family: &str) -> Option<&'a str> {
    let status = pod.status.as_ref()?;
    let all = status.pod_ips.iter().flatten().map(|one| one.ip.as_str());
    let all = all.chain(status.pod_ip.as_deref());
    let is_of = |text: &&str| match text.parse() {
        Ok(IpAddr::V4(_)) => family == "IPv4",
        Ok(IpAddr::V6(_)) => family == "IPv6",
        Err(_) => false,
    };
    all.filter(|text| !text.is_empty()).find(is_of)
}

pub(crate) fn pod_reference(pod: &Pod) -> ObjectReference {
    ObjectReference {
        kind: Some("Pod".into()),
        namespace: pod.metadata.namespace.clone(),
        name: pod.metadata.name.clone(),
        uid: pod.metadata.uid.clone(),
        ..ObjectReference::default()
    }
}

/// Host name of a Pod in the DNS names of a Service.
pub(crate) fn hostname(pod: &Pod, service: &Service) -> Option<String> {
    let spec = pod.spec.as_ref()?;
    let hostname = spec.hostname.as_ref().filter(|name| !name.is_empty())?;
    (spec.subdomain == service.metadata.name).then(|| hostname.clone())
}

/// A port of a Service on a Pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Port {
    /// Name in the Service.
    pub name: String,
    pub protocol: String,
    /// Number on the Pod.
    pub number: i32,
    pub app_protocol: Option<String>,
}

/// Ports of a Service on a Pod, without named ports that the Pod doesn't have.
pub(crate) fn ports(service: &Service, pod: &Pod) -> Vec<Port> {
    let all = service.spec.as_ref().and_then(|spec| spec.ports.as_deref()).unwrap_or_default();
    let of = |port: &ServicePort| {
        let protocol = port.protocol.clone().unwrap_or_else(|| "TCP".into());
        let number = match &port.target_port {
            None | Some(IntOrString::Int(0)) => port.port,
            Some(IntOrString::Int(number)) => *number,
            Some(IntOrString::String(name)) if name.is_empty() => port.port,
            Some(IntOrString::String(name)) => named(pod, name, &protocol)?,
        };
        let name = port.name.clone().unwrap_or_default();
        Some(Port { name, protocol, number, app_protocol: port.app_protocol.clone() })
    };
    all.iter().filter_map(of).collect()
}

/// Number of a named port of a Pod's containers and sidecars.
fn named(pod: &Pod, name: &str, protocol: &str) -> Option<i32> {
    let spec = pod.spec.as_ref()?;
    let sidecars = spec.init_containers.iter().flatten();
    let sidecars = sidecars.filter(|one| one.restart_policy.as_deref() == Some("Always"));
    let all = spec.containers.iter().chain(sidecars).flat_map(|one| one.ports.iter().flatten());
    let mut matching = all.filter(|port| {
        port.name.as_deref() == Some(name) && port.protocol.as_deref().unwrap_or("TCP") == protocol
    });
    matching.next().map(|port| port.container_port)
}

/// Labels for the endpoints: those of the Service without `reserved` ones.
pub(crate) fn labels(service: &Service, reserved: &[&str]) -> Labels {
    let mut labels = service.metadata.labels.clone().unwrap_or_default();
    labels.retain(|name, _| !reserved.contains(&name.as_str()) && name != HEADLESS);
    if is_headless(service) {
        labels.insert(HEADLESS.into(), String::new());
    }
    labels
}

/// Time of the last change that endpoints reflect: the creation of the Service, or a change of a
/// Pod's readiness. Not set for headless Services.
pub(crate) fn trigger_time(service: &Service, pods: &[Arc<Pod>]) -> Option<String> {
    if is_headless(service) {
        return None;
    }
    let created = service.metadata.creation_timestamp.as_ref().map(|time| time.0);
    let changed = |pod: &Arc<Pod>| -> Option<Timestamp> {
        let ready = pods::condition(pod, "Ready")?;
        ready.last_transition_time.as_ref().map(|time| time.0)
    };
    let newest = pods.iter().filter_map(changed).chain(created).max()?;
    Some(api::meta::rfc3339(newest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{object, pod};
    use serde_json::json;

    #[test]
    fn named_ports_are_looked_up_in_each_pod() {
        let service: Service = object(json!({"spec": {"ports": [
            {"port": 80, "targetPort": "web"}, {"port": 53, "targetPort": "dns", "protocol": "UDP"},
            {"port": 90, "name": "plain"}]}}));
        let pod = pod(
            "p",
            json!({"spec": {"containers": [{"name": "c", "ports": [
            {"name": "web", "containerPort": 8080}, {"name": "dns", "containerPort": 53}]}]}}),
        );
        let numbers: Vec<i32> = ports(&service, &pod).iter().map(|port| port.number).collect();
        assert_eq!(numbers, [8080, 90]);
    }

    #[test]
    fn addresses_are_selected_by_family() {
        let pod = pod(
            "p",
            json!({"status": {"podIP": "10.0.0.1",
            "podIPs": [{"ip": "10.0.0.1"}, {"ip": "fd00::1"}]}}),
        );
        assert_eq!(address(&pod, "IPv6"), Some("fd00::1"));
        assert_eq!(address(&pod, "IPv4"), Some("10.0.0.1"));
    }
}
