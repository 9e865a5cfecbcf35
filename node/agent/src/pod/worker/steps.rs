//! The steps of a [`Plan`](crate::pod::plan::Plan), taken for the Pod of one worker.

use super::Worker;
use crate::error::{Error, Result};
use crate::metrics::measured;
use crate::node::runtime_health::when_present;
use crate::pod::container_start::{ContainerStart, StartError, run_post_start_hook};
use crate::pod::container_stop::ContainerStop;
use crate::pod::image_pull::{ImageError, ImageRequest};
use crate::pod::plan::{Step, StopReason};
use crate::pod::probe::check::Target;
use crate::pod::runtime_pod::{UNKNOWN_EXIT_CODE, is_running};
use crate::pod::spec::{self, ContainerKind};
use crate::pod::worker_state::{FailureReason, RETRY_DELAY, container_statuses};
use crate::pod::{
    api_object, networking, probe, resize, resource_claims, sandbox, single_instance,
};
use crate::volume;
use client::events::Type;
use k8s_openapi::api::core::v1::Container;
use tokio::time::Instant;
use tracing::Instrument;

impl Worker {
    pub(super) async fn take_step(&mut self, step: Step) -> Result<()> {
        match step {
            Step::CreateSandbox { attempt } => self.create_sandbox(attempt).await,
            Step::StopSandbox { id } => self.stop_sandbox(&id).await?,
            Step::RemoveSandbox { id } => {
                measured("remove_podsandbox", self.ctx.runtime.remove_pod_sandbox(&id)).await?;
                self.runtime_pod.old_sandboxes.retain(|sandbox| sandbox.id != id);
                // Their logs stay: collectors may not have read the lines before a reboot.
                self.runtime_pod.containers.retain(|container| container.sandbox != id);
            }
            Step::StartContainer { kind, name, attempt } => {
                if self.state.resize.is_in_progress() {
                    // The new container has the allocated limits, which must fit into the Pod's.
                    resize::raise_pod(&*self.ctx.runtime, &mut self.runtime_pod, &self.pod).await?;
                }
                self.start_container(kind, &name, attempt).await;
            }
            Step::StopContainer { id, name, reason, deadline } => {
                self.stop_container(id, &name, reason, deadline);
            }
            Step::RunPreStopHook { id, name, deadline } => {
                let stop =
                    self.container_stop(id.clone(), &name, StopReason::PodTerminates, deadline);
                self.state.pre_stop_hooks.insert(id, false);
                stdx::task::spawn("pre-stop-hook", stop.run_hook_only().in_current_span());
            }
            Step::RemoveContainer { id } => {
                measured("remove_container", self.ctx.runtime.remove_container(&id)).await?;
                self.forget_containers(|container| container.id == id);
            }
            Step::ActuateResources => self.actuate_resources().await,
            Step::Release => self.release().await?,
        }
        Ok(())
    }

    /// Creates volumes, network and sandbox. After a failure, the plan tries again later.
    async fn create_sandbox(&mut self, attempt: u32) {
        self.create_log_dir();
        if let Err(why) = Box::pin(resource_claims::prepare(&self.ctx, &self.pod)).await {
            let message = format!("Failed to prepare dynamic resources: {why}");
            return self.sandbox_failed(FailureReason::FailedPrepareDynamicResources, message);
        }
        let (ctx, handle, pod) = (&self.ctx, &self.handle, &self.pod);
        let volumes = async {
            if ctx.config.create_files {
                self.volumes.prepare(ctx, handle, pod, &ctx.downward_api(&[])).await
            } else {
                Ok(())
            }
        };
        let network = networking::attach(ctx, &handle.id, pod);
        let (volumes, network) = tokio::join!(volumes, network);
        if let Err(error) = volumes {
            return self.sandbox_failed(FailureReason::FailedMount, error.text());
        }
        let created = match network {
            Ok(network) => {
                self.state.ips.clone_from(&network.ips);
                sandbox::create(&self.ctx, &self.handle.id, &self.pod, attempt, network).await
            }
            Err(error) => Err(error),
        };
        match created {
            Ok(sandbox) => {
                if self.state.ips.is_empty() {
                    self.state.ips = networking::existing_ips(
                        &self.ctx,
                        &self.handle.id,
                        &self.pod,
                        Some(&sandbox),
                    );
                    networking::open_host_ports(
                        &self.ctx,
                        &self.handle.id,
                        &self.pod,
                        &self.state.ips,
                    );
                }
                let old = self.runtime_pod.sandbox.replace(sandbox);
                self.runtime_pod.old_sandboxes.extend(old);
                // Events of the sandbox's containers find the worker from here on.
                self.handle.set_runtime_pod(self.runtime_pod.clone().into());
                (self.state.is_released, self.state.sandbox_failure) = (false, None);
            }
            Err(error) => {
                let message = format!("Failed to create pod sandbox: {}", error.text());
                self.sandbox_failed(FailureReason::FailedCreatePodSandBox, message);
            }
        }
    }

