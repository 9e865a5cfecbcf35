//! Runs the cloud controllers for one term.

use crate::config::Config;
use crate::controller::{self, Cloud, Controller, Reconciler};
use crate::external::ExternalManager;
use crate::provider::{self, Provider, Resync};
use crate::{node, node_lifecycle, route, service};
use client::{Client, Informers, queue::Queue};
use controllers::framework::{Ctx, Key, run_reconciler};
use futures::future::{BoxFuture, join_all};
use k8s_openapi::api::core::v1::Namespace;
use std::{sync::Arc, time::Duration};
use stdx::{FailureLog, Shutdown, backoff::Backoff};
use tracing::Instrument;

const CONTROLLERS: &[&Controller] = &[&node::DEF, &node_lifecycle::DEF, &route::DEF, &service::DEF];
const START_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(30));
/// Rejected requests that are normal while a new cluster gets its roles, and not logged.
const QUIET_ATTEMPTS: u32 = 7;

/// Names and aliases for `--controllers`.
pub fn controller_names() -> Vec<&'static str> {
    CONTROLLERS.iter().flat_map(|controller| controller.names).collect()
}

/// Upstream's `IsControllerEnabled`: the first entry with the controller's name decides, or else `*`.
fn is_selected(controller: &Controller, selection: &[String]) -> bool {
    let named =
        selection.iter().find(|one| controller.names.contains(&one.trim_start_matches('-')));
    named.map_or_else(|| selection.iter().any(|one| one == "*"), |one| !one.starts_with('-'))
}

/// Runs the controllers until shutdown, with the client of the leader's term.
pub fn run(
    config: Arc<Config>,
    client: Client,
    informers: Informers,
    shutdown: Shutdown,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let manager = Manager { config, client, informers };
        shutdown.guard(manager.run(&shutdown)).await;
    })
}

struct Manager {
    config: Arc<Config>,
    client: Client,
    informers: Informers,
}

impl Manager {
    /// Starts the controllers again whenever an external manager appears or is removed.
    async fn run(&self, shutdown: &Shutdown) {
        let cluster_uid = self.cluster_uid().await;
        let external = ExternalManager::watch(&self.informers, &self.config.lease, shutdown).await;
        loop {
            let (lease, stop) = (external.lease(), shutdown.child());
            if let Some(lease) = &lease {
                tracing::warn!(
                    lease,
                    "nodes, routes and Services without a class are left to another cloud controller manager until \
                     its Lease in kube-system is deleted"
                );
            }
            let changed = async {
                external.until(lease.is_none()).await;
                stop.trigger();
            };
            tokio::join!(changed, self.run_controllers(&cluster_uid, lease.is_some(), &stop));
        }
    }

    async fn cluster_uid(&self) -> String {
        let (mut backoff, mut quiet) = (START_BACKOFF, 0..QUIET_ATTEMPTS);
        let mut failures = FailureLog::new("start of the cloud controllers");
        loop {
            let namespace = self.client.get::<Namespace>("", "kube-system").await;
            if quiet.next().is_none() {
                failures.record(&namespace);
            }
            match namespace {
                Ok(namespace) => return namespace.metadata.uid.unwrap_or_default(),
                Err(_) => backoff.sleep().await,
            }
        }
    }

    async fn run_controllers(
        &self,
        cluster_uid: &str,
        has_external_manager: bool,
        stop: &Shutdown,
    ) {
        let services = controller::queue(service::MAX_RETRY_DELAY);
        let building = self.build_provider(cluster_uid, services.clone(), stop);
        let Some(provider) = stop.guard(building).await else { return };
        let config = self.config.clone();
        let cloud = Arc::new(Cloud { provider, config, has_external_manager, services });
        let mut running = Vec::new();
        for controller in
            CONTROLLERS.iter().filter(|one| is_selected(one, &self.config.controllers))
        {
            let Some(Reconciler { queue, workers, reconcile }) = (controller.start)(cloud.clone())
            else {
                continue;
            };
            let name = controller.names[0];
            let ctx = Ctx::new(
                name,
                controller.component,
                &self.client,
                &self.informers,
                &Arc::default(),
            );
            let reconcile = move |ctx, key| reconcile(ctx, key);
            let run = run_reconciler(
                Arc::new(ctx),
                queue,
                workers,
                controller.watch,
                reconcile,
                stop.clone(),
            );
            running.push(run.instrument(tracing::error_span!("controller", name)));
        }
        let provider = self.config.provider.name;
        tracing::info!(provider, controllers = running.len(), "cloud controllers started");
        join_all(running).await;
    }

    async fn build_provider(
        &self,
        cluster_uid: &str,
        services: Queue<Key>,
        stop: &Shutdown,
    ) -> Arc<dyn Provider> {
        let resync = Resync::new(move |service| {
            services.add(
                service.map_or_else(service::all, |(namespace, name)| Key::new(namespace, name)),
            );
        });
        let definition = self.config.provider;
        let mut backoff = START_BACKOFF;
        let mut failures = FailureLog::new(format!("start of cloud provider {}", definition.name));
        loop {
            let attempt = stop.child();
            let context = provider::Context {
                config: self.config.cloud_config.clone(),
                cluster_name: self.config.cluster_name.clone(),
                cluster_uid: cluster_uid.to_owned(),
                client: self.client.clone(),
                informers: self.informers.clone(),
                resync: resync.clone(),
                shutdown: attempt.clone(),
            };
            let built = (definition.build)(context).await;
            failures.record(&built);
            if let Ok(provider) = built {
                return provider;
            }
            attempt.trigger();
            backoff.sleep().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controllers_are_selected_by_name_or_alias() {
        for (selection, expected) in
            [("*", true), ("*,-route", false), ("node-route-controller", true), ("service", false)]
        {
            let entries: Vec<String> = selection.split(',').map(String::from).collect();
            assert_eq!(is_selected(&route::DEF, &entries), expected, "{selection}");
        }
    }
}
