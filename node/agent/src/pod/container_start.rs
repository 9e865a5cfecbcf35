//! Creation and start of a container.

use super::container_config::ContainerConfigBuilder;
use super::env::{self, EnvSources};
use super::handle::{PodHandle, TaskResult};
use super::lifecycle_hooks;
use super::probe::check::Target;
use super::runtime_pod::exit_code;
use super::spec::ContainerKind;
use super::worker_state::FailureReason;
use super::{security_context, service_env};
use crate::ctx::Ctx;
use crate::error::{Error, Result};
use crate::metrics::measured;
use client::events::Type;
use k8s_openapi::api::core::v1::{Container, LifecycleHandler, Pod};
use runtime::lease::Bound;
use runtime::{ContainerConfig, Image};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// Longest run of a postStart hook.
const POST_START_TIMEOUT: Duration = Duration::from_secs(3600);
/// Time after which a static Pod starts without the variables of Services, as upstream's do at once.
const STATIC_SERVICES_TIMEOUT: Duration = Duration::from_secs(1);

/// A container to create and start.
pub(super) struct ContainerStart<'a> {
    pub(super) ctx: &'a Ctx,
    pub(super) handle: &'a Arc<PodHandle>,
    pub(super) pod: &'a Pod,
    pub(super) ips: &'a [IpAddr],
    pub(super) sandbox_id: &'a str,
    pub(super) kind: ContainerKind,
    pub(super) container: &'a Container,
    /// Number of earlier instances.
    pub(super) attempt: u32,
    pub(super) image: &'a Image,
    /// Image ids by volume name.
    pub(super) volume_images: &'a HashMap<String, String>,
    /// The Lease with which the container ends, if it must not run twice.
    pub(super) lease: Option<Bound>,
}

pub(super) struct StartError {
    pub(super) reason: FailureReason,
    pub(super) message: String,
    /// The container, if it was created and has exited before it ran.
    pub(super) exited: Option<Box<runtime::Container>>,
}

impl StartError {
    fn new(reason: FailureReason, message: String) -> Self {
        Self { reason, message, exited: None }
    }
}

