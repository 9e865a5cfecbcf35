//! The parts with which another crate runs reconcilers of its own.

pub use crate::{
    controller::ReconcileFuture,
    ctx::{Action, Ctx, Key},
    error::Context,
    node::{
        name as node_name, ready as node_readiness,
        taints::{NO_EXECUTE, NO_SCHEDULE, OUT_OF_SERVICE, of as taints},
    },
    watch::Watch,
};

use crate::manager::work_all;
use client::queue::Queue;
use std::sync::Arc;
use stdx::Shutdown;

/// Runs a reconciler until shutdown.
pub async fn run_reconciler(
    ctx: Arc<Ctx>,
    queue: Queue<Key>,
    workers: usize,
    subscribe: fn(&mut Watch<'_>),
    reconcile: impl Fn(Arc<Ctx>, Key) -> ReconcileFuture + Clone + Send + 'static,
    shutdown: Shutdown,
) {
    let queue = Arc::new(queue);
    let mut watch = Watch::queueing(&ctx, &ctx.informers, &queue, &shutdown);
    subscribe(&mut watch);
    if shutdown.guard(watch.queue_existing()).await.is_some() {
        work_all(ctx, queue, workers, reconcile, shutdown).await;
    }
}
