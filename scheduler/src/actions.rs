//! Writes the results of scheduling cycles: bindings, the conditions of unschedulable Pods, the
//! evictions of preemption, and their events.

use crate::{
    framework::{Handle, Reserved, Stage},
    metrics::{self, METRICS},
    pod_info::PodInfo,
    state::{Outcome, Shared},
};
use api::meta::now_rfc3339;
use client::{Client, DeleteOptions, Patch, events, pod::condition_patch};
use k8s_openapi::api::core::v1::{Pod, PodCondition};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::{collections::HashMap, sync::Arc};
use tokio::time::Instant;

/// Message of the `DisruptionTarget` condition of preempted Pods.
const PREEMPTION_MESSAGE: &str = "preempting to accommodate a higher priority pod";

pub(crate) struct Actions {
    instance: String,
    pub(crate) client: Client,
    /// By profile, whose name is the source of its events.
    recorders: Mutex<HashMap<String, events::Recorder>>,
    pub(crate) shared: Arc<Shared>,
    handle: Handle,
}

impl Actions {
    pub(crate) fn new(instance: &str, handle: Handle, shared: Arc<Shared>) -> Self {
        let client = handle.client.clone();
        Self { instance: instance.to_owned(), client, recorders: Mutex::default(), shared, handle }
    }

    /// Writes an outcome. Errors end here: the Pod is scheduled again.
    pub(crate) async fn perform(&self, outcome: Outcome) {
        match outcome {
            Outcome::Bind { info, node, reserved } => {
                self.binding_cycle(&info, &node, &reserved).await
            }
            Outcome::Unschedulable { info, message, nominated, victims, displaced, write } => {
                let event = events::Type::Warning;
                self.record(&info, event, "FailedScheduling", &message, "Scheduling");
                self.mark_unschedulable(&info, &message, nominated.as_deref()).await;
                for one in displaced {
                    self.patch_status(&one, json!({"nominatedNodeName": null})).await;
                }
                for victim in victims {
                    self.preempt(&info, &victim, nominated.as_deref().unwrap_or_default()).await;
                }
                if let Some(write) = write {
                    (write.run)(self.handle.of(write.plugin)).await;
                }
            }
            Outcome::Consult { info, consultation } => {
                let answers = consultation.run().await;
                self.shared.state.lock().consulted(&info, answers);
            }
        }
    }

    async fn binding_cycle(&self, info: &Arc<PodInfo>, node: &str, reserved: &Reserved) {
        let error = match self.pre_bind(info, node, reserved).await {
            Err(error) => Some(error),
            Ok(()) => match self.bind(info, node).await {
                Ok(()) => return self.bound(info, node, reserved),
                Err(error) if error.is_not_found() => None,
                Err(error) => Some(format!("Binding rejected: {}", stdx::chain(&error))),
            },
        };
        if let Some(error) = &error {
            tracing::warn!(node, error, "Pod not bound");
        }
        self.not_bound(info, reserved, error.as_deref()).await;
    }

    /// Runs the PreBind stage.
    pub(crate) async fn pre_bind(
        &self,
        info: &PodInfo,
        node: &str,
        reserved: &Reserved,
    ) -> Result<(), String> {
        if reserved.is_slow() {
            self.patch_status(info, json!({"nominatedNodeName": node})).await;
        }
        for (plugin, reservation) in &reserved.0 {
            let begin = Instant::now();
            let result = reservation.pre_bind(&self.handle.of(plugin), info, node).await;
            METRICS.stage("PreBind", metrics::status(&result), info, begin);
            result.map_err(|why| format!("running PreBind plugin {plugin:?}: {why}"))?;
        }
        Ok(())
    }

    async fn bind(&self, info: &PodInfo, node: &str) -> Result<(), client::Error> {
        let profiles = self.shared.state.lock().cluster.profiles.clone();
        let binding = profiles
            .of(info)
            .at(Stage::Bind)
            .find_map(|one| one.plugin.bind(&self.handle, info, node));
        let begin = Instant::now();
        let result =
            binding.ok_or_else(|| client::Error::Config("no plugin binds the Pod".into()))?.await;
        METRICS.stage("Bind", metrics::status(&result), info, begin);
        result
    }

    /// Ends the binding cycle of a Pod that is bound.
    pub(crate) fn bound(&self, info: &PodInfo, node: &str, reserved: &Reserved) {
        {
            let mut state = self.shared.state.lock();
            reserved.release(&mut state.cluster.data, true);
            state.binding_succeeded(&info.uid);
        }
        let note = format!("Successfully assigned {} to {node}", info.key());
        self.record(info, events::Type::Normal, "Scheduled", &note, "Binding");
        tracing::debug!(node, "Pod bound");
    }

