//! The nodes that can receive the traffic of a Service.

use client::Informer;
use k8s_openapi::api::core::v1::{Node, Service};
use k8s_openapi::api::discovery::v1::{EndpointConditions, EndpointSlice};
use std::{collections::BTreeSet, net::IpAddr, sync::Arc};
use stdx::IpFamily;

const SERVICE_NAME_LABEL: &str = "kubernetes.io/service-name";

pub(super) fn name(node: &Node) -> &str {
    node.metadata.name.as_deref().unwrap_or_default()
}

pub(super) fn is_ready(node: &Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|one| one.type_ == "Ready" && one.status == "True")
}

/// External and internal addresses. Behind NAT, packets for the former arrive at the latter.
pub(super) fn addresses(node: &Node) -> impl Iterator<Item = IpAddr> {
    let all = node.status.iter().flat_map(|status| status.addresses.iter().flatten());
    let of = move |kind: &'static str| all.clone().filter(move |one| one.type_ == kind);
    of("ExternalIP").chain(of("InternalIP")).filter_map(|one| one.address.parse().ok())
}

/// Namespace and name of a slice's Service.
pub(super) fn service_of(slice: &EndpointSlice) -> Option<(&str, &str)> {
    let meta = &slice.metadata;
    Some((meta.namespace.as_deref()?, meta.labels.as_ref()?.get(SERVICE_NAME_LABEL)?))
}

pub(super) fn slices_of(
    slices: &Informer<EndpointSlice>,
    namespace: &str,
    name: &str,
) -> Vec<Arc<EndpointSlice>> {
    let mut slices = slices.list_ns(namespace);
    slices.retain(|slice| service_of(slice) == Some((namespace, name)));
    slices
}

pub(super) fn is_local(service: &Service) -> bool {
    service
        .spec
        .as_ref()
        .is_some_and(|spec| spec.external_traffic_policy.as_deref() == Some("Local"))
}

/// Names of the nodes with a ready endpoint; without any, of those with a terminating one that still serves.
pub(super) fn with_endpoints(slices: &[Arc<EndpointSlice>], family: IpFamily) -> BTreeSet<&str> {
    let nodes = |is_usable: fn(&EndpointConditions) -> bool| -> BTreeSet<&str> {
        let slices = slices.iter().filter(|slice| slice.address_type == family.name());
        let endpoints = slices.flat_map(|slice| slice.endpoints.iter().flatten());
        let usable = endpoints.filter(|one| one.conditions.as_ref().is_none_or(is_usable));
        usable.filter_map(|one| one.node_name.as_deref()).collect()
    };
    match nodes(|is| is.ready != Some(false)) {
        ready if ready.is_empty() => {
            nodes(|is| is.terminating == Some(true) && is.serving != Some(false))
        }
        ready => ready,
    }
}
