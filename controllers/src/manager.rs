//! Runs the controllers: a work queue and workers for each reconciler, a task for each loop.
//!
//! Spans add the controller and the key to each log line. They have the level error, so that they
//! exist under every log filter.

use crate::{
    addons, apps, autoscaling, batch, bootstrap, certificates,
    config::Config,
    controller::{Controller, LoopFuture, Mode, ReconcileFuture},
    core,
    ctx::{Action, Ctx, Key},
    error::Error,
    gc, network, node,
    pause::with_pause,
    policy, rbac, resource, scheduling, storage,
    watch::Watch,
};
use client::{Client, Informers, queue::Queue};
use futures::{FutureExt, future::BoxFuture};
use std::{panic::AssertUnwindSafe, sync::Arc, time::Duration};
use stdx::{FailureLog, Shutdown, backoff::Backoff};
use tokio::task::JoinSet;
use tracing::Instrument;

/// Interval at which a key is checked whose own writes the caches don't contain yet.
const OWN_WRITE_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Interval between health checks of the API server.
const HEALTH_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Failed health checks that are normal at a start, and not logged.
const QUIET_HEALTH_CHECKS: u32 = 100;
/// Delays before a controller that has ended is started again.
const RESTART_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// Time after which a running controller counts as recovered.
const STABLE_RUN: Duration = Duration::from_secs(60);

/// All controllers. They start at the same time.
pub const CONTROLLERS: &[&Controller] = &[
    &apps::deployment::DEF,
    &apps::replicaset::DEF,
    &apps::replicationcontroller::DEF,
    &apps::daemonset::DEF,
    &apps::statefulset::DEF,
    &autoscaling::horizontal_pod_autoscaler::DEF,
    &batch::job::DEF,
    &batch::cronjob::DEF,
    &batch::ttl_after_finished::DEF,
    &network::endpoints::DEF,
    &network::endpointslice::DEF,
    &network::endpointslice_mirroring::DEF,
    &network::servicecidr::DEF,
    &core::namespace::DEF,
    &core::serviceaccount::DEF,
    &core::serviceaccount_token::DEF,
    &core::legacy_serviceaccount_token_cleaner::DEF,
    &core::root_ca_certificate_publisher::DEF,
    &core::pod_garbage_collector::DEF,
    &core::persistentvolumeclaim_protection::DEF,
    &core::persistentvolume_protection::DEF,
    &storage::volumeattributesclass_protection::DEF,
    &scheduling::podgroup_protection::DEF,
    &core::resourcequota::DEF,
    &node::ipam::DEF,
    &node::lifecycle::DEF,
    &node::taint_eviction::DEF,
    &node::ttl::DEF,
    &gc::DEF,
    &storage::persistentvolume_binder::DEF,
    &storage::persistentvolume_expander::DEF,
    &storage::attach_detach::DEF,
    &storage::ephemeral_volume::DEF,
    &storage::local_provisioner::DEF,
    &storage::storage_version_migrator::DEF,
    &resource::resourceclaim::DEF,
    &resource::device_taint_eviction::DEF,
    &policy::disruption::DEF,
    &policy::validatingadmissionpolicy_status::DEF,
    &rbac::clusterrole_aggregation::DEF,
    &certificates::csr_approving::DEF,
    &certificates::csr_signing::DEF,
    &certificates::csr_cleaner::DEF,
    &certificates::kube_apiserver_serving_clustertrustbundle_publisher::DEF,
    &certificates::pod_certificate_request_cleaner::DEF,
    &bootstrap::bootstrap_signer::DEF,
    &bootstrap::cluster_info::DEF,
    &bootstrap::token_cleaner::DEF,
    &addons::DEF,
    &addons::dashboard::DEF,
    &addons::dns_spread::DEF,
    &addons::metrics::DEF,
];

/// Starts the informers that [`run`] needs, so that they are filled when this process becomes the
/// leader.
pub fn start_informers(informers: &Informers) {
    for controller in CONTROLLERS {
        controller.mode.watch()(&mut Watch::informers_only(informers));
    }
}

/// Runs the controllers until shutdown. Runs only while this process leads, with the client of that
/// term.
pub fn run(
    config: Config,
    client: Client,
    informers: Informers,
    shutdown: Shutdown,
) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(run_all(config, client, informers, shutdown))
}

