//! Scales workloads so that their metrics meet the targets of a HorizontalPodAutoscaler.
//!
//! Every sync period, and when a spec changes, an autoscaler is reconciled:
//!
//! 1. [`target`] reads the subresource `scale` of the target. Any kind that has one can be scaled.
//! 2. [`metrics`] asks the metrics APIs, and [`replicas`] calculates from each metric how many
//!    replicas it needs. The largest number is the recommendation.
//! 3. [`behavior`] limits the recommendation to the speed and bounds of the autoscaler.
//! 4. The scale is updated, and [`status`] says why.
//!
//! A metric that can't be read never causes scaling down: the others may ask for more replicas, but
//! not for fewer.
//!
//! Recommendations and changes are remembered in memory. After a restart or a change of the leader
//! the current number of replicas is the first recommendation, so scaling down waits for a whole
//! stabilization window again.

mod behavior;
mod discovery;
mod metrics;
mod proposal;
mod replicas;
mod status;
mod target;

use crate::{
    config::Autoscaling,
    controller::{Controller, Mode, ReconcileFuture},
    ctx::{Action, Ctx, Key, copy},
    error::Error,
    manager,
    watch::Watch,
};
use api::{quantity::Quantity, selector::Labels};
use behavior::{Bounds, History};
use client::{Change, queue::Queue};
use discovery::Discovery;
use jiff::SignedDuration;
use k8s_openapi::{
    api::{
        autoscaling::v2::{HPAScalingRules, HorizontalPodAutoscaler, MetricStatus},
        core::v1::Pod,
    },
    apimachinery::pkg::apis::meta::v1::Time,
};
use metrics::Metrics;
use parking_lot::Mutex;
use proposal::Evaluation;
use replicas::{Calculator, Tolerance};
use status::{ABLE_TO_SCALE, SCALED_TO_ZERO, SCALING_ACTIVE, SCALING_LIMITED, set_condition};
use std::{collections::HashMap, sync::Arc};
use stdx::Shutdown;
use target::ScaleTarget;

const BELOW_MIN: &str = "Current number of replicas below Spec.MinReplicas";
const ABOVE_MAX: &str = "Current number of replicas above Spec.MaxReplicas";