    /// Takes a decision back, and queues the Pod again after an error. Without one the Pod is gone.
    pub(crate) async fn not_bound(
        &self,
        info: &Arc<PodInfo>,
        reserved: &Reserved,
        error: Option<&str>,
    ) {
        for (plugin, reservation) in reserved.0.iter().rev() {
            let handle = self.handle.of(plugin);
            reservation.undo(&handle, info).await;
            handle.update(|data| {
                reservation.release(data, false);
                true
            });
        }
        if reserved.is_slow() {
            self.patch_status(info, json!({"nominatedNodeName": null})).await;
        }
        self.shared.state.lock().binding_failed(info, error.is_some(), Instant::now());
        self.shared.changed.notify_one();
        if let Some(error) = error {
            self.record(info, events::Type::Warning, "FailedScheduling", error, "Scheduling");
        }
    }

    /// Writes the condition with the message, unless the Pod has it already.
    async fn mark_unschedulable(&self, info: &PodInfo, message: &str, nominated: Option<&str>) {
        let condition = wanted_condition(&info.pod, message);
        let same_node = info.nominated_node() == nominated;
        let mut status = serde_json::Map::new();
        if let Some(condition) = condition {
            status.extend(condition_patch(&info.pod, condition));
        }
        if !same_node {
            status.insert("nominatedNodeName".into(), json!(nominated));
        }
        if !status.is_empty() {
            self.patch_status(info, Value::Object(status)).await;
        }
    }

    /// Deletes a victim of preemption.
    async fn preempt(&self, preemptor: &PodInfo, victim: &PodInfo, node: &str) {
        if victim.terminating {
            return;
        }
        let condition = json!({
            "type": "DisruptionTarget",
            "status": "True",
            "reason": "PreemptionByScheduler",
            "message": format!("{}: {PREEMPTION_MESSAGE}", preemptor.scheduler_name()),
            "observedGeneration": victim.pod.metadata.generation,
            "lastTransitionTime": now_rfc3339(),
        });
        let conditions = condition_patch(&victim.pod, condition);
        self.patch_status(victim, Value::Object(conditions)).await;
        let options = DeleteOptions { uid: Some(victim.uid.clone()), ..DeleteOptions::default() };
        let deleted = self.client.delete::<Pod>(&victim.namespace, &victim.name, &options).await;
        match deleted {
            Ok(_) => {
                let note = format!("Preempted by pod {} on node {node}", preemptor.uid);
                self.recorder(preemptor).about(
                    &*victim.pod,
                    events::Type::Normal,
                    "Preempted",
                    &note,
                    "Preempting",
                );
            }
            Err(error) if error.is_not_found() => {}
            Err(error) => {
                let error = stdx::chain(&error);
                tracing::warn!(victim = victim.key(), error, "preempted Pod not deleted");
            }
        }
    }

    /// Patches a Pod's status. A deleted Pod needs none.
    async fn patch_status(&self, info: &PodInfo, status: Value) {
        let patch = json!({"metadata": {"uid": info.uid}, "status": status});
        let written = self
            .client
            .patch_status::<Pod>(&info.namespace, &info.name, Patch::Strategic(patch))
            .await;
        match written {
            Err(error) if !error.is_not_found() && !error.is_conflict() => {
                let error = stdx::chain(&error);
                tracing::warn!(pod = info.key(), error, "Pod status not written");
            }
            _ => {}
        }
    }

    /// The recorder of a Pod's profile.
    pub(crate) fn recorder(&self, info: &PodInfo) -> events::Recorder {
        let name = info.scheduler_name();
        let new = || events::Recorder::new(self.client.clone(), name, &self.instance);
        self.recorders.lock().entry(name.to_owned()).or_insert_with(new).clone()
    }

    pub(crate) fn record(
        &self,
        info: &PodInfo,
        kind: events::Type,
        reason: &str,
        note: &str,
        action: &str,
    ) {
        self.recorder(info).about(&*info.pod, kind, reason, note, action);
    }
}

/// The `PodScheduled` condition to write; `None` if the Pod has it already.
fn wanted_condition(pod: &Pod, message: &str) -> Option<Value> {
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_ref());
    let current: Option<&PodCondition> =
        conditions.into_iter().flatten().find(|one| one.type_ == "PodScheduled");
    let same_status = current.is_some_and(|one| one.status == "False");
    let same = current.is_some_and(|one| {
        one.reason.as_deref() == Some("Unschedulable")
            && one.message.as_deref() == Some(message)
            && one.observed_generation == pod.metadata.generation
    });
    if same_status && same {
        return None;
    }
    let mut condition = json!({
        "type": "PodScheduled",
        "status": "False",
        "reason": "Unschedulable",
        "message": message,
        "observedGeneration": pod.metadata.generation,
    });
    if !same_status {
        condition["lastTransitionTime"] = json!(now_rfc3339());
    }
    Some(condition)
}
