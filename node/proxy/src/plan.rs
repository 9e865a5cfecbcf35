//! Rules for one Service on this node: its frontends, what happens to connections to each, and its
//! endpoints. Pure functions.
//!
//! A *frontend* is an address and port that clients connect to: a cluster IP, an external IP, a
//! load balancer's IP, or a node port (with 0.0.0.0 or ::, which stands for all addresses of the
//! node). A *group* contains the endpoints of one port, either all of them or only those on this
//! node. A frontend uses those of its own IP family.
//!
//! With `externalTrafficPolicy: Local`, a frontend treats *internal* clients, which are pods and
//! the node itself, differently: they may use all endpoints. Such a frontend has a second entry for
//! them.

use ipnet::IpNet;
use k8s_openapi::api::{
    core::v1::{PortStatus, Service, ServicePort, ServiceSpec},
    discovery::v1::{Endpoint, EndpointSlice},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::Arc,
};
use stdx::{HasFamily, IpFamily};

/// Label of Services that another proxy handles.
const SERVICE_PROXY_NAME_LABEL: &str = "service.kubernetes.io/service-proxy-name";
/// Label of headless Services.
const HEADLESS_LABEL: &str = "service.kubernetes.io/headless";
/// Older form of `spec.loadBalancerSourceRanges`.
const SOURCE_RANGES_ANNOTATION: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
/// Default timeout of session affinity.
const DEFAULT_AFFINITY_SECONDS: i32 = 10_800;

/// Transport protocol, with its IP protocol number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum Protocol {
    Tcp = 6,
    Udp = 17,
    Sctp = 132,
}

impl Protocol {
    /// Parses the API's notation; the default is TCP.
    pub(crate) fn parse(text: Option<&str>) -> Option<Self> {
        match text {
            None | Some("TCP" | "") => Some(Self::Tcp),
            Some("UDP") => Some(Self::Udp),
            Some("SCTP") => Some(Self::Sctp),
            Some(_) => None,
        }
    }
}

/// Address and port that clients connect to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Frontend {
    /// The address; unspecified for a node port.
    pub(crate) address: IpAddr,
    pub(crate) protocol: Protocol,
    pub(crate) port: u16,
}

/// The address that stands for all addresses of the node in a family.
pub(crate) fn unspecified(family: IpFamily) -> IpAddr {
    match family {
        IpFamily::V4 => Ipv4Addr::UNSPECIFIED.into(),
        IpFamily::V6 => Ipv6Addr::UNSPECIFIED.into(),
    }
}

/// Clients to which an entry applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum Clients {
    /// All clients, unless an entry for internal clients exists.
    All,
    /// Pods and this node itself.
    Internal,
}

/// Address and port of an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Backend {
    pub(crate) address: IpAddr,
    pub(crate) port: u16,
}

/// Whether the source address of a connection is replaced by the node's, so that responses return
/// through this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum Masquerade {
    /// Preserves the client's address.
    Never,
    /// Masquerades connections of clients that are not pods.
    External,
    Always,
}

/// A group of endpoints of one Service port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Group {
    /// Name of the Service port.
    pub(crate) port: String,
    /// Protocol of the Service port.
    pub(crate) protocol: Protocol,
    /// Whether only endpoints on this node belong to it.
    pub(crate) local: bool,
}

/// Handling of connections to a frontend.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Action {
    /// Sends them to an endpoint of the group.
    Balance(Group, Masquerade),
    /// Rejects them, because the Service has no endpoints.
    Reject,
    /// Drops them, because the traffic policy allows none of the endpoints.
    Drop,
}

/// Object that rules belong to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum Owner {
    /// `namespace/name` of a Service.
    Service(Arc<str>),
    /// Uid of a pod with host ports.
    Pod(Arc<str>),
    /// All ServiceCIDR objects.
    ServiceCidrs,
}

/// The `healthCheckNodePort` of a Service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HealthCheck {
    pub(crate) port: u16,
    /// Number of ready endpoints on this node.
    pub(crate) local_endpoints: usize,
}

