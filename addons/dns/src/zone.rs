//! A zone: passes queries through its plugins, in the fixed order of CoreDNS's `plugin.cfg`.
//!
//! ```text
//! bufsize → dns64 → local → any → rewrite → autopath → acl
//! → template → hosts → k8s_external → kubernetes → file → cache → forward → whoami
//! → targets of CNAME records → rewrite (of the response) → minimal → header → loadbalance → log
//! ```

use crate::kubernetes::watch::Watch;
use crate::message::{Request, Response};
use crate::metrics::{self, ZoneLabels};
use crate::plugins::hosts::Hosts;
use crate::plugins::kubernetes::Kubernetes;
use crate::plugins::loops::PendingQueries;
use crate::plugins::{
    Settings, acl, any, autopath, file, loadbalance, local, minimal, rewrite, template, whoami,
};
use crate::upstreams::Upstreams;
use futures::FutureExt;
use futures::future::BoxFuture;
use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::{DNSClass, Name, RecordType};
use std::sync::Arc;
use std::time::Instant;

/// Maximum number of CNAME records that are followed.
const MAX_CNAMES: usize = 8;

/// A zone that is served at a port.
pub(crate) struct Zone {
    pub(crate) name: Name,
    pub(crate) labels: ZoneLabels,
    pub(crate) plugins: Arc<Plugins>,
}

/// The zone of a name; `zones` has the most specific ones first.
fn find<'a>(zones: &'a [Zone], name: &Name) -> Option<&'a Zone> {
    zones.iter().find(|zone| zone.name.zone_of(name))
}

/// Resolves a query with the zones of a port and encodes the response, unless it is dropped.
pub(crate) async fn serve(zones: &[Zone], request: Request) -> Option<Vec<u8>> {
    match find(zones, &request.query.name) {
        Some(zone) => zone.plugins.serve(zones, request, &zone.labels).await,
        None => Some(Response::empty("", ResponseCode::Refused).encode(&request)),
    }
}

/// Plugins of a server block.
pub(crate) struct Plugins {
    settings: Settings,
    hosts: Option<Hosts>,
    kubernetes: Option<Kubernetes>,
    upstreams: Arc<Upstreams>,
}

impl Plugins {
    /// Creates the plugins. `watch` provides the records for the `kubernetes` plugin.
    pub(crate) fn new(
        mut settings: Settings,
        watch: Option<&Arc<Watch>>,
        pending: Arc<PendingQueries>,
    ) -> Self {
        let kubernetes = settings.kubernetes.take().zip(watch);
        Self {
            upstreams: Arc::new(Upstreams::new(&mut settings, pending)),
            hosts: settings.hosts.take().map(Hosts::new),
            kubernetes: kubernetes
                .map(|(settings, watch)| Kubernetes::new(settings, watch.clone())),
            settings,
        }
    }

    /// Resolves a query, encodes the response, and updates metrics and log.
    async fn serve(
        &self,
        zones: &[Zone],
        mut request: Request,
        labels: &ZoneLabels,
    ) -> Option<Vec<u8>> {
        let (started, settings) = (Instant::now(), &self.settings);
        if let Some((edns, size)) = request.edns.as_mut().zip(settings.bufsize) {
            edns.set_max_payload(edns.max_payload().min(size));
        }
        let (request, query) = (&request, &request.query);
        let mut response = match query.query_class {
            _ if settings.detect_loops
                && self.upstreams.pending.contains(request.id, &query.name) =>
            {
                Response::empty("loop", ResponseCode::ServFail)
            }
            DNSClass::IN => self.resolve(zones, query, request, MAX_CNAMES).await,
            _ => Response::empty("", ResponseCode::Refused),
        };
        if response.is_dropped {
            return None;
        }
        if let Some(dns64) = settings.dns64.as_ref().filter(|one| one.applies(request, &response)) {
            let query = Query::query(query.name.clone(), RecordType::A);
            let ipv4 = self.resolve(zones, &query, request, MAX_CNAMES).await;
            response = dns64.synthesize(response, ipv4);
        }
        if settings.minimal {
            minimal::trim(&mut response);
        }
        settings.header.apply(&mut response);
        if settings.loadbalance {
            loadbalance::shuffle(&mut response.answers);
        }
        let bytes = response.encode(request);
        let duration = started.elapsed();
        metrics::answered(labels, request, &response, bytes.len(), duration);
        if let Some(log) = settings.log.iter().find(|log| log.selects(request, &response)) {
            let pod = self.kubernetes.as_ref().and_then(|plugin| plugin.client_pod(request));
            tracing::info!("{}", log.line(request, &response, bytes.len(), duration, pod));
        }
        Some(bytes)
    }

