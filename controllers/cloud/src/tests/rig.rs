//! A running manager between the API server and the cloud in memory.

use super::{api::Api, fake};
use crate::config::{Config, LEASE};
use client::{Client, Informers};
use parking_lot::Mutex;
use serde_json::json;
use std::{sync::Arc, time::Duration};
use stdx::Shutdown;

pub(super) struct Rig {
    pub api: Arc<Api>,
    pub cloud: Arc<Mutex<fake::State>>,
    /// Setting of the next leader.
    pub configure_cloud_routes: bool,
    term: Shutdown,
}

/// Lets virtual time pass; the controllers finish all work that is due.
pub(super) async fn pass(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

impl Rig {
    pub(super) fn start() -> Self {
        let mut rig = Self {
            api: Arc::default(),
            cloud: Arc::default(),
            configure_cloud_routes: true,
            term: Shutdown::new(),
        };
        fake::CLOUD.set(rig.cloud.clone());
        rig.api.merge("namespaces", "kube-system", json!({}));
        rig.replace_leader();
        rig
    }

    pub(super) fn replace_leader(&mut self) {
        std::mem::replace(&mut self.term, Shutdown::new()).trigger();
        let config = Config {
            provider: &fake::DEF,
            cloud_config: String::new(),
            cluster_name: "test".into(),
            cluster_cidrs: vec!["10.244.0.0/16".parse().unwrap()],
            configure_cloud_routes: self.configure_cloud_routes,
            controllers: vec!["*".into()],
            lease: LEASE.into(),
            concurrent_node_syncs: 1,
            concurrent_node_lifecycle_syncs: 1,
            concurrent_service_syncs: 2,
            node_monitor_period: Duration::from_secs(5),
            node_status_update_frequency: Duration::from_secs(300),
            route_reconciliation_period: Duration::from_secs(10),
        };
        let client = Client::local(self.api.clone(), "test");
        let informers = Informers::new(client.clone(), self.term.clone());
        stdx::task::spawn(
            "term",
            crate::manager::run(Arc::new(config), client, informers, self.term.clone()),
        );
    }

    pub(super) fn has_event(&self, reason: &str) -> bool {
        self.api.list("events").iter().any(|event| event["reason"] == reason)
    }
}
