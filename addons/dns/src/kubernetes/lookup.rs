//! Resolves names of the cluster according to the Kubernetes DNS specification.

use super::records::{Endpoint, Kind, Port, Records, Service, Spec};
use hickory_proto::rr::rdata::{A, AAAA, CNAME, NS, PTR, SOA, SRV, TXT};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Version of the specification, returned for `dns-version`.
const SCHEMA_VERSION: &str = "1.1.0";
/// Sum of the weights of all SRV records in a response.
const TOTAL_WEIGHT: usize = 100;

/// Resolution of pod names such as `10-1-2-3.default.pod`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Pods {
    #[default]
    Disabled,
    /// Resolves every name that contains an address.
    Insecure,
    /// Resolves only addresses of existing pods.
    Verified,
}

/// Options of the `kubernetes` plugin that affect the resolution.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    /// Whether a Service without ready endpoints has no name.
    pub(crate) ignores_empty_services: bool,
    /// Whether endpoints and headless Services have no names.
    pub(crate) ignores_endpoints: bool,
    pub(crate) ttl: u32,
    pub(crate) pods: Pods,
    /// Whether endpoints without a host name use the name of their pod.
    pub(crate) endpoint_pod_names: bool,
    /// Served namespaces; empty serves all.
    pub(crate) namespaces: Vec<String>,
}

impl Options {
    pub(crate) fn serves(&self, namespace: &str) -> bool {
        self.namespaces.is_empty() || self.namespaces.iter().any(|one| one == namespace)
    }
}

/// Result of a lookup.
#[derive(Debug, PartialEq)]
pub(crate) enum LookupResult {
    /// Answers and additional records.
    Records(Vec<Record>, Vec<Record>),
    /// The name exists, but has no records of this type.
    NoData,
    /// The name does not exist (NXDOMAIN).
    NxDomain,
}

/// A query for a name of the cluster.
pub(crate) struct Lookup<'a> {
    pub(crate) records: &'a Records,
    pub(crate) options: &'a Options,
    /// Domain of the cluster.
    pub(crate) zone: &'a Name,
    /// The queried name. Answers preserve its upper and lower case.
    pub(crate) name: &'a Name,
    pub(crate) kind: RecordType,
}

