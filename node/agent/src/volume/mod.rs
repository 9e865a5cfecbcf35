//! Volumes of a Pod: created before its sandbox, updated while it runs, and removed with it.
//!
//! ConfigMap, Secret, downward API and projected volumes are written atomically, and again when
//! their sources change; as upstream, a container with a `subPath` mount keeps the files that it
//! started with. PersistentVolumes are mounted once, when the Pod starts.

pub(crate) mod atomic_writer;
pub(crate) mod block_device;
pub(crate) mod claim;
pub(crate) mod cluster_trust_bundle;
pub(crate) mod command;
pub(crate) mod csi;
mod empty_dir;
pub(crate) mod host_path;
pub(crate) mod kubelet_dir;
pub(crate) mod local_provisioner;
pub(crate) mod mount;
pub(crate) mod ownership;
pub(crate) mod payload;
pub(crate) mod persistent_volume;
pub(crate) mod pod_certificate;
pub(crate) mod service_account_token;
pub(crate) mod subpath;
pub(crate) mod watched_objects;

use crate::ctx::Ctx;
use crate::error::{Error, Result};
use crate::pod::downward_api::DownwardApiContext;
use crate::pod::handle::PodHandle;
use crate::pod::{security_context, spec};
use k8s_openapi::api::core::v1::{Container, Pod, ProjectedVolumeSource, Volume};
use payload::{KeyProjection, Payload};
use pod_certificate::PodCertificates;
use service_account_token::Tokens;
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Interval at which volumes are published again whose drivers want that, and at which a failed
/// update is repeated.
const REPUBLISH_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Volumes {
    tokens: Tokens,
    certificates: PodCertificates,
    republish_at: Option<Instant>,
    republish_claims_at: Option<Instant>,
    /// Names of the volumes that this agent has prepared at least once.
    ready: HashSet<String>,
}

/// Directory of a volume's kind below the Pod's `volumes`.
fn plugin_dir(volume: &Volume) -> &'static str {
    match volume {
        Volume { config_map: Some(_), .. } => "kubernetes.io~configmap",
        Volume { secret: Some(_), .. } => "kubernetes.io~secret",
        Volume { downward_api: Some(_), .. } => "kubernetes.io~downward-api",
        Volume { projected: Some(_), .. } => "kubernetes.io~projected",
        Volume { image: Some(_), .. } => "kubernetes.io~image",
        Volume { nfs: Some(_), .. } => kubelet_dir::NFS,
        Volume { csi: Some(_), .. } => csi::PLUGIN_DIR,
        Volume { persistent_volume_claim: Some(_), .. } | Volume { ephemeral: Some(_), .. } => {
            persistent_volume::PLUGIN_DIR
        }
        _ => kubelet_dir::EMPTY_DIR,
    }
}

/// Whether a volume of the Pod shows fields of the Pod itself.
pub(crate) fn uses_downward_api(pod: &Pod) -> bool {
    let volumes = pod.spec.as_ref().and_then(|spec| spec.volumes.as_ref());
    volumes.into_iter().flatten().any(|volume| {
        let sources = volume.projected.as_ref().and_then(|projected| projected.sources.as_ref());
        let mut sources = sources.into_iter().flatten();
        volume.downward_api.is_some() || sources.any(|source| source.downward_api.is_some())
    })
}

/// Path of a volume on the node.
pub(crate) fn path(pod_dir: &Path, volume: &Volume) -> PathBuf {
    match &volume.host_path {
        Some(source) => PathBuf::from(&source.path),
        None => pod_dir.join("volumes").join(plugin_dir(volume)).join(&volume.name),
    }
}

/// Whether a volume is read-only for all containers, whatever their mounts say.
pub(crate) fn is_read_only(volume: &Volume) -> bool {
    let claimed = volume.persistent_volume_claim.as_ref();
    let is_read_only_claim = claimed.is_some_and(|source| source.read_only == Some(true));
    is_read_only_claim
        || volume.csi.as_ref().is_some_and(|source| source.read_only == Some(true))
        || volume.nfs.as_ref().is_some_and(|source| source.read_only == Some(true))
        || is_written_by_agent(volume)
}

