//! The engine's images. The CRI can neither import an archive nor remove one of several tags, so those go through the
//! engine's own program: `ctr` for containerd, `podman` for CRI-O.

use super::connection::{CALL_TIMEOUT, Connection, poll, present};
use super::own_images::{self, EMPTY_IMAGE, NodeImage, PAUSE_IMAGE};
use crate::engine::images::{ImageRecords, convert};
use crate::error::Doing;
use crate::image::reference::normalize;
use crate::{Config, ContainerConfig, Error, Image, Pull, Result, engine};
use cri::pb;
use std::ffi::OsStr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::process::Command;

/// Timeout of a pull. Engines end one that makes no progress much earlier.
const PULL_TIMEOUT: Duration = Duration::from_secs(6 * 3600);

pub(super) struct EngineImages {
    engine: Arc<Connection>,
    config: Config,
    records: ImageRecords,
    pub(super) node_image: NodeImage,
    /// Held while one of the node's own images is loaded.
    loading: tokio::sync::Mutex<()>,
}

impl EngineImages {
    pub(super) fn new(engine: Arc<Connection>, config: &Config, dir: &Path) -> Self {
        let (records, node_image) = (ImageRecords::new(dir), NodeImage::new(config));
        Self { engine, config: config.clone(), records, node_image, loading: Default::default() }
    }

    async fn describe(&self, listed: Vec<pb::Image>) -> Result<Vec<Image>> {
        let pause =
            self.engine.info().await?.sandbox_image.as_ref().and_then(|name| normalize(name).ok());
        let convert = |one: pb::Image| {
            let digest = one.repo_digests.first().and_then(|name| name.split_once('@'));
            Image {
                digest: digest.map_or(one.id.as_str(), |(_, digest)| digest).to_owned(),
                // CRI-O leaves out the algorithm.
                id: format!("sha256:{}", one.id.trim_start_matches("sha256:")),
                pinned: one.pinned
                    || pause.as_ref().is_some_and(|name| one.repo_tags.contains(name)),
                user: one.uid.map_or(one.username, |uid| uid.value.to_string()),
                tags: one.repo_tags,
                digests: one.repo_digests,
                size: one.size,
                ..Image::default()
            }
        };
        let mut images: Vec<Image> = listed.into_iter().map(convert).collect();
        // The engine's order changes with each call, which would look like a change of the Node's status.
        images.sort_by(|left, right| left.id.cmp(&right.id));
        self.records.describe(&mut images)?;
        Ok(images)
    }

    pub(super) async fn list(&self) -> Result<Vec<Image>> {
        let (mut client, timeout) =
            (self.engine.client.images(), super::connection::STATUS_TIMEOUT);
        let listed = self.engine.call_within(timeout, client.list_images(pb::Empty {})).await?;
        self.describe(listed.images).await
    }

    pub(super) async fn resolve(&self, reference: &str) -> Result<Option<Image>> {
        let request = pb::ImageRequest { image: Some(spec(reference)?) };
        let found = self.engine.call(self.engine.client.images().image_status(request)).await?;
        Ok(self.describe(Vec::from_iter(found.image)).await?.pop())
    }

    async fn get(&self, reference: &str) -> Result<Image> {
        self.resolve(reference)
            .await?
            .ok_or_else(|| Error::NotFound(format!("image {reference:?}")))
    }

    pub(super) async fn file_system(&self) -> Result<pb::FilesystemUsage> {
        let found =
            self.engine.call(self.engine.client.images().image_fs_info(pb::Empty {})).await?;
        Ok(found.image_filesystems.into_iter().next().unwrap_or_default())
    }

    pub(super) async fn pull(&self, pull: &Pull) -> Result<Image> {
        let auth = pull.credential.clone().map(|credential| {
            let registry::Credential { username, password, identity_token, registry_token } =
                credential;
            pb::AuthConfig { username, password, identity_token, registry_token }
        });
        let request = pb::PullImageRequest { image: Some(spec(&pull.image)?), auth };
        let (engine, before) = (&self.engine, self.resolve(&pull.image).await?);
        let run = async {
            let pulled = engine
                .call_within(PULL_TIMEOUT, engine.client.images().pull_image(request))
                .await?;
            self.get(&pulled.id).await
        };
        self.records.pull(pull, before.as_ref(), Box::pin(run)).await
    }

