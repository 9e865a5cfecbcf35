//! Volumes of CSI drivers.
//!
//! Drivers run as Pods and see the node through the kubelet's directory ([`Config::kubelet_dir`]),
//! where they register ([`drivers`]) and mount. A volume is staged once per node and published once
//! per Pod. The published mount is then bound into the Pod's own directory like any other volume.
//!
//! A volume is recorded beside its mount before the driver is called ([`published`]), and until the
//! driver has unmounted it. A restarted agent finds the records of Pods that are gone, and unmounts
//! their volumes. Calls that were interrupted are repeated, which the interface allows.
//!
//! [`Config::kubelet_dir`]: crate::config::Config::kubelet_dir

mod attachment;
pub(crate) mod drivers;
pub(crate) mod expansion;
mod pod_context;
mod published;
mod resize_status;
mod volumes_in_use;

use super::{claim, mount, ownership};
use crate::ctx::Ctx;
use crate::error::{Error, Result};
use crate::pod::manager::PodManager;
use crate::pod::{security_context, spec};
use csi::{Access, Driver};
use k8s_openapi::api::core::v1::{
    CSIPersistentVolumeSource, CSIVolumeSource, PersistentVolume, PersistentVolumeSpec, Pod,
    Secret, SecretReference, Volume,
};
use k8s_openapi::api::storage::v1::CSIDriver;
use published::{LifecycleMode, Published};
use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stdx::backoff::Backoff;

pub(crate) use published::PLUGIN_DIR;

/// Access mode of inline volumes.
const INLINE_ACCESS_MODE: &str = "ReadWriteOnce";
const RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);

/// Mounts the PersistentVolume of a driver at `at`.
pub(crate) async fn mount_persistent(
    ctx: &Ctx,
    pod: &Pod,
    volume: &PersistentVolume,
    (at, read_only): (&Path, bool),
) -> Result<()> {
    let (_, source) = source(volume)?;
    let mut mount = persistent(ctx, pod, volume, (at, read_only)).await?;
    let _guard = ctx.csi.lock(&mount.record).await;
    published::record(&mount.dir(), &mount.record)?;
    if mount.settings.spec.attach_required != Some(false) {
        ctx.csi.volumes_in_use.report(&mount.record).await?;
        mount.volume.publish_context =
            attachment::wait(ctx, &mount.record.spec_volume_id, source).await?;
    }
    mount.stage(source.node_stage_secret_ref.as_ref()).await?;
    mount.publish(source.node_publish_secret_ref.as_ref()).await?;
    mount.set_owner().await?;
    expansion::expand(&mount, volume).await?;
    mount.bind()
}

/// Publishes the mounted PersistentVolumes of a Pod again whose drivers want that
/// (`requiresRepublish`), with new tokens and Secrets. Returns whether there are any.
pub(crate) async fn republish_persistent(ctx: &Ctx, pod: &Pod) -> Result<bool> {
    let mut has_any = false;
    for (dir, record) in published::of_pod(&ctx.config, &spec::id(pod).uid)? {
        if !record.is_persistent()
            || find_settings(ctx, &record.driver_name).await?.spec.requires_republish != Some(true)
        {
            continue;
        }
        has_any = true;
        let volume = claim::read_volume(ctx, &record.spec_volume_id).await?;
        let (spec, source) = source(&volume)?;
        let claim = spec.claim_ref.as_ref().and_then(|claim| claim.name.as_ref());
        let volumes = pod.spec.as_ref().and_then(|spec| spec.volumes.as_deref());
        let read_only = volumes.unwrap_or_default().iter().any(|volume| {
            let used = volume.persistent_volume_claim.as_ref();
            used.is_some_and(|used| Some(&used.claim_name) == claim && used.read_only == Some(true))
        });
        let mut mount = persistent(ctx, pod, &volume, (&dir, read_only)).await?;
        let _guard = ctx.csi.lock(&record).await;
        if mount.settings.spec.attach_required != Some(false) {
            mount.volume.publish_context =
                attachment::wait(ctx, &record.spec_volume_id, source).await?;
        }
        mount.publish(source.node_publish_secret_ref.as_ref()).await?;
    }
    Ok(has_any)
}

fn source(
    volume: &PersistentVolume,
) -> Result<(&PersistentVolumeSpec, &CSIPersistentVolumeSource)> {
    let found = volume.spec.as_ref().and_then(|spec| Some((spec, spec.csi.as_ref()?)));
    found.ok_or_else(|| Error::Pod("the PersistentVolume has no CSI driver".into()))
}