fn is_written_by_agent(volume: &Volume) -> bool {
    volume.config_map.is_some()
        || volume.secret.is_some()
        || volume.downward_api.is_some()
        || volume.projected.is_some()
}

/// Names of the volumes that a container has as mounts or devices.
fn used_by(container: &Container) -> impl Iterator<Item = &String> {
    let devices = container.volume_devices.iter().flatten().map(|device| &device.name);
    container.volume_mounts.iter().flatten().map(|mount| &mount.name).chain(devices)
}

/// Whether a volume is set up. As upstream, one that no container uses can't delay the Pod.
fn is_needed(pod: &Pod, volume: &Volume) -> bool {
    let uses = |container: &Container| used_by(container).any(|name| *name == volume.name);
    volume.empty_dir.is_some() || spec::containers(pod).iter().any(|(_, one)| uses(one))
}

/// Creates the mount points of a container that lie in volumes which the agent writes (upstream's
/// `MakeNestedMountpoints`).
pub(crate) fn create_nested_mount_points(
    pod: &Pod,
    pod_dir: &Path,
    mounts: &[runtime::Mount],
) -> Result<()> {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let written: Vec<_> =
        volumes.filter(|one| is_written_by_agent(one)).map(|one| path(pod_dir, one)).collect();
    for inner in mounts {
        let mut above = inner.target.ancestors().skip(1);
        if let Some(outer) = above.find_map(|dir| mounts.iter().find(|outer| outer.target == dir))
            && let Some(dir) = outer.source.as_ref().filter(|source| written.contains(source))
            && let Ok(below) = inner.target.strip_prefix(&outer.target)
        {
            let is_dir = inner.source.as_ref().is_none_or(|source| source.is_dir());
            atomic_writer::create_mount_point(dir, below, is_dir)?;
        }
    }
    Ok(())
}

/// Adds the volume to an error, in the words of upstream's event.
fn setup_failed(volume: &Volume, error: &Error) -> Error {
    let (name, error) = (&volume.name, error.text());
    Error::Pod(format!("MountVolume.SetUp failed for volume \"{name}\" : {error}"))
}

impl Volumes {
    /// Creates or updates all volumes of a Pod. Idempotent. Returns the first error, which does
    /// not keep later volumes, such as the token, from being updated.
    pub(crate) async fn prepare(
        &mut self,
        ctx: &Ctx,
        handle: &Arc<PodHandle>,
        pod: &Pod,
        downward_api: &DownwardApiContext,
    ) -> Result<()> {
        let dir = ctx.config.pod_dir(&handle.id.uid);
        let sources = SourceReader { ctx, handle, pod, downward_api };
        let volumes = pod.spec.as_ref().and_then(|spec| spec.volumes.as_ref());
        self.republish_at = None;
        let mut result = Ok(());
        for volume in volumes.into_iter().flatten() {
            if !is_needed(pod, volume) {
                continue;
            }
            let prepared = if let Some(claim) = claim::name(pod, volume) {
                persistent_volume::prepare(ctx, pod, volume, (&claim, path(&dir, volume))).await
            } else {
                let prepared = self.prepare_one(&sources, &dir, volume).await;
                prepared.map_err(|error| setup_failed(volume, &error))
            };
            if prepared.is_ok() && self.ready.insert(volume.name.clone()) {
                let (kind, root) = (plugin_dir(volume), &ctx.config.kubelet_dir);
                if kind == persistent_volume::PLUGIN_DIR {
                    self.republish_claims_at = Some(Instant::now() + REPUBLISH_INTERVAL);
                } else if volume.empty_dir.is_some() || volume.nfs.is_some() {
                    let at = path(&dir, volume);
                    kubelet_dir::expose(root, &handle.id.uid, (kind, &volume.name), &at);
                }
            }
            result = result.and(prepared);
        }
        if self.republish_claims_at.is_some_and(|at| at <= Instant::now()) {
            let has_any = csi::republish_persistent(ctx, pod).await;
            let next = Instant::now() + REPUBLISH_INTERVAL;
            self.republish_claims_at = (!matches!(has_any, Ok(false))).then_some(next);
            result = result.and(has_any.map(drop));
        }
        result.inspect_err(|_| self.republish_at = Some(Instant::now() + REPUBLISH_INTERVAL))
    }

