//! `kubernetes [ZONES...] { … }`: serves names of the cluster's Services and pods.

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};
use crate::kubernetes::lookup::{Lookup, LookupResult, Options, Pods};
use crate::kubernetes::records::Records;
use crate::kubernetes::watch::Watch;
use crate::message::{Request, Response};
use crate::names::{self, Fallthrough};
use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::Name;
use parking_lot::RwLockReadGuard;
use std::sync::Arc;

const OPTIONS: &str = "endpoint_pod_names, fallthrough, ignore, namespaces, noendpoints, pods, ttl";
const NAME: &str = "kubernetes";
/// Maximum TTL in seconds.
const MAX_TTL: u32 = 3600;

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    zones: Vec<Name>,
    options: Options,
    fallthrough: Fallthrough,
}

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    let zones = block.zones_of(directive, 0)?;
    let options = Options { ttl: 5, ..Options::default() };
    let mut settings = Settings { zones, options, fallthrough: Fallthrough::default() };
    for option in &directive.body {
        let options = &mut settings.options;
        match option.name.as_str() {
            "endpoint_pod_names" => {
                option.without_args_or_body()?;
                options.endpoint_pod_names = true;
            }
            "fallthrough" => settings.fallthrough = Fallthrough::read(option)?,
            "ignore" if option.args == ["empty_service"] => options.ignores_empty_services = true,
            "ignore" => return Err(option.error("ignore requires empty_service")),
            "noendpoints" => options.ignores_endpoints = true,
            // Settings of CoreDNS's API client, and options of its early versions.
            "apiserver_burst"
            | "apiserver_max_inflight"
            | "apiserver_qps"
            | "startup_timeout"
            | "resyncperiod"
            | "upstream" => {}
            "namespaces" => {
                option.arg(0, "a namespace")?;
                options.namespaces.extend(option.args.iter().cloned());
            }
            "pods" => {
                options.pods = match option.arg(0, "disabled, insecure or verified")? {
                    "disabled" => Pods::Disabled,
                    "insecure" => Pods::Insecure,
                    "verified" => Pods::Verified,
                    other => {
                        let cause =
                            format!("pods must be disabled, insecure or verified, not {other:?}");
                        return Err(option.error(cause));
                    }
                };
            }
            "ttl" => {
                options.ttl = option.number(option.arg(0, "seconds")?)?;
                if options.ttl > MAX_TTL {
                    return Err(option.error(format!("ttl must be in the range 0-{MAX_TTL}")));
                }
            }
            _ => return Err(option.unknown(NAME, OPTIONS)),
        }
    }
    block.kubernetes = Some(settings);
    Ok(())
}

pub(crate) struct Kubernetes {
    settings: Settings,
    watch: Arc<Watch>,
}

impl Kubernetes {
    pub(crate) fn new(settings: Settings, watch: Arc<Watch>) -> Self {
        if settings.options.pods == Pods::Verified {
            watch.watch_pods();
        }
        Self { settings, watch }
    }

    /// The records with the options for them, once they are complete.
    pub(super) fn records(&self) -> Option<(RwLockReadGuard<'_, Records>, &Options)> {
        self.watch.has_synced().then(|| (self.watch.records.read(), &self.settings.options))
    }

    /// Namespace and name of the client's Pod; known only with `pods verified`.
    pub(crate) fn client_pod(&self, request: &Request) -> Option<(String, String)> {
        let (records, _) = self.records().filter(|(_, options)| options.pods == Pods::Verified)?;
        records.pod(request.client.ip()).cloned()
    }

    /// The search domains of the client's Pod in the zone of `name`.
    pub(super) fn search_domains(&self, name: &Name, request: &Request) -> Option<Vec<Name>> {
        let zone = names::closest(name, &self.settings.zones)?;
        let (namespace, _) = self.client_pod(request)?;
        let services = zone.prepend_label("svc").ok()?;
        Some(vec![services.prepend_label(namespace.as_bytes()).ok()?, services, zone.clone()])
    }

    /// Resolves a query. `None` passes it to the next plugin.
    pub(crate) fn resolve(&self, query: &Query) -> Option<Response> {
        let zone = names::closest(&query.name, &self.settings.zones)?;
        let Some((records, options)) = self.records() else {
            return Some(Response::empty(NAME, ResponseCode::ServFail));
        };
        let (name, kind) = (&query.name, query.query_type);
        // Targets of PTR records belong to the cluster's domain, which is the first zone that is
        // not a reverse zone.
        let is_reverse = is_reverse(zone);
        let domain = if is_reverse {
            self.settings.zones.iter().find(|zone| !self::is_reverse(zone))?
        } else {
            zone
        };
        let lookup = Lookup { records: &records, options, zone: domain, name, kind };
        let found = if is_reverse { lookup.reverse() } else { lookup.forward() };
        let mut response = Response::empty(NAME, ResponseCode::NoError);
        response.is_authoritative = true;
        match found {
            LookupResult::Records(answers, additionals) => {
                (response.answers, response.additionals) = (answers, additionals);
                return Some(response);
            }
            LookupResult::NxDomain if self.settings.fallthrough.includes(name) => return None,
            LookupResult::NxDomain => response.code = ResponseCode::NXDomain,
            LookupResult::NoData => {}
        }
        let authority = Lookup { zone, ..lookup }.soa();
        response.authorities.extend(authority);
        Some(response)
    }
}

/// Whether a zone is for addresses, which `cluster.home.arpa` is not.
pub(super) fn is_reverse(zone: &Name) -> bool {
    let mut labels = zone.iter().rev();
    matches!((labels.next(), labels.next()), (Some(b"arpa"), None | Some(b"in-addr" | b"ip6")))
}