/// Finds the driver of a PersistentVolume, and the arguments of its calls.
async fn persistent<'a>(
    ctx: &'a Ctx,
    pod: &'a Pod,
    volume: &PersistentVolume,
    (at, read_only): (&'a Path, bool),
) -> Result<VolumeMount<'a>> {
    let (spec, source) = source(volume)?;
    let name = volume.metadata.name.clone().unwrap_or_default();
    let settings = find_settings(ctx, &source.driver).await?;
    let driver = ctx.csi.find(&source.driver);
    let driver = driver.map_err(|error| failed("MountVolume.MountDevice", &name, &error.text()))?;
    let read_only = read_only || source.read_only == Some(true);
    let modes = spec.access_modes.clone().unwrap_or_default();
    Ok(VolumeMount {
        record: record(ctx, (&source.driver, &source.volume_handle), &name),
        volume: csi::Volume {
            id: source.volume_handle.clone(),
            access: Access {
                is_block: spec.volume_mode.as_deref() == Some("Block"),
                fs_type: source.fs_type.clone().unwrap_or_default(),
                mount_options: spec.mount_options.clone().unwrap_or_default(),
                // As the kubelet: drivers refuse combinations.
                mode: modes.first().cloned().unwrap_or_else(|| "ReadWriteOnce".to_owned()),
                mount_group: mount_group(pod, &driver, read_only),
            },
            context: source.volume_attributes.clone().unwrap_or_default().into_iter().collect(),
            publish_context: HashMap::new(),
        },
        has_one_writer: modes.iter().any(|mode| mode.starts_with("ReadWriteOnce")),
        ctx,
        pod,
        settings,
        driver,
        at,
        read_only,
    })
}

/// Mounts an inline volume of a Pod at `at`. Returns whether its driver wants to publish it again
/// from time to time (`requiresRepublish`), for which this is called again.
pub(crate) async fn mount_inline(
    ctx: &Ctx,
    pod: &Pod,
    (volume, source): (&Volume, &CSIVolumeSource),
    at: &Path,
) -> Result<bool> {
    let is_mounted = mount::is_mounted(at)?;
    let settings = find_settings(ctx, &source.driver).await?;
    let is_repeated = settings.spec.requires_republish == Some(true);
    if is_mounted && !is_repeated {
        return Ok(false);
    }
    match publish_inline(ctx, pod, settings, (volume, source), at).await {
        Ok(mount) if !is_mounted => mount.bind()?,
        // The Pod goes on with what was published before.
        Err(error) if is_mounted => {
            let (pod, error) = (spec::id(pod), error.text());
            tracing::warn!(%pod, volume = volume.name, error, "volume not published again");
        }
        published => drop(published?),
    }
    Ok(is_repeated)
}

async fn publish_inline<'a>(
    ctx: &'a Ctx,
    pod: &'a Pod,
    settings: CSIDriver,
    (volume, source): (&Volume, &CSIVolumeSource),
    at: &'a Path,
) -> Result<VolumeMount<'a>> {
    let modes = settings.spec.volume_lifecycle_modes.clone().unwrap_or_default();
    if !modes.iter().any(|mode| mode == "Ephemeral") {
        return Err(Error::Pod(format!(
            "volume mode \"Ephemeral\" not supported by driver {} (only supports {modes:?})",
            source.driver
        )));
    }
    let driver = ctx.csi.find(&source.driver)?;
    let read_only = source.read_only.unwrap_or(false);
    let uid = pod.metadata.uid.as_deref().unwrap_or_default();
    let id = format!("csi-{}", attachment::digest(&[uid, &volume.name]));
    let record = Published {
        volume_lifecycle_mode: LifecycleMode::Ephemeral,
        ..record(ctx, (&source.driver, &id), &volume.name)
    };
    let access = Access {
        fs_type: source.fs_type.clone().unwrap_or_default(),
        mode: INLINE_ACCESS_MODE.to_owned(),
        mount_group: mount_group(pod, &driver, read_only),
        ..Access::default()
    };
    let context = source.volume_attributes.clone().unwrap_or_default().into_iter().collect();
    let volume = csi::Volume { id, access, context, ..csi::Volume::default() };
    let has_one_writer = true;
    let mount =
        VolumeMount { ctx, pod, settings, driver, volume, record, has_one_writer, at, read_only };
    let _guard = ctx.csi.lock(&mount.record).await;
    published::record(&mount.dir(), &mount.record)?;
    let secret = source.node_publish_secret_ref.as_ref().map(|secret| SecretReference {
        name: Some(secret.name.clone()),
        namespace: pod.metadata.namespace.clone(),
    });
    mount.publish(secret.as_ref()).await?;
    mount.set_owner().await?;
    Ok(mount)
}

