//! Writes the results of scheduling cycles: bindings, the conditions of unschedulable Pods, the
//! evictions of preemption, and their events.

use crate::{
    framework::{Handle, Reserved, Stage},
    gang::{binding, cycle::Decision, groups::Groups, placement::Member},
    metrics::{self, METRICS},
    pod_info::PodInfo,
    state::{Outcome, Shared},
};
use api::meta::now_rfc3339;
use client::{Client, DeleteOptions, Patch, events, pod::condition_patch};
use futures::future::join_all;
use k8s_openapi::api::core::v1::{Pod, PodCondition};
use k8s_openapi::api::scheduling::v1beta1::PodGroup;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::{collections::HashMap, sync::Arc};
use tokio::time::Instant;

/// Message of the `DisruptionTarget` condition of preempted Pods.
const PREEMPTION_MESSAGE: &str = "preempting to accommodate a higher priority pod";

/// Requests for the members or victims of one gang that are sent at the same time.
const GANG_CONCURRENCY: usize = 32;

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
                self.evict(&info, &victims, nominated.as_deref()).await;
                if let Some(write) = write {
                    (write.run)(self.handle.of(write.plugin)).await;
                }
            }
            Outcome::Gang { info, decision: Decision::Bind { group, members } } => {
                Box::pin(self.bind_gang(&info, &group, &members)).await
            }
            Outcome::Gang { info, decision: Decision::Wait { victims, displaced, writes } } => {
                for one in displaced {
                    self.patch_status(&one, json!({"nominatedNodeName": null})).await;
                }
                self.evict(&info, &victims, None).await;
                for write in writes {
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

    /// The binding cycle of a gang.
    async fn bind_gang(&self, stand_in: &Arc<PodInfo>, group: &PodGroup, members: &[Member]) {
        let results = match self.bind_together(group, members).await {
            Ok(()) => vec![Ok(()); members.len()],
            Err(binding::Error::Rejected(error)) => vec![Err(error); members.len()],
            Err(binding::Error::Unsupported(cause)) => {
                let note = format!("Binding {} Pods one by one: {cause}", members.len());
                self.recorder(stand_in).about(
                    group,
                    events::Type::Warning,
                    "BindingNotAtomic",
                    &note,
                    "Binding",
                );
                let mut results = Vec::new();
                for chunk in members.chunks(GANG_CONCURRENCY) {
                    results.extend(
                        join_all(chunk.iter().map(|one| self.bind(&one.info, &one.node))).await,
                    );
                }
                let worded =
                    |error: client::Error| format!("Binding rejected: {}", stdx::chain(&error));
                results.into_iter().map(|result| result.map_err(worded)).collect()
            }
        };
        for (one, result) in members.iter().zip(&results) {
            match result {
                Ok(()) => self.bound(&one.info, &one.node, &one.reserved),
                Err(error) => self.not_bound(&one.info, &one.reserved, Some(error)).await,
            }
        }
        let mut state = self.shared.state.lock();
        if let Some(error) = results.into_iter().find_map(Result::err) {
            tracing::warn!(group = stand_in.uid, error, "gang not bound");
            state.binding_failed(stand_in, true, Instant::now());
        } else {
            state.binding_succeeded(&stand_in.uid);
            // It may have lost a member meanwhile.
            state.cluster.data.get_mut::<Groups>().touch(&stand_in.uid);
        }
        self.shared.changed.notify_one();
    }

    async fn bind_together(
        &self,
        group: &PodGroup,
        members: &[Member],
    ) -> Result<(), binding::Error> {
        for chunk in members.chunks(GANG_CONCURRENCY) {
            let results = join_all(
                chunk.iter().map(|one| self.pre_bind(&one.info, &one.node, &one.reserved)),
            )
            .await;
            results.into_iter().collect::<Result<(), _>>().map_err(binding::Error::Rejected)?;
        }
        let profiles = self.shared.state.lock().cluster.profiles.clone();
        let binder = profiles.extenders.iter().find(|one| !one.settings.bind_verb.is_empty());
        if binder.is_some_and(|binder| members.iter().any(|one| binder.is_interested_in(&one.info)))
        {
            return Err(binding::Error::Unsupported("an extender binds them".into()));
        }
        binding::bind(&self.client, group, members).await
    }

    async fn evict(&self, preemptor: &PodInfo, victims: &[Arc<PodInfo>], nominated: Option<&str>) {
        for chunk in victims.chunks(GANG_CONCURRENCY) {
            join_all(chunk.iter().map(|one| {
                self.preempt(preemptor, one, one.node_name().or(nominated).unwrap_or_default())
            }))
            .await;
        }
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
                let kind = if preemptor.is_stand_in() { "pod group" } else { "pod" };
                let note = format!("Preempted by {kind} {} on node {node}", preemptor.uid);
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
pub(crate) fn wanted_condition(pod: &Pod, message: &str) -> Option<Value> {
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
