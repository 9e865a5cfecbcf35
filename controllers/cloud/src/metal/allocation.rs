//! The choice of a Service's addresses, without I/O.
//!
//! No setting takes an address away. A Service keeps it until it requests and gets another one.

use super::assignment::{self, Assignment};
use super::settings::{NAME, NAMESPACE, Settings};
use super::{node_addresses, nodes};
use k8s_openapi::api::core::v1::{Node, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use std::collections::{HashMap, HashSet};
use std::{net::IpAddr, sync::Arc};
use stdx::{HasFamily, IpFamily, PerFamily};

/// Requests an address per family, in place of `spec.loadBalancerIP`.
const REQUEST_ANNOTATION: &str = "trireme.dev/load-balancer-ips";

/// The cluster, as it matters to one Service.
pub(super) struct Cluster {
    pub(super) settings: Result<Settings, String>,
    /// The other Services, in each version that may be stored.
    pub(super) others: Vec<Arc<Service>>,
    pub(super) nodes: Vec<Arc<Node>>,
    /// Nodes that are not excluded from load balancers.
    pub(super) eligible: Vec<Arc<Node>>,
    pub(super) own_slices: Vec<Arc<EndpointSlice>>,
    /// Slices with the addresses and ports of the API servers.
    pub(super) masters: Vec<Arc<EndpointSlice>>,
}

/// The assignment to record, if any, and the reason why it lacks something.
pub(super) type Decision = (Option<Assignment>, Option<String>);

impl Cluster {
    pub(super) fn decide(&self, service: &Service) -> Decision {
        let current = Assignment::of(service);
        let has_request = requested(service) != Ok(None);
        let has_no_pool = self.settings.as_ref().is_ok_and(|settings| settings.pool.is_none());
        let held = match &current {
            Some(Assignment::Pool(held)) => &held[..],
            Some(Assignment::Nodes(..)) if !has_request => return self.on_nodes(service),
            None if has_no_pool && !has_request => return self.on_nodes(service),
            _ => &[],
        };
        match (self.allocate(service, held), current) {
            (Ok(addresses), _) => (Some(Assignment::Pool(addresses)), None),
            (Err(reason), Some(Assignment::Nodes(..))) => (self.on_nodes(service).0, Some(reason)),
            (Err(reason), current) => (current, Some(reason)),
        }
    }

    fn on_nodes(&self, service: &Service) -> Decision {
        let agents = self.nodes.iter().filter_map(|node| {
            Some(node.status.as_ref()?.daemon_endpoints.as_ref()?.kubelet_endpoint.as_ref()?.port)
        });
        let masters = self.masters.iter().flat_map(|slice| slice.ports.iter().flatten());
        let own = agents.chain(masters.filter_map(|port| port.port)).map(|port| port..=port);
        let settings = self.settings.as_ref().map_err(String::clone);
        let reserved =
            settings.map(|settings| own.chain(settings.reserved_ports.clone()).collect());
        let (ports, refusal) = node_addresses::ports(service, &self.others, &reserved);
        let addresses = node_addresses::addresses(service, &self.eligible, &self.own_slices);
        let no_node = || "no node has an address for this Service".to_owned();
        let refusal = refusal.or(addresses.is_empty().then(no_node));
        let is_recorded = refusal.is_none() || Assignment::of(service).is_some();
        (is_recorded.then_some(Assignment::Nodes(addresses, ports)), refusal)
    }

    /// An address for each family; with `PreferDualStack`, for at least one.
    fn allocate(&self, service: &Service, held: &[IpAddr]) -> Result<Vec<IpAddr>, String> {
        let (request, families) = (requested(service)?, assignment::families(service));
        if let Some(address) =
            request.iter().flat_map(PerFamily::iter).find(|one| !families.contains(&one.family()))
        {
            return Err(format!("requested address {address} is not of the Service's ipFamilies"));
        }
        let policy = service.spec.as_ref().and_then(|spec| spec.ip_family_policy.as_deref());
        let (mut addresses, mut failure) = (Vec::new(), None);
        for family in families {
            let wanted = request.and_then(|request| request.get(family));
            let is_kept =
                |one: &IpAddr| wanted.map_or(one.family() == family, |wanted| wanted == *one);
            let kept = held.iter().copied().find(is_kept);
            match kept.map_or_else(|| self.free_address(family, wanted), Ok) {
                Ok(address) => addresses.push(address),
                Err(reason) if wanted.is_some() || policy == Some("RequireDualStack") => {
                    return Err(reason);
                }
                Err(reason) => failure = failure.or(Some(reason)),
            }
        }
        match addresses.is_empty() {
            true => Err(failure.unwrap_or_else(|| "the Service has no ipFamilies".into())),
            false => Ok(addresses),
        }
    }

    fn free_address(&self, family: IpFamily, wanted: Option<IpAddr>) -> Result<IpAddr, String> {
        let place = format!("ConfigMap {NAMESPACE}/{NAME}");
        let pool = self.settings.as_ref().map_err(String::clone)?.pool.as_ref();
        let pool =
            pool.ok_or_else(|| format!("the Service needs an address pool: set one in {place}"))?;
        let users = self.users();
        if let Some(address) = wanted {
            return match users.get(&address) {
                Some(user) => Err(format!("requested address {address} is used by {user}")),
                None if pool.contains(address) => Ok(address),
                None => Err(format!("requested address {address} is not in the pool of {place}")),
            };
        }
        let requests = self.others.iter().filter(|other| assignment::is_served(other));
        let requests = requests.filter_map(|other| requested(other).ok()?);
        let requests: HashSet<IpAddr> = requests.flat_map(|request| request.iter()).collect();
        pool.addresses(family)
            .find(|address| !users.contains_key(address) && !requests.contains(address))
            .ok_or_else(|| {
                format!("the pool has no free {} address: add some in {place}", family.name())
            })
    }

    /// The addresses in use, each with a description of its user.
    fn users(&self) -> HashMap<IpAddr, String> {
        let mut users = HashMap::new();
        for other in &self.others {
            let own = other
                .spec
                .iter()
                .flat_map(|spec| spec.cluster_ips.iter().chain(&spec.external_ips));
            let all =
                own.flatten().filter_map(|ip| ip.parse().ok()).chain(assignment::published(other));
            users.extend(
                all.map(|address| (address, format!("Service {}", assignment::key(other)))),
            );
        }
        let masters = self.masters.iter().flat_map(|slice| slice.endpoints.iter().flatten());
        let masters =
            masters.flat_map(|one| &one.addresses).filter_map(|ip| ip.parse::<IpAddr>().ok());
        users.extend(masters.map(|address| (address, "a master".to_owned())));
        for node in &self.nodes {
            users.extend(
                nodes::addresses(node)
                    .map(|address| (address, format!("node {}", nodes::name(node)))),
            );
        }
        users
    }
}

fn requested(service: &Service) -> Result<Option<PerFamily<IpAddr>>, String> {
    let annotation =
        service.metadata.annotations.as_ref().and_then(|all| all.get(REQUEST_ANNOTATION));
    let field = service.spec.as_ref().and_then(|spec| spec.load_balancer_ip.as_ref());
    let (source, text) = match [annotation, field].map(|text| text.filter(|text| !text.is_empty()))
    {
        [Some(text), _] => (REQUEST_ANNOTATION, text),
        [None, Some(text)] => ("spec.loadBalancerIP", text),
        [None, None] => return Ok(None),
    };
    text.parse().map(Some).map_err(|error| format!("{source}: {error}"))
}
