//! Pods and flows of a namespace or of the cluster, shared by the subscriptions of one WebSocket.
//!
//! Each change of level or search is a new subscription. It finds the Pods and the last flows here, and so answers at
//! once. Only subscriptions request flows: without one, the agents stop collecting.

use super::pod::Pod;
use crate::list_watch::{self, ListWatch, Update};
use client::Client;
use flows_api::FlowList;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use stdx::FailureLog;
use tokio::{sync::watch, time::Instant};

pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Time after the first response in which agents report the first connections.
const WARM_UP: Duration = Duration::from_secs(4);
/// Time for which an unused source is kept, at least; also the delay before Pods are requested again after a refusal.
const LINGER: Duration = Duration::from_secs(10);

/// Sources by namespace; `None` is the cluster.
#[derive(Clone, Default)]
pub(crate) struct Sources(Arc<Mutex<HashMap<Option<String>, Weak<Source>>>>);

pub(super) struct Source {
    client: Client,
    namespace: Option<String>,
    opened: Instant,
    /// The last response and its time.
    flows: Mutex<(Arc<FlowList>, Instant)>,
    pods: Mutex<HashMap<(String, String), Arc<Pod>>>,
    has_listed: watch::Sender<bool>,
}

impl Sources {
    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }

    /// Fails if the user may not list the flows.
    pub(super) async fn open(
        &self,
        client: &Client,
        namespace: Option<&str>,
    ) -> Result<Arc<Source>, client::Error> {
        let key = namespace.map(String::from);
        if let Some(source) = self.0.lock().get(&key).and_then(Weak::upgrade) {
            return Ok(source);
        }
        let flows = request_flows(client, namespace).await?;
        let source = Arc::new(Source {
            client: client.clone(),
            namespace: key.clone(),
            opened: Instant::now(),
            flows: Mutex::new((flows, Instant::now())),
            pods: Mutex::default(),
            has_listed: watch::Sender::new(false),
        });
        let mut all = self.0.lock();
        all.retain(|_, source| source.strong_count() > 0);
        all.insert(key, Arc::downgrade(&source));
        stdx::task::spawn("map source", source.clone().run());
        Ok(source)
    }
}

impl Source {
    pub(super) async fn flows(&self) -> Result<Arc<FlowList>, client::Error> {
        let (flows, time) = self.flows.lock().clone();
        if time.elapsed() < POLL_INTERVAL {
            return Ok(flows);
        }
        let flows = request_flows(&self.client, self.namespace.as_deref()).await?;
        *self.flows.lock() = (flows.clone(), Instant::now());
        Ok(flows)
    }

    pub(super) fn pods(&self) -> Vec<Arc<Pod>> {
        self.pods.lock().values().cloned().collect()
    }

    pub(super) async fn until_listed(&self) {
        drop(self.has_listed.subscribe().wait_for(|has_listed| *has_listed).await);
    }

    /// Whether connections may still be missing.
    pub(super) fn is_warming_up(&self) -> bool {
        self.flows.lock().1 < self.opened + WARM_UP
    }

    /// Follows the Pods until the source is unused.
    async fn run(self: Arc<Self>) {
        let is_needed = || Arc::strong_count(&self) > 1 || self.flows.lock().1.elapsed() < LINGER;
        let unused = async {
            while is_needed() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = unused => {}
            () = self.follow_pods() => {}
        }
    }

    /// Never returns. A user with rights to flows but not to Pods gets a map without health and quiet Pods.
    async fn follow_pods(&self) {
        let path = match &self.namespace {
            Some(namespace) => format!("/api/v1/namespaces/{namespace}/pods"),
            None => "/api/v1/pods".into(),
        };
        let source = || list_watch::Source { path: path.clone(), ..Default::default() };
        let mut watch = ListWatch::new(self.client.clone(), source());
        let mut log = FailureLog::new("watch of Pods for the map");
        loop {
            match watch.next().await {
                Ok(Update::Reset) => {
                    self.has_listed.send_replace(false);
                    self.pods.lock().clear();
                }
                Ok(Update::Put(json)) => self.apply(&json, true),
                Ok(Update::Removed(json)) => self.apply(&json, false),
                Ok(Update::Synced) => {
                    log.succeeded();
                    self.has_listed.send_replace(true);
                }
                Ok(Update::Columns(_) | Update::Retrying(_)) => {}
                Err(status) => {
                    log.failed(status.message);
                    self.pods.lock().clear();
                    self.has_listed.send_replace(true);
                    tokio::time::sleep(LINGER).await;
                    watch = ListWatch::new(self.client.clone(), source());
                }
            }
        }
    }

    fn apply(&self, json: &[u8], exists: bool) {
        match serde_json::from_slice::<Pod>(json) {
            Ok(pod) if exists => {
                self.pods.lock().insert((pod.namespace.clone(), pod.name.clone()), Arc::new(pod));
            }
            Ok(pod) => drop(self.pods.lock().remove(&(pod.namespace, pod.name))),
            Err(error) => tracing::warn!(%error, "Pod left out of the map: it can't be decoded"),
        }
    }
}

async fn request_flows(
    client: &Client,
    namespace: Option<&str>,
) -> Result<Arc<FlowList>, client::Error> {
    let path = flows_api::path(namespace);
    let json = client.text(&path).await?;
    let flows = stdx::task::in_place(|| serde_json::from_slice(json.as_bytes()));
    flows.map(Arc::new).map_err(|source| client::Error::Decode { path, source })
}
