//! Steps of a running Job: missing and surplus Pods, and the back-off after failures.

use super::{FailureAction, Slot, Step, is, pod, policy};
use crate::{ctx::Action, pods};
use client::events;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{api::core::v1::Pod, apimachinery::pkg::apis::meta::v1::Time};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// Back-off in seconds after the first failure; it doubles with each further one.
const FIRST_BACKOFF: i64 = 10;
const MAX_BACKOFF: i64 = 600;
/// Maximum number of Pods created in one reconciliation.
const BURST: usize = 500;

impl Step<'_> {
    /// Creates or deletes Pods as needed.
    pub(super) fn run(&mut self) {
        if is(self.job, "Suspended") {
            self.set_condition("Suspended", "False", "JobResumed", "Job resumed");
            self.record(events::Type::Normal, "Resumed", "Job resumed");
            self.status.start_time = Some(Time(self.now));
        }
        self.start();
        if let Some(left) = self.deadline_left() {
            self.retry_after(left + Duration::from_millis(5));
        }
        let active = i32::try_from(self.active.len()).unwrap_or(i32::MAX);
        let parallelism = self.spec.parallelism.unwrap_or(1);
        let wanted = match self.spec.completions {
            None if self.succeeded > 0 => active.min(parallelism),
            None => parallelism,
            Some(completions) => {
                let failed = i32::try_from(self.failed_indexes.len()).unwrap_or(i32::MAX);
                (completions - self.succeeded - failed).clamp(0, parallelism)
            }
        };
        self.delete(wanted);
        let active = i32::try_from(self.active.len()).unwrap_or(i32::MAX);
        let terminating = if self.waits_for_termination() { self.terminating() } else { 0 };
        let missing = usize::try_from(wanted - active - terminating).unwrap_or(0);
        if missing > 0 {
            self.create(missing.min(BURST));
        }
        self.finish_status();
    }

    /// Deletes surplus Pods: duplicates and high indexes first, then in the order of
    /// [`pods::deletion_order`].
    fn delete(&mut self, wanted: i32) {
        let now = self.now;
        let wanted = usize::try_from(wanted).unwrap_or(0);
        let mut surplus: Vec<Arc<Pod>> = Vec::new();
        let mut order = self.active.clone();
        order.sort_by_cached_key(|pod| pods::deletion_order(pod, 0, now));
        if self.is_indexed() {
            let mut by_index: BTreeMap<i32, Vec<Arc<Pod>>> = BTreeMap::new();
            for pod in order {
                let index = pod::index(&pod).unwrap_or(i32::MAX);
                by_index.entry(index).or_default().push(pod);
            }
            let mut kept = Vec::new();
            for (index, mut pods) in by_index {
                let wrong = index >= self.completions()
                    || self.done.contains(&index)
                    || self.failed_indexes.contains(&index);
                if !wrong {
                    kept.extend(pods.pop());
                }
                surplus.extend(pods);
            }
            surplus.extend(kept.drain(wanted.min(kept.len())..));
        } else {
            let count = order.len().saturating_sub(wanted);
            surplus.extend(order.into_iter().take(count));
        }
        self.active.retain(|pod| !surplus.iter().any(|one| Arc::ptr_eq(one, pod)));
        self.plan.delete = surplus;
        self.plan.untrack_deleted = true;
    }

    fn retry_after(&mut self, wait: Duration) {
        self.plan.next = self.plan.next.earliest(Action::RequeueAfter(wait));
    }

    fn create(&mut self, number: usize) {
        if !self.is_indexed() {
            let backoff = self.backoff(
                self.all.iter().filter(|pod| pods::is_finished(pod) || self.has_failed(pod)),
            );
            match backoff {
                Some(backoff) => self.retry_after(backoff),
                None => self.plan.create = vec![Slot::default(); number],
            }
            return;
        }
        let busy: BTreeSet<i32> = self
            .all
            .iter()
            .filter(|pod| {
                pods::is_active(pod)
                    || self.waits_for_termination()
                        && pods::is_terminating(pod)
                        && !pods::is_finished(pod)
            })
            .filter_map(|pod| pod::index(pod))
            .collect();
        let per_index = self.spec.backoff_limit_per_index.is_some();
        let common = if per_index { None } else { self.backoff(self.all.iter()) };
        if let Some(backoff) = common {
            self.retry_after(backoff);
            return;
        }
        let free = (0..self.completions()).filter(|index| {
            !busy.contains(index)
                && !self.done.contains(index)
                && !self.failed_indexes.contains(index)
        });
        for index in free.collect::<Vec<_>>() {
            if self.plan.create.len() == number {
                break;
            }
            let failures = self.index_failures.get(&index).copied().unwrap_or(0);
            if per_index {
                let own = self.all.iter().filter(|pod| pod::index(pod) == Some(index));
                if let Some(backoff) = self.backoff(own) {
                    self.retry_after(backoff);
                    continue;
                }
            }
            let failures = per_index.then_some(failures);
            self.plan.create.push(Slot { index: Some(index), failures });
        }
    }

    /// Remaining back-off after the failures since the last success; `None` if it has passed.
    fn backoff<'b>(&self, all: impl Iterator<Item = &'b Arc<Pod>>) -> Option<Duration> {
        let (mut failures, mut last_success) = (Vec::new(), None);
        for pod in all {
            let finished = finished_at(pod);
            if pods::phase(pod) == "Succeeded" {
                last_success = last_success.max(finished);
            } else if self.has_failed(pod)
                && policy::action(self.spec, pod) != FailureAction::Ignore
            {
                failures.extend(finished);
            }
        }
        failures.retain(|at| last_success.is_none_or(|success| *at > success));
        let last = failures.iter().max().copied()?;
        let doublings = u32::try_from(failures.len() - 1).unwrap_or(u32::MAX).min(6);
        let seconds = (FIRST_BACKOFF << doublings).min(MAX_BACKOFF);
        let left = SignedDuration::from_secs(seconds) - self.now.duration_since(last);
        Duration::try_from(left).ok().filter(|left| !left.is_zero())
    }
}

/// Time at which the last container of a Pod terminated, or at which the Pod was deleted.
fn finished_at(pod: &Pod) -> Option<Timestamp> {
    let status = pod.status.as_ref();
    let all = status.into_iter().flat_map(|status| status.container_statuses.iter().flatten());
    let ends = all.filter_map(|one| {
        let end = one.state.as_ref()?.terminated.as_ref()?;
        end.finished_at.as_ref().map(|time| time.0)
    });
    let deleted = pod.metadata.deletion_timestamp.as_ref().map(|time| time.0);
    let ready = pods::condition(pod, "Ready").and_then(|one| one.last_transition_time.as_ref());
    ends.max().or(deleted).or(ready.map(|time| time.0)).or(pods::created(pod))
}
