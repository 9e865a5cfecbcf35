//! Runs the scheduler: informers update the state, a loop schedules, tasks write.

use crate::{
    actions::Actions,
    config::Config,
    following::{Current, Source},
    lock::Lock,
    metrics::METRICS,
    profiles::Profiles,
    sources::Sources,
    state::{Outcome, Shared, State},
};
use client::{Client, Informers};
use futures::future::BoxFuture;
use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};
use stdx::Shutdown;
use tokio::{
    sync::{Notify, Semaphore},
    time::Instant,
};
use tracing::Instrument;

/// Interval of the search for Pods that have been unschedulable for long.
const FLUSH_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Invalid setting.
    #[error("scheduler: {0}")]
    Config(String),
}

/// Starts the informers that [`run`] needs, so that they are filled when this process becomes the
/// leader.
pub fn start_informers(informers: &Informers) {
    LazyLock::force(&METRICS);
    Sources::new(informers);
}

/// Schedules Pods until `shutdown`. Runs only while this process leads.
pub fn run(
    config: Config,
    client: Client,
    informers: Informers,
    shutdown: Shutdown,
) -> BoxFuture<'static, Result<(), Error>> {
    run_configured(config, Source::default(), client, informers, shutdown)
}

/// As [`run`], with the profiles of a KubeSchedulerConfiguration whenever `source` has one.
pub fn run_configured(
    config: Config,
    source: Source,
    client: Client,
    informers: Informers,
    shutdown: Shutdown,
) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(schedule_until_shutdown(config, source, client, informers, shutdown))
}

/// Applies the configuration in force.
fn configure(config: &Config, source: &mut Source, shared: &Shared) {
    let profiles = match &*source.0.borrow_and_update() {
        Current::Valid(configuration) => configuration.profiles.clone(),
        Current::Unknown | Current::Missing => Arc::new(Profiles::standard(config)),
    };
    let names = Vec::from_iter(profiles.all.iter().map(|one| one.name.as_str())).join(",");
    tracing::info!(profiles = names, extenders = profiles.extenders.len(), "scheduler configured");
    shared.state.lock().configure(profiles);
}

async fn schedule_until_shutdown(
    config: Config,
    mut source: Source,
    client: Client,
    informers: Informers,
    shutdown: Shutdown,
) -> Result<(), Error> {
    if config.parallelism == 0 || config.percentage_of_nodes_to_score > 100 {
        let text = "parallelism must be above 0, percentage-of-nodes-to-score at most 100";
        return Err(Error::Config(text.into()));
    }
    let sources = Sources::new(&informers);
    drop(shutdown.guard(source.0.wait_for(|current| !matches!(current, Current::Unknown))).await);
    if shutdown.guard(sources.synced()).await.is_none() {
        return Ok(());
    }
    let shared =
        Arc::new(Shared { state: Lock::new(State::new(config.clone())), changed: Notify::new() });
    configure(&config, &mut source, &shared);
    let handle = sources.handle(client, &shared);
    sources.subscribe(&shared, &handle, &shutdown);
    sources.feeds.start_polls(&handle, &shutdown);
    tracing::info!(nodes = sources.nodes.len(), "scheduler started");
    let actions = Arc::new(Actions::new(&config.instance, handle, shared.clone()));
    let (reporting, stop) = (crate::reporter::run(actions.clone()), shutdown.clone());
    stdx::task::spawn("scheduler-report", async move { stop.guard(reporting).await.unwrap_or(()) });
    let writers = Arc::new(Semaphore::new(config.parallelism));
    let mut flush = tokio::time::interval(FLUSH_INTERVAL);
    loop {
        let Some(Ok(permit)) = shutdown.guard(writers.clone().acquire_owned()).await else {
            break;
        };
        if source.0.has_changed().unwrap_or(false) {
            configure(&config, &mut source, &shared);
            sources.apply_existing(&shared);
        }
        let outcome = {
            let mut state = shared.state.lock();
            METRICS.set_pending(state.queue.sizes());
            state.schedule_one(sources.listers(), &|| sources.budgets(), Instant::now())
        };
        if let Some(outcome) = outcome {
            let actions = actions.clone();
            let stop = shutdown.clone();
            let span = tracing::error_span!("binding_cycle", pod = outcome.info().key());
            let is_serial = matches!(outcome, Outcome::Consult { .. });
            // Pods that wait minutes for their volumes must not keep others from being bound.
            let is_slow = matches!(&outcome, Outcome::Bind { reserved, .. } if reserved.is_slow())
                || matches!(&outcome, Outcome::Gang { decision, .. } if decision.is_slow());
            let permit = (!is_slow).then_some(permit);
            let write = async move {
                stop.guard(actions.perform(outcome)).await;
                drop(permit);
            };
            let task = stdx::task::spawn("scheduler-write", write.instrument(span));
            if is_serial {
                let _ = task.await;
            }
            tokio::task::yield_now().await;
            continue;
        }
        drop(permit);
        let backoff_end = shared.state.lock().queue.next_backoff_end();
        tokio::select! {
            () = shutdown.triggered() => break,
            () = shared.changed.notified() => {}
            Ok(()) = source.0.changed() => source.0.mark_changed(),
            () = sleep_until(backoff_end) => {}
            _ = flush.tick() => shared.state.lock().queue.flush_unschedulable(Instant::now()),
        }
    }
    METRICS.set_pending([0; 4]);
    tracing::info!("scheduler stopped");
    Ok(())
}

/// Never returns without a time.
async fn sleep_until(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}
