//! Plans the next step of a Job, as a pure function.

mod run;

use super::{
    indexes, is, is_tracked, pod,
    pod::Slot,
    policy::{self, FailureAction},
};
use crate::{apps::nonzero, ctx::Action, pods};
use client::events;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{
    api::{
        batch::v1::{Job, JobCondition, JobSpec, JobStatus, UncountedTerminatedPods},
        core::v1::Pod,
    },
    apimachinery::pkg::apis::meta::v1::Time,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

#[derive(Clone, Debug, Default)]
pub(crate) struct Plan {
    /// Uids to write before the Pods lose their finalizers, if any Pod has newly finished.
    pub uncounted: Option<UncountedTerminatedPods>,
    /// Completed indexes of an Indexed Job, to write with them.
    pub completed_indexes: Option<String>,
    pub start_time: Option<Time>,
    /// Pods that lose their finalizer.
    pub counted: Vec<Arc<Pod>>,
    pub create: Vec<Slot>,
    pub delete: Vec<Arc<Pod>>,
    /// Whether deleted Pods lose their finalizer first, so that they don't count as failed.
    pub untrack_deleted: bool,
    pub events: Vec<(events::Type, &'static str, String)>,
    pub next: Action,
    /// Status without the Pods to create.
    status: JobStatus,
}

impl Plan {
    /// The status after this number of Pods was created.
    pub(crate) fn status(&self, created: usize) -> JobStatus {
        let mut status = self.status.clone();
        let created = i32::try_from(created).unwrap_or(i32::MAX);
        status.active = nonzero(status.active.unwrap_or(0) + created);
        status
    }
}

/// Result of a Job.
#[derive(Clone, Debug, PartialEq)]
struct End {
    success: bool,
    reason: String,
    message: String,
}

pub(crate) fn plan(job: &Job, all: &[Arc<Pod>], now: Timestamp) -> Plan {
    let Some(spec) = &job.spec else { return Plan::default() };
    let mut step = Step::new(job, spec, all, now);
    step.count_finished();
    let end = step.end();
    if job.metadata.deletion_timestamp.is_some() {
        step.finish_status();
        return step.plan;
    }
    match end {
        Some(end) => step.finish(end),
        None if spec.suspend == Some(true) => step.suspend(),
        None => step.run(),
    }
    step.plan
}

struct Step<'a> {
    job: &'a Job,
    spec: &'a JobSpec,
    now: Timestamp,
    all: &'a [Arc<Pod>],
    active: Vec<Arc<Pod>>,
    plan: Plan,
    status: JobStatus,
    /// Succeeded indexes.
    done: BTreeSet<i32>,
    /// Indexes that will not be retried.
    failed_indexes: BTreeSet<i32>,
    /// Number of failures by index.
    index_failures: BTreeMap<i32, i32>,
    /// Message of the failure policy's rule that fails the Job.
    policy_failure: Option<String>,
    succeeded: i32,
    failed: i32,
}

impl<'a> Step<'a> {
    fn new(job: &'a Job, spec: &'a JobSpec, all: &'a [Arc<Pod>], now: Timestamp) -> Self {
        let active = all.iter().filter(|pod| pods::is_active(pod)).cloned().collect();
        let status = job.status.clone().unwrap_or_default();
        Self {
            job,
            spec,
            now,
            all,
            active,
            plan: Plan::default(),
            done: BTreeSet::new(),
            failed_indexes: BTreeSet::new(),
            index_failures: BTreeMap::new(),
            policy_failure: None,
            succeeded: status.succeeded.unwrap_or(0),
            failed: status.failed.unwrap_or(0),
            status,
        }
    }

    fn is_indexed(&self) -> bool {
        self.spec.completion_mode.as_deref() == Some("Indexed")
    }

    fn completions(&self) -> i32 {
        self.spec.completions.unwrap_or(0)
    }

    /// Whether a terminating Pod counts as failed only when it has finished.
    fn waits_for_termination(&self) -> bool {
        self.spec.pod_replacement_policy.as_deref() == Some("Failed")
            || self.spec.pod_failure_policy.is_some()
    }

    fn has_failed(&self, pod: &Pod) -> bool {
        let terminating = pods::is_terminating(pod) && pods::phase(pod) != "Succeeded";
        pods::phase(pod) == "Failed" || terminating && !self.waits_for_termination()
    }

    /// Counts the Pods that have finished since the last step.
    fn count_finished(&mut self) {
        let uncounted = self.status.uncounted_terminated_pods.clone().unwrap_or_default();
        let mut succeeded: BTreeSet<String> = uncounted.succeeded.into_iter().flatten().collect();
        let mut failed: BTreeSet<String> = uncounted.failed.into_iter().flatten().collect();
        let completions = self.completions();
        if self.is_indexed() {
            let text = self.status.completed_indexes.clone().unwrap_or_default();
            self.done = indexes::parse(&text, completions);
            let text = self.status.failed_indexes.clone().unwrap_or_default();
            self.failed_indexes = indexes::parse(&text, completions);
        }
        let mut new = false;
        for pod in self.all {
            if pods::phase(pod) == "Succeeded" && is_tracked(pod) {
                new |= self.count_succeeded(pod, &mut succeeded);
            } else if self.has_failed(pod) {
                new |= self.count_failed(pod, &mut failed);
            }
        }
        self.succeeded += i32::try_from(succeeded.len()).unwrap_or(i32::MAX);
        self.failed += i32::try_from(failed.len()).unwrap_or(i32::MAX);
        if self.is_indexed() {
            // The API server rejects an index that has both results.
            self.failed_indexes.retain(|index| !self.done.contains(index));
            self.succeeded = i32::try_from(self.done.len()).unwrap_or(i32::MAX);
            self.plan.completed_indexes = Some(indexes::format(&self.done));
        }
        if new {
            let list = |all: BTreeSet<String>| (!all.is_empty()).then(|| all.into_iter().collect());
            self.plan.uncounted =
                Some(UncountedTerminatedPods { succeeded: list(succeeded), failed: list(failed) });
        }
    }

    /// Returns whether the Pod or its index is new.
    fn count_succeeded(&mut self, pod: &Arc<Pod>, uids: &mut BTreeSet<String>) -> bool {
        self.plan.counted.push(pod.clone());
        if !self.is_indexed() {
            return uids.insert(pod.metadata.uid.clone().unwrap_or_default());
        }
        let index = pod::index(pod).filter(|index| (0..self.completions()).contains(index));
        index.is_some_and(|index| self.done.insert(index))
    }

    /// Returns whether the Pod is new.
    fn count_failed(&mut self, pod: &Arc<Pod>, uids: &mut BTreeSet<String>) -> bool {
        let tracked = is_tracked(pod);
        let action = if pods::phase(pod) == "Failed" {
            policy::action(self.spec, pod)
        } else {
            FailureAction::Count
        };
        // Pods that are deleted because the Job has failed don't count for their index.
        if let Some(limit) = self.spec.backoff_limit_per_index
            && !is(self.job, "FailureTarget")
            && let Some(index) = pod::index(pod)
        {
            let before = pod::failures(pod) + i32::from(action != FailureAction::Ignore);
            let count = self.index_failures.entry(index).or_default();
            *count = (*count).max(before);
            if *count > limit || action == FailureAction::FailIndex {
                self.failed_indexes.insert(index);
            }
        }
        if let (FailureAction::FailJob(message), true) = (&action, tracked) {
            self.policy_failure.get_or_insert_with(|| message.clone());
        }
        if !tracked {
            return false;
        }
        self.plan.counted.push(pod.clone());
        let uid = pod.metadata.uid.clone().unwrap_or_default();
        action != FailureAction::Ignore && uids.insert(uid)
    }

    /// The result of the Job, if it is certain. It never changes afterwards.
    fn end(&self) -> Option<End> {
        let decided = self.status.conditions.iter().flatten().find(|one| {
            one.status == "True"
                && matches!(one.type_.as_str(), "FailureTarget" | "SuccessCriteriaMet")
        });
        if let Some(one) = decided {
            return Some(End {
                success: one.type_ == "SuccessCriteriaMet",
                reason: one.reason.clone().unwrap_or_default(),
                message: one.message.clone().unwrap_or_default(),
            });
        }
        let end = |success: bool, reason: &str, message: &str| {
            Some(End { success, reason: reason.into(), message: message.into() })
        };
        if let Some(message) = &self.policy_failure {
            return end(false, "PodFailurePolicy", message);
        }
        if self.is_past_limit() {
            let message = "Job has reached the specified backoff limit";
            return end(false, "BackoffLimitExceeded", message);
        }
        if self.deadline_left().is_some_and(|left| left.is_zero()) {
            let message = "Job was active longer than specified deadline";
            return end(false, "DeadlineExceeded", message);
        }
        let failed = i32::try_from(self.failed_indexes.len()).unwrap_or(i32::MAX);
        if self.spec.max_failed_indexes.is_some_and(|max| failed > max) {
            let message = "Job has exceeded the specified maximal number of failed indexes";
            return end(false, "MaxFailedIndexesExceeded", message);
        }
        if let Some(rule) = self.success_rule() {
            return end(true, "SuccessPolicy", &format!("Matched rules at index {rule}"));
        }
        if self.is_indexed() && failed > 0 && self.succeeded + failed >= self.completions() {
            return end(false, "FailedIndexes", "Job has failed indexes");
        }
        let reached = match self.spec.completions {
            None => self.succeeded > 0 && self.active.is_empty(),
            Some(completions) => self.succeeded >= completions,
        };
        let message = "Reached expected number of succeeded pods";
        if reached { end(true, "CompletionsReached", message) } else { None }
    }

    fn is_past_limit(&self) -> bool {
        let limit = self.spec.backoff_limit.unwrap_or(6);
        if self.failed > limit {
            return true;
        }
        let policy =
            self.spec.template.spec.as_ref().and_then(|spec| spec.restart_policy.as_deref());
        if policy != Some("OnFailure") {
            return false;
        }
        let restarts: i32 = self
            .active
            .iter()
            .filter_map(|pod| pod.status.as_ref())
            .flat_map(|status| {
                status.container_statuses.iter().chain(&status.init_container_statuses).flatten()
            })
            .map(|one| one.restart_count)
            .sum();
        if limit == 0 { restarts > 0 } else { restarts >= limit }
    }

    fn deadline_left(&self) -> Option<Duration> {
        let seconds = self.spec.active_deadline_seconds?;
        if self.spec.suspend == Some(true) {
            return None;
        }
        let start = self.status.start_time.as_ref()?.0;
        let left = SignedDuration::from_secs(seconds) - self.now.duration_since(start);
        Some(Duration::try_from(left).unwrap_or(Duration::ZERO))
    }

    /// Index of the first matching rule of the success policy.
    fn success_rule(&self) -> Option<usize> {
        let rules = &self.spec.success_policy.as_ref().filter(|_| self.is_indexed())?.rules;
        rules.iter().position(|rule| {
            let wanted = rule.succeeded_indexes.as_deref();
            let wanted = wanted.map(|text| indexes::parse(text, self.completions()));
            let met = match &wanted {
                Some(wanted) => self.done.intersection(wanted).count(),
                None => self.done.len(),
            };
            let enough = match (rule.succeeded_count, &wanted) {
                (Some(count), _) => usize::try_from(count).unwrap_or(0),
                (None, Some(wanted)) => wanted.len(),
                (None, None) => usize::MAX,
            };
            met >= enough
        })
    }

    /// Ends the Job: deletes the remaining Pods, and sets the last condition when they have
    /// terminated.
    fn finish(&mut self, end: End) {
        self.start();
        self.plan.delete.clone_from(&self.active);
        self.plan.untrack_deleted = end.success;
        let (first, last) = if end.success {
            ("SuccessCriteriaMet", "Complete")
        } else {
            ("FailureTarget", "Failed")
        };
        self.set_condition(first, "True", &end.reason, &end.message);
        let all_terminated = self.active.is_empty() && self.terminating() == 0;
        self.active.clear();
        self.finish_status();
        if all_terminated {
            self.set_condition(last, "True", &end.reason, &end.message);
            if end.success {
                self.plan.status.completion_time = Some(Time(self.now));
                self.record(events::Type::Normal, "Completed", "Job completed");
            } else {
                let reason = event_reason(&end.reason);
                self.record(events::Type::Warning, reason, &end.message);
            }
        }
        self.plan.status.conditions.clone_from(&self.status.conditions);
    }

    fn record(&mut self, kind: events::Type, reason: &'static str, note: &str) {
        self.plan.events.push((kind, reason, note.to_owned()));
    }

    /// Deletes the Pods of a suspended Job.
    fn suspend(&mut self) {
        self.plan.delete.clone_from(&self.active);
        self.plan.untrack_deleted = true;
        self.active.clear();
        if !is(self.job, "Suspended") {
            self.set_condition("Suspended", "True", "JobSuspended", "Job suspended");
            self.record(events::Type::Normal, "Suspended", "Job suspended");
        }
        self.status.start_time = None;
        self.finish_status();
    }

    fn start(&mut self) {
        if self.status.start_time.is_none() && self.spec.suspend != Some(true) {
            self.status.start_time = Some(Time(self.now));
        }
        self.plan.start_time.clone_from(&self.status.start_time);
    }

    fn terminating(&self) -> i32 {
        let terminating = |pod: &&Arc<Pod>| pods::is_terminating(pod) && !pods::is_finished(pod);
        i32::try_from(self.all.iter().filter(terminating).count()).unwrap_or(i32::MAX)
    }

    fn finish_status(&mut self) {
        let ready = self.active.iter().filter(|pod| pods::is_ready(pod)).count();
        let text = indexes::format(&self.failed_indexes);
        let done = self.plan.completed_indexes.clone().filter(|text| !text.is_empty());
        self.plan.status = JobStatus {
            active: i32::try_from(self.active.len()).ok(),
            ready: i32::try_from(ready).ok(),
            terminating: Some(self.terminating()),
            succeeded: nonzero(self.succeeded),
            failed: nonzero(self.failed),
            completed_indexes: done,
            failed_indexes: self.spec.backoff_limit_per_index.map(|_| text),
            uncounted_terminated_pods: Some(UncountedTerminatedPods::default()),
            start_time: self.status.start_time.clone(),
            completion_time: self.status.completion_time.clone(),
            conditions: self.status.conditions.clone(),
        };
    }

    fn set_condition(&mut self, kind: &str, status: &str, reason: &str, message: &str) {
        let all = self.status.conditions.get_or_insert_default();
        if all.iter().any(|one| one.type_ == kind && one.status == status) {
            return;
        }
        let new = JobCondition {
            type_: kind.into(),
            status: status.into(),
            reason: Some(reason.into()),
            message: Some(message.into()),
            last_probe_time: Some(Time(self.now)),
            last_transition_time: Some(Time(self.now)),
        };
        match all.iter_mut().find(|one| one.type_ == kind) {
            Some(old) => *old = new,
            None => all.push(new),
        }
    }
}

/// Reason of the event for a failure.
fn event_reason(reason: &str) -> &'static str {
    match reason {
        "PodFailurePolicy" => "PodFailurePolicy",
        "DeadlineExceeded" => "DeadlineExceeded",
        "MaxFailedIndexesExceeded" => "MaxFailedIndexesExceeded",
        "FailedIndexes" => "FailedIndexes",
        _ => "BackoffLimitExceeded",
    }
}

#[cfg(test)]
mod tests;
