//! Records of Services and ready endpoints, reduced to the fields that DNS needs.

use k8s_openapi::api::core::v1::Service as ApiService;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

/// Label of a slice with the name of its Service.
const SERVICE_NAME_LABEL: &str = "kubernetes.io/service-name";

/// Records of the whole cluster.
#[derive(Debug, Default)]
pub(crate) struct Records {
    namespaces: HashSet<String>,
    /// Services by namespace and name.
    services: HashMap<String, HashMap<String, Service>>,
    /// Services (namespace, name) by cluster IP and endpoint address.
    owners: HashMap<IpAddr, Vec<(String, String)>>,
    /// Pods (namespace, name) by address. Only used with `pods verified`.
    pods: HashMap<IpAddr, Vec<(String, String)>>,
}

/// A Service with its endpoints, in any order of arrival.
#[derive(Debug, Default)]
pub(crate) struct Service {
    /// `None` until the Service object is received.
    pub(crate) spec: Option<Spec>,
    /// Endpoint slices by name.
    pub(crate) slices: HashMap<String, Slice>,
}

/// Fields of a Service object.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Spec {
    pub(crate) kind: Kind,
    /// External IPs, and addresses or host names of the load balancer.
    pub(crate) external: Vec<String>,
    pub(crate) ports: Vec<Port>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// With cluster IPs.
    Cluster(Vec<IpAddr>),
    /// Without cluster IP. The name resolves to the addresses of the endpoints.
    Headless,
    /// ExternalName: an alias for another name.
    External(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Port {
    /// Empty for the only port of a Service.
    pub(crate) name: String,
    /// In lower case.
    pub(crate) protocol: String,
    pub(crate) number: u16,
}

/// An EndpointSlice.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Slice {
    pub(crate) ports: Vec<Port>,
    pub(crate) endpoints: Vec<Endpoint>,
}

/// A ready endpoint.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) address: IpAddr,
    pub(crate) hostname: Option<String>,
    pub(crate) pod: Option<String>,
}

impl Endpoint {
    /// Label of the endpoint below its Service: the host name, else optionally the name of the pod,
    /// else the address.
    pub(crate) fn host(&self, endpoint_pod_names: bool) -> String {
        let pod = self.pod.as_ref().filter(|_| endpoint_pod_names);
        let name = self.hostname.as_ref().or(pod);
        name.cloned().unwrap_or_else(|| {
            let label = self.address.to_string().replace(['.', ':'], "-");
            // A host name must not end with a dash, as that of `fd00:1::` would.
            if label.ends_with('-') { label + "0" } else { label }
        })
    }
}

impl Records {
    pub(crate) fn has_namespace(&self, name: &str) -> bool {
        self.namespaces.contains(name)
    }

    pub(crate) fn set_namespace(&mut self, name: &str, exists: bool) {
        if exists {
            self.namespaces.insert(name.to_owned());
        } else {
            self.namespaces.remove(name);
        }
    }

    /// An existing Service.
    pub(crate) fn service(&self, namespace: &str, name: &str) -> Option<(&Spec, &Service)> {
        let service = self.services.get(namespace)?.get(name)?;
        service.spec.as_ref().map(|spec| (spec, service))
    }

    /// Services (namespace, name) that have an address.
    pub(crate) fn owners(&self, address: IpAddr) -> &[(String, String)] {
        self.owners.get(&address).map_or(&[], Vec::as_slice)
    }

    /// Whether a pod in this namespace has the address.
    pub(crate) fn has_pod(&self, namespace: &str, address: IpAddr) -> bool {
        self.pods.get(&address).is_some_and(|all| all.iter().any(|(one, _)| one == namespace))
    }

    /// Namespace and name of the pod with an address, unless several pods share it.
    pub(crate) fn pod(&self, address: IpAddr) -> Option<&(String, String)> {
        self.pods.get(&address).filter(|all| all.len() == 1)?.first()
    }

    /// Whether the cluster's DNS Service has a ready endpoint.
    pub(crate) fn has_ready_dns_server(&self) -> bool {
        self.service("kube-system", "kube-dns").is_some_and(|(_, service)| service.has_endpoints())
    }

    /// Adds or removes an address of a pod.
    pub(crate) fn set_pod(&mut self, pod: (&str, &str), address: IpAddr, exists: bool) {
        let all = self.pods.entry(address).or_default();
        // Pods with `hostNetwork` share the address of their node.
        all.retain(|(namespace, name)| (namespace.as_str(), name.as_str()) != pod);
        if exists {
            all.push((pod.0.to_owned(), pod.1.to_owned()));
        } else if all.is_empty() {
            self.pods.remove(&address);
        }
    }

    /// Adds, updates or removes a Service.
    pub(crate) fn set_service(&mut self, service: &ApiService, exists: bool) {
        let meta = &service.metadata;
        let (namespace, name) = (text(&meta.namespace), text(&meta.name));
        let spec = exists.then(|| Spec::of(service));
        self.change(namespace, name, |service| service.spec = spec);
    }