/// Rules of one Service, or of a pod's host ports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Rules {
    #[serde(with = "crate::map_as_pairs")]
    pub(crate) frontends: BTreeMap<(Clients, Frontend), Action>,
    /// Endpoints of the groups that the frontends use.
    #[serde(with = "crate::map_as_pairs")]
    pub(crate) groups: BTreeMap<Group, BTreeSet<Backend>>,
    /// Session affinity in seconds.
    pub(crate) affinity: Option<u32>,
    /// Endpoints on this node, whose connections to themselves have to be masqueraded.
    pub(crate) local_endpoints: BTreeSet<IpAddr>,
    /// Cluster IPs, whose other ports are rejected.
    pub(crate) cluster_ips: BTreeSet<IpAddr>,
    /// Frontends that accept only clients in `source_ranges`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) restricted: BTreeSet<Frontend>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty", with = "crate::ranges_as_text")]
    pub(crate) source_ranges: BTreeSet<IpNet>,
    /// Ranges whose unassigned addresses are dropped.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty", with = "crate::ranges_as_text")]
    pub(crate) service_ranges: BTreeSet<IpNet>,
    /// Addresses of a pod outside the cluster's range, from the IPAM of another network.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) foreign_pods: BTreeSet<IpAddr>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) health_check: Option<HealthCheck>,
}

/// Node that rules are for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Place<'a> {
    /// Name of the Node object.
    pub(crate) node: &'a str,
    /// Label `topology.kubernetes.io/zone` of the node; empty without it.
    pub(crate) zone: &'a str,
}

/// Computes the rules of a Service with these slices for a node.
pub(crate) fn service_rules(
    service: &Service,
    slices: &[Arc<EndpointSlice>],
    place: Place<'_>,
) -> Rules {
    let mut rules = Rules::default();
    let Some(spec) = service.spec.as_ref().filter(|spec| is_proxied(service, spec)) else {
        return rules;
    };
    rules.affinity = affinity(spec);
    rules.cluster_ips = cluster_ips(spec);
    rules.source_ranges = source_ranges(service, spec);
    rules.health_check = health_check(spec, slices, place);
    for family in IpFamily::BOTH {
        if rules.cluster_ips.iter().any(|ip| ip.family() == family) {
            add_frontends(&mut rules, family, service, spec, slices, place);
        }
    }
    rules
}

/// Adds the frontends and endpoints of one family.
fn add_frontends(
    rules: &mut Rules,
    family: IpFamily,
    service: &Service,
    spec: &ServiceSpec,
    slices: &[Arc<EndpointSlice>],
    place: Place<'_>,
) {
    // An unspecified address would be taken for a node port.
    let is_usable = |ip: &&IpAddr| ip.family() == family && !ip.is_unspecified();
    let given = spec.external_ips.iter().flatten().filter_map(|ip| ip.parse().ok());
    let given: Vec<IpAddr> = given.collect();
    let local_only = |policy: &Option<String>| policy.as_deref() == Some("Local");
    for port in spec.ports.iter().flatten() {
        let (Some(protocol), Some(number)) =
            (Protocol::parse(port.protocol.as_deref()), port_number(port.port))
        else {
            continue;
        };
        let frontend = |address: &IpAddr| Frontend { address: *address, protocol, port: number };
        let mut endpoints = PortEndpoints::find(port, protocol, family, slices, place);
        let balanced = load_balancer_addresses(service, spec, protocol, number);
        if !rules.source_ranges.is_empty() {
            rules.restricted.extend(balanced.iter().filter(is_usable).map(frontend));
        }
        for address in rules.cluster_ips.iter().filter(is_usable) {
            let local = local_only(&spec.internal_traffic_policy);
            let action = endpoints.action(local, Masquerade::External);
            rules.frontends.insert((Clients::All, frontend(address)), action);
        }
        let node_port = port.node_port.and_then(port_number).map(|port| Frontend {
            address: unspecified(family),
            protocol,
            port,
        });
        for frontend in
            given.iter().chain(&balanced).filter(is_usable).map(frontend).chain(node_port)
        {
            if local_only(&spec.external_traffic_policy) {
                let action = endpoints.action(true, Masquerade::Never);
                rules.frontends.insert((Clients::All, frontend), action);
                if let internal @ Action::Balance(..) =
                    endpoints.action(false, Masquerade::External)
                {
                    rules.frontends.insert((Clients::Internal, frontend), internal);
                }
            } else {
                let action = endpoints.action(false, Masquerade::Always);
                rules.frontends.insert((Clients::All, frontend), action);
            }
        }
        rules.local_endpoints.extend(endpoints.local.iter().map(|backend| backend.address));
        for (group, mut backends) in endpoints.used {
            rules.groups.entry(group).or_default().append(&mut backends);
        }
    }
}

