//! Explains why Pods don't run. It reads the cluster with the caller's credentials, runs the
//! scheduler's own plugins on it, and stores nothing.

mod claims;
mod jobs;
pub(crate) mod placement;
mod report;
mod template;

pub use report::{Explanation, NodeReport, Report, Status, Suggestion};
pub use template::template_path;

use crate::{
    config::Config,
    configuration::{Configuration, lease_name},
    following::read_config_map,
    framework::{Finding, Fix},
    lock::Lock,
    pod_info::PodInfo,
    sources::Sources,
    state::{Shared, State},
};
use api::fields;
use client::{Client, Error, Informers, selector::Selector};
use k8s_openapi::api::{
    coordination::v1::Lease,
    core::v1::{Pod, PodCondition},
};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};
use stdx::Shutdown;
use template::Admission;
use tokio::sync::Notify;

const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of a workload's waiting Pods that are explained.
const MAX_PODS: usize = 3;
/// Number of a workload's Pods for which room is looked for.
const MAX_REPLICAS: usize = 5000;

/// A copy of the cluster as the scheduler sees it. It follows the cluster until it is dropped.
pub struct Explainer {
    client: Client,
    sources: Sources,
    shared: Arc<Shared>,
    shutdown: Shutdown,
    notes: Vec<String>,
}

impl Drop for Explainer {
    fn drop(&mut self) {
        self.shutdown.trigger();
    }
}

impl Explainer {
    /// Reads the cluster, and its configuration unless one is given.
    pub async fn new(
        client: Client,
        mut configuration: Option<Configuration>,
    ) -> Result<Self, Error> {
        // Informers would retry a refusal for ever.
        for plural in ["nodes", "pods", "persistentvolumes"] {
            client.text(&format!("/api/v1/{plural}?limit=1")).await?;
        }
        let (mut state, mut notes) = (State::new(Config::default()), Vec::new());
        if configuration.is_none() {
            match read_config_map(&client).await {
                Err(error) if error.is_forbidden() => {
                    notes.push(format!("The default profile is assumed: {error}"))
                }
                read => configuration = read?,
            }
        }
        if let Some(configuration) = configuration {
            state.configure(configuration.profiles);
        }
        let shutdown = Shutdown::new();
        let sources = Sources::new(&Informers::new(client.clone(), shutdown.clone()));
        let shared = Arc::new(Shared { state: Lock::new(state), changed: Notify::new() });
        let this = Self { client, sources, shared, shutdown, notes };
        let late =
            "cluster not read in time; this needs the read permissions of system:kube-scheduler";
        tokio::time::timeout(READ_TIMEOUT, this.sources.synced())
            .await
            .map_err(|_| Error::Config(late.into()))?;
        let handle = this.sources.handle(this.client.clone(), &this.shared);
        this.sources.subscribe(&this.shared, &handle, &this.shutdown);
        this.sources.feeds.poll_once(&handle).await;
        jobs::plan_hold(&mut this.shared.state.lock(), this.sources.listers());
        Ok(this)
    }

    fn report(&self, object: &Value) -> Report {
        let [kind, namespace, name] = ["/kind", "/metadata/namespace", "/metadata/name"]
            .map(|path| fields::text(object, path).to_owned());
        let mut report =
            Report { kind, namespace, name, notes: self.notes.clone(), ..Report::default() };
        for (field, state) in [("suspend", "suspended"), ("paused", "paused")] {
            if object["spec"][field] == true {
                let finding =
                    match object["metadata"]["labels"]["kueue.x-k8s.io/queue-name"].as_str() {
                        Some(queue) => Finding::new(format!(
                            "is {state} until Kueue admits it from the queue {queue}"
                        )),
                        None => Finding::new(format!("is {state}"))
                            .with(Fix::advice(format!("set spec.{field} to false"))),
                    };
                report.findings.push(Finding { source: "Controller", ..finding });
            }
        }
        report
    }