impl Lookup<'_> {
    /// Resolves a name in the cluster's domain.
    pub(crate) fn forward(&self) -> LookupResult {
        let lower = self.name.to_lowercase();
        let count = lower.iter().len().saturating_sub(self.zone.iter().len());
        let labels: Option<Vec<&str>> =
            lower.iter().take(count).map(|label| std::str::from_utf8(label).ok()).collect();
        let mut labels = labels.unwrap_or_else(|| vec!["?"]);
        labels.reverse();
        match labels.as_slice() {
            [] => self.apex(),
            ["dns-version"] => self.version(),
            ["dns"] | ["svc"] => LookupResult::NoData,
            ["pod"] if self.options.pods != Pods::Disabled => LookupResult::NoData,
            ["dns", "ns"] => self.name_server(),
            ["svc", namespace, ..] | ["pod", namespace, ..] if !self.is_served(namespace) => {
                LookupResult::NxDomain
            }
            ["svc", _] => LookupResult::NoData,
            ["svc", namespace, service, rest @ ..] => self.service(namespace, service, rest),
            ["pod", ..] if self.options.pods == Pods::Disabled => LookupResult::NxDomain,
            ["pod", _] => LookupResult::NoData,
            ["pod", namespace, pod] => self.pod(namespace, pod),
            _ => LookupResult::NxDomain,
        }
    }

    /// Resolves an address in `in-addr.arpa` or `ip6.arpa`.
    pub(crate) fn reverse(&self) -> LookupResult {
        let Some(address) = crate::names::address(self.name) else { return LookupResult::NxDomain };
        let mut names: Vec<Name> = Vec::new();
        for (namespace, name) in self.records.owners(address) {
            let known = self.records.service(namespace, name).filter(|_| self.is_served(namespace));
            let Some((spec, service)) = known else { continue };
            match &spec.kind {
                Kind::Cluster(ips) if ips.contains(&address) => {
                    names = self.name_below(&["svc", namespace, name]).into_iter().collect();
                    break;
                }
                Kind::Headless if !self.options.ignores_endpoints => {
                    let endpoints = service.endpoints().into_iter().map(|(endpoint, _)| endpoint);
                    let hosts = endpoints
                        .filter(|endpoint| endpoint.address == address)
                        .map(|endpoint| endpoint.host(self.options.endpoint_pod_names));
                    names.extend(
                        hosts.filter_map(|host| self.name_below(&["svc", namespace, name, &host])),
                    );
                }
                _ => {}
            }
        }
        names.sort();
        names.dedup();
        match (names.is_empty(), self.kind) {
            (true, _) => LookupResult::NxDomain,
            (false, RecordType::PTR) => LookupResult::Records(
                names.into_iter().map(|name| self.record(RData::PTR(PTR(name)))).collect(),
                vec![],
            ),
            (false, _) => LookupResult::NoData,
        }
    }

    /// The SOA record, which defines how long negative responses may be cached.
    pub(crate) fn soa(&self) -> Option<Record> {
        let (server, admin) = (self.name_below(&["dns", "ns"])?, self.name_below(&["hostmaster"])?);
        let soa = SOA::new(server, admin, 1, 7200, 1800, 86400, self.options.ttl);
        Some(Record::from_rdata(self.zone.clone(), self.options.ttl, RData::SOA(soa)))
    }

    fn apex(&self) -> LookupResult {
        match self.kind {
            RecordType::SOA => LookupResult::Records(self.soa().into_iter().collect(), vec![]),
            RecordType::NS => {
                let server = self.name_below(&["dns", "ns"]);
                LookupResult::Records(
                    server.map(|name| self.record(RData::NS(NS(name)))).into_iter().collect(),
                    vec![],
                )
            }
            _ => LookupResult::NoData,
        }
    }

    fn version(&self) -> LookupResult {
        match self.kind {
            RecordType::TXT => {
                let text = TXT::try_from(SCHEMA_VERSION.to_owned()).map(RData::TXT);
                LookupResult::Records(
                    text.map(|text| self.record(text)).into_iter().collect(),
                    vec![],
                )
            }
            _ => LookupResult::NoData,
        }
    }

    /// `ns.dns`: the address of the cluster's DNS service.
    fn name_server(&self) -> LookupResult {
        match self.records.service("kube-system", "kube-dns") {
            Some((spec, service)) => self.address_records(spec, service, None),
            None => LookupResult::NoData,
        }
    }

    fn is_served(&self, namespace: &str) -> bool {
        self.options.serves(namespace) && self.records.has_namespace(namespace)
    }

    /// Resolves a Service, or with further labels one of its ports or endpoints.
    fn service(&self, namespace: &str, name: &str, rest: &[&str]) -> LookupResult {
        let Some((spec, service)) = self.records.service(namespace, name) else {
            return LookupResult::NxDomain;
        };
        if let Kind::External(target) = &spec.kind {
            return match (rest, Name::from_utf8(target)) {
                ([], Ok(mut target)) => {
                    target.set_fqdn(true);
                    LookupResult::Records(vec![self.record(RData::CNAME(CNAME(target)))], vec![])
                }
                _ => LookupResult::NxDomain,
            };
        }
        let is_endpoint =
            spec.kind == Kind::Headless || matches!(rest, [host] if !host.starts_with('_'));
        if self.options.ignores_endpoints && is_endpoint
            || self.options.ignores_empty_services && !service.has_endpoints()
        {
            return LookupResult::NxDomain;
        }
        let labels = ["svc", namespace, name];
        match rest {
            [] => self.service_records(spec, service, &labels, |_| true),
            [protocol] if protocol.starts_with('_') => {
                let has = spec
                    .ports
                    .iter()
                    .any(|port| protocol[1..] == port.protocol && !port.name.is_empty());
                if has { LookupResult::NoData } else { LookupResult::NxDomain }
            }
            [host] => self.address_records(spec, service, Some(host)),
            [protocol, port] => match (protocol.strip_prefix('_'), port.strip_prefix('_')) {
                (Some(protocol), Some(name)) => {
                    let matches_port =
                        |port: &Port| port.protocol == protocol && port.name.to_lowercase() == name;
                    self.service_records(spec, service, &labels, matches_port)
                }
                _ => LookupResult::NxDomain,
            },
            _ => LookupResult::NxDomain,
        }
    }

    /// Records of a Service, or of its ports that match `matches_port`.
    fn service_records(
        &self,
        spec: &Spec,
        service: &Service,
        labels: &[&str; 3],
        matches_port: impl Fn(&Port) -> bool,
    ) -> LookupResult {
        let is_headless = spec.kind == Kind::Headless;
        let endpoints = if is_headless { service.endpoints() } else { Vec::new() };
        let has_port = if is_headless {
            // A headless Service may have no ports.
            let mut ports = endpoints.iter().map(|(_, ports)| ports);
            ports.any(|ports| ports.is_empty() || ports.iter().any(&matches_port))
        } else {
            spec.ports.is_empty() || spec.ports.iter().any(&matches_port)
        };
        match self.kind {
            _ if !has_port => LookupResult::NxDomain,
            RecordType::SRV => {
                let targets = if is_headless {
                    self.endpoint_targets(&endpoints, labels, &matches_port)
                } else {
                    self.cluster_ip_targets(spec, labels, &matches_port)
                };
                self.srv(targets)
            }
            _ => self.address_records(spec, service, None),
        }
    }

    /// SRV targets of a Service with a cluster IP.
    fn cluster_ip_targets(
        &self,
        spec: &Spec,
        labels: &[&str; 3],
        matches_port: impl Fn(&Port) -> bool,
    ) -> Vec<Target> {
        let Kind::Cluster(ips) = &spec.kind else { return Vec::new() };
        let Some(name) = self.name_below(labels) else { return Vec::new() };
        let ports = spec.ports.iter().filter(|port| matches_port(port));
        ports
            .map(|port| Target { port: port.number, name: name.clone(), addresses: ips.clone() })
            .collect()
    }

    /// SRV targets of a headless Service: every port of every endpoint.
    fn endpoint_targets(
        &self,
        endpoints: &[(&Endpoint, &[Port])],
        &[kind, namespace, service]: &[&str; 3],
        matches_port: impl Fn(&Port) -> bool,
    ) -> Vec<Target> {
        let mut targets = Vec::new();
        for (endpoint, ports) in endpoints {
            let host = endpoint.host(self.options.endpoint_pod_names);
            let Some(name) = self.name_below(&[kind, namespace, service, &host]) else { continue };
            targets.extend(ports.iter().filter(|port| matches_port(port)).map(|port| Target {
                port: port.number,
                name: name.clone(),
                addresses: vec![endpoint.address],
            }));
        }
        targets
    }

    fn srv(&self, targets: Vec<Target>) -> LookupResult {
        if targets.is_empty() {
            return LookupResult::NoData;
        }
        let weight = u16::try_from(TOTAL_WEIGHT / targets.len()).unwrap_or_default().max(1);
        let (mut answers, mut additionals) = (Vec::new(), Vec::new());
        let mut seen = std::collections::HashSet::new();
        for target in targets {
            for address in target.addresses {
                let record =
                    Record::from_rdata(target.name.clone(), self.options.ttl, data(address));
                if !additionals.contains(&record) {
                    additionals.push(record);
                }
            }
            // With two families, a Pod is an endpoint twice.
            if seen.insert((target.port, target.name.clone())) {
                answers.push(self.record(RData::SRV(SRV::new(
                    0,
                    weight,
                    target.port,
                    target.name,
                ))));
            }
        }
        LookupResult::Records(answers, additionals)
    }

    /// Address records of a Service, or of its endpoint with this host name.
    fn address_records(&self, spec: &Spec, service: &Service, host: Option<&str>) -> LookupResult {
        let addresses: Vec<IpAddr> = match (&spec.kind, host) {
            (Kind::Cluster(ips), None) => ips.clone(),
            _ => {
                let named = |endpoint: &&Endpoint| {
                    host.is_none_or(|host| {
                        endpoint.host(self.options.endpoint_pod_names).eq_ignore_ascii_case(host)
                    })
                };
                let mut all: Vec<IpAddr> = service
                    .endpoints()
                    .into_iter()
                    .map(|(endpoint, _)| endpoint)
                    .filter(named)
                    .map(|endpoint| endpoint.address)
                    .collect();
                all.dedup();
                all
            }
        };
        self.addresses(&addresses)
    }

    fn pod(&self, namespace: &str, pod: &str) -> LookupResult {
        let is_ipv4 = pod.matches('-').count() == 3 && !pod.contains("--");
        let address = if is_ipv4 {
            pod.replace('-', ".").parse::<Ipv4Addr>().map(IpAddr::V4).ok()
        } else {
            pod.replace('-', ":").parse::<Ipv6Addr>().map(IpAddr::V6).ok()
        };
        let is_known = |address: &IpAddr| {
            self.options.pods == Pods::Insecure || self.records.has_pod(namespace, *address)
        };
        match address.filter(is_known) {
            Some(address) => self.addresses(&[address]),
            None => LookupResult::NxDomain,
        }
    }

    /// Selects the addresses of the queried type. Without any address the name does not exist.
    fn addresses(&self, all: &[IpAddr]) -> LookupResult {
        let matches_type = |address: &&IpAddr| match self.kind {
            RecordType::A => address.is_ipv4(),
            RecordType::AAAA => address.is_ipv6(),
            RecordType::ANY => true,
            _ => false,
        };
        let found: Vec<Record> =
            all.iter().filter(matches_type).map(|address| self.record(data(*address))).collect();
        match (all.is_empty(), found.is_empty()) {
            (true, _) => LookupResult::NxDomain,
            (false, true) => LookupResult::NoData,
            (false, false) => LookupResult::Records(found, Vec::new()),
        }
    }

    /// Creates a record for the queried name.
    fn record(&self, data: RData) -> Record {
        Record::from_rdata(self.name.clone(), self.options.ttl, data)
    }

    /// Appends labels to the cluster's domain, starting with the outermost one.
    fn name_below(&self, labels: &[&str]) -> Option<Name> {
        // As bytes: the rules for international names reject labels such as `fd--1`.
        let longer = |name: Name, label: &&str| name.prepend_label(label.as_bytes());
        labels.iter().try_fold(self.zone.clone(), longer).ok()
    }
}

/// Target of an SRV record.
struct Target {
    port: u16,
    name: Name,
    addresses: Vec<IpAddr>,
}

/// Converts an address to record data.
pub(crate) fn data(address: IpAddr) -> RData {
    match address {
        IpAddr::V4(address) => RData::A(A(address)),
        IpAddr::V6(address) => RData::AAAA(AAAA(address)),
    }
}