    fn sandbox_failed(&mut self, reason: FailureReason, message: String) {
        self.ctx.events.pod(&self.pod, Type::Warning, reason.as_str(), &message);
        self.state.sandbox_failed(reason, Instant::now());
    }

    /// Stops a sandbox that is no longer ready, so that another one can replace it.
    async fn stop_sandbox(&mut self, id: &str) -> Result<()> {
        let note = "Pod sandbox changed, it will be killed and re-created.";
        self.ctx.events.pod(&self.pod, Type::Normal, "SandboxChanged", note);
        measured("stop_podsandbox", self.ctx.runtime.stop_pod_sandbox(id)).await?;
        networking::detach(&self.ctx, &self.handle.id, &self.pod).await?;
        self.remove_network_policy();
        self.refresh().await;
        Ok(())
    }

    /// Creates and starts a container. After a failure, the plan tries again later.
    async fn start_container(&mut self, kind: ContainerKind, name: &str, attempt: u32) {
        let (ctx, handle, pod) = (self.ctx.clone(), self.handle.clone(), self.pod.clone());
        let Some((_, container)) = spec::container(&pod, name) else { return };
        if kind == ContainerKind::Ephemeral && !self.prepare_late_volumes(&container).await {
            return;
        }
        let request =
            ImageRequest { ctx: &ctx, handle: &handle, pod: &pod, kind, container: &container };
        let image = match request.resolve(&mut self.state, &mut self.pulls).await {
            Ok(Some(image)) => image,
            // The pull wakes the worker when it ends.
            Ok(None) => return,
            Err(error) => return self.image_failed(kind, name, error),
        };
        if !Box::pin(self.enforce_network_policy(name)).await {
            return;
        }
        let lease = match single_instance::bind_to_lease(&ctx, &handle, &pod).await {
            Ok(lease) => lease,
            Err(error) => {
                let retry_at = Instant::now() + RETRY_DELAY;
                let reason = FailureReason::WaitingForNodeLease;
                return self.state.start_failed(name, reason, error.text(), retry_at);
            }
        };
        let sandbox = self.runtime_pod.sandbox.as_ref();
        let start = ContainerStart {
            ctx: &ctx,
            handle: &handle,
            pod: &pod,
            ips: &self.state.ips,
            sandbox_id: sandbox.map(|sandbox| sandbox.id.as_str()).unwrap_or_default(),
            kind,
            container: &container,
            attempt,
            image: &image.root,
            volume_images: &image.volumes,
            lease,
        };
        match start.run().await {
            Ok(started) => {
                self.state.start_failures.remove(name);
                // The first restart is not delayed.
                if attempt > 0 {
                    self.state.increase_backoff(name, Instant::now());
                }
                self.run_post_start_hook(kind, &container, &started);
                self.runtime_pod.containers.push(started);
                self.link_logs();
            }
            Err(error) => self.start_failed(kind, name, attempt, error),
        }
    }

    fn start_failed(&mut self, kind: ContainerKind, name: &str, attempt: u32, error: StartError) {
        let StartError { reason, message, exited } = error;
        let note = format!("Error: {message}");
        self.ctx.events.container(&self.pod, (kind, name), Type::Warning, "Failed", &note);
        let now = Instant::now();
        let retry_at = match exited {
            // It counts as a crash: its back-off delays the restart, from the second start on, and
            // the status shows the failure itself only for a moment.
            Some(container) => {
                self.runtime_pod.containers.push(*container);
                if attempt > 0 {
                    self.state.increase_backoff(name, now);
                }
                now + RETRY_DELAY
            }
            None => now + self.state.increase_backoff(name, now),
        };
        self.state.start_failed(name, reason, message, retry_at);
    }

    fn image_failed(&mut self, kind: ContainerKind, name: &str, error: ImageError) {
        let ImageError { reason, message, retry_at } = error;
        let note = format!("Error: {}", reason.as_str());
        self.ctx.events.container(&self.pod, (kind, name), Type::Warning, "Failed", &note);
        let now = Instant::now();
        let retry_at = retry_at.unwrap_or_else(|| now + self.state.increase_backoff(name, now));
        self.state.start_failed(name, reason, message, retry_at);
    }

