//! Static Pods: Pods from manifests in a directory of the node, which run without the API server.
//!
//! The API server shows each of them as a *mirror Pod*. Deleting the mirror only creates a new one;
//! removing the manifest ends the Pod. The uid of a static Pod is a hash of its manifest, so a
//! changed manifest is another Pod.

mod manifest;

use crate::ctx::Ctx;
use crate::error::Result;
use crate::labels;
use crate::pod::spec;
use crate::pod::workers::PodWorkers;
use client::{DeleteOptions, Informer};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use stdx::FailureLog;
use tokio::sync::{Notify, watch};

/// Interval at which the directory is read.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Static Pods by uid.
type Pods = BTreeMap<String, Arc<Pod>>;

pub(crate) struct StaticPods {
    ctx: Arc<Ctx>,
    workers: Arc<PodWorkers>,
    /// Pods of the manifests; `None` before the first attempt to read them.
    current: watch::Sender<Option<Pods>>,
    /// Whether the node has a directory that this agent has never been able to read.
    is_unread: AtomicBool,
}

impl StaticPods {
    pub(crate) fn new(ctx: Arc<Ctx>, workers: Arc<PodWorkers>) -> Self {
        let current = watch::Sender::new(ctx.config.manifests.is_none().then(Pods::new));
        Self { is_unread: ctx.config.manifests.is_some().into(), ctx, workers, current }
    }

    /// Whether a Pod without a worker may have a manifest, and so is no orphan.
    pub(crate) fn may_have(&self, uid: &str) -> bool {
        self.is_unread.load(Ordering::Relaxed) && manifest::is_hash(uid)
    }

    /// Waits until running static Pods have their workers.
    pub(crate) async fn loaded(&self) {
        // Fails only without a sender, which is in `self`.
        let _ = self.current.subscribe().wait_for(Option::is_some).await;
    }

    fn current(&self) -> Pods {
        self.current.borrow().clone().unwrap_or_default()
    }

    /// Follows the directory, if the node has one, until the future is dropped.
    pub(crate) async fn run(&self) {
        let Some(dir) = &self.ctx.config.manifests else { return };
        let mut failures = FailureLog::new("reading of static pod manifests");
        let mut logged = BTreeMap::new();
        loop {
            let found = manifest::read_all(&self.ctx.config.name, dir);
            failures.record(&found);
            if let Ok(found) = found {
                for (path, error) in
                    found.errors.iter().filter(|(path, error)| logged.get(*path) != Some(*error))
                {
                    tracing::warn!(manifest = %path.display(), error, "static pod manifest is invalid");
                }
                logged = found.errors;
                if self.is_unread.swap(false, Ordering::Relaxed) {
                    self.take_over(&found.pods).await;
                }
                self.apply(found.pods);
            } else {
                // A directory that can't be read ends no Pod.
                self.apply(self.current());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Takes over the static Pods of an earlier agent, and stops those whose manifest has changed
    /// or gone since. Their files go with those of other orphans, which needs a master.
    async fn take_over(&self, found: &Pods) {
        let mut earlier = self.workers.manager.unclaimed();
        let mut unchanged = found.clone();
        unchanged.retain(|uid, _| earlier.remove(uid).is_some());
        self.apply(unchanged);
        earlier.retain(|uid, _| manifest::is_hash(uid));
        let stops = earlier.iter().map(|(uid, pod)| async move {
            if let Err(error) = pod.stop_containers(&*self.ctx.runtime).await {
                tracing::warn!(uid, error = stdx::chain(&error), "outdated static pod not stopped");
            }
            if let Some(ports) = &self.ctx.host_ports {
                ports.set(uid, Vec::new());
            }
        });
        futures::future::join_all(stops).await;
    }

    /// Starts and ends Pods. One starts only when the last of its name has ended.
    fn apply(&self, found: Pods) {
        let manager = &self.workers.manager;
        for uid in self.current().keys().filter(|uid| !found.contains_key(*uid)) {
            manager.object_deleted(uid);
        }
        for (uid, pod) in &found {
            let id = spec::id(pod);
            let last = manager.find(&id.namespace, &id.name);
            if manager.get(uid).is_none() && last.is_none_or(|last| !last.is_deleted()) {
                self.workers.set(pod.clone());
            }
        }
        self.current.send_replace(Some(found));
    }

    /// Keeps the mirror Pods among the node's `pods` up to date until the future is dropped.
    pub(crate) async fn run_mirrors(&self, pods: &Informer<Pod>) {
        if self.ctx.config.manifests.is_none() {
            return;
        }
        let changed = Arc::new(Notify::new());
        let notify = changed.clone();
        pods.on_event(move |change| {
            if spec::is_mirror(change.object()) {
                notify.notify_one();
            }
        });
        let mut polled = self.current.subscribe();
        let mut failures = FailureLog::new("sync of mirror pods");
        loop {
            match self.sync_mirrors(pods).await.as_slice() {
                [] => failures.succeeded(),
                errors => failures.failed(errors.join("; ")),
            }
            tokio::select! {
                _ = polled.changed() => {}
                () = changed.notified() => {}
            }
        }
    }

    /// Creates missing mirror Pods, and deletes outdated ones; returns the errors.
    async fn sync_mirrors(&self, pods: &Informer<Pod>) -> Vec<String> {
        let current = self.current();
        let mut results = Vec::new();
        for pod in current.values() {
            let id = spec::id(pod);
            if pods.get(&id.namespace, &id.name).is_none() {
                results.push((id, self.create_mirror(pod).await));
            }
        }
        for mirror in pods.list().into_iter().filter(|pod| spec::is_mirror(pod)) {
            let uid = spec::annotation(&mirror, labels::CONFIG_MIRROR).unwrap_or_default();
            let has_ended = !current.contains_key(uid) && self.workers.manager.get(uid).is_none();
            if has_ended || mirror.metadata.deletion_timestamp.is_some() {
                results.push((spec::id(&mirror), self.delete_mirror(&mirror).await));
            }
        }
        results
            .into_iter()
            .filter_map(|(id, result)| Some(format!("{id}: {}", result.err()?.text())))
            .collect()
    }

    async fn create_mirror(&self, pod: &Pod) -> Result<()> {
        let client = &self.ctx.client;
        let mut mirror = pod.clone();
        let uid = mirror.metadata.uid.take().unwrap_or_default();
        let annotations = mirror.metadata.annotations.get_or_insert_default();
        annotations.insert(labels::CONFIG_MIRROR.into(), uid.clone());
        let node = client.find::<Node>("", &self.ctx.config.name).await?;
        mirror.metadata.owner_references = node.and_then(|node| node.metadata.uid).map(|uid| {
            vec![OwnerReference {
                api_version: "v1".into(),
                kind: "Node".into(),
                name: self.ctx.config.name.clone(),
                uid,
                controller: Some(true),
                ..OwnerReference::default()
            }]
        });
        match client.create(&mirror).await {
            Err(error) if !error.is_already_exists() => return Err(error.into()),
            _ => {}
        }
        if let Some(handle) = self.workers.manager.get(&uid) {
            handle.status_lost();
        }
        Ok(())
    }

    async fn delete_mirror(&self, mirror: &Pod) -> Result<()> {
        let id = spec::id(mirror);
        let options = DeleteOptions { uid: Some(id.uid.clone()), ..DeleteOptions::now() };
        match self.ctx.client.delete::<Pod>(&id.namespace, &id.name, &options).await {
            Err(error) if !error.is_not_found() && !error.is_conflict() => Err(error.into()),
            _ => Ok(()),
        }
    }
}
