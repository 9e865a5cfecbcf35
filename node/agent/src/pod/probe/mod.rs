//! Probes of running containers, a task each. A task wakes the worker only when its result changes.
//!
//! Liveness and readiness probes begin when the startup probe has succeeded. A result changes after
//! `successThreshold` successes or `failureThreshold` failures in a row.

pub(crate) mod check;
mod exec;
mod grpc;
pub(crate) mod http;

pub(crate) use exec::run as run_command;

use super::handle::{PodHandle, ProbeType, TaskResult};
use super::plan::{View, is_started};
use super::runtime_pod::is_running;
use super::spec::{self, ContainerKind};
use crate::ctx::Ctx;
use crate::stats::probes::type_name;
use crate::timestamps;
use check::{Attempt, Target};
use client::events::Type;
use k8s_openapi::api::core::v1::{Container, Probe};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use stdx::backoff::Backoff;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::Instrument;

/// First delay between the early attempts of a readiness probe; it doubles up to the probe's
/// period.
const EARLY_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Counts successes and failures in a row against the thresholds of a probe. Pure.
#[derive(Clone, Debug)]
struct ThresholdCounter {
    successes: u32,
    failures: u32,
    success_threshold: u32,
    failure_threshold: u32,
    result: Option<bool>,
}

impl ThresholdCounter {
    fn new(probe: &Probe, initial: Option<bool>) -> Self {
        let threshold = |value: Option<i32>, default: u32| {
            value.and_then(|value| u32::try_from(value).ok()).filter(|n| *n > 0).unwrap_or(default)
        };
        Self {
            successes: 0,
            failures: 0,
            success_threshold: threshold(probe.success_threshold, 1),
            failure_threshold: threshold(probe.failure_threshold, 3),
            result: initial,
        }
    }

    /// Counts one attempt; returns the result if it has changed.
    fn add(&mut self, succeeded: bool) -> Option<bool> {
        let is_reached = if succeeded {
            (self.successes, self.failures) = (self.successes + 1, 0);
            self.successes >= self.success_threshold
        } else {
            (self.successes, self.failures) = (0, self.failures + 1);
            self.failures >= self.failure_threshold
        };
        if !is_reached || self.result == Some(succeeded) {
            return None;
        }
        self.result = Some(succeeded);
        self.result
    }
}

/// Tasks of one Pod's probes, by container id and type. They end when this is dropped.
#[derive(Default)]
pub(crate) struct Probes(HashMap<(String, ProbeType), JoinHandle<()>>);

impl Drop for Probes {
    fn drop(&mut self) {
        for task in self.0.values() {
            task.abort();
        }
    }
}

/// A probe that should run now.
struct DesiredProbe<'a> {
    kind: ContainerKind,
    container: &'a Container,
    instance: &'a runtime::Container,
    type_: ProbeType,
    spec: &'a Probe,
    /// Result to begin with.
    initial: Option<bool>,
}

fn desired_probes<'a>(
    view: View<'a>,
    all: &'a [(ContainerKind, std::borrow::Cow<'a, Container>)],
) -> Vec<DesiredProbe<'a>> {
    let mut desired = Vec::new();
    let is_terminating = view.state.termination.is_some();
    for (kind, container) in all {
        let instance = view.runtime_pod.current(&container.name).filter(|one| is_running(one));
        let Some(instance) = instance else { continue };
        if !matches!(kind, ContainerKind::Main | ContainerKind::Sidecar)
            || view.state.post_start_hooks.contains(&instance.id)
        {
            continue;
        }
        let results = view.state.probes.get(&instance.id).copied().unwrap_or_default();
        let is_started = is_started(view, container, &instance.id);
        let mut add = |type_: ProbeType, spec: &'a Option<Probe>, initial: Option<bool>| {
            if let Some(spec) = spec {
                desired.push(DesiredProbe {
                    kind: *kind,
                    container,
                    instance,
                    type_,
                    spec,
                    initial,
                });
            }
        };
        if results.startup.is_none() && !is_terminating {
            add(ProbeType::Startup, &container.startup_probe, None);
        }
        if is_started && results.liveness != Some(false) && !is_terminating {
            add(ProbeType::Liveness, &container.liveness_probe, Some(true));
        }
        if is_started {
            let initial = Some(results.readiness.unwrap_or(false));
            add(ProbeType::Readiness, &container.readiness_probe, initial);
        }
    }
    desired
}

impl Probes {
    /// Starts and ends tasks so that exactly the desired probes run.
    pub(crate) fn sync(&mut self, ctx: &Arc<Ctx>, handle: &Arc<PodHandle>, view: View) {
        let all = spec::containers(view.pod);
        let desired = desired_probes(view, &all);
        self.0.retain(|(id, type_), task| {
            let is_desired =
                desired.iter().any(|one| one.instance.id == *id && one.type_ == *type_);
            if !is_desired {
                task.abort();
            }
            is_desired
        });
        for one in desired {
            let key = (one.instance.id.clone(), one.type_);
            if self.0.contains_key(&key) {
                continue;
            }
            let Some(ip) = target_ip(ctx, view) else { continue };
            let started_at = timestamps::from_nanos(one.instance.started_at);
            let container = one.container.clone();
            let span = tracing::info_span!("probe", pod = %handle.id, container = container.name);
            let worker = ProbeWorker {
                ctx: ctx.clone(),
                handle: handle.clone(),
                target: Target { id: one.instance.id.clone(), ip, container },
                kind: one.kind,
                type_: one.type_,
                spec: one.spec.clone(),
                counter: ThresholdCounter::new(one.spec, one.initial),
                container_age: started_at.map(|at| timestamps::elapsed(at.0)).unwrap_or_default(),
            };
            self.0.insert(key, stdx::task::spawn("probe", worker.run().instrument(span)));
        }
    }
}