    /// Explains a stored Pod, or the waiting and missing Pods of a stored workload.
    pub async fn existing(&self, object: &Value) -> Result<Report, Error> {
        let mut report = self.report(object);
        if report.kind == "Pod" {
            report.pods.push(self.pod(Arc::new(template::decode(object)?)).await);
            return Ok(report);
        }
        let condition = |name: &str| {
            fields::list(object, "/status/conditions")
                .iter()
                .find(|one| one["type"] == name && one["status"] == "True")
        };
        if let Some(end) = condition("Complete").or(condition("Failed")) {
            report.notes.push(format!(
                "It has ended as {}. {}",
                fields::text(end, "/type"),
                fields::text(end, "/message")
            ));
            return Ok(report);
        }
        let selector = serde_json::from_value(object["spec"]["selector"].clone()).ok();
        let pods =
            self.sources.pods.select(&report.namespace, &Selector::compile(selector.as_ref()));
        let pods =
            pods.into_iter().map(PodInfo::new).filter(|pod| !pod.is_finished() && !pod.terminating);
        let (bound, mut waiting): (Vec<_>, Vec<_>) =
            pods.partition(|pod| pod.node_name().is_some());
        let wanted = template::wanted_pods(object);
        report.notes.push(format!(
            "Pods: {wanted} wanted, {} with a node, {} waiting for one.",
            bound.len(),
            waiting.len()
        ));
        if let Some(failure) = condition("ReplicaFailure") {
            report.findings.push(template::refusal(fields::text(failure, "/message")));
        } else if bound.len() + waiting.len() < wanted {
            self.admit(object, &mut report).await?;
        }
        waiting.sort_by(|one, other| one.name.cmp(&other.name));
        let stuck = bound.iter().filter(|one| !waiting_containers(&one.pod).is_empty());
        for one in Vec::from_iter(waiting.iter().chain(stuck).take(MAX_PODS)) {
            report.pods.push(self.pod(one.pod.clone()).await);
        }
        Ok(report)
    }

    /// Explains what would happen to the Pods of an object, if they were created now.
    pub async fn planned(&self, object: &Value) -> Result<Report, Error> {
        let mut report = self.report(object);
        let Some(mut pod) = self.admit(object, &mut report).await? else { return Ok(report) };
        pod.metadata.name = Some(report.name.clone());
        let (pod, wanted) = (Arc::new(pod), template::wanted_pods(object).min(MAX_REPLICAS));
        let explanation = self.pod(pod.clone()).await;
        if wanted > 1 && explanation.status == Status::Fits {
            let templates = claims::Templates::read(&self.client, &pod).await;
            let cluster = &mut self.shared.state.lock().cluster;
            let room = placement::capacity(
                cluster,
                self.sources.listers(),
                &PodInfo::new(pod),
                &templates,
                wanted,
            );
            report.notes.push(format!("The nodes have room for {room} of {wanted} Pods."));
        }
        report.pods.push(explanation);
        Ok(report)
    }

    async fn admit(&self, object: &Value, report: &mut Report) -> Result<Option<Pod>, Error> {
        let pod = template::pod_of(object, &report.namespace);
        match template::admit(&self.client, &pod, &report.namespace).await? {
            Admission::Accepted(pod) => Ok(Some(*pod)),
            Admission::Refused(finding) => {
                report.findings.push(finding);
                Ok(None)
            }
            Admission::NotAsked => {
                report
                    .notes
                    .push("Quota and defaults are not applied: you may not create Pods.".into());
                template::decode(&pod).map(Some)
            }
        }
    }

