//! The `forward` directives of a server block behind its cache, which refreshes in the background.

use crate::message::{Request, Response};
use crate::plugins::Settings;
use crate::plugins::cache::{Cache, Hit};
use crate::plugins::errors::Errors;
use crate::plugins::forward::Forward;
use crate::plugins::loops::PendingQueries;
use hickory_proto::op::{Query, ResponseCode};
use std::sync::Arc;
use tokio::task::JoinHandle;

pub(crate) struct Upstreams {
    pub(crate) cache: Option<Cache>,
    pub(crate) errors: Option<Errors>,
    /// Queries that wait for an upstream resolver, of all server blocks.
    pub(crate) pending: Arc<PendingQueries>,
    forward: Vec<Forward>,
}

impl Upstreams {
    pub(crate) fn new(settings: &mut Settings, pending: Arc<PendingQueries>) -> Self {
        Self {
            cache: settings.cache.take().map(Cache::new),
            errors: settings.errors.take(),
            forward: settings.forward.drain(..).map(Forward::new).collect(),
            pending,
        }
    }

    /// Resolves a query, unless no directive applies to it.
    pub(crate) async fn resolve(
        self: &Arc<Self>,
        query: &Query,
        request: &Request,
    ) -> Option<Response> {
        self.forward.iter().find(|forward| forward.is_for(&query.name))?;
        Some(match self.cache.as_ref().map_or(Hit::Miss, |cache| cache.get(query, request)) {
            Hit::Miss => Box::pin(self.fetch(query, request)).await,
            Hit::Serve(cached) => cached,
            Hit::Refresh(cached) => {
                self.refresh(query, request);
                cached
            }
            Hit::Verify(stale, timeout) => {
                match tokio::time::timeout(timeout, self.refresh(query, request)).await {
                    Ok(Ok(new))
                        if matches!(new.code, ResponseCode::NoError | ResponseCode::NXDomain) =>
                    {
                        new
                    }
                    _ => stale,
                }
            }
        })
    }

    fn refresh(self: &Arc<Self>, query: &Query, request: &Request) -> JoinHandle<Response> {
        let (this, query, request) = (self.clone(), query.clone(), request.clone());
        stdx::task::spawn("dns-refresh", async move { this.fetch(&query, &request).await })
    }

    async fn fetch(&self, query: &Query, request: &Request) -> Response {
        let failure = || Response::empty("forward", ResponseCode::ServFail);
        let mut response = failure();
        for forward in self.forward.iter().filter(|forward| forward.is_for(&query.name)) {
            let result =
                forward.resolve(&query.name, query.query_type, request, &self.pending).await;
            if let (Err(error), Some(errors)) = (&result, &self.errors) {
                errors.log(query, error);
            }
            let continues = result.as_ref().is_ok_and(|response| forward.passes_on(response));
            response = result.unwrap_or_else(|_| failure());
            if !continues {
                break;
            }
        }
        if let Some(cache) = &self.cache {
            cache.insert(query, request, &response);
        }
        response
    }
}