async fn run_all(
    config: Config,
    client: Client,
    informers: Informers,
    shutdown: Shutdown,
) -> Result<(), Error> {
    if config.concurrency == 0 {
        return Err(Error::Config("the concurrency must be above 0".into()));
    }
    if shutdown.guard(wait_until_healthy(&client)).await.is_none() {
        return Ok(());
    }
    let config = Arc::new(config);
    let mut tasks = JoinSet::new();
    for controller in CONTROLLERS {
        let name = controller.name;
        let client =
            controller.account.map_or_else(|| client.clone(), |name| account(&client, name));
        let (informers, config) = (informers.clone(), config.clone());
        let span = tracing::error_span!("controller", name);
        let running = supervise(shutdown.clone(), move |stop| {
            let ctx = Ctx::new(name, controller.component, &client, &informers, &config);
            start(controller, Arc::new(ctx), informers.clone(), stop).boxed()
        });
        tasks.spawn(running.instrument(span));
    }
    tracing::info!(controllers = CONTROLLERS.len(), "controllers started");
    while tasks.join_next().await.is_some() {}
    tracing::info!("controllers stopped");
    Ok(())
}

/// Waits until the API server is healthy: before that the roles of the controllers may be missing,
/// and rejected requests would be retried late.
async fn wait_until_healthy(client: &Client) {
    let mut log = FailureLog::new("health check of the API server");
    let mut quiet = 0..QUIET_HEALTH_CHECKS;
    while let Err(error) = client.text("/healthz").await {
        if quiet.next().is_none() {
            log.failed(stdx::chain(&error));
        }
        tokio::time::sleep(HEALTH_POLL_INTERVAL).await;
    }
    log.succeeded();
}

/// Starts a controller again whenever it fails or panics: this process keeps the Lease, so no
/// other one would do its work.
async fn supervise(shutdown: Shutdown, start: impl Fn(Shutdown) -> LoopFuture) {
    let mut backoff = RESTART_BACKOFF;
    while !shutdown.is_triggered() {
        let (stop, begin) = (shutdown.child(), tokio::time::Instant::now());
        let ended = AssertUnwindSafe(start(stop.clone())).catch_unwind().await;
        // Ends the subscriptions and tasks of this run.
        stop.trigger();
        let error = match ended {
            // A controller that its configuration turns off returns at once.
            Ok(Ok(())) => return,
            Ok(Err(error)) => stdx::chain(&error),
            Err(_) => "panicked".to_owned(),
        };
        if begin.elapsed() >= STABLE_RUN {
            backoff.reset();
        }
        tracing::error!(error, "controller failed, restarting");
        shutdown.guard(backoff.sleep()).await;
    }
}

/// Client that acts as the ServiceAccount of a controller.
fn account(client: &Client, name: &str) -> Client {
    client.acting_as(&format!("system:serviceaccount:kube-system:{name}"))
}

/// Label of a controller's queue in `workqueue_*`. Upstream's follow no rule.
fn queue_name(controller: &str) -> String {
    let name = match controller.trim_end_matches("-controller") {
        "bootstrap-signer" => "bootstrap_signer_queue",
        "certificatesigningrequest-approving" | "certificatesigningrequest-signing" => {
            "certificate"
        }
        "clusterrole-aggregation" => "ClusterRoleAggregator",
        "endpoints" => "endpoint",
        "endpointslice" => "endpoint_slice",
        "endpointslice-mirroring" => "endpoint_slice_mirroring",
        "persistentvolume-expander" => "volume_expand",
        "persistentvolume-protection" => "pvprotection",
        "persistentvolumeclaim-protection" => "pvcprotection",
        "replicationcontroller" => "replicationmanager",
        "resourcequota" => "resourcequota_primary",
        "root-ca-certificate-publisher" => "root_ca_cert_publisher",
        "ttl" => "ttlcontroller",
        "ttl-after-finished" => "ttl_jobs_to_delete",
        "volumeattributesclass-protection" => "vacprotection",
        other => other,
    };
    name.replace('-', "_")
}

