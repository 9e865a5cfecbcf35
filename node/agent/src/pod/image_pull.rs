//! Images of containers and their volumes: whether the one on the node may be used, pulls beside
//! the worker, and `ImagePullBackOff`.

use super::crash_loop_backoff::CrashLoopBackoff;
use super::handle::{PodHandle, TaskResult};
use super::spec::ContainerKind;
use super::worker_state::{FailureReason, ImagePull, PullState, WorkerState};
use crate::ctx::Ctx;
use client::events::Type;
use k8s_openapi::api::core::v1::{Container, Pod};
use runtime::Image;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stdx::go_duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::Instrument;

/// Time that a failed pull is shown as `ErrImagePull`; after that its status is `ImagePullBackOff`.
const ERROR_SHOWN_FOR: Duration = Duration::from_secs(2);

/// Why a container has no image.
pub(super) struct ImageError {
    pub(super) reason: FailureReason,
    pub(super) message: String,
    /// Time of the next pull; `None` leaves the delay to the container's own back-off.
    pub(super) retry_at: Option<Instant>,
}

/// A reference with its pull policy.
#[derive(Clone, Copy)]
struct Wanted<'a> {
    image: &'a str,
    policy: &'a str,
}

impl<'a> Wanted<'a> {
    /// By default the policy follows from the image's tag.
    fn new(image: Option<&'a str>, policy: Option<&'a str>) -> Self {
        let image = image.unwrap_or_default();
        let policy = match policy {
            Some(policy) if !policy.is_empty() => policy,
            _ if runtime::image::reference::is_latest(image) => "Always",
            _ => "IfNotPresent",
        };
        Self { image, policy }
    }
}

/// The images that a container needs.
pub(super) struct Images {
    pub(super) root: Image,
    /// Ids of the images of its volumes, by volume name.
    pub(super) volumes: HashMap<String, String>,
}

/// A container that needs its images.
pub(super) struct ImageRequest<'a> {
    pub(super) ctx: &'a Arc<Ctx>,
    pub(super) handle: &'a Arc<PodHandle>,
    pub(super) pod: &'a Pod,
    pub(super) kind: ContainerKind,
    pub(super) container: &'a Container,
}

impl ImageRequest<'_> {
    /// Returns the images, or starts the next pull as one of `tasks`; `None` while that runs.
    pub(super) async fn resolve(
        &self,
        state: &mut WorkerState,
        tasks: &mut JoinSet<()>,
    ) -> Result<Option<Images>, ImageError> {
        let Container { name, image, image_pull_policy, volume_mounts, .. } = self.container;
        let volumes = self.pod.spec.as_ref().and_then(|spec| spec.volumes.as_deref());
        // The container's own image comes last, because it alone can change meanwhile.
        for volume in volumes.unwrap_or_default() {
            let Some(source) = &volume.image else { continue };
            let is_mounted = volume_mounts.iter().flatten().any(|mount| mount.name == volume.name);
            let known = state.volume_images.get(name);
            if !is_mounted || known.is_some_and(|known| known.contains_key(&volume.name)) {
                continue;
            }
            let wanted = Wanted::new(source.reference.as_deref(), source.pull_policy.as_deref());
            let Some(found) = self.resolve_one(wanted, state, tasks).await? else {
                return Ok(None);
            };
            let known = state.volume_images.entry(name.clone()).or_default();
            known.insert(volume.name.clone(), found.id);
        }
        let wanted = Wanted::new(image.as_deref(), image_pull_policy.as_deref());
        let Some(root) = self.resolve_one(wanted, state, tasks).await? else { return Ok(None) };
        Ok(Some(Images { root, volumes: state.volume_images.remove(name).unwrap_or_default() }))
    }

    async fn resolve_one(
        &self,
        wanted: Wanted<'_>,
        state: &mut WorkerState,
        tasks: &mut JoinSet<()>,
    ) -> Result<Option<Image>, ImageError> {
        let (name, image) = (&self.container.name, wanted.image);
        let mut backoff = CrashLoopBackoff::default();
        if let Some(pull) = state.pulls.get(name).filter(|pull| pull.image == image) {
            match &pull.state {
                PullState::Running => return Ok(None),
                PullState::Succeeded(found) => {
                    let found = found.clone();
                    state.pulls.remove(name);
                    return Ok(Some(found));
                }
                PullState::Failed(error) => {
                    let retry_at = pull.backoff.retry_at();
                    if let Some(retry_at) = retry_at.filter(|at| *at > Instant::now()) {
                        return Err(self.back_off(image, error, retry_at));
                    }
                }
            }
            backoff = pull.backoff.clone();
        }
        if let Some(found) = self.local_image(wanted).await? {
            return Ok(Some(found));
        }
        let pull = ImagePull { image: image.to_owned(), state: PullState::Running, backoff };
        state.pulls.insert(name.clone(), pull);
        while tasks.try_join_next().is_some() {}
        let pull = PullTask {
            ctx: self.ctx.clone(),
            handle: self.handle.clone(),
            kind: self.kind,
            container: name.clone(),
            image: image.to_owned(),
            policy: wanted.policy.to_owned(),
        };
        tasks.spawn(pull.run().in_current_span());
        Ok(None)
    }

    fn event(&self, type_: Type, reason: &str, note: &str) {
        let container = (self.kind, self.container.name.as_str());
        self.ctx.events.container(self.pod, container, type_, reason, note);
    }

    /// Returns the image that is on the node, if policy and credentials let the Pod use it without
    /// a request to the registry.
    async fn local_image(&self, wanted: Wanted<'_>) -> Result<Option<Image>, ImageError> {
        let (ctx, Wanted { image, policy }) = (self.ctx, wanted);
        let invalid = |error: String| {
            let message = format!("Failed to apply default image tag \"{image}\": {error}");
            self.event(Type::Warning, "InspectFailed", &message);
            ImageError { reason: FailureReason::InvalidImageName, message, retry_at: None }
        };
        let reference = registry::Reference::parse(image);
        let repository = reference.map_err(|error| invalid(error.to_string()))?.name();
        if policy == "Always" {
            return Ok(None);
        }
        let found = ctx.runtime.resolve_image(image).await;
        let found = found.map_err(|error| invalid(stdx::chain(&error)))?;
        if let Some(found) = found
            && (found.allows(&repository, &[])
                || found.allows(&repository, &ctx.images.keys(self.handle, &repository).await))
        {
            let note = format!(
                "Container image \"{image}\" already present on machine and can be accessed by the \
                 pod"
            );
            self.event(Type::Normal, "Pulled", &note);
            return Ok(Some(found));
        }
        if policy != "Never" {
            return Ok(None);
        }
        // The same message for an image that is here but not for this Pod, so that Pods cannot find
        // out which images others use.
        let message =
            format!("Container image \"{image}\" is not present with pull policy of Never");
        self.event(Type::Warning, "ErrImageNeverPull", &message);
        Err(ImageError { reason: FailureReason::ErrImageNeverPull, message, retry_at: None })
    }

    /// The error of a container that waits after a failed pull.
    fn back_off(&self, image: &str, error: &str, retry_at: Instant) -> ImageError {
        let note = format!("Back-off pulling image \"{image}\"");
        self.event(Type::Normal, "BackOff", &note);
        ImageError {
            reason: FailureReason::ImagePullBackOff,
            message: format!("{note}: ErrImagePull: {error}"),
            retry_at: Some(retry_at),
        }
    }
}

