//! Stop of a container: its preStop hook, its stop signal, and `SIGKILL` at the deadline.

use super::handle::{PodHandle, TaskResult};
use super::lifecycle_hooks;
use super::plan::StopReason;
use super::probe::check::Target;
use super::spec::ContainerKind;
use crate::ctx::Ctx;
use crate::metrics::measured;
use client::events::Type;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Time between stop signal and `SIGKILL` after a preStop hook that has used up the grace period.
const MIN_GRACE_AFTER_HOOK: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A container to stop.
pub(crate) struct ContainerStop {
    pub(crate) ctx: Arc<Ctx>,
    pub(crate) handle: Arc<PodHandle>,
    pub(crate) target: Target,
    pub(crate) kind: ContainerKind,
    pub(crate) reason: StopReason,
    /// Whether the container starts again afterwards.
    pub(crate) restarts: bool,
    pub(crate) deadline: Instant,
    /// Whether the container is being stopped already, with a later deadline: its preStop hook is
    /// not run again.
    pub(crate) is_repeated: bool,
}

impl ContainerStop {
    /// Note of the `Killing` event.
    fn event_note(&self) -> String {
        let name = &self.target.container.name;
        let note = match self.reason {
            StopReason::PodTerminates => return format!("Stopping container {name}"),
            StopReason::LivenessProbeFailed => format!("Container {name} failed liveness probe"),
            StopReason::StartupProbeFailed => format!("Container {name} failed startup probe"),
            StopReason::ImageChanged => format!("Container {name} definition changed"),
            StopReason::PostStartHookFailed => return "FailedPostStartHook".into(),
            StopReason::NodeLeaseExpires => format!("Stopping container {name}: self-fencing"),
            StopReason::AllContainersRestart => {
                return format!("Stopping container {name}: all containers restart");
            }
            StopReason::Resized => return format!("Container {name} resize requires restart"),
        };
        if self.restarts { format!("{note}, will be restarted") } else { note }
    }

    /// Stops the container, and tells the worker when it has exited.
    pub(crate) async fn run(self) {
        let container = &self.target.container.name;
        let ran_hook = !self.is_repeated && self.run_pre_stop_hook().await;
        let left = self.deadline.saturating_duration_since(Instant::now());
        let mut grace = if ran_hook { left.max(MIN_GRACE_AFTER_HOOK) } else { left };
        let (runtime, id) = (&self.ctx.runtime, &self.target.id);
        let mut failures = stdx::FailureLog::new(format!("stop of container {container}"));
        while let Err(error) =
            measured("stop_container", runtime.stop_container(id, None, grace)).await
        {
            failures.failed(stdx::chain(&error));
            tokio::time::sleep(RETRY_INTERVAL).await;
            if self.ctx.shutdown.is_triggered() {
                return;
            }
            grace = match error {
                // An engine that is absent or starting has sent no signal.
                runtime::Error::Unavailable { .. } | runtime::Error::Engine(_) => self
                    .deadline
                    .saturating_duration_since(Instant::now())
                    .max(MIN_GRACE_AFTER_HOOK),
                // It has got its stop signal: what is left is to kill it.
                _ => Duration::ZERO,
            };
        }
        failures.succeeded();
        self.handle.send(TaskResult::ContainerStopped { container_id: self.target.id });
    }

    /// Runs the preStop hook of a sidecar, which is stopped later in its turn, and tells the worker its end.
    pub(crate) async fn run_hook_only(self) {
        self.run_pre_stop_hook().await;
        self.handle.send(TaskResult::PreStopHook { container_id: self.target.id });
    }

    /// Records the `Killing` event and runs the preStop hook; returns whether there was one to run.
    async fn run_pre_stop_hook(&self) -> bool {
        let container = &self.target.container;
        let (pod, named) = (self.handle.pod(), (self.kind, container.name.as_str()));
        let events = &self.ctx.events;
        events.container(&pod, named, Type::Normal, "Killing", &self.event_note());
        let hook = container.lifecycle.as_ref().and_then(|lifecycle| lifecycle.pre_stop.as_ref());
        let timeout = self.deadline.saturating_duration_since(Instant::now());
        let Some(hook) = hook.filter(|_| !timeout.is_zero()) else { return false };
        let result = lifecycle_hooks::run(&self.ctx, &pod, &self.target, hook, timeout).await;
        if let Err(error) = result {
            tracing::info!(container = container.name, error, "preStop hook failed");
            let reason = "FailedPreStopHook";
            events.container(&pod, named, Type::Warning, reason, "PreStopHook failed");
        }
        true
    }
}