async fn start(
    controller: &'static Controller,
    ctx: Arc<Ctx>,
    informers: Informers,
    shutdown: Shutdown,
) -> Result<(), Error> {
    let queue = Arc::new(match controller.mode {
        Mode::Reconciler { .. } => Queue::default().named(&queue_name(controller.name)),
        Mode::Loop { .. } => Queue::default(),
    });
    let mut watch = match controller.mode {
        Mode::Reconciler { .. } => Watch::queueing(&ctx, &informers, &queue, &shutdown),
        Mode::Loop { .. } => Watch::informers_only(&informers),
    };
    controller.mode.watch()(&mut watch);
    if shutdown.guard(watch.queue_existing()).await.is_none() {
        return Ok(());
    }
    match controller.mode {
        Mode::Loop { run, .. } => run(ctx, shutdown).await,
        Mode::Reconciler { reconcile, .. } => {
            let workers = ctx.config.concurrency;
            work_all(ctx, queue, workers, reconcile, shutdown).await;
            Ok(())
        }
    }
}

/// Reconciles keys from the queue with this number of workers until shutdown.
pub(crate) async fn work_all(
    ctx: Arc<Ctx>,
    queue: Arc<Queue<Key>>,
    count: usize,
    reconcile: impl Fn(Arc<Ctx>, Key) -> ReconcileFuture + Clone + Send + 'static,
    shutdown: Shutdown,
) {
    let mut workers = JoinSet::new();
    for _ in 0..count {
        let work = work(ctx.clone(), queue.clone(), reconcile.clone(), shutdown.clone());
        workers.spawn(work.in_current_span());
    }
    while workers.join_next().await.is_some() {}
}

/// Reconciles keys from the queue until shutdown. A panic fails the reconciliation, not the worker.
async fn work(
    ctx: Arc<Ctx>,
    queue: Arc<Queue<Key>>,
    reconcile: impl Fn(Arc<Ctx>, Key) -> ReconcileFuture,
    shutdown: Shutdown,
) {
    while let Some(Some(key)) = shutdown.guard(queue.get()).await {
        let mut pause = Duration::ZERO;
        if ctx.settled(&key) {
            let span = tracing::error_span!("reconcile", %key);
            let running = AssertUnwindSafe(reconcile(ctx.clone(), key.clone())).catch_unwind();
            let running = with_pause(running.instrument(span.clone()));
            let Some((result, needed)) = shutdown.guard(running).await else { return };
            pause = needed;
            let result = result.unwrap_or_else(|_| Err(Error::State("panicked".into())));
            span.in_scope(|| requeue(&queue, &key, result));
        } else {
            queue.add_after(key.clone(), OWN_WRITE_POLL_INTERVAL);
        }
        if pause.is_zero() {
            queue.done(&key);
        } else {
            let queue = queue.clone();
            stdx::task::spawn("pause of a key", async move {
                tokio::time::sleep(pause).await;
                queue.done(&key);
            });
        }
    }
}

/// Queues a key again as the result demands, and logs its error.
fn requeue(queue: &Queue<Key>, key: &Key, result: Result<Action, Error>) {
    match result {
        Ok(Action::AwaitChange) => queue.forget(key),
        Ok(Action::RequeueAfter(wait)) => {
            queue.forget(key);
            queue.add_after(key.clone(), wait);
        }
        Err(error) => {
            let text = stdx::chain(&error);
            if error.is_expected() {
                tracing::debug!(error = text, "reconciliation outdated, retrying");
            } else {
                tracing::warn!(error = text, "reconciliation failed, retrying");
            }
            queue.add_rate_limited(key.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn every_controller_has_its_own_name() {
        let names: HashSet<_> = CONTROLLERS.iter().map(|one| one.name).collect();
        assert_eq!(names.len(), CONTROLLERS.len());
    }

    #[tokio::test(start_paused = true)]
    async fn a_controller_that_fails_or_panics_is_restarted() {
        let runs = parking_lot::Mutex::new(Vec::<Shutdown>::new());
        let start = |stop: Shutdown| -> LoopFuture {
            let mut runs = runs.lock();
            assert!(runs.iter().all(Shutdown::is_triggered), "earlier runs are stopped");
            runs.push(stop);
            match runs.len() {
                1 => Box::pin(async { Err(Error::State("failed".into())) }),
                2 => Box::pin(async { panic!("a fault of the controller") }),
                _ => Box::pin(async { Ok(()) }),
            }
        };
        supervise(Shutdown::new(), start).await;
        assert_eq!(runs.lock().len(), 3);
    }
}