    /// Name of a container's volume that has not been prepared.
    pub(crate) fn missing_for<'a>(&self, container: &'a Container) -> Option<&'a String> {
        used_by(container).find(|name| !self.ready.contains(*name))
    }

    /// Time at which the volumes must be prepared again, because a token or a CSI driver is due.
    pub(crate) fn refresh_at(&self) -> Option<Instant> {
        self.tokens
            .renew_at()
            .into_iter()
            .chain(self.republish_at)
            .chain(self.republish_claims_at)
            .min()
    }

    async fn prepare_one(
        &mut self,
        sources: &SourceReader<'_>,
        dir: &Path,
        volume: &Volume,
    ) -> Result<()> {
        let at = path(dir, volume);
        let pod = sources.pod;
        let payload = match volume {
            Volume { host_path: Some(source), .. } => {
                return host_path::prepare(source).map_err(Error::Pod);
            }
            Volume { csi: Some(source), .. } => {
                if csi::mount_inline(sources.ctx, pod, (volume, source), &at).await? {
                    self.republish_at = Some(Instant::now() + REPUBLISH_INTERVAL);
                }
                return Ok(());
            }
            // The runtime mounts it with each container.
            Volume { image: Some(_), .. } => {
                let is_supported = sources.ctx.runtime.features().image_volumes;
                let reason = "the container runtime of this node does not support image volumes";
                return if is_supported { Ok(()) } else { Err(Error::Pod(reason.into())) };
            }
            Volume { nfs: Some(source), .. } => {
                return persistent_volume::prepare_nfs(source, at).await;
            }
            Volume { config_map: Some(source), .. } => {
                let keys =
                    KeyProjection { items: source.items.as_deref(), mode: source.default_mode };
                let optional = source.optional.unwrap_or(false);
                sources.config_map(&source.name, keys, optional).await
            }
            Volume { secret: Some(source), .. } => {
                let keys =
                    KeyProjection { items: source.items.as_deref(), mode: source.default_mode };
                let name = source.secret_name.as_deref().unwrap_or_default();
                sources.secret(name, keys, source.optional.unwrap_or(false)).await
            }
            Volume { downward_api: Some(source), .. } => {
                let items = source.items.as_deref().unwrap_or_default();
                payload::downward_api(pod, sources.downward_api, items, source.default_mode)
            }
            Volume { projected: Some(source), .. } => {
                self.projected(sources, &volume.name, source).await
            }
            _ => {
                if let Some(kind) = unsupported_kind(volume) {
                    let reason = format!("this node does not support volumes of kind {kind}");
                    return Err(Error::Pod(reason));
                }
                let source = volume.empty_dir.clone().unwrap_or_default();
                return empty_dir::prepare(pod, &source, &at, sources.ctx.memory_bytes());
            }
        };
        let payload = payload.map_err(Error::Pod)?;
        if volume.config_map.is_none() {
            // Keeps Secrets and tokens off the disk.
            mount::tmpfs(&at, None)?;
        }
        atomic_writer::write(&at, &payload, security_context::fs_group(pod))?;
        Ok(())
    }

    async fn projected(
        &mut self,
        sources: &SourceReader<'_>,
        volume: &str,
        source: &ProjectedVolumeSource,
    ) -> Result<Payload, String> {
        let mode = source.default_mode;
        let mut all = Payload::new();
        for (index, one) in source.sources.iter().flatten().enumerate() {
            if let Some(map) = &one.config_map {
                let keys = KeyProjection { items: map.items.as_deref(), mode };
                let optional = map.optional.unwrap_or(false);
                all.extend(sources.config_map(&map.name, keys, optional).await?);
            }
            if let Some(secret) = &one.secret {
                let keys = KeyProjection { items: secret.items.as_deref(), mode };
                let optional = secret.optional.unwrap_or(false);
                all.extend(sources.secret(&secret.name, keys, optional).await?);
            }
            if let Some(downward) = &one.downward_api {
                let items = downward.items.as_deref().unwrap_or_default();
                all.extend(payload::downward_api(sources.pod, sources.downward_api, items, mode)?);
            }
            if let Some(projection) = &one.service_account_token {
                let token =
                    self.tokens.get(&sources.ctx.client, sources.pod, volume, projection).await?;
                let file = payload::credential(sources.pod, token, mode);
                all.insert(projection.path.clone(), file);
            }
            if let Some(projection) = &one.cluster_trust_bundle {
                let bundles = sources.ctx.objects.trust_bundles(sources.handle).await?;
                let anchors = cluster_trust_bundle::anchors(&bundles, projection)?;
                all.insert(
                    projection.path.clone(),
                    payload::credential(sources.pod, anchors, mode),
                );
            }
            if let Some(projection) = &one.pod_certificate {
                let (ctx, pod) = (sources.ctx, (sources.handle, sources.pod));
                for (path, text) in
                    self.certificates.files(ctx, pod, (volume, index), projection)?
                {
                    all.insert(path, payload::credential(sources.pod, text, mode));
                }
            }
        }
        Ok(all)
    }
}