    fn run_post_start_hook(
        &mut self,
        kind: ContainerKind,
        container: &Container,
        started: &runtime::Container,
    ) {
        let hook = container.lifecycle.as_ref().and_then(|all| all.post_start.clone());
        let Some(hook) = hook.filter(|_| is_running(started)) else { return };
        let Some(ip) = probe::target_ip(&self.ctx, self.view()) else { return };
        self.state.post_start_hooks.insert(started.id.clone());
        let target = Target { id: started.id.clone(), ip, container: container.clone() };
        let (ctx, handle) = (self.ctx.clone(), self.handle.clone());
        let task = run_post_start_hook(ctx, handle, kind, target, hook);
        stdx::task::spawn("post-start-hook", task.in_current_span());
    }

    /// Begins to stop a container.
    fn stop_container(&mut self, id: String, name: &str, reason: StopReason, deadline: Instant) {
        let stop = self.container_stop(id.clone(), name, reason, deadline);
        if stop.restarts {
            self.state.replaced.insert(id.clone());
        }
        self.state.stopping.insert(id, deadline);
        stdx::task::spawn("stop-container", stop.run().in_current_span());
    }

    fn container_stop(
        &self,
        id: String,
        name: &str,
        reason: StopReason,
        deadline: Instant,
    ) -> ContainerStop {
        let is_repeated =
            self.state.stopping.contains_key(&id) || self.state.pre_stop_hooks.contains_key(&id);
        let (kind, container) = match spec::container(&self.pod, name) {
            Some((kind, container)) => (kind, container.into_owned()),
            None => {
                let container = Container { name: name.to_owned(), ..Container::default() };
                (ContainerKind::Main, container)
            }
        };
        // Only hooks over the network need the address.
        let ip = probe::target_ip(&self.ctx, self.view()).unwrap_or(self.ctx.config.node_ip);
        let restarts = match reason {
            StopReason::ImageChanged | StopReason::Resized => true,
            StopReason::LivenessProbeFailed | StopReason::StartupProbeFailed => {
                spec::should_restart(&self.pod, kind, &container, UNKNOWN_EXIT_CODE)
            }
            _ => false,
        };
        ContainerStop {
            ctx: self.ctx.clone(),
            handle: self.handle.clone(),
            target: Target { id, ip, container },
            kind,
            reason,
            restarts,
            deadline,
            is_repeated,
        }
    }

    /// Allocates the desired resources, if the node has them.
    pub(super) fn allocate_resources(&mut self) {
        let resize = &mut self.state.resize;
        let has_ended = self.state.termination.is_some();
        if has_ended || resize::has_same_resources(&self.pod, &self.desired) {
            resize.pending = None;
            return;
        }
        let events = &self.ctx.events;
        if let Some(pending) = self.manager.allocate(&self.handle, &self.desired) {
            if resize.pending.as_ref() != Some(&pending) {
                let (reason, message) = pending.parts();
                let summary = resize::event_summary(&self.desired, Some(message));
                let note = format!("Pod resize {reason}: {summary}");
                events.pod(&self.pod, Type::Warning, &format!("Resize{reason}"), &note);
                resize.pending = Some(pending);
            }
            return;
        }
        let (old, new) = (&self.pod, &self.desired);
        resize::add_changed(&mut resize.actuated, &self.runtime_pod, old, new);
        if self.runtime_pod.is_sandbox_ready() {
            resize.actuated_pod.get_or_insert_with(|| old.clone());
            self.are_volumes_stale |= volume::uses_downward_api(new);
        }
        (resize.pending, resize.failure) = (None, None);
        self.pod = self.desired.clone();
        self.are_volumes_stale |= volume::uses_downward_api(&self.pod);
        let note = format!("Pod resize started: {}", resize::event_summary(&self.pod, None));
        events.pod(&self.pod, Type::Normal, "ResizeStarted", &note);
    }

    /// Changes the cgroups of running containers to the allocated resources.
    async fn actuate_resources(&mut self) {
        let (ctx, resize) = (&self.ctx, &mut self.state.resize);
        let (pod, memory) = (&self.pod, ctx.memory_bytes());
        let result =
            resize::actuate(&*ctx.runtime, &mut self.runtime_pod, pod, &resize.actuated, memory)
                .await;
        if let Err(error) = result {
            if resize.failure.as_ref().is_none_or(|(known, _)| *known != error) {
                let summary = resize::event_summary(pod, Some(&error));
                let note = format!("Pod resize error: {summary}");
                ctx.events.pod(pod, Type::Warning, "ResizeError", &note);
            }
            resize.failure = Some((error, Instant::now() + resize::RETRY_INTERVAL));
            return;
        }
        resize.actuated.clear();
        (resize.actuated_pod, resize.failure) = (None, None);
        let note = format!("Pod resize completed: {}", resize::event_summary(pod, None));
        ctx.events.pod(pod, Type::Normal, "ResizeCompleted", &note);
    }