impl ContainerStart<'_> {
    pub(super) async fn run(self) -> Result<runtime::Container, StartError> {
        let invalid =
            |message: String| StartError::new(FailureReason::CreateContainerConfigError, message);
        security_context::verify_non_root(self.pod, self.container, &self.image.user)
            .map_err(invalid)?;
        let mut config = self.config().await.map_err(|error| invalid(error.text()))?;
        let added =
            crate::device_plugins::add_to(&self.ctx.devices.manager, self.pod, &mut config).await;
        added.map_err(|error| invalid(error.text()))?;
        Box::pin(super::resource_claims::add_to(self.ctx, self.pod, &mut config))
            .await
            .map_err(invalid)?;
        config.pid_target = self.pid_target().map_err(invalid)?;
        config
            .labels
            .insert(crate::labels::ROUND.into(), self.handle.runtime_pod().round.to_string());
        let runtime = &self.ctx.runtime;
        let id = measured("create_container", runtime.create_container(self.sandbox_id, config))
            .await
            .map_err(|error| {
                let reason = match &error {
                    runtime::Error::Oci { .. } => FailureReason::RunContainerError,
                    runtime::Error::Invalid(_) => FailureReason::CreateContainerConfigError,
                    _ => FailureReason::CreateContainerError,
                };
                StartError::new(reason, stdx::chain(&error))
            })?;
        self.event("Created", "Container created");
        let failed = |error: runtime::Error| {
            StartError::new(FailureReason::RunContainerError, stdx::chain(&error))
        };
        if let Err(error) = measured("start_container", runtime.start_container(&id)).await {
            return Err(StartError { exited: self.exited_or_removed(&id).await, ..failed(error) });
        }
        self.event("Started", "Container started");
        runtime.inspect_container(&id).await.map_err(failed)
    }

    /// Id of the container that an ephemeral one names as `targetContainerName`.
    fn pid_target(&self) -> Result<Option<String>, String> {
        let mut all =
            self.pod.spec.iter().flat_map(|spec| spec.ephemeral_containers.iter().flatten());
        let name = all
            .find(|one| one.name == self.container.name)
            .and_then(|own| own.target_container_name.as_deref());
        let Some(name) = name.filter(|name| !name.is_empty()) else { return Ok(None) };
        let runtime_pod = self.handle.runtime_pod();
        let id =
            runtime_pod.running().find(|one| one.config.name == name).map(|one| one.id.clone());
        id.map(Some)
            .ok_or_else(|| format!("unable to find target container {name}: it is not running"))
    }

    fn event(&self, reason: &str, note: &str) {
        let container = (self.kind, self.container.name.as_str());
        self.ctx.events.container(self.pod, container, Type::Normal, reason, note);
    }

    /// Returns a container whose start has failed if the runtime counts it as exited, and removes
    /// it otherwise.
    async fn exited_or_removed(&self, id: &str) -> Option<Box<runtime::Container>> {
        let runtime = &self.ctx.runtime;
        if let Ok(container) = runtime.inspect_container(id).await
            && exit_code(&container).is_some()
        {
            return Some(Box::new(container));
        }
        if let Err(error) = measured("remove_container", runtime.remove_container(id)).await {
            let (container, error) = (&self.container.name, stdx::chain(&error));
            tracing::warn!(container, error, "container not removed");
        }
        None
    }

    async fn config(&self) -> Result<ContainerConfig> {
        let sources = self.env_sources().await?;
        let env = env::environment(self.pod, self.container, &sources).map_err(Error::Pod)?;
        let builder = ContainerConfigBuilder {
            config: &self.ctx.config,
            pod: self.pod,
            container: self.container,
            attempt: self.attempt,
            volume_images: self.volume_images,
            env,
            memory_capacity: self.ctx.memory_bytes(),
            min_oom_score_adj: self.ctx.min_oom_score_adj,
        };
        Ok(ContainerConfig {
            lease: self.lease,
            image_id: Some(self.image.id.clone()),
            ..builder.build()?
        })
    }

    /// Reads the ConfigMaps, Secrets and Services that the environment refers to.
    async fn env_sources(&self) -> Result<EnvSources> {
        let ctx = self.ctx;
        let (config_maps, secrets) = env::references(self.container);
        let downward_api = ctx.downward_api(self.ips);
        let pod_dir = ctx.config.pod_dir(&self.handle.id.uid);
        let mut sources = EnvSources { downward_api, pod_dir, ..EnvSources::default() };
        for name in config_maps {
            let found = ctx.objects.config_map(self.handle, &name).await?;
            sources.config_maps.insert(name, found);
        }
        for name in secrets {
            let found = ctx.objects.secret(self.handle, &name).await?;
            sources.secrets.insert(name, found);
        }
        if super::spec::is_static(self.pod) {
            let _ = tokio::time::timeout(STATIC_SERVICES_TIMEOUT, ctx.services.synced()).await;
        } else {
            ctx.services.synced().await;
        }
        let namespace = self.handle.id.namespace.as_str();
        let mut services = ctx.services.list_ns(namespace);
        if namespace != "default" {
            services.extend(ctx.services.get("default", "kubernetes"));
        }
        let links = self.pod.spec.as_ref().and_then(|spec| spec.enable_service_links);
        sources.services = service_env::variables(&services, namespace, links.unwrap_or(true));
        Ok(sources)
    }
}

/// Runs the postStart hook of a container that has just started, and tells the worker its result.
pub(super) async fn run_post_start_hook(
    ctx: Arc<Ctx>,
    handle: Arc<PodHandle>,
    kind: ContainerKind,
    target: Target,
    hook: LifecycleHandler,
) {
    let result =
        lifecycle_hooks::run(&ctx, &handle.pod(), &target, &hook, POST_START_TIMEOUT).await;
    if let Err(error) = &result {
        let name = target.container.name.as_str();
        tracing::info!(container = name, error, "postStart hook failed");
        let (pod, reason) = (handle.pod(), "FailedPostStartHook");
        ctx.events.container(&pod, (kind, name), Type::Warning, reason, "PostStartHook failed");
    }
    handle.send(TaskResult::PostStartHook { container_id: target.id, succeeded: result.is_ok() });
}