/// Ranges of the clients that may use a Service's load balancer; empty for all.
fn source_ranges(service: &Service, spec: &ServiceSpec) -> BTreeSet<IpNet> {
    let field = spec.load_balancer_source_ranges.as_deref().unwrap_or_default();
    let annotations = service.metadata.annotations.as_ref().filter(|_| field.is_empty());
    let lists = field.iter().chain(annotations.and_then(|all| all.get(SOURCE_RANGES_ANNOTATION)));
    lists.flat_map(|list| list.split(',')).filter_map(|range| range.trim().parse().ok()).collect()
}

/// Terminating endpoints don't count, so that a load balancer leaves the node while they still serve.
fn health_check(
    spec: &ServiceSpec,
    slices: &[Arc<EndpointSlice>],
    place: Place<'_>,
) -> Option<HealthCheck> {
    let port = port_number(spec.health_check_node_port?)?;
    let count = |family: IpFamily| {
        let slices = slices.iter().filter(|slice| slice.address_type == family.name());
        let endpoints = slices.flat_map(|slice| slice.endpoints.iter().flatten());
        let local =
            endpoints.filter(|one| one.node_name.as_deref() == Some(place.node) && is_ready(one));
        local.filter_map(|one| one.addresses.first()).collect::<BTreeSet<_>>().len()
    };
    Some(HealthCheck { port, local_endpoints: count(IpFamily::V4).max(count(IpFamily::V6)) })
}

/// Whether this proxy handles a Service.
fn is_proxied(service: &Service, spec: &ServiceSpec) -> bool {
    let labels = service.metadata.labels.as_ref();
    let labelled = |name: &str| labels.is_some_and(|labels| labels.contains_key(name));
    !labelled(SERVICE_PROXY_NAME_LABEL)
        && !labelled(HEADLESS_LABEL)
        && spec.type_.as_deref() != Some("ExternalName")
}

/// Session affinity of a Service in seconds.
fn affinity(spec: &ServiceSpec) -> Option<u32> {
    if spec.session_affinity.as_deref() != Some("ClientIP") {
        return None;
    }
    let config = spec.session_affinity_config.as_ref().and_then(|config| config.client_ip.as_ref());
    let seconds =
        config.and_then(|config| config.timeout_seconds).unwrap_or(DEFAULT_AFFINITY_SECONDS);
    u32::try_from(seconds).ok()
}

/// Converts a valid port number.
fn port_number(port: i32) -> Option<u16> {
    u16::try_from(port).ok().filter(|port| *port > 0)
}

fn cluster_ips(spec: &ServiceSpec) -> BTreeSet<IpAddr> {
    let several = spec.cluster_ips.iter().flatten();
    several.chain(&spec.cluster_ip).filter_map(|ip| ip.parse().ok()).collect()
}

/// Addresses of load balancers that are no proxies themselves. One that lists its ports has
/// no others: its address may be a node's, whose own ports must stay reachable.
fn load_balancer_addresses(
    service: &Service,
    spec: &ServiceSpec,
    protocol: Protocol,
    port: u16,
) -> Vec<IpAddr> {
    let is_served = |one: &PortStatus| {
        one.port == i32::from(port)
            && Protocol::parse(Some(&one.protocol)) == Some(protocol)
            && one.error.is_none()
    };
    let has_port = |listed: &[PortStatus]| listed.is_empty() || listed.iter().any(is_served);
    let status = service.status.as_ref().and_then(|status| status.load_balancer.as_ref());
    let balanced = status.iter().flat_map(|status| status.ingress.iter().flatten());
    let balanced = balanced
        .filter(|ingress| ingress.ip_mode.as_deref() != Some("Proxy"))
        .filter(|ingress| ingress.ports.as_deref().is_none_or(has_port))
        .filter_map(|ingress| ingress.ip.as_ref());
    let is_balancer = spec.type_.as_deref() == Some("LoadBalancer");
    balanced.filter(|_| is_balancer).filter_map(|ip| ip.parse().ok()).collect()
}

/// Endpoints of one Service port.
struct PortEndpoints {
    /// Name and protocol of the port.
    port: (String, Protocol),
    /// All usable endpoints, or those whose hints select this node or its zone.
    all: BTreeSet<Backend>,
    /// Usable endpoints on this node.
    local: BTreeSet<Backend>,
    /// Groups that a frontend uses.
    used: BTreeMap<Group, BTreeSet<Backend>>,
}

