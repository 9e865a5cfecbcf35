//! Starts a worker for each Pod of this node and wakes it when something happens: changes of the
//! API object, of a manifest, and of containers.

use super::container_config::log_path;
use super::manager::{NewPod, PodManager};
use super::runtime_pod::is_running;
use super::spec;
use super::worker::Worker;
use crate::ctx::Ctx;
use crate::server::{ContainerTarget, PodSource};
use crate::stats::PodView;
use client::events::Type;
use client::{Change, Informer};
use k8s_openapi::List;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ListMeta;
use runtime::Event;
use std::sync::Arc;
use tokio::sync::broadcast::error::RecvError;

/// Annotation with the container that `kubectl exec` and `kubectl logs` use when none is named.
const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";

pub(crate) struct PodWorkers {
    ctx: Arc<Ctx>,
    pub(crate) manager: Arc<PodManager>,
}

impl PodWorkers {
    pub(crate) fn new(ctx: Arc<Ctx>, manager: PodManager) -> Arc<Self> {
        Arc::new(Self { ctx, manager: Arc::new(manager) })
    }

    /// Follows an informer of this node's Pods.
    pub(crate) fn follow(self: &Arc<Self>, informer: &Informer<Pod>) {
        self.set_all(informer);
        let workers = Arc::downgrade(self);
        informer.on_event(move |change| {
            let Some(workers) = workers.upgrade() else { return };
            match change {
                Change::Added(pod) | Change::Updated { new: pod, .. } => workers.set(pod),
                Change::Deleted(pod) => workers.manager.object_deleted(&spec::id(&pod).uid),
            }
        });
        // Pods that came before the handler was registered.
        self.set_all(informer);
    }

    /// Adds all Pods of an informer: those that have sandboxes first, then by age, so that a
    /// Pod that was admitted does not lose its resources to a later one.
    fn set_all(&self, informer: &Informer<Pod>) {
        let mut pods = informer.list();
        let unclaimed = self.manager.unclaimed_uids();
        pods.sort_by_key(|pod| {
            let created = pod.metadata.creation_timestamp.as_ref().map(|time| time.0);
            (!unclaimed.contains(&spec::id(pod).uid), created)
        });
        for pod in pods {
            self.set(pod);
        }
    }

    /// Updates a Pod to this version, and starts the worker of a new one.
    pub(crate) fn set(&self, pod: Arc<Pod>) {
        // A mirror Pod only shows a static Pod, which has a worker of its own.
        if spec::is_mirror(&pod) {
            return;
        }
        let Some(NewPod { handle, victims, runtime_pod, mut rejection }) =
            self.manager.set(pod, self.ctx.resources.pressure())
        else {
            return;
        };
        rejection = crate::node_shutdown::admit(&self.ctx, &handle).or(rejection);
        if let Some(rejection) = &mut rejection {
            let (reason, message) = (&rejection.reason, &mut rejection.message);
            self.ctx.events.pod(&handle.pod(), Type::Warning, reason, message);
            *message = format!("Pod was rejected: {message}");
        }
        let (ctx, manager) = (self.ctx.clone(), self.manager.clone());
        let worker = Worker::new(ctx, handle, manager, runtime_pod, rejection);
        stdx::task::spawn("pod-worker", worker.run(victims));
    }

    /// Wakes workers when their containers start or exit.
    pub(crate) async fn watch_runtime(&self) {
        let mut events = self.ctx.runtime.events();
        loop {
            match events.recv().await {
                Ok(Event::Started { sandbox, .. } | Event::Exited { sandbox, .. }) => {
                    for handle in self.manager.all() {
                        if handle.runtime_pod().sandboxes().any(|one| one.id == sandbox) {
                            handle.wake();
                        }
                    }
                }
                Err(RecvError::Lagged(_)) => {
                    for handle in self.manager.all() {
                        handle.wake();
                    }
                }
                Err(RecvError::Closed) => return,
            }
        }
    }
}

impl PodSource for PodWorkers {
    fn find(&self, namespace: &str, pod: &str, container: Option<&str>) -> Option<ContainerTarget> {
        let handle = self.manager.find(namespace, pod)?;
        let pod = handle.pod();
        let first = pod.spec.as_ref().and_then(|spec| spec.containers.first());
        let name = container
            .filter(|name| !name.is_empty())
            .or_else(|| spec::annotation(&pod, DEFAULT_CONTAINER))
            .or(first.map(|container| container.name.as_str()))?;
        spec::container(&pod, name)?;
        let runtime_pod = handle.runtime_pod();
        let mut instances = runtime_pod.instances(name);
        let (latest, previous) = (instances.next(), instances.next());
        let status = pod
            .status
            .as_ref()
            .and_then(|status| super::worker_state::container_statuses(status).remove(name));
        let waiting_reason = status.and_then(|status| status.state?.waiting?.reason);
        // While a container waits for its restart, the instance that has just exited is its last state.
        let previous =
            latest.filter(|one| waiting_reason.is_some() && !is_running(one)).or(previous);
        let log = |instance: &runtime::Container| {
            let path = instance.config.log_path.clone();
            let attempt = instance.config.attempt;
            path.unwrap_or_else(|| log_path(&self.ctx.config, &handle.id, name, attempt))
        };
        // Without a pod network, addresses are made up.
        let is_reachable = self.ctx.network.is_some() && runtime_pod.is_sandbox_ready();
        let ips = is_reachable.then(|| {
            super::networking::existing_ips(
                &self.ctx,
                &handle.id,
                &pod,
                runtime_pod.sandbox.as_ref(),
            )
        });
        Some(ContainerTarget {
            pod_ip: ips.and_then(|ips| ips.first().copied()),
            sandbox_id: runtime_pod.sandbox.as_ref().map(|sandbox| sandbox.id.clone()),
            container_id: latest.map(|latest| latest.id.clone()),
            name: name.to_owned(),
            log_path: latest.map(log),
            previous_log_path: previous.map(log),
            is_running: latest.is_some_and(is_running),
            waiting_reason,
        })
    }

    fn views(&self) -> Vec<PodView> {
        let views = self.manager.all().into_iter().map(|handle| PodView {
            id: handle.id.clone(),
            pod: handle.pod(),
            runtime_pod: handle.runtime_pod(),
            disk: handle.disk_usage(),
        });
        views.collect()
    }

    fn list(&self) -> List<Pod> {
        let items = self.manager.all().iter().map(|handle| (*handle.pod()).clone()).collect();
        List { items, metadata: ListMeta::default() }
    }
}