    async fn resolve(
        &self,
        zones: &[Zone],
        query: &Query,
        request: &Request,
        remaining_cnames: usize,
    ) -> Response {
        let settings = &self.settings;
        if let Some(response) = settings.local.then(|| local::resolve(query)).flatten() {
            return response;
        }
        if settings.any && query.query_type == RecordType::ANY {
            return any::resolve(query);
        }
        let Some(rewritten) = rewrite::apply(&settings.rewrite, query) else {
            return Response::empty("rewrite", ResponseCode::ServFail);
        };
        let query = &rewritten.query;
        let mut response = self.query_plugins(query, request).await;
        if response.code == ResponseCode::NXDomain && remaining_cnames == MAX_CNAMES {
            response = self.search(query, request).await.unwrap_or(response);
        }
        rewritten.change_aliases(&mut response);
        if let Some(target) =
            response.unresolved_cname(query.query_type).filter(|_| remaining_cnames > 0).cloned()
        {
            let rest =
                self.resolve_cname(zones, target, query, request, remaining_cnames - 1).await;
            response.answers.extend(rest.answers);
            response.is_truncated |= rest.is_truncated;
            if rest.code != ResponseCode::NXDomain && response.plugin != template::NAME {
                response.code = rest.code;
            }
        }
        if let Some(cache) = &self.upstreams.cache {
            cache.limit_ttl(&query.name, &mut response);
        }
        rewritten.change_response(&mut response);
        response
    }

    /// Resolves the target of a CNAME record in its own zone, because stub resolvers do not do it.
    fn resolve_cname<'a>(
        &'a self,
        zones: &'a [Zone],
        target: Name,
        query: &Query,
        request: &'a Request,
        remaining_cnames: usize,
    ) -> BoxFuture<'a, Response> {
        let plugins = find(zones, &target).map_or(self, |zone| &zone.plugins);
        let query = Query::query(target, query.query_type);
        async move { plugins.resolve(zones, &query, request, remaining_cnames).await }.boxed()
    }

    /// Tries the client's further search domains for a name that does not exist.
    async fn search(&self, query: &Query, request: &Request) -> Option<Response> {
        let autopath = self.settings.autopath.as_ref()?;
        for name in autopath.candidates(&query.name, request, self.kubernetes.as_ref())? {
            let candidate = Query::query(name, query.query_type);
            let response = Box::pin(self.query_plugins(&candidate, request)).await;
            match response.code {
                ResponseCode::NXDomain => {}
                ResponseCode::NoError => return Some(autopath::alias(&query.name, response)),
                // The client goes on by itself.
                _ => break,
            }
        }
        None
    }

    /// Returns the response of the first plugin that has one.
    async fn query_plugins(&self, query: &Query, request: &Request) -> Response {
        let (settings, kubernetes) = (&self.settings, self.kubernetes.as_ref());
        let local = acl::check(&settings.acl, query, request)
            .or_else(|| {
                settings
                    .template
                    .iter()
                    .find_map(|one| one.resolve(query, request, self.upstreams.errors.as_ref()))
            })
            .or_else(|| self.hosts.as_ref()?.resolve(query))
            .or_else(|| {
                settings.k8s_external.iter().find_map(|one| one.resolve(query, kubernetes?))
            })
            .or_else(|| kubernetes?.resolve(query))
            .or_else(|| file::resolve(&settings.file, query));
        if let Some(response) = local {
            return response;
        }
        match self.upstreams.resolve(query, request).await {
            Some(response) => response,
            None if settings.whoami => whoami::resolve(query, request),
            None => Response::empty("", ResponseCode::ServFail),
        }
    }
}

#[cfg(test)]
mod corefiles;
#[cfg(test)]
mod tests;
