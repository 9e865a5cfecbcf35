//! A zone: passes queries through its plugins, in an order that does not depend on the Corefile.
//!
//! ```text
//! rewrite → hosts → kubernetes → cache → forward
//! → targets of CNAME records → rewrite (restores the queried name) → loadbalance
//! ```

use crate::kubernetes::watch::Watch;
use crate::message::{Request, Response};
use crate::metrics::{self, ZoneLabels};
use crate::plugins::cache::{Cache, Hit};
use crate::plugins::forward::Forward;
use crate::plugins::hosts::Hosts;
use crate::plugins::kubernetes::Kubernetes;
use crate::plugins::loops::PendingQueries;
use crate::plugins::{Settings, loadbalance, rewrite};
use futures::FutureExt;
use futures::future::BoxFuture;
use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::{DNSClass, Name};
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

/// Resolves a query with the zones of a port and encodes the response.
pub(crate) async fn serve(zones: &[Zone], request: &Request) -> Vec<u8> {
    match find(zones, &request.query.name) {
        Some(zone) => zone.plugins.serve(zones, request, &zone.labels).await,
        None => Response::empty("", ResponseCode::Refused).encode(request),
    }
}

/// Plugins of a server block.
pub(crate) struct Plugins {
    settings: Settings,
    cache: Option<Cache>,
    forward: Vec<Forward>,
    hosts: Option<Hosts>,
    kubernetes: Option<Kubernetes>,
    /// Queries that wait for an upstream resolver, of all server blocks.
    pending: Arc<PendingQueries>,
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
            cache: settings.cache.take().map(Cache::new),
            forward: settings.forward.drain(..).map(Forward::new).collect(),
            hosts: settings.hosts.take().map(Hosts::new),
            kubernetes: kubernetes
                .map(|(settings, watch)| Kubernetes::new(settings, watch.clone())),
            pending,
            settings,
        }
    }

    /// Name of a plugin that is not ready.
    pub(crate) fn not_ready(&self) -> Option<&'static str> {
        self.kubernetes.as_ref().filter(|plugin| !plugin.is_ready()).map(|_| "kubernetes")
    }

    /// Resolves a query, encodes the response, and updates metrics and log.
    async fn serve(&self, zones: &[Zone], request: &Request, labels: &ZoneLabels) -> Vec<u8> {
        let started = Instant::now();
        let query = &request.query;
        let mut response = match query.query_class {
            _ if self.settings.detect_loops && self.pending.contains(request.id, &query.name) => {
                Response::empty("loop", ResponseCode::ServFail)
            }
            DNSClass::IN => self.resolve(zones, query, request, MAX_CNAMES).await,
            _ => Response::empty("", ResponseCode::Refused),
        };
        if self.settings.loadbalance {
            loadbalance::shuffle(&mut response.answers);
        }
        let bytes = response.encode(request);
        let duration = started.elapsed();
        metrics::answered(labels, request, &response, bytes.len(), duration);
        if let Some(log) = &self.settings.log {
            log.write(request, &response, bytes.len(), duration);
        }
        bytes
    }

    async fn resolve(
        &self,
        zones: &[Zone],
        query: &Query,
        request: &Request,
        remaining_cnames: usize,
    ) -> Response {
        let renamed = rewrite::apply(&self.settings.rewrite, &query.name);
        let mut response = match &renamed {
            None => self.query_plugins(query, request).await,
            Some(name) => {
                let mut query = query.clone();
                query.set_name(name.clone());
                self.query_plugins(&query, request).await
            }
        };
        if let Some(target) =
            response.unresolved_cname(query.query_type).filter(|_| remaining_cnames > 0).cloned()
        {
            let rest =
                self.resolve_cname(zones, target, query, request, remaining_cnames - 1).await;
            response.answers.extend(rest.answers);
            if rest.code != ResponseCode::NXDomain {
                response.code = rest.code;
            }
        }
        if let Some(renamed) = renamed {
            for record in response.answers.iter_mut().filter(|record| record.name == renamed) {
                record.name.clone_from(&query.name);
            }
        }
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

    /// Returns the response of the first plugin that has one.
    async fn query_plugins(&self, query: &Query, request: &Request) -> Response {
        let from_hosts = self.hosts.as_ref().and_then(|plugin| plugin.resolve(query));
        let local = from_hosts
            .or_else(|| self.kubernetes.as_ref().and_then(|plugin| plugin.resolve(query)));
        if let Some(response) = local {
            return response;
        }
        let (name, kind) = (&query.name, query.query_type);
        let Some(forward) = self.forward.iter().find(|forward| forward.is_for(name)) else {
            return Response::empty("", ResponseCode::ServFail);
        };
        let hit = self.cache.as_ref().map_or(Hit::Miss, |cache| cache.get(name, kind, request));
        if let Hit::Fresh(response) = hit {
            return response;
        }
        let forwarded = forward.resolve(name, kind, request, &self.pending).await;
        let response = forwarded.unwrap_or_else(|error| {
            if self.settings.errors {
                tracing::error!(%name, r#type = %kind, error, "query failed");
            }
            Response::empty("forward", ResponseCode::ServFail)
        });
        match (hit, response.code) {
            (Hit::Stale(stale), ResponseCode::ServFail) => stale,
            _ => {
                if let Some(cache) = &self.cache {
                    cache.insert(name, kind, request, &response);
                }
                response
            }
        }
    }
}

#[cfg(test)]
mod tests;