    pub(super) async fn import(&self, archive: &Path) -> Result<Vec<Image>> {
        self.engine.refresh().await?;
        let converted = convert(&self.config, archive).await?;
        if let Some(image) = converted.images.iter().find(|image| image.tags.is_empty()) {
            let reason = format!("image {} has no name, which a CRI engine needs", image.id);
            return Err(Error::Archive { archive: archive.display().to_string(), reason });
        }
        let before = self.list().await?;
        self.run(&["images", "import"], &["load", "--input"], converted.archive.as_os_str())
            .await?;
        let mut imported = Vec::new();
        for Image { id, tags, .. } in &converted.images {
            self.records.imported(id)?;
            if before.iter().any(|known| known.id == *id && known.pinned) {
                self.records.pin(id)?;
            }
            let is_named = |image: &Image| tags.iter().all(|tag| image.tags.contains(tag));
            let listed =
                poll(CALL_TIMEOUT, || async { Ok(self.resolve(id).await?.filter(is_named)) })
                    .await?;
            imported.push(listed.ok_or(Error::Timeout("the import into the engine"))?);
        }
        Ok(imported)
    }

    /// Runs the engine's program with its arguments and a last one.
    async fn run(&self, ctr: &[&str], podman: &[&str], last: &OsStr) -> Result<()> {
        if !self.engine.info().await?.is_containerd() {
            return engine::run(Command::new("podman").args(podman).arg(last)).await;
        }
        let mut command = Command::new("ctr");
        command.args(["--namespace", "k8s.io", "--address"]).arg(&self.engine.socket);
        engine::run(command.args(ctr).arg(last)).await
    }

    /// `used` has the `imageID` of each container.
    pub(super) async fn remove(&self, reference: &str, used: &[String]) -> Result<()> {
        let Some(image) = self.resolve(reference).await? else { return Ok(()) };
        let name = spec(reference)?.image;
        if image.tags.len() > 1 && image.tags.contains(&name) {
            self.run(&["images", "remove"], &["rmi"], name.as_ref()).await?;
            let is_gone = || async { Ok(self.resolve(&name).await?.is_none().then_some(())) };
            return poll(CALL_TIMEOUT, is_gone)
                .await?
                .ok_or(Error::Timeout("the removal of a tag"));
        }
        if used.iter().any(|id| image.is(id)) {
            return Err(Error::Invalid(format!("image {reference:?} is in use by a container")));
        }
        let request = pb::ImageRequest { image: Some(spec(&image.id)?) };
        present(self.engine.call(self.engine.client.images().remove_image(request)).await)?;
        self.records.forget(&image.id)
    }

    pub(super) async fn pin(&self, reference: &str) -> Result<()> {
        self.resolve(reference).await?.map_or(Ok(()), |image| self.records.pin(&image.id))
    }

    /// Finds the image of a container, and changes its settings to those with which the engine runs that image.
    pub(super) async fn for_container(&self, config: &mut ContainerConfig) -> Result<Image> {
        for volume in config.mounts.iter_mut().filter_map(|mount| mount.image.as_mut()) {
            volume.id = spec(&volume.id)?.image;
        }
        if let Some(image) = self.node_image.apply(config)? {
            let empty = self.provide(EMPTY_IMAGE, own_images::empty_archive).await?;
            config.image_id = Some(spec(&empty.id)?.image);
            return Ok(image);
        }
        let image = self.get(config.image_id.as_ref().unwrap_or(&config.image)).await?;
        config.image_id = Some(spec(&image.id)?.image);
        Ok(image)
    }

    /// Loads the node's pause image, if the engine is configured to use it.
    pub(super) async fn provide_pause_image(&self) -> Result<()> {
        let info = self.engine.info().await?;
        let provide = self.provide(PAUSE_IMAGE, own_images::pause_archive);
        match info.sandbox_image.as_deref() {
            Some(PAUSE_IMAGE) => drop(provide.await?),
            // containerd 2.0 does not report its image, so a failure may not matter.
            None if info.is_containerd() => drop(provide.await),
            _ => {}
        }
        Ok(())
    }

    async fn provide(&self, name: &str, build: fn() -> std::io::Result<Vec<u8>>) -> Result<Image> {
        let _loading = self.loading.lock().await;
        if let Some(image) = self.resolve(name).await? {
            return Ok(image);
        }
        let building = || format!("build image {name}");
        let file = tempfile::NamedTempFile::new().doing(building)?;
        std::fs::write(file.path(), build().doing(building)?).doing(building)?;
        Box::pin(self.import(file.path())).await?;
        self.pin(name).await?;
        self.get(name).await
    }
}

/// Names an image by its full reference, or by its id without the algorithm, which all engines accept.
fn spec(reference: &str) -> Result<pb::ImageSpec> {
    let id = reference.trim_start_matches("sha256:");
    let is_id = id.len() == 64 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    let image = if is_id { id.to_owned() } else { normalize(reference)? };
    Ok(pb::ImageSpec { image, ..Default::default() })
}