    /// Adds, updates or removes a slice.
    pub(crate) fn set_slice(&mut self, slice: &EndpointSlice, exists: bool) {
        let meta = &slice.metadata;
        let Some(service) = meta.labels.as_ref().and_then(|labels| labels.get(SERVICE_NAME_LABEL))
        else {
            return;
        };
        let name = text(&meta.name).to_owned();
        self.change(text(&meta.namespace), service, |service| {
            if exists {
                service.slices.insert(name, Slice::of(slice));
            } else {
                service.slices.remove(&name);
            }
        });
    }

    /// Changes a Service and updates the index of its addresses.
    fn change(&mut self, namespace: &str, name: &str, change: impl FnOnce(&mut Service)) {
        let services = self.services.entry(namespace.to_owned()).or_default();
        let service = services.entry(name.to_owned()).or_default();
        let before = service.addresses();
        change(service);
        let after = service.addresses();
        if service.spec.is_none() && service.slices.is_empty() {
            services.remove(name);
            if services.is_empty() {
                self.services.remove(namespace);
            }
        }
        let is_this = |owner: &(String, String)| owner.0 == namespace && owner.1 == name;
        for address in before.difference(&after) {
            if let Some(owners) = self.owners.get_mut(address) {
                owners.retain(|owner| !is_this(owner));
                if owners.is_empty() {
                    self.owners.remove(address);
                }
            }
        }
        for address in after.difference(&before) {
            self.owners.entry(*address).or_default().push((namespace.to_owned(), name.to_owned()));
        }
    }
}

impl Service {
    pub(crate) fn has_endpoints(&self) -> bool {
        self.slices.values().any(|slice| !slice.endpoints.is_empty())
    }

    /// Ready endpoints with their ports, sorted and without duplicates.
    pub(crate) fn endpoints(&self) -> Vec<(&Endpoint, &[Port])> {
        let slices = self.slices.values();
        let mut all: Vec<_> = slices
            .flat_map(|slice| slice.endpoints.iter().map(|one| (one, slice.ports.as_slice())))
            .collect();
        all.sort_by_key(|(endpoint, _)| endpoint.address);
        // An endpoint that moves between slices is temporarily in both.
        all.dedup_by(|a, b| a.0.address == b.0.address && a.1 == b.1);
        all
    }

    fn addresses(&self) -> HashSet<IpAddr> {
        let mut all: HashSet<IpAddr> = self
            .slices
            .values()
            .flat_map(|slice| &slice.endpoints)
            .map(|one| one.address)
            .collect();
        if let Some(Spec { kind: Kind::Cluster(ips), .. }) = &self.spec {
            all.extend(ips);
        }
        all.extend(self.spec.iter().flat_map(Spec::external_ips));
        all
    }
}

impl Spec {
    pub(crate) fn external_ips(&self) -> impl Iterator<Item = IpAddr> {
        self.external.iter().filter_map(|text| text.parse().ok())
    }

    fn of(service: &ApiService) -> Self {
        let spec = service.spec.clone().unwrap_or_default();
        let ips = spec.cluster_ips.filter(|ips| !ips.is_empty());
        let ips = ips.unwrap_or_else(|| spec.cluster_ip.into_iter().collect());
        let kind = match spec.type_.as_deref() {
            Some("ExternalName") => Kind::External(spec.external_name.unwrap_or_default()),
            _ if ips.first().is_none_or(|first| first == "None") => Kind::Headless,
            _ => Kind::Cluster(ips.iter().filter_map(|ip| ip.parse().ok()).collect()),
        };
        let ports = spec.ports.unwrap_or_default();
        let ports = ports.into_iter().map(|port| Port {
            name: port.name.unwrap_or_default(),
            protocol: port.protocol.as_deref().unwrap_or("TCP").to_lowercase(),
            number: u16::try_from(port.port).unwrap_or_default(),
        });
        let balancer = service
            .status
            .as_ref()
            .and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref());
        let mut external = spec.external_ips.unwrap_or_default();
        external.extend(
            balancer
                .into_iter()
                .flatten()
                .filter_map(|one| one.ip.clone().or_else(|| one.hostname.clone())),
        );
        external.sort();
        external.dedup();
        Self { kind, external, ports: ports.collect() }
    }
}

impl Slice {
    fn of(slice: &EndpointSlice) -> Self {
        let ports = slice.ports.iter().flatten().map(|port| Port {
            name: port.name.clone().unwrap_or_default(),
            protocol: port.protocol.as_deref().unwrap_or("TCP").to_lowercase(),
            number: port.port.and_then(|port| u16::try_from(port).ok()).unwrap_or_default(),
        });
        // A missing condition means ready. For Services with `publishNotReadyAddresses`, all
        // endpoints are marked as ready.
        let ready = slice.endpoints.iter().flatten().filter(|endpoint| {
            endpoint.conditions.as_ref().and_then(|conditions| conditions.ready) != Some(false)
        });
        let endpoints = ready.flat_map(|endpoint| {
            let pod = endpoint.target_ref.as_ref().and_then(|target| target.name.clone());
            let addresses = endpoint.addresses.iter().filter_map(|address| address.parse().ok());
            addresses.map(move |address| Endpoint {
                address,
                hostname: endpoint.hostname.clone().filter(|name| !name.is_empty()),
                pod: pod.clone(),
            })
        });
        Self { ports: ports.collect(), endpoints: endpoints.collect() }
    }
}

fn text(field: &Option<String>) -> &str {
    field.as_deref().unwrap_or_default()
}
