//! Writes the Node's status: when it changes, when another component has changed its conditions,
//! and regularly without a change.

use super::conditions;
use super::{cloud_provider, object, registration};
use crate::ctx::Ctx;
use crate::error::Result;
use crate::node::runtime_health::RuntimeHealth;
use crate::resource_list::ResourceList;
use client::{Informer, Patch};
use ipnet::IpNet;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Node, NodeCondition, NodeStatus, NodeSystemInfo};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use stdx::PerFamily;
use stdx::backoff::Backoff;
use tokio::sync::Notify;
use tokio::time::Instant;

const RETRY_DELAY: Duration = Duration::from_millis(200);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(10);

pub(crate) struct StatusReporter {
    pub(crate) ctx: Arc<Ctx>,
    pub(crate) capacity: ResourceList,
    pub(crate) system_info: NodeSystemInfo,
    pub(crate) pod_cidr: PerFamily<IpNet>,
    /// Conditions that the API server has, for their transition times.
    pub(crate) conditions: Vec<NodeCondition>,
}

impl StatusReporter {
    /// Reports until the future is dropped. `nodes` has this node alone. It shows when the control
    /// plane has given up the node (`Ready` is `Unknown`), which the next report corrects at once.
    pub(crate) async fn run(mut self, nodes: &Informer<Node>) {
        let profile = self.ctx.config.profile;
        let changed = Arc::new(Notify::new());
        let notify = changed.clone();
        nodes.on_event(move |_| notify.notify_one());
        let mut last_report: Option<(NodeStatus, Instant)> = None;
        let mut backoff = Backoff::new(RETRY_DELAY, MAX_RETRY_DELAY);
        let operation = format!("status update of node {}", self.ctx.config.name);
        let mut failures = stdx::FailureLog::new(operation);
        let mut health = RuntimeHealth::default();
        loop {
            let node = nodes.get("", &self.ctx.config.name);
            if node.is_none() && last_report.is_some() && self.register_again().await {
                last_report = None;
            }
            let stored = node.as_ref().and_then(|node| node.status.as_ref()?.conditions.as_ref());
            let overwritten = stored.filter(|stored| {
                last_report.is_some() && !has_same_statuses(stored, &self.conditions)
            });
            if let Some(stored) = overwritten {
                self.conditions.clone_from(stored);
            }
            let status = crate::device_plugins::with_capacity(
                &self.ctx.devices.manager,
                self.status(&mut health).await,
            );
            let status = cloud_provider::report(&self.ctx.config, node.as_deref(), status);
            let is_due = overwritten.is_some()
                || last_report.as_ref().is_none_or(|(last, at)| {
                    at.elapsed() >= profile.report_interval()
                        || without_timestamps(last) != without_timestamps(&status)
                });
            if is_due {
                let written = self.write(&status).await;
                failures.record(&written);
                if written.is_err() {
                    self.write_conditions(&status, stored).await;
                    backoff.sleep().await;
                    continue;
                }
                backoff.reset();
                self.conditions = status.conditions.clone().unwrap_or_default();
                self.ctx.csi.volumes_in_use.set_reported(status.volumes_in_use.clone());
                last_report = Some((status, Instant::now()));
            }
            tokio::select! {
                () = tokio::time::sleep(health.interval(profile.observe_interval())) => {}
                () = changed.notified() => {}
                () = self.ctx.resources.pressure_changed.notified() => {}
                () = self.ctx.node_shutdown.changed() => {}
                () = self.ctx.csi.volumes_in_use.changed() => {}
                () = self.ctx.devices.manager.changed() => {}
            }
        }
    }

    /// Registers the node after its object was deleted; returns whether that has succeeded.
    async fn register_again(&self) -> bool {
        let Ctx { config, client, runtime_version, .. } = &*self.ctx;
        let registered =
            registration::register_again(config, client, runtime_version, self.pod_cidr).await;
        if let Err(error) = &registered {
            tracing::warn!(node = config.name, error = error.text(), "node not registered again");
        }
        registered.is_ok()
    }

    async fn status(&self, health: &mut RuntimeHealth) -> NodeStatus {
        let ctx = &self.ctx;
        // The list of images is not worth an error: peers then use other nodes.
        let images = ctx.runtime.list_images().await.unwrap_or_default();
        let network = Box::pin(crate::pod::cni::not_ready(ctx)).await;
        let not_ready = health.check(&*ctx.runtime, network).await;
        let pressure = ctx.resources.pressure();
        let not_ready = ctx.node_shutdown.not_ready().or(not_ready);
        let now = Time(Timestamp::now());
        let conditions =
            conditions::conditions(pressure, not_ready.as_deref(), &self.conditions, &now);
        NodeStatus {
            conditions: Some(conditions),
            features: Some(super::runtime_features::of_node(&ctx.runtime.features())),
            runtime_handlers: super::runtime_features::handlers(ctx.runtime.features()),
            volumes_in_use: ctx.csi.volumes_in_use.names(&ctx.config),
            ..object::status(&ctx.config, &self.capacity, &self.system_info, &images)
        }
    }

    /// Corrects the conditions alone, which no webhook or policy can reject.
    async fn write_conditions(&self, status: &NodeStatus, stored: Option<&Vec<NodeCondition>>) {
        let conditions = status.conditions.as_deref().unwrap_or_default();
        if stored.is_some_and(|stored| !has_same_statuses(stored, conditions)) {
            let patch = Patch::Strategic(json!({"status": {"conditions": conditions}}));
            // The failure of the whole status is logged, and both are retried.
            let _ = self.ctx.client.patch_status::<Node>("", &self.ctx.config.name, patch).await;
        }
    }

    async fn write(&self, status: &NodeStatus) -> Result<()> {
        let mut status = serde_json::to_value(status).unwrap_or_default();
        // Addresses are merged by type, which would keep an old address beside the new one.
        if let Some(addresses) = status.get_mut("addresses").and_then(Value::as_array_mut) {
            addresses.insert(0, json!({"$patch": "replace"}));
        }
        if let Some(fields) = status.as_object_mut() {
            // Null removes a list that was there.
            fields.entry("volumesInUse").or_insert(Value::Null);
        }
        let patch = Patch::Strategic(json!({"status": status}));
        self.ctx.client.patch_status::<Node>("", &self.ctx.config.name, patch).await?;
        Ok(())
    }
}

/// Whether the API server has the reported statuses of all conditions.
fn has_same_statuses(stored: &[NodeCondition], reported: &[NodeCondition]) -> bool {
    reported.iter().all(|reported| {
        let stored = stored.iter().find(|stored| stored.type_ == reported.type_);
        stored.is_some_and(|stored| stored.status == reported.status)
    })
}

/// A status without timestamps, for comparisons.
fn without_timestamps(status: &NodeStatus) -> Value {
    let mut status = status.clone();
    for condition in status.conditions.iter_mut().flatten() {
        condition.last_heartbeat_time = None;
        condition.last_transition_time = None;
    }
    serde_json::to_value(status).unwrap_or_default()
}