fn record(ctx: &Ctx, (driver, handle): (&str, &str), name: &str) -> Published {
    Published {
        driver_name: driver.to_owned(),
        volume_handle: handle.to_owned(),
        spec_volume_id: name.to_owned(),
        node_name: ctx.config.name.clone(),
        volume_lifecycle_mode: LifecycleMode::Persistent,
    }
}

/// Unpublishes the volumes of a Pod that has ended, and unstages those that no other Pod of the node
/// uses. Mounts in the Pod's own directory must be gone, because they keep devices busy.
pub(crate) async fn unmount(ctx: &Ctx, uid: &str) -> Result<()> {
    for (dir, record) in published::of_pod(&ctx.config, uid)? {
        let unmounted = unmount_one(ctx, &dir, &record).await;
        let name = &record.spec_volume_id;
        unmounted.map_err(|error| failed("UnmountVolume.TearDown", name, &error.text()))?;
    }
    Ok(())
}

async fn unmount_one(ctx: &Ctx, dir: &Path, record: &Published) -> Result<()> {
    let driver = ctx.csi.find(&record.driver_name)?;
    let _guard = ctx.csi.lock(record).await;
    let call_error = |error: csi::Error| Error::Pod(error.to_string());
    let (id, target) = (&record.volume_handle, dir.join(published::MOUNT));
    driver.unpublish(id, &target).await.map_err(call_error)?;
    let staging = record.staging(&ctx.config);
    // A mount whose server is gone exists, too, though it can't be examined.
    let is_staged = record.is_persistent() && !matches!(staging.try_exists(), Ok(false));
    let is_last = !published::is_used_elsewhere(&ctx.config, dir, record)?;
    if is_last {
        ctx.csi.expandable.lock().remove(&record.unique_name());
    }
    if is_staged && is_last {
        if driver.stages() {
            driver.unstage(id, &staging).await.map_err(call_error)?;
        }
        published::remove_mount_point(&staging)?;
        if let Some(parent) = staging.parent() {
            fs::remove_dir(parent).map_err(Error::io("remove", parent))?;
        }
    }
    published::forget(dir)?;
    ctx.csi.volumes_in_use.update();
    Ok(())
}

/// Unmounts the volumes that an earlier agent has mounted for Pods that are gone. Drivers may
/// register only some time after the agent's start.
pub(crate) async fn unmount_orphans(ctx: &Ctx, pods: &PodManager) {
    let mut backoff = Backoff::new(RETRY_DELAY, MAX_RETRY_DELAY);
    let mut failures = stdx::FailureLog::new("unmounting volumes of orphaned pods");
    loop {
        let uids = published::uids(&ctx.config).unwrap_or_else(|error| {
            tracing::warn!(error = error.text(), "published volumes not read");
            Vec::new()
        });
        let mut are_left = false;
        for uid in uids.iter().filter(|uid| pods.get(uid).is_none()) {
            if let Err(error) = unmount(ctx, uid).await {
                failures.failed(format!("pod {uid}: {}", error.text()));
                are_left = true;
            }
        }
        if !are_left {
            failures.succeeded();
            return;
        }
        backoff.sleep().await;
    }
}

/// A volume that is being mounted for a Pod.
struct VolumeMount<'a> {
    ctx: &'a Ctx,
    pod: &'a Pod,
    settings: CSIDriver,
    driver: Driver,
    volume: csi::Volume,
    record: Published,
    has_one_writer: bool,
    /// Mount point in the Pod's own directory.
    at: &'a Path,
    read_only: bool,
}

