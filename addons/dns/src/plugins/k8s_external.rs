//! `k8s_external [ZONES...] { … }`: serves the external addresses of Services as
//! `SERVICE.NAMESPACE.ZONE`.

use super::Settings as Block;
use super::kubernetes::{Kubernetes, is_reverse};
use crate::corefile::{CorefileError, Directive};
use crate::kubernetes::lookup::{Options, data};
use crate::kubernetes::records::{Kind, Records};
use crate::message::Response;
use crate::names::{self, Fallthrough};
use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::rdata::{CNAME, NS, PTR, SOA, SRV};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use std::net::IpAddr;

const NAME: &str = "k8s_external";

pub(crate) struct External {
    zones: Vec<Name>,
    /// Label above the names in SOA and NS records.
    apex: String,
    ttl: u32,
    serves_headless: bool,
    fallthrough: Fallthrough,
}

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    if block.kubernetes.is_none() {
        return Err(directive.error("k8s_external requires kubernetes in its server block"));
    }
    let zones = block.zones_of(directive, 0)?;
    let mut external = External {
        zones,
        apex: "dns".into(),
        ttl: 5,
        serves_headless: false,
        fallthrough: Fallthrough::default(),
    };
    for option in &directive.body {
        match option.name.as_str() {
            "apex" => external.apex = option.arg(0, "a label")?.to_lowercase(),
            "fallthrough" => external.fallthrough = Fallthrough::read(option)?,
            "headless" => external.serves_headless = true,
            "ttl" => external.ttl = option.number(option.arg(0, "seconds")?)?,
            _ => return Err(option.unknown(NAME, "apex, fallthrough, headless, ttl")),
        }
    }
    block.k8s_external.push(external);
    Ok(())
}

impl External {
    /// Resolves a query. `None` passes it to the next plugin.
    pub(crate) fn resolve(&self, query: &Query, kubernetes: &Kubernetes) -> Option<Response> {
        let zone = names::closest(&query.name, &self.zones)?;
        let Some((records, options)) = kubernetes.records() else {
            return Some(Response::empty(NAME, ResponseCode::ServFail));
        };
        let server = below(zone, ["ns1", &self.apex])?;
        let soa = RData::SOA(SOA::new(
            server.clone(),
            below(zone, ["hostmaster", &self.apex])?,
            1,
            7200,
            1800,
            86400,
            self.ttl,
        ));
        let found = match names::address(&query.name) {
            Some(address) => self.reverse(&records, options, address),
            None if query.name == *zone => Some(vec![soa.clone(), RData::NS(NS(server))]),
            None => self.forward(&records, options, &query.name.to_lowercase(), zone),
        };
        let mut response = Response::authoritative(NAME, Vec::new());
        match found {
            None if self.fallthrough.includes(&query.name) => return None,
            None => response.code = ResponseCode::NXDomain,
            Some(all) => {
                let wanted = all.into_iter().filter(|data| {
                    [query.query_type, RecordType::CNAME].contains(&data.record_type())
                });
                response.answers.extend(
                    wanted.map(|data| Record::from_rdata(query.name.clone(), self.ttl, data)),
                );
            }
        }
        if response.answers.is_empty() {
            response.authorities.push(Record::from_rdata(zone.clone(), self.ttl, soa));
        }
        Some(response)
    }

    /// Data of all types, if the name exists.
    fn forward(
        &self,
        records: &Records,
        options: &Options,
        name: &Name,
        zone: &Name,
    ) -> Option<Vec<RData>> {
        let labels: Option<Vec<&str>> =
            names::relative(name, zone).map(|label| str::from_utf8(label).ok()).collect();
        let labels = labels?;
        let (rest, name, namespace) = match labels[..] {
            [label] => return (label == self.apex || records.has_namespace(label)).then(Vec::new),
            ["ns1", label] if label == self.apex => (&labels[..0], "kube-dns", "kube-system"),
            [ref rest @ .., name, namespace] if options.serves(namespace) => {
                (rest, name, namespace)
            }
            _ => return None,
        };
        let (spec, service) = records.service(namespace, name)?;
        let mut all: Vec<RData> = spec.external_ips().map(data).collect();
        let endpoints = if self.serves_headless && spec.kind == Kind::Headless {
            service.endpoints()
        } else {
            Vec::new()
        };
        let endpoints = endpoints.into_iter().map(|(endpoint, _)| endpoint);
        match rest {
            [] if all.is_empty() && !spec.external.is_empty() => {
                all.push(RData::CNAME(CNAME(names::zone(&spec.external[0]).ok()?)))
            }
            [] => all.extend(endpoints.map(|one| data(one.address))),
            [host] => {
                all = endpoints
                    .filter(|one| one.host(options.endpoint_pod_names) == *host)
                    .map(|one| data(one.address))
                    .collect()
            }
            [port, protocol] if !spec.external.is_empty() || endpoints.len() > 0 => {
                let (port, protocol) = (port.strip_prefix('_')?, protocol.strip_prefix('_')?);
                let port =
                    spec.ports.iter().find(|one| one.name == port && one.protocol == protocol)?;
                all = vec![RData::SRV(SRV::new(
                    0,
                    100,
                    port.number,
                    below(zone, [name, namespace])?,
                ))];
            }
            _ => return None,
        }
        (!all.is_empty()).then_some(all)
    }

    fn reverse(&self, records: &Records, options: &Options, address: IpAddr) -> Option<Vec<RData>> {
        let zone = self.zones.iter().find(|zone| !is_reverse(zone))?;
        let pointers = records.owners(address).iter().filter_map(|(namespace, name)| {
            let (spec, _) =
                records.service(namespace, name).filter(|_| options.serves(namespace))?;
            spec.external_ips().find(|one| *one == address)?;
            Some(RData::PTR(PTR(below(zone, [name, namespace])?)))
        });
        Some(pointers.collect::<Vec<_>>()).filter(|all| !all.is_empty())
    }
}

fn below(zone: &Name, labels: [&str; 2]) -> Option<Name> {
    Name::from_labels(labels.into_iter().map(str::as_bytes).chain(zone.iter())).ok()
}