/// Reads the sources of a Pod's volumes.
struct SourceReader<'a> {
    ctx: &'a Ctx,
    handle: &'a Arc<PodHandle>,
    pod: &'a Pod,
    downward_api: &'a DownwardApiContext,
}

impl SourceReader<'_> {
    async fn config_map(
        &self,
        name: &str,
        keys: KeyProjection<'_>,
        optional: bool,
    ) -> Result<Payload, String> {
        let found = self.ctx.objects.config_map(self.handle, name).await;
        let found = found.map_err(|error| error.text())?;
        if found.is_none() && !optional {
            return Err(format!("configmap \"{name}\" not found"));
        }
        payload::config_map(found.as_deref(), keys, optional)
    }

    async fn secret(
        &self,
        name: &str,
        keys: KeyProjection<'_>,
        optional: bool,
    ) -> Result<Payload, String> {
        let found = self.ctx.objects.secret(self.handle, name).await;
        let found = found.map_err(|error| error.text())?;
        if found.is_none() && !optional {
            return Err(format!("secret \"{name}\" not found"));
        }
        payload::secret(found.as_deref(), keys, optional)
    }
}

/// Name of the source of a volume that has one, but no `emptyDir`.
fn unsupported_kind(volume: &Volume) -> Option<String> {
    let fields = serde_json::to_value(volume).ok()?;
    fields.as_object()?.keys().find(|key| !matches!(key.as_str(), "name" | "emptyDir")).cloned()
}

/// Unmounts the volumes of a Pod that has ended, and removes its directory.
pub(crate) async fn remove(ctx: &Ctx, uid: &str) -> Result<()> {
    let pod_dir = ctx.config.pod_dir(uid);
    let exposed = (ctx.config.kubelet_dir.clone(), uid.to_owned());
    let removal = tokio::task::spawn_blocking(move || {
        kubelet_dir::unmount_exposed_volumes(&exposed.0, &exposed.1)?;
        mount::unmount_below(&pod_dir)?;
        block_device::detach(&pod_dir)?;
        persistent_volume::remove_mount_points(&pod_dir)?;
        runtime::mounts::remove_tree(&pod_dir).map_err(Error::io("remove", &pod_dir))
    });
    removal.await.map_err(|_| Error::Pod("removing volumes panicked".into()))??;
    csi::unmount(ctx, uid).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn the_kind_of_an_unsupported_volume_is_named() {
        let kind = |source: Value| {
            let mut volume = source;
            volume["name"] = "data".into();
            unsupported_kind(&serde_json::from_value(volume).unwrap())
        };
        assert_eq!(kind(json!({})), None);
        assert_eq!(kind(json!({"emptyDir": {}})), None);
        assert_eq!(kind(json!({"cephfs": {"monitors": ["a"]}})).as_deref(), Some("cephfs"));
    }
}