impl PortEndpoints {
    /// Collects the endpoints of a Service port.
    fn find(
        port: &ServicePort,
        protocol: Protocol,
        family: IpFamily,
        slices: &[Arc<EndpointSlice>],
        place: Place<'_>,
    ) -> Self {
        let name = port.name.clone().unwrap_or_default();
        let mut found = Vec::new();
        for slice in slices.iter().filter(|slice| slice.address_type == family.name()) {
            let numbers = slice.ports.iter().flatten().filter_map(|one| {
                let same = one.name.as_deref().unwrap_or_default() == name
                    && Protocol::parse(one.protocol.as_deref()) == Some(protocol);
                one.port.filter(|_| same).and_then(port_number)
            });
            for number in numbers {
                let endpoints = slice.endpoints.iter().flatten();
                found.extend(endpoints.filter_map(|one| Some((one, backend(one, number)?))));
            }
        }
        let is_local = |endpoint: &Endpoint| endpoint.node_name.as_deref() == Some(place.node);
        let local: Vec<_> =
            found.iter().copied().filter(|(endpoint, _)| is_local(endpoint)).collect();
        Self {
            port: (name, protocol),
            all: usable(&near(&found, place)),
            local: usable(&local),
            used: BTreeMap::new(),
        }
    }

    /// Handling of connections to a frontend with all or only local endpoints.
    fn action(&mut self, local: bool, masquerade: Masquerade) -> Action {
        let backends = if local { &self.local } else { &self.all };
        if backends.is_empty() {
            return if self.all.is_empty() { Action::Reject } else { Action::Drop };
        }
        let (port, protocol) = self.port.clone();
        let group = Group { port, protocol, local };
        self.used.entry(group.clone()).or_insert_with(|| backends.clone());
        Action::Balance(group, masquerade)
    }
}

/// Address of an endpoint: its first one, as the others are equivalent.
fn backend(endpoint: &Endpoint, port: u16) -> Option<Backend> {
    let address = endpoint.addresses.first()?.parse().ok()?;
    Some(Backend { address, port })
}

/// Whether new connections may use an endpoint.
fn is_ready(endpoint: &Endpoint) -> bool {
    endpoint.conditions.as_ref().and_then(|conditions| conditions.ready).unwrap_or(true)
}

/// Endpoints that `trafficDistribution` selects for a node: those on it, else those in its zone,
/// else all. Hints count only if every ready endpoint has them, as in kube-proxy.
fn near<'a>(
    endpoints: &[(&'a Endpoint, Backend)],
    place: Place<'_>,
) -> Vec<(&'a Endpoint, Backend)> {
    let ready: Vec<_> = endpoints.iter().filter(|(endpoint, _)| is_ready(endpoint)).collect();
    let select = |names: fn(&Endpoint) -> Vec<&str>, name: &str| {
        let is_hinted = ready.iter().all(|(endpoint, _)| !names(endpoint).is_empty());
        let selected = ready.iter().filter(|(endpoint, _)| names(endpoint).contains(&name));
        let selected: Vec<_> = selected.map(|endpoint| **endpoint).collect();
        (is_hinted && !selected.is_empty()).then_some(selected)
    };
    select(hinted_nodes, place.node)
        .or_else(|| select(hinted_zones, place.zone))
        .unwrap_or_else(|| endpoints.to_vec())
}

/// Names of the nodes that should use an endpoint.
fn hinted_nodes(endpoint: &Endpoint) -> Vec<&str> {
    let nodes = endpoint.hints.iter().flat_map(|hints| hints.for_nodes.iter().flatten());
    nodes.map(|node| node.name.as_str()).collect()
}

/// Names of the zones that should use an endpoint.
fn hinted_zones(endpoint: &Endpoint) -> Vec<&str> {
    let zones = endpoint.hints.iter().flat_map(|hints| hints.for_zones.iter().flatten());
    zones.map(|zone| zone.name.as_str()).collect()
}

/// Usable endpoints: the ready ones, or if there are none, those that are terminating but still
/// serving.
fn usable(endpoints: &[(&Endpoint, Backend)]) -> BTreeSet<Backend> {
    let select = |condition: fn(&Endpoint) -> bool| -> BTreeSet<Backend> {
        let selected = endpoints.iter().filter(|(endpoint, _)| condition(endpoint));
        selected.map(|(_, backend)| *backend).collect()
    };
    let ready = select(is_ready);
    if !ready.is_empty() {
        return ready;
    }
    select(|endpoint| {
        endpoint.conditions.as_ref().is_some_and(|conditions| {
            conditions.serving.unwrap_or(true) && conditions.terminating == Some(true)
        })
    })
}

#[cfg(test)]
mod tests;