impl VolumeMount<'_> {
    fn staging(&self) -> Option<PathBuf> {
        let is_staged = self.driver.stages() && self.record.is_persistent();
        is_staged.then(|| self.record.staging(&self.ctx.config))
    }

    fn dir(&self) -> PathBuf {
        let uid = self.pod.metadata.uid.as_deref().unwrap_or_default();
        published::dir(&self.ctx.config, uid, &self.record.spec_volume_id)
    }

    async fn stage(&self, secret: Option<&SecretReference>) -> Result<()> {
        let Some(staging) = self.staging() else { return Ok(()) };
        fs::create_dir_all(&staging).map_err(Error::io("create", &staging))?;
        let secrets = secrets(self.ctx, secret).await?;
        let staged = self.driver.stage(&self.volume, &staging, secrets).await;
        let name = &self.record.spec_volume_id;
        staged.map_err(|error| failed("MountVolume.MountDevice", name, &error.to_string()))
    }

    async fn publish(&self, secret: Option<&SecretReference>) -> Result<()> {
        let mut volume = self.volume.clone();
        let mut secrets = secrets(self.ctx, secret).await?;
        let is_ephemeral = !self.record.is_persistent();
        volume.context.extend(pod_context::attributes(&self.settings, self.pod, is_ephemeral));
        let tokens = pod_context::tokens(&self.ctx.client, &self.settings, self.pod).await;
        let tokens = tokens.map_err(Error::Pod)?;
        if self.settings.spec.service_account_token_in_secrets == Some(true) {
            secrets.extend(tokens);
        } else {
            volume.context.extend(tokens);
        }
        let (staging, target) = (self.staging(), self.dir().join(published::MOUNT));
        let paths = (staging.as_deref(), target.as_path());
        let published = self.driver.publish(&volume, paths, self.read_only, secrets).await;
        let name = &self.record.spec_volume_id;
        published.map_err(|error| failed("MountVolume.SetUp", name, &error.to_string()))
    }

    /// Gives the files to the Pod's `fsGroup`, if the driver's `fsGroupPolicy` says so.
    async fn set_owner(&self) -> Result<()> {
        let target = self.dir().join(published::MOUNT);
        let Some(group) = security_context::fs_group(self.pod) else { return Ok(()) };
        let applies = match self.settings.spec.fs_group_policy.as_deref() {
            Some("File") => true,
            Some("None") => false,
            _ => self.has_one_writer && !self.volume.access.fs_type.is_empty(),
        };
        let is_excluded =
            self.volume.access.is_block || self.read_only || self.driver.sets_mount_group();
        if !applies || is_excluded {
            return Ok(());
        }
        let context = self.pod.spec.as_ref().and_then(|spec| spec.security_context.as_ref());
        let policy = context.and_then(|context| context.fs_group_change_policy.as_deref());
        let only_on_mismatch = policy == Some("OnRootMismatch");
        mount::spawn_blocking(move || ownership::set_fs_group(&target, group, only_on_mismatch))
            .await
    }

    /// Binds the published volume into the Pod's directory.
    fn bind(&self) -> Result<()> {
        let source = self.dir().join(published::MOUNT);
        mount::bind(&source, self.at)?;
        // Drivers may ignore the flag of the call.
        if self.read_only { mount::make_read_only(self.at) } else { Ok(()) }
    }
}

/// Error of an operation on a volume, in the words of upstream's event.
fn failed(operation: &str, volume: &str, reason: &str) -> Error {
    Error::Pod(format!("{operation} failed for volume \"{volume}\" : {reason}"))
}

/// The CSIDriver object, which says how the volumes of a driver are handled. Drivers without one get
/// the defaults.
async fn find_settings(ctx: &Ctx, driver: &str) -> Result<CSIDriver> {
    Ok(ctx.client.find::<CSIDriver>("", driver).await?.unwrap_or_default())
}

/// `fsGroup` for a driver that sets the owner itself; empty for others.
fn mount_group(pod: &Pod, driver: &Driver, read_only: bool) -> String {
    let group = security_context::fs_group(pod).filter(|_| driver.sets_mount_group() && !read_only);
    group.map(|group| group.to_string()).unwrap_or_default()
}

/// Content of a Secret that a driver needs.
async fn secrets(ctx: &Ctx, secret: Option<&SecretReference>) -> Result<HashMap<String, String>> {
    let Some(SecretReference { name, namespace }) = secret else { return Ok(HashMap::new()) };
    let [name, namespace] = [name, namespace].map(|text| text.as_deref().unwrap_or_default());
    let found = ctx.client.get::<Secret>(namespace, name).await?;
    let data = found.data.unwrap_or_default().into_iter();
    Ok(data.map(|(key, value)| (key, String::from_utf8_lossy(&value.0).into_owned())).collect())
}
