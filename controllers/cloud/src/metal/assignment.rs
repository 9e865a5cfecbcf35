//! The addresses of a Service, and their record in its status.

use crate::service::claim::{self, Claim};
use k8s_openapi::api::core::v1::{LoadBalancerIngress, LoadBalancerStatus, PortStatus, Service};
use std::net::IpAddr;
use stdx::IpFamily;

/// `spec.loadBalancerClass` of this provider.
pub(super) const CLASS: &str = "trireme.dev/metal";
pub(super) const PROVIDER: &str = "metal";

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Assignment {
    /// Addresses of this Service alone.
    Pool(Vec<IpAddr>),
    /// Addresses of nodes, on which service proxies forward the listed ports that have no error.
    Nodes(Vec<IpAddr>, Vec<PortStatus>),
}

impl Assignment {
    /// `None` also for the addresses of another provider or controller.
    pub(super) fn of(service: &Service) -> Option<Self> {
        let first = ingress(service).first()?;
        let is_own = is_served(service) && claim::of(service, PROVIDER) == Claim::Own;
        is_own.then(|| match first.ports.clone() {
            Some(ports) => Self::Nodes(published(service).collect(), ports),
            None => Self::Pool(published(service).collect()),
        })
    }

    pub(super) fn status(&self) -> LoadBalancerStatus {
        let (addresses, ports) = match self {
            Self::Pool(addresses) => (addresses, None),
            Self::Nodes(addresses, ports) => (addresses, Some(ports)),
        };
        let ingress = addresses.iter().map(|address| LoadBalancerIngress {
            ip: Some(address.to_string()),
            ip_mode: Some("VIP".into()),
            ports: ports.cloned(),
            hostname: None,
        });
        LoadBalancerStatus { ingress: Some(ingress.collect()) }
    }

    /// The Service as the service controller will store it.
    pub(super) fn applied_to(&self, service: &Service) -> Service {
        claim::with(service, PROVIDER, self.status(), jiff::Timestamp::now())
    }
}

/// Whether the Service's type and class are those of this provider.
pub(super) fn is_served(service: &Service) -> bool {
    service.spec.as_ref().is_some_and(|spec| {
        spec.type_.as_deref() == Some("LoadBalancer")
            && spec.load_balancer_class.as_deref().is_none_or(|class| class == CLASS)
    })
}

pub(super) fn ingress(service: &Service) -> &[LoadBalancerIngress] {
    let status = service.status.as_ref().and_then(|status| status.load_balancer.as_ref());
    status.and_then(|status| status.ingress.as_deref()).unwrap_or_default()
}

/// Addresses in the status, of any provider.
pub(super) fn published(service: &Service) -> impl Iterator<Item = IpAddr> {
    ingress(service).iter().filter_map(|one| one.ip.as_ref()?.parse().ok())
}

/// Families of a Service, the primary one first.
pub(super) fn families(service: &Service) -> Vec<IpFamily> {
    let names = service.spec.iter().flat_map(|spec| spec.ip_families.iter().flatten());
    names.filter_map(|name| IpFamily::BOTH.into_iter().find(|one| one.name() == name)).collect()
}

/// `NAMESPACE/NAME`.
pub(super) fn key(service: &Service) -> String {
    let meta = &service.metadata;
    [&meta.namespace, &meta.name].map(|part| part.as_deref().unwrap_or_default()).join("/")
}