    async fn pod(&self, pod: Arc<Pod>) -> Explanation {
        let pod = PodInfo::new(pod);
        if let Some(node) = pod.node_name() {
            let mut notes = waiting_containers(&pod.pod);
            notes.extend(pod.pod.status.as_ref().and_then(|status| status.message.clone()));
            notes.extend(
                self.sources.nodes.get("", node).is_none().then(|| "No node has this name.".into()),
            );
            return Explanation {
                name: pod.name.clone(),
                status: Status::Bound,
                node: Some(node.into()),
                notes,
                ..Explanation::default()
            };
        }
        let templates = claims::Templates::read(&self.client, &pod.pod).await;
        let pod = templates.apply(&mut self.shared.state.lock().cluster, pod, 0);
        let (name, verdict) = (pod.scheduler_name(), last_verdict(&pod.pod));
        let has_profile = self.shared.state.lock().cluster.profiles.find(&pod).is_some();
        let is_new = verdict.is_none()
            && self
                .sources
                .pods
                .get(&pod.namespace, &pod.name)
                .is_some_and(|one| one.metadata.uid == pod.pod.metadata.uid);
        let is_served = has_profile || verdict.is_some() || self.has_leader(name).await;
        let cluster = &mut self.shared.state.lock().cluster;
        let mut obstacles = Vec::from_iter((!is_served).then(|| {
            let known = Vec::from_iter(cluster.profiles.all.iter().map(|one| one.name.as_str()));
            let patch = json!({"op": "add", "path": "/spec/schedulerName", "value": known[0]});
            let fix = Fix::pod(format!("set schedulerName to {}", known[0]), vec![patch]);
            let message = format!(
                "no scheduler named {name:?} was found; the profiles are {}",
                known.join(", ")
            );
            Finding { source: "SchedulerName", message, fix: Some(fix) }
        }));
        obstacles.extend(templates.obstacles);
        obstacles.extend(jobs::obstacle(cluster, self.sources.listers(), &pod));
        let mut explanation = placement::explain(cluster, self.sources.listers(), &pod, obstacles);
        jobs::add_notes(cluster, &pod, &mut explanation);
        let notes = &mut explanation.notes;
        if is_served && !has_profile {
            notes.push(format!("The scheduler {name:?} may have other rules than these."));
        }
        if cluster.profiles.extenders.iter().any(|one| one.is_interested_in(&pod)) {
            notes.push("Extenders are not asked, and may reject more nodes.".into());
        }
        match explanation.status {
            Status::Fits if is_new => notes
                .push("No scheduler has tried it yet. If that lasts, see trireme status.".into()),
            Status::Unschedulable => {
                notes.extend(placement::preemption(cluster, self.sources.listers(), &pod, &|| {
                    self.sources.budgets()
                }))
            }
            _ => notes.extend(verdict.map(|message| format!("The scheduler last said: {message}"))),
        }
        explanation
    }

    /// Whether a separate scheduler of this name renews its Lease.
    async fn has_leader(&self, scheduler: &str) -> bool {
        let lease = self.client.get::<Lease>("kube-system", lease_name(scheduler)).await;
        let spec = lease.ok().and_then(|lease| lease.spec).unwrap_or_default();
        let age =
            spec.renew_time.map(|time| jiff::Timestamp::now().as_second() - time.0.as_second());
        spec.holder_identity.is_some_and(|holder| !holder.is_empty())
            && age.is_some_and(|age| age <= i64::from(spec.lease_duration_seconds.unwrap_or(0)))
    }
}

/// Message of a scheduler that has tried the Pod.
fn last_verdict(pod: &Pod) -> Option<&str> {
    let is_verdict = |one: &&PodCondition| {
        one.type_ == "PodScheduled" && one.reason.as_deref() != Some("SchedulingGated")
    };
    pod.status.as_ref()?.conditions.as_ref()?.iter().find(is_verdict)?.message.as_deref()
}

fn waiting_containers(pod: &Pod) -> Vec<String> {
    let lists = pod
        .status
        .iter()
        .flat_map(|status| [&status.init_container_statuses, &status.container_statuses]);
    Vec::from_iter(lists.flatten().flatten().filter_map(|one| {
        let waiting = one.state.as_ref()?.waiting.as_ref()?;
        let parts =
            Vec::from_iter(waiting.reason.iter().chain(&waiting.message).map(String::as_str));
        Some(format!("Container {} waits: {}", one.name, parts.join(": ")))
    }))
}

#[cfg(test)]
mod tests;