/// Address that probes and hooks of a Pod connect to.
pub(crate) fn target_ip(ctx: &Ctx, view: View) -> Option<IpAddr> {
    if spec::host_network(view.pod) {
        Some(ctx.config.node_ip)
    } else {
        view.state.ips.first().copied()
    }
}

/// The task of one probe.
struct ProbeWorker {
    ctx: Arc<Ctx>,
    handle: Arc<PodHandle>,
    target: Target,
    kind: ContainerKind,
    type_: ProbeType,
    spec: Probe,
    counter: ThresholdCounter,
    /// Time for which the container had run when the task began.
    container_age: Duration,
}

impl ProbeWorker {
    /// Probes until the result is final or the task is aborted.
    async fn run(mut self) {
        let seconds = |value: Option<i32>, default: i64| {
            let value = value.map(i64::from).filter(|seconds| *seconds > 0);
            timestamps::seconds(value.unwrap_or(default))
        };
        let initial_delay = seconds(self.spec.initial_delay_seconds, 0);
        let period = seconds(self.spec.period_seconds, 10);
        let timeout = seconds(self.spec.timeout_seconds, 1);
        // A program takes a moment to listen, and its Pod need not wait a whole period for that.
        // Commands inside the container cost more than a connection and keep to their period.
        let is_unready = self.type_ == ProbeType::Readiness && self.counter.result == Some(false);
        let mut early_retries = (is_unready && self.spec.exec.is_none())
            .then(|| Backoff::new(EARLY_RETRY_DELAY, period));
        let mut next = Instant::now() + initial_delay.saturating_sub(self.container_age);
        let probes = &self.ctx.usage.probes;
        let attempts = probes.counter(&self.handle.id, &self.target.container.name, self.type_);
        loop {
            tokio::time::sleep_until(next).await;
            next = (next + period).max(Instant::now() + Duration::from_millis(1));
            let began = Instant::now();
            let attempt = match self.attempt(timeout).await {
                Ok(attempt) => attempt,
                Err(error) => {
                    self.event("Unhealthy", "errored and resulted in unknown state", &error);
                    continue;
                }
            };
            let has_passed = !matches!(attempt, Attempt::Failure(_));
            attempts.add(has_passed, began.elapsed());
            if let Some(backoff) = &mut early_retries {
                let delay = backoff.next_delay();
                if !has_passed && delay < period {
                    next = Instant::now() + delay;
                    continue;
                }
                early_retries = None;
            }
            match &attempt {
                Attempt::Success => {}
                Attempt::Warning(text) => self.event("ProbeWarning", "warning", text),
                Attempt::Failure(text) => self.event("Unhealthy", "failed", text),
            }
            let Some(succeeded) = self.counter.add(has_passed) else { continue };
            let (container_id, probe) = (self.target.id.clone(), self.type_);
            self.handle.send(TaskResult::Probe { container_id, probe, succeeded });
            let is_final = match self.type_ {
                ProbeType::Startup => true,
                ProbeType::Liveness => !succeeded,
                ProbeType::Readiness => false,
            };
            if is_final {
                return;
            }
        }
    }

    async fn attempt(&self, timeout: Duration) -> Result<Attempt, String> {
        // Simulated Pods have no network: probes over it succeed as long as the container runs.
        if !self.ctx.config.create_files && self.spec.exec.is_none() {
            return Ok(Attempt::Success);
        }
        check::check(&*self.ctx.runtime, &self.target, &self.spec, timeout).await
    }

    fn event(&self, reason: &str, outcome: &str, text: &str) {
        let type_ = type_name(self.type_);
        let note = format!("{type_} probe {outcome}: {text}");
        let container = (self.kind, self.target.container.name.as_str());
        let events = &self.ctx.events;
        events.container(&self.handle.pod(), container, Type::Warning, reason, &note);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_changes_when_a_threshold_is_reached_in_a_row() {
        let spec =
            Probe { success_threshold: Some(2), failure_threshold: Some(3), ..Probe::default() };
        let mut counter = ThresholdCounter::new(&spec, Some(false));
        let attempts = [true, true, true, false, false, true, false, false, false, false];
        let changes: Vec<_> =
            attempts.into_iter().map(|succeeded| counter.add(succeeded)).collect();
        let none = None::<bool>;
        let expected = [none, Some(true), none, none, none, none, none, none, Some(false), none];
        assert_eq!(changes, expected);
    }
}