pub(crate) const DEF: Controller = Controller {
    name: "horizontal-pod-autoscaler-controller",
    component: "horizontal-pod-autoscaler",
    account: Some("horizontal-pod-autoscaler"),
    mode: Mode::Loop { watch, run: |ctx, shutdown| Box::pin(run(ctx, shutdown)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.reads::<HorizontalPodAutoscaler>();
    watch.reads::<Pod>();
}

async fn run(ctx: Arc<Ctx>, shutdown: Shutdown) -> Result<(), Error> {
    let queue = Arc::new(Queue::default().named("horizontalpodautoscaler"));
    let cache = ctx.cache::<HorizontalPodAutoscaler>();
    let changed = queue.clone();
    cache.on_event_until(&shutdown, move |change| {
        // The controller itself writes the status.
        let same = matches!(&change, Change::Updated { old, new } if old.spec == new.spec);
        if !same {
            changed.add(Key::of(&**change.object()));
        }
    });
    for autoscaler in cache.list() {
        queue.add(Key::of(&*autoscaler));
    }
    let workers = ctx.config.autoscaling.concurrent_syncs;
    let controller = Arc::new(Autoscaler::new(ctx.clone()));
    let reconcile = move |_, key| -> ReconcileFuture {
        let controller = controller.clone();
        Box::pin(async move { Ok(controller.reconcile(&key).await) })
    };
    manager::work_all(ctx, queue, workers, reconcile, shutdown).await;
    Ok(())
}

/// The controller with its memory.
struct Autoscaler {
    ctx: Arc<Ctx>,
    discovery: Discovery,
    histories: Mutex<HashMap<Key, History>>,
    /// Selectors of the scale targets, to find Pods with several autoscalers.
    selectors: Mutex<HashMap<Key, Labels>>,
}

/// First step for a scale target.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    /// Calculate the replicas from the metrics.
    Metrics,
    /// A user has scaled the target to zero.
    Disabled,
    /// Return to the bounds, for this reason.
    Resize(i32, &'static str),
}

/// A number of replicas and the reason for it.
struct Decision {
    replicas: i32,
    reason: String,
    metrics: Vec<MetricStatus>,
    /// Error of a metric while others were sufficient.
    error: Option<String>,
}

/// Largest number of replicas that a metric asks for.
struct Recommendation {
    replicas: i32,
    /// Name of that metric.
    metric: String,
    error: Option<String>,
}

impl Autoscaler {
    fn new(ctx: Arc<Ctx>) -> Self {
        Self {
            ctx,
            discovery: Discovery::default(),
            histories: Mutex::default(),
            selectors: Mutex::default(),
        }
    }

    fn config(&self) -> &Autoscaling {
        &self.ctx.config.autoscaling
    }

    async fn reconcile(&self, key: &Key) -> Action {
        let cache = self.ctx.cache::<HorizontalPodAutoscaler>();
        let Some(cached) = cache.get(&key.namespace, &key.name) else {
            self.histories.lock().remove(key);
            self.selectors.lock().remove(key);
            return Action::AwaitChange;
        };
        let mut autoscaler = copy(&cached);
        if let Err(error) = self.scale(key, &mut autoscaler).await {
            tracing::warn!(error, "autoscaling failed, retrying");
        }
        if autoscaler.status != cached.status
            && let Err(error) = self.ctx.update_status(key, &autoscaler).await
        {
            let error = stdx::chain(&error);
            self.ctx.warning(&autoscaler, "FailedUpdateStatus", &error);
            tracing::warn!(error, "status of the autoscaler not updated, retrying");
        }
        Action::RequeueAfter(self.config().sync_period)
    }

    /// Scales the target as its metrics ask for, and updates the autoscaler's status in memory.
    async fn scale(
        &self,
        key: &Key,
        autoscaler: &mut HorizontalPodAutoscaler,
    ) -> Result<(), String> {
        let (client, of) = (&self.ctx.client, autoscaler.spec.scale_target_ref.clone());
        let reference = format!("{}/{}/{}", of.kind, key.namespace, of.name);
        let target = ScaleTarget::get(client, &self.discovery, &key.namespace, &of).await;
        let mut target = target.map_err(|error| {
            self.ctx.warning(&*autoscaler, "FailedGetScale", &error);
            let message =
                format!("the HPA controller was unable to get the target's current scale: {error}");
            set_condition(autoscaler, ABLE_TO_SCALE, false, "FailedGetScale", message);
            format!("failed to query scale subresource for {reference}: {error}")
        })?;
        let message = "the HPA controller was able to get the target's current scale";
        set_condition(autoscaler, ABLE_TO_SCALE, true, "SucceededGetScale", message);
        let (current, now) = (target.replicas(), self.ctx.now());
        let history = self.histories.lock().remove(key);
        let mut history = history.unwrap_or_else(|| History::new(current, now));
        let scaled = self.decide(key, autoscaler, &target, &mut history).await;
        let scaled = match scaled {
            Err(error) => Err(format!(
                "failed to compute desired number of replicas based on listed metrics for \
                 {reference}: {error}"
            )),
            Ok(decision) => self
                .apply(autoscaler, &mut target, decision, &mut history)
                .await
                .map_err(|error| format!("failed to rescale {reference}: {error}")),
        };
        self.histories.lock().insert(key.clone(), history);
        scaled
    }

    /// Number of replicas for the target.
    async fn decide(
        &self,
        key: &Key,
        autoscaler: &mut HorizontalPodAutoscaler,
        target: &ScaleTarget,
        history: &mut History,
    ) -> Result<Decision, String> {
        let bounds = bounds(autoscaler, target.replicas());
        let (replicas, reason) = match first_step(autoscaler, bounds) {
            Step::Metrics => {
                let mut metrics = Vec::new();
                let found = self.recommend(key, autoscaler, target, &mut metrics).await;
                let found = found.inspect_err(|error| {
                    status::set(autoscaler, bounds.current, None, std::mem::take(&mut metrics));
                    self.ctx.warning(&*autoscaler, "FailedComputeMetricsReplicas", error);
                })?;
                let (replicas, reason) = self.limit(autoscaler, history, bounds, &found);
                return Ok(Decision { replicas, reason, metrics, error: found.error });
            }
            Step::Disabled => {
                let message = "scaling is disabled since the replica count of the target is zero";
                set_condition(autoscaler, SCALING_ACTIVE, false, "ScalingDisabled", message);
                (0, "")
            }
            Step::Resize(replicas, reason) => (replicas, reason),
        };
        Ok(Decision { replicas, reason: reason.into(), metrics: Vec::new(), error: None })
    }

    /// Evaluates all metrics. Each gets a status, which is empty if it can't be read.
    async fn recommend(
        &self,
        key: &Key,
        autoscaler: &mut HorizontalPodAutoscaler,
        target: &ScaleTarget,
        statuses: &mut Vec<MetricStatus>,
    ) -> Result<Recommendation, String> {
        let pods = self.select_pods(key, autoscaler, target.selector())?;
        let config = self.config();
        let evaluation = Evaluation {
            metrics: Metrics {
                client: &self.ctx.client,
                discovery: &self.discovery,
                namespace: &key.namespace,
            },
            calculator: Calculator {
                pods: &pods,
                replicas: target.replicas(),
                observed: target.observed(),
                tolerance: tolerance(autoscaler, config.tolerance),
                cpu_initialization_period: config.cpu_initialization_period,
                initial_readiness_delay: config.initial_readiness_delay,
                now: self.ctx.now(),
            },
            selector: target.selector(),
        };
        let specs = autoscaler.spec.metrics.clone().unwrap_or_default();
        let mut best = Recommendation { replicas: 0, metric: String::new(), error: None };
        let (mut failures, mut first_failure) = (0, None);
        for spec in &specs {
            match evaluation.evaluate(spec).await {
                Ok(found) => {
                    if best.replicas == 0 || found.replicas > best.replicas {
                        (best.replicas, best.metric) = (found.replicas, found.metric);
                    }
                    statuses.push(found.status);
                }
                Err(failure) => {
                    self.ctx.warning(&*autoscaler, failure.reason, &failure.cause);
                    failures += 1;
                    first_failure.get_or_insert(failure);
                    statuses.push(MetricStatus::default());
                }
            }
        }
        if let Some(failure) = first_failure {
            let count = specs.len();
            let error = failure.error;
            let error = format!(
                "invalid metrics ({failures} invalid out of {count}), first error is: {error}"
            );
            if failures == count || best.replicas < target.replicas() {
                let cause = failure.cause;
                let message = format!("the HPA was unable to compute the replica count: {cause}");
                set_condition(autoscaler, SCALING_ACTIVE, false, failure.reason, message);
                return Err(error);
            }
            best.error = Some(error);
        }
        let metric = &best.metric;
        let message =
            format!("the HPA was able to successfully calculate a replica count from {metric}");
        set_condition(autoscaler, SCALING_ACTIVE, true, "ValidMetricFound", message);
        Ok(best)
    }

    /// Pods of the target. Pods that another autoscaler selects, too, are an error.
    fn select_pods(
        &self,
        key: &Key,
        autoscaler: &mut HorizontalPodAutoscaler,
        selector: &str,
    ) -> Result<Vec<Arc<Pod>>, String> {
        let mut fail = |event: &str, reason: &str, error: &str, message: &str| {
            self.ctx.warning(&*autoscaler, event, error);
            set_condition(autoscaler, SCALING_ACTIVE, false, reason, message);
            Err(error.to_owned())
        };
        if selector.is_empty() {
            let message = "the HPA target's scale is missing a selector";
            return fail("SelectorRequired", "InvalidSelector", "selector is required", message);
        }
        let parsed = match Labels::parse(selector) {
            Ok(parsed) => parsed,
            Err(error) => {
                let error = format!(
                    "couldn't convert selector into a corresponding internal selector object: \
                     {error}"
                );
                return fail("InvalidSelector", "InvalidSelector", &error, &error);
            }
        };
        let mut pods = self.ctx.cache::<Pod>().candidates(&key.namespace, parsed.exact());
        pods.retain(|pod| selects(&parsed, pod));
        let mut selectors = self.selectors.lock();
        selectors.insert(key.clone(), parsed);
        let others = selectors.iter().filter(|(other, selector)| {
            *other != key
                && other.namespace == key.namespace
                && pods.iter().any(|pod| selects(selector, pod))
        });
        if let Some(other) = others.map(|(other, _)| other).min() {
            let named = |key: &Key| format!("{{{} {}}}", key.name, key.namespace);
            let error = format!(
                "pods by selector {selector} are controlled by more than one HPA (e.g. [{} {}])",
                named(key),
                named(other)
            );
            return fail("AmbiguousSelector", "AmbiguousSelector", &error, &error);
        }
        Ok(pods)
    }

    /// Limits a recommendation; returns the replicas and the reason for a change.
    fn limit(
        &self,
        autoscaler: &mut HorizontalPodAutoscaler,
        history: &mut History,
        bounds: Bounds,
        found: &Recommendation,
    ) -> (i32, String) {
        let Bounds { min, current, .. } = bounds;
        let reason = match found.replicas {
            wanted if wanted > current => format!("{} above target", found.metric),
            wanted if wanted < current => "All metrics below target".to_owned(),
            _ => String::new(),
        };
        let behavior = autoscaler.spec.behavior.as_ref();
        let window = self.config().downscale_stabilization;
        let window = SignedDuration::try_from(window).unwrap_or(SignedDuration::MAX);
        let limited = history.limit(behavior, window, bounds, found.replicas, self.ctx.now());
        let (reason_of, message) = limited.stabilization;
        set_condition(autoscaler, ABLE_TO_SCALE, true, reason_of, message);
        let (reason_of, message) = limited.limit;
        set_condition(autoscaler, SCALING_LIMITED, limited.is_limited, reason_of, message);
        if current == 0 && limited.replicas < min {
            return (min, if reason.is_empty() { BELOW_MIN.to_owned() } else { reason });
        }
        (limited.replicas, reason)
    }

    /// Updates the scale of the target, if it changes, and the status.
    async fn apply(
        &self,
        autoscaler: &mut HorizontalPodAutoscaler,
        target: &mut ScaleTarget,
        decision: Decision,
        history: &mut History,
    ) -> Result<(), String> {
        let Decision { replicas, reason, metrics, error } = decision;
        let Bounds { min, current, .. } = bounds(autoscaler, target.replicas());
        if replicas != current {
            if let Err(error) = target.resize(&self.ctx.client, replicas).await {
                let note = format!("New size: {replicas}; reason: {reason}; error: {error}");
                self.ctx.warning(&*autoscaler, "FailedRescale", &note);
                let message =
                    format!("the HPA controller was unable to update the target scale: {error}");
                set_condition(autoscaler, ABLE_TO_SCALE, false, "FailedUpdateScale", message);
                status::set(autoscaler, current, None, metrics);
                return Err(error);
            }
            let message =
                format!("the HPA controller was able to update the target scale to {replicas}");
            set_condition(autoscaler, ABLE_TO_SCALE, true, "SucceededRescale", message);
            let note = format!("New size: {replicas}; reason: {reason}");
            self.ctx.normal(&*autoscaler, "SuccessfulRescale", &note);
            tracing::info!(current, replicas, reason, "scaled");
            let now = self.ctx.now();
            history.scaled(autoscaler.spec.behavior.as_ref(), current, replicas, now);
            let to_zero = replicas == 0 && min == 0 && has_other_metrics(autoscaler);
            let (reason, message) = if to_zero {
                ("ScaledToZero", "the HPA controller scaled the workload to zero")
            } else {
                ("NotScaledToZero", "the HPA controller did not scale the workload to zero")
            };
            set_condition(autoscaler, SCALED_TO_ZERO, to_zero, reason, message);
            autoscaler.status.get_or_insert_default().last_scale_time = Some(Time(now));
        }
        status::set(autoscaler, current, Some(replicas), metrics);
        match error {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }
}

fn selects(selector: &Labels, pod: &Pod) -> bool {
    let labels = pod.metadata.labels.as_ref();
    selector.matches_with(|key| labels?.get(key).map(String::as_str))
}

fn bounds(autoscaler: &HorizontalPodAutoscaler, current: i32) -> Bounds {
    let spec = &autoscaler.spec;
    Bounds { min: spec.min_replicas.unwrap_or(1), max: spec.max_replicas, current }
}

/// Whether a metric exists without Pods: only such a metric can scale from zero.
fn has_other_metrics(autoscaler: &HorizontalPodAutoscaler) -> bool {
    let mut metrics = autoscaler.spec.metrics.iter().flatten();
    metrics.any(|metric| matches!(metric.type_.as_str(), "Object" | "External"))
}

fn first_step(autoscaler: &HorizontalPodAutoscaler, bounds: Bounds) -> Step {
    let Bounds { min, max, current } = bounds;
    if current == 0 {
        let resumes =
            status::is_scaled_to_zero(autoscaler) && (min != 0 || has_other_metrics(autoscaler));
        return if resumes { Step::Metrics } else { Step::Disabled };
    }
    if current > max {
        return Step::Resize(max, ABOVE_MAX);
    }
    if current < min {
        return Step::Resize(min, BELOW_MIN);
    }
    Step::Metrics
}

/// Tolerance of the autoscaler's behavior; `default` where it has none.
fn tolerance(autoscaler: &HorizontalPodAutoscaler, default: f64) -> Tolerance {
    let behavior = autoscaler.spec.behavior.as_ref();
    let of = |rules: Option<&HPAScalingRules>| {
        let tolerance = rules.and_then(|rules| rules.tolerance.as_ref());
        tolerance
            .map_or(default, |text| Quantity::of_validated(&text.0).scaled_value(-9) as f64 / 1e9)
    };
    Tolerance {
        scale_down: of(behavior.and_then(|behavior| behavior.scale_down.as_ref())),
        scale_up: of(behavior.and_then(|behavior| behavior.scale_up.as_ref())),
    }
}

#[cfg(test)]
mod tests;
