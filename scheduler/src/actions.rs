//! Writes the results of scheduling cycles: bindings, the conditions of unschedulable Pods, the
//! evictions of preemption, and their events.

use crate::{
    config::Config,
    pod_info::PodInfo,
    state::{Outcome, Shared},
    volumes::{Plan, SELECTED_NODE, Volumes, is_bound, is_given_up},
};
use api::meta::now_rfc3339;
use client::{Client, DeleteOptions, Patch, events, pod::condition_patch};
use k8s_openapi::api::core::v1::{
    ObjectReference, PersistentVolume, PersistentVolumeClaim, Pod, PodCondition,
};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// Message of the `DisruptionTarget` condition of preempted Pods.
const PREEMPTION_MESSAGE: &str = "preempting to accommodate a higher priority pod";

/// Time for the claims of a Pod to be bound.
const VOLUME_BINDING_TIMEOUT: Duration = Duration::from_secs(600);
const CLAIM_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Annotation of volumes that a controller, not a user, has reserved for a claim.
const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";

pub(crate) struct Actions {
    scheduler_name: String,
    client: Client,
    recorder: events::Recorder,
    shared: Arc<Shared>,
    volumes: Arc<dyn Volumes>,
}

impl Actions {
    pub(crate) fn new(
        config: &Config,
        client: Client,
        shared: Arc<Shared>,
        volumes: Arc<dyn Volumes>,
    ) -> Self {
        let name = &config.scheduler_name;
        let recorder = events::Recorder::new(client.clone(), name, &config.instance);
        Self { scheduler_name: name.clone(), client, recorder, shared, volumes }
    }

    /// Writes an outcome. Errors end here: the Pod is scheduled again.
    pub(crate) async fn perform(&self, outcome: Outcome) {
        match outcome {
            Outcome::Bind { info, node, volumes } => {
                let bound = self.bind_volumes(&info, &node, &volumes).await;
                self.shared.state.lock().release_volumes(&volumes);
                match bound {
                    Ok(()) => self.bind(&info, &node).await,
                    Err(why) => self.volume_binding_failed(&info, &node, &why).await,
                }
            }
            Outcome::Unschedulable { info, message, nominated, victims, displaced } => {
                let event = events::Type::Warning;
                self.record(&info, event, "FailedScheduling", &message, "Scheduling");
                self.mark_unschedulable(&info, &message, nominated.as_deref()).await;
                for one in displaced {
                    self.patch_status(&one, json!({"nominatedNodeName": null})).await;
                }
                for victim in victims {
                    self.preempt(&info, &victim, nominated.as_deref().unwrap_or_default()).await;
                }
            }
        }
    }

    /// Binds a Pod, and takes the decision back if the API server rejects it.
    async fn bind(&self, info: &Arc<PodInfo>, node: &str) {
        let path = format!("/api/v1/namespaces/{}/pods/{}/binding", info.namespace, info.name);
        let body = json!({
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": {"name": info.name, "namespace": info.namespace, "uid": info.uid},
            "target": {"apiVersion": "v1", "kind": "Node", "name": node},
        });
        match self.client.request(http::Method::POST, &path, Some(&body)).await {
            Ok(_) => {
                self.shared.state.lock().binding_succeeded(&info.uid);
                let note = format!("Successfully assigned {} to {node}", info.key());
                self.record(info, events::Type::Normal, "Scheduled", &note, "Binding");
                tracing::debug!(node, "Pod bound");
            }
            Err(error) => {
                let retry = !error.is_not_found();
                self.shared.state.lock().binding_failed(info, retry, Instant::now());
                self.shared.changed.notify_one();
                if retry {
                    tracing::warn!(node, error = stdx::chain(&error), "binding rejected");
                }
            }
        }
    }

