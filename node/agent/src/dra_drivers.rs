//! Drivers of dynamic resources on the node: their registration, the ResourceSlices of those that have gone, and the
//! claims of Pods that were deleted while no agent ran.

use crate::ctx::Ctx;
use crate::error::{Error, Result};
use crate::pod::manager::PodManager;
use client::{DeleteOptions, Kind, ListOptions};
use csi::registration::Plugin;
use k8s_openapi::api::resource::v1::ResourceSlice;
use std::{collections::HashMap, time::Duration};
use stdx::FailureLog;
use tokio::time::{Instant, sleep};

/// Time for which the slices of an absent driver stay, so that it can be updated; as upstream.
const WIPING_DELAY: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(5);

pub(crate) fn register(ctx: &Ctx, pods: &PodManager, plugin: Plugin, services: &[String]) {
    let driver = &plugin.name;
    // The name becomes a part of a field selector.
    let result = if driver.is_empty() || driver.contains([',', '=', '!', '\\']) {
        Err(format!("the driver name {driver:?} is invalid"))
    } else {
        ctx.devices.manager.claims.register(&plugin, services, ctx.shutdown.child())
    };
    match &result {
        Ok(()) => tracing::info!(driver, "DRA driver registered"),
        Err(error) => tracing::warn!(driver, error, "DRA driver rejected"),
    }
    // Pods that wait for the driver try again at once.
    pods.active().iter().for_each(|pod| pod.objects_changed());
    // Other plugins must not wait for a slow one.
    stdx::task::spawn("dra-registration", async move {
        if let Err(error) = plugin.notify(result).await {
            tracing::warn!(%error, driver = plugin.name, "DRA driver not notified");
        }
    });
}

/// To be started once all Pods have workers.
pub(crate) async fn run(ctx: &Ctx, pods: &PodManager) {
    if ctx.config.create_files {
        tokio::join!(release_orphans(ctx, pods), wipe_slices(ctx), follow_health(ctx, pods));
    }
}

async fn release_orphans(ctx: &Ctx, pods: &PodManager) {
    let claims = &ctx.devices.manager.claims;
    let mut failures = FailureLog::new("release of the claims of orphaned pods");
    loop {
        sleep(RETRY_DELAY).await;
        let mut orphans = claims.pods();
        orphans.retain(|uid| pods.get(uid).is_none());
        if orphans.is_empty() {
            return;
        }
        let Ok(sandboxes) = ctx.runtime.list_pod_sandboxes().await else { continue };
        orphans.retain(|uid| sandboxes.iter().all(|one| one.config.uid != *uid));
        let mut result = Ok(());
        for uid in orphans {
            result = result.and(claims.unprepare(&uid).await);
        }
        failures.record(&result.map_err(Error::Pod));
    }
}

/// Without its slices, the scheduler sends no more Pods to a driver that can't prepare them.
async fn wipe_slices(ctx: &Ctx) {
    let claims = &ctx.devices.manager.claims;
    let mut failures = FailureLog::new("deletion of the ResourceSlices of an absent driver");
    // `None` once they are deleted.
    let mut due = HashMap::<String, Option<Instant>>::new();
    loop {
        sleep(POLL_INTERVAL).await;
        let mut absent = claims.publishers();
        absent.retain(|driver| !claims.drivers.is_running(driver));
        due.retain(|driver, _| absent.contains(driver));
        for driver in absent {
            let at = due.entry(driver.clone()).or_insert(Some(Instant::now() + WIPING_DELAY));
            if at.is_some_and(|at| at <= Instant::now()) {
                let wiped = wipe(ctx, &driver).await;
                failures.record(&wiped);
                *at = wiped.is_err().then(|| Instant::now() + RETRY_DELAY);
            }
        }
    }
}

async fn wipe(ctx: &Ctx, driver: &str) -> Result<()> {
    let selected =
        ListOptions::fields(format!("spec.nodeName={},spec.driver={driver}", ctx.config.name));
    ctx.client
        .delete_collection(&ResourceSlice::resource(), "", &selected, &DeleteOptions::default())
        .await?;
    tracing::info!(driver, "ResourceSlices of absent DRA driver deleted");
    ctx.devices.manager.claims.forget_publisher(driver).map_err(Error::Pod)
}

/// Polls, because reports also expire.
async fn follow_health(ctx: &Ctx, pods: &PodManager) {
    let mut before = HashMap::new();
    loop {
        sleep(POLL_INTERVAL).await;
        let now = ctx.devices.manager.claims.health();
        let changed = now.iter().filter(|(uid, health)| before.get(*uid) != Some(*health));
        changed.filter_map(|(uid, _)| pods.get(uid)).for_each(|pod| pod.wake());
        before = now;
    }
}