/// Pulls an image beside the worker, which goes on with the Pod's other containers.
struct PullTask {
    ctx: Arc<Ctx>,
    handle: Arc<PodHandle>,
    kind: ContainerKind,
    container: String,
    image: String,
    policy: String,
}

impl PullTask {
    async fn run(self) {
        let Self { ctx, handle, kind, container, image, policy } = self;
        let event = |type_: Type, reason: &str, note: &str| {
            ctx.events.container(&handle.pod(), (kind, &container), type_, reason, note);
        };
        event(Type::Normal, "Pulling", &format!("Pulling image \"{image}\""));
        let start = Instant::now();
        let pulled = ctx.images.pull(&handle, &image, &policy).await;
        let waited = start.elapsed();
        let result = match pulled {
            Ok(pulled) => {
                // A Pod that has joined a running pull has waited for less than all of it.
                let took = go_duration::format_millis(pulled.duration.min(waited));
                let note = format!(
                    "Successfully pulled image \"{image}\" in {took} ({} including waiting). Image \
                     size: {} bytes.",
                    go_duration::format_millis(waited),
                    pulled.image.size
                );
                event(Type::Normal, "Pulled", &note);
                Ok(pulled.image)
            }
            Err(error) => {
                event(
                    Type::Warning,
                    "Failed",
                    &format!("Failed to pull image \"{image}\": {error}"),
                );
                event(Type::Warning, "Failed", "Error: ErrImagePull");
                Err(error.to_string())
            }
        };
        let result = Box::new(result);
        handle.send(TaskResult::ImagePull { container: container.clone(), image, result });
    }
}

/// Records the result of a pull, unless the container needs another image by now.
pub(super) fn record_result(
    state: &mut WorkerState,
    container: &str,
    image: &str,
    result: Result<Image, String>,
) {
    let Some(pull) = state.pulls.get_mut(container).filter(|pull| pull.image == image) else {
        return;
    };
    match result {
        Ok(image) => pull.state = PullState::Succeeded(image),
        Err(message) => {
            let now = Instant::now();
            pull.backoff.increase(now);
            pull.state = PullState::Failed(message.clone());
            let retry_at = now + ERROR_SHOWN_FOR;
            state.start_failed(container, FailureReason::ErrImagePull, message, retry_at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_for_an_image_that_the_pod_has_replaced_is_ignored() {
        let mut state = WorkerState::default();
        let backoff = CrashLoopBackoff::default();
        let pull = ImagePull { image: "web:2".into(), state: PullState::Running, backoff };
        state.pulls.insert("a".into(), pull);
        record_result(&mut state, "a", "web:1", Ok(Image::default()));
        assert!(matches!(state.pulls["a"].state, PullState::Running));
        record_result(&mut state, "a", "web:2", Ok(Image::default()));
        assert!(matches!(state.pulls["a"].state, PullState::Succeeded(_)));
    }
}