    /// Prepares the volumes that an ephemeral container is the first to use. Returns whether it can
    /// start.
    async fn prepare_late_volumes(&mut self, container: &Container) -> bool {
        self.are_volumes_stale |= self.volumes.missing_for(container).is_some();
        Box::pin(self.refresh_volumes()).await;
        let missing = self.volumes.missing_for(container).filter(|_| self.ctx.config.create_files);
        let (Some(volume), name) = (missing, &container.name) else { return true };
        let message = format!("cannot find volume {volume:?} to mount into container {name:?}");
        let retry_at = Instant::now() + self.state.increase_backoff(name, Instant::now());
        self.state.start_failed(name, FailureReason::CreateContainerConfigError, message, retry_at);
        false
    }

    /// Writes volumes again whose files may be out of date.
    pub(super) async fn refresh_volumes(&mut self) {
        let is_due = self.volumes.refresh_at().is_some_and(|at| at <= Instant::now());
        let is_in_use = self.runtime_pod.is_sandbox_ready()
            && !self.state.is_released
            && self.state.termination.is_none();
        if !(self.are_volumes_stale || is_due) || !is_in_use || !self.ctx.config.create_files {
            return;
        }
        self.are_volumes_stale = false;
        let downward_api = self.ctx.downward_api(&self.state.ips);
        let prepared =
            self.volumes.prepare(&self.ctx, &self.handle, &self.pod, &downward_api).await;
        if let Err(error) = prepared {
            self.ctx.events.pod(&self.pod, Type::Warning, "FailedMount", &error.text());
        }
    }

    /// Releases sandbox, network and volumes of a Pod that has ended. The runtime keeps its
    /// containers for status and logs, unless the Pod was evicted.
    async fn release(&mut self) -> Result<()> {
        for sandbox in self.runtime_pod.sandboxes() {
            measured("stop_podsandbox", self.ctx.runtime.stop_pod_sandbox(&sandbox.id)).await?;
        }
        if let Some(sandbox) = &mut self.runtime_pod.sandbox {
            sandbox.ready = false;
        }
        networking::detach(&self.ctx, &self.handle.id, &self.pod).await?;
        self.remove_network_policy();
        // Reads the termination messages, which are in the Pod's directory.
        self.refresh().await;
        if self.ctx.config.create_files {
            self.volumes = volume::Volumes::default();
            volume::remove(&self.ctx, &self.handle.id.uid).await?;
        }
        let claims = &self.ctx.devices.manager.claims;
        Box::pin(claims.unprepare(&self.handle.id.uid)).await.map_err(Error::Pod)?;
        if self.is_evicted() || self.state.is_reclaimed {
            self.state.last_statuses = container_statuses(&self.status());
            for container in &self.runtime_pod.containers {
                measured("remove_container", self.ctx.runtime.remove_container(&container.id))
                    .await?;
            }
            self.runtime_pod.containers.clear();
            self.remove_logs().await;
        }
        self.ctx.lease.pods.lock().remove(&self.handle.id.uid);
        self.state.is_released = true;
        Ok(())
    }

    /// Deletes the API object of a Pod that has ended, and everything that the node has of the Pod.
    pub(super) async fn delete(&mut self) {
        let id = &self.handle.id;
        if spec::is_static(&self.pod) {
            // Its manifest may come back while no master can be reached.
            self.status_writer.stop();
        }
        self.status_writer.flushed().await;
        api_object::delete(&self.ctx.client, &self.handle).await;
        for sandbox in self.runtime_pod.sandboxes() {
            let runtime = &*self.ctx.runtime;
            if let Err(error) =
                when_present(runtime, || runtime.remove_pod_sandbox(&sandbox.id)).await
            {
                tracing::warn!(pod = %id, error = stdx::chain(&error), "sandbox not removed");
            }
        }
        self.ctx.objects.release(&id.uid);
        if self.ctx.config.create_files
            && let Err(error) = volume::remove(&self.ctx, &id.uid).await
        {
            tracing::warn!(pod = %id, error = error.text(), "volumes not removed");
        }
        self.remove_logs().await;
        self.manager.worker_finished(&self.handle);
    }
}