    /// Binds the claims that wait for the Pod's node, and waits until they are bound.
    async fn bind_volumes(&self, info: &PodInfo, node: &str, plan: &Plan) -> Result<(), String> {
        if plan.is_empty() {
            return Ok(());
        }
        if !plan.provision.is_empty() {
            // Provisioning takes a while: the nomination shows where the Pod will run.
            self.patch_status(info, json!({"nominatedNodeName": node})).await;
        }
        for (volume, claim) in &plan.bind {
            let written = self.client.update(&reserved(volume, claim)).await;
            written.map_err(|error| stdx::chain(&error))?;
        }
        for claim in &plan.provision {
            let meta = &claim.metadata;
            let annotations = json!({SELECTED_NODE: node});
            let patch = json!({"metadata": {
                "resourceVersion": meta.resource_version, "annotations": annotations}});
            let namespace = meta.namespace.as_deref().unwrap_or_default();
            let name = meta.name.as_deref().unwrap_or_default();
            let patched = self
                .client
                .patch::<PersistentVolumeClaim>(namespace, name, Patch::Merge(patch))
                .await;
            patched.map_err(|error| stdx::chain(&error))?;
        }
        self.wait_until_bound(plan, node).await
    }

    /// Waits until all claims of a plan are bound; `Err` if that can't happen any more or takes too
    /// long.
    async fn wait_until_bound(&self, plan: &Plan, node: &str) -> Result<(), String> {
        let end = Instant::now() + VOLUME_BINDING_TIMEOUT;
        for claim in plan.claims() {
            let namespace = claim.metadata.namespace.as_deref().unwrap_or_default();
            let name = claim.metadata.name.as_deref().unwrap_or_default();
            let is_provisioned = plan.provision.iter().any(|one| Arc::ptr_eq(one, claim));
            loop {
                let now = self.volumes.claim(namespace, name);
                let now = now.ok_or_else(|| format!("claim {namespace}/{name} is gone"))?;
                if is_bound(&now) {
                    break;
                }
                if is_provisioned && is_given_up(claim, &now, node) {
                    return Err(format!("no volume could be made for {namespace}/{name}"));
                }
                if Instant::now() > end {
                    return Err(format!("claim {namespace}/{name} was not bound in time"));
                }
                tokio::time::sleep(CLAIM_POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Queues a Pod again whose claims could not be bound.
    async fn volume_binding_failed(&self, info: &Arc<PodInfo>, node: &str, why: &str) {
        tracing::warn!(node, error = why, "volumes of the Pod not bound");
        self.shared.state.lock().binding_failed(info, true, Instant::now());
        self.shared.changed.notify_one();
        let note = format!("running PreBind plugin \"VolumeBinding\": binding volumes: {why}");
        self.record(info, events::Type::Warning, "FailedScheduling", &note, "Scheduling");
        self.patch_status(info, json!({"nominatedNodeName": null})).await;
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
            "message": format!("{}: {PREEMPTION_MESSAGE}", self.scheduler_name),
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
                self.record(victim, events::Type::Normal, "Preempted", &note, "Preempting");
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

    fn record(&self, info: &PodInfo, kind: events::Type, reason: &str, note: &str, action: &str) {
        let object = ObjectReference {
            api_version: Some("v1".into()),
            kind: Some("Pod".into()),
            namespace: Some(info.namespace.clone()),
            name: Some(info.name.clone()),
            uid: Some(info.uid.clone()),
            resource_version: info.pod.metadata.resource_version.clone(),
            field_path: None,
        };
        self.recorder.event(object, kind, reason, note, action);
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

/// The volume, reserved for a claim.
fn reserved(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> PersistentVolume {
    let mut volume = volume.clone();
    let meta = &claim.metadata;
    volume.spec.get_or_insert_default().claim_ref = Some(ObjectReference {
        api_version: Some("v1".into()),
        kind: Some("PersistentVolumeClaim".into()),
        namespace: meta.namespace.clone(),
        name: meta.name.clone(),
        uid: meta.uid.clone(),
        resource_version: meta.resource_version.clone(),
        field_path: None,
    });
    let annotations = volume.metadata.annotations.get_or_insert_default();
    annotations.insert(BOUND_BY_CONTROLLER.into(), "yes".into());
    volume
}
