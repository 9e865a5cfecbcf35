//! The resource `flows`: the connections of a namespace or of the cluster, collected from agents when a client asks.
//!
//! A request gets the [`reports`] of the nodes with the namespace's Pods, and then of those with their peers. It
//! [`join`]s them with the [`directory`] of addresses, and hides what is beyond the user's [`visibility`]. Nothing is
//! stored, and without requests nothing is watched or kept.

mod directory;
mod join;
mod objects;
mod reports;
#[cfg(test)]
mod tests;
mod visibility;
mod watches;

use api::status::Status;
use bytes::Bytes;
use flows_api::{Flow, FlowList, GROUP};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use stdx::Shutdown;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use self::{reports::Reports, visibility::Visibility, watches::Watches};
use crate::access::Access;
use crate::config::Config;
use crate::identity::UserInfo;
use crate::request_info::{RequestInfo, Verb};
use crate::{backend, storage};

/// Time without requests after which watches end and reports are dropped.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_FLOWS: usize = 20_000;
/// A join takes a thread and memory for all records, and flow control admits hundreds of requests at once.
const CONCURRENT_JOINS: usize = 2;

/// State that all viewers share.
struct Caches {
    watches: Watches,
    reports: Reports,
}

/// Caches with the time of the last request.
type UsedCaches = (Arc<Caches>, Instant);

pub(crate) struct Flows {
    storage: storage::Shared,
    backends: Arc<backend::Pool>,
    shutdown: Shutdown,
    caches: Arc<Mutex<Option<UsedCaches>>>,
    joins: Semaphore,
}

/// Whether a request is for [`Flows::list`].
pub(crate) fn recognize(info: &RequestInfo) -> bool {
    info.group == GROUP && info.path == flows_api::path(namespace(info))
}

fn namespace(info: &RequestInfo) -> Option<&str> {
    Some(info.namespace.as_str()).filter(|name| !name.is_empty())
}

impl Flows {
    pub(crate) fn new(
        storage: storage::Shared,
        backends: Arc<backend::Pool>,
        shutdown: Shutdown,
    ) -> Self {
        Self {
            storage,
            backends,
            shutdown,
            caches: Arc::default(),
            joins: Semaphore::new(CONCURRENT_JOINS),
        }
    }

    /// Authorizes a request, and returns the JSON of its response.
    pub(crate) async fn list(
        &self,
        config: &Config,
        access: &Access,
        user: &UserInfo,
        info: &RequestInfo,
    ) -> Result<Bytes, Status> {
        let allowed = visibility::authorize(access, user, &info.namespace).await;
        crate::audit::authorized(allowed.is_ok(), "");
        allowed?;
        check(info)?;
        let (caches, namespace) = (self.caches(config), namespace(info));
        let directory = caches.watches.directory().await?;
        let nodes = directory.nodes_of(namespace);
        let (mut reports, problems) = caches.reports.get(&directory, &nodes).await;
        let reporting_nodes = reports.len();
        let mut permit = self.joins.acquire().await;
        let mut flows = stdx::task::in_place(|| join::flows(&directory, &reports, namespace));
        // Problems of these nodes are left out: they would tell where hidden peers run.
        let further = &join::nodes_of(&flows) - &nodes;
        if !further.is_empty() {
            drop((flows, permit));
            reports.extend(caches.reports.get(&directory, &further).await.0);
            permit = self.joins.acquire().await;
            flows = stdx::task::in_place(|| join::flows(&directory, &reports, namespace));
        }
        let visibility = Visibility::of(access, user, &flows).await;
        let json = stdx::task::in_place(|| {
            let mut items: Vec<Flow> = visibility.apply(flows);
            let omitted = items.len().saturating_sub(MAX_FLOWS);
            items.truncate(MAX_FLOWS);
            let (api_version, kind) = (format!("{GROUP}/v1"), "FlowList".into());
            serde_json::to_vec(&FlowList {
                api_version,
                kind,
                items,
                omitted,
                reporting_nodes,
                problems,
            })
        });
        drop(permit);
        json.map(Bytes::from).map_err(|error| Status::internal(&error.to_string()))
    }

    fn caches(&self, config: &Config) -> Arc<Caches> {
        let mut slot = self.caches.lock();
        let caches = slot.take().map_or_else(|| self.start(config), |(caches, _)| caches);
        *slot = Some((caches.clone(), Instant::now()));
        caches
    }

    fn start(&self, config: &Config) -> Arc<Caches> {
        let (slot, shutdown) = (self.caches.clone(), self.shutdown.clone());
        stdx::task::spawn("flows-expiry", async move {
            while shutdown.guard(tokio::time::sleep(IDLE_TIMEOUT / 4)).await.is_some() {
                if slot.lock().take_if(|(_, used)| used.elapsed() >= IDLE_TIMEOUT).is_some() {
                    return;
                }
            }
        });
        let service_ranges = config.service_cidrs().iter().collect();
        Arc::new(Caches {
            watches: Watches::start(&self.storage, service_ranges, self.shutdown.child()),
            reports: Reports::of_agents(self.backends.clone()),
        })
    }
}

fn check(info: &RequestInfo) -> Result<(), Status> {
    if info.verb != Verb::List {
        return Err(Status::new(405, "MethodNotAllowed", "flows can only be listed"));
    }
    match ["labelSelector", "fieldSelector"].iter().find(|name| !info.query.text(name).is_empty()) {
        Some(name) => Err(Status::bad_request(&format!("flows don't support {name}"))),
        None => Ok(()),
    }
}
