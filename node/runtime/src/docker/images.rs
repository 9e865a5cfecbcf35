//! The images of the engine. Pods can run all of them; garbage collection gets only those that the node has brought
//! there and that no other user of the engine has named or run.

use super::{Docker, Node, accounts, node_image};
use crate::engine::images::convert;
use crate::error::Doing;
use crate::image::{Record, RunConfig, node_binary, reference};
use crate::{DiskUsage, Error, Image, Images, Pull, Result, mounts};
use async_trait::async_trait;
use bollard::auth::DockerCredentials;
use bollard::query_parameters::{
    CreateImageOptionsBuilder, ImportImageOptions, ListImagesOptions, RemoveImageOptionsBuilder,
};
use futures::{TryStreamExt, future};
use std::path::Path;
use std::time::Duration;
use tokio_util::io::ReaderStream;

/// The engine responds only when it has read the whole archive.
const LOAD_TIMEOUT: Duration = Duration::from_secs(3600);
const LOAD_CHUNK_BYTES: usize = 256 << 10;

/// Converts the engine's short names. Its placeholder `<none>` is no valid one.
fn image(id: String, tags: &[String], digests: &[String], size: i64) -> Image {
    let full = |names: &[String]| {
        names.iter().filter_map(|name| reference::normalize(name).ok()).collect::<Vec<_>>()
    };
    let (tags, digests) = (full(tags), full(digests));
    let digest = digests.first().and_then(|name| name.rsplit('@').next()).unwrap_or(&id).to_owned();
    Image { id, digest, tags, digests, size: size.max(0).unsigned_abs(), ..Image::default() }
}

/// An id, or a full reference: the engine would take `cafe` for the beginning of an id.
fn exact_name(name: &str) -> Result<String> {
    let hex = name.strip_prefix("sha256:").unwrap_or(name);
    if hex.len() == 64 && hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(format!("sha256:{hex}"));
    }
    let reference = reference::parse(name)?;
    Ok(reference
        .digest
        .as_ref()
        .map_or_else(|| reference.to_string(), |digest| format!("{}@{digest}", reference.name())))
}

fn is_node_image(node: &Node, name: &str) -> bool {
    node_image::has_id(node, name)
        || reference::parse(name).is_ok_and(|name| node_binary::is_reserved(&name))
}

/// Whether a pulled image also has a name in a repository from which the node has not pulled it.
fn has_foreign_name(image: &Image) -> bool {
    let mut names = image.tags.iter().filter_map(|tag| reference::parse(tag).ok());
    !image.imported && names.any(|name| !image.access.contains_key(&name.name()))
}

/// Finds an image with its settings, by reference or id.
pub(super) async fn inspect(node: &Node, name: &str) -> Result<Option<Record>> {
    if is_node_image(node, name) {
        return Ok(Some(node_image::get(node).await?.record.clone()));
    }
    let name = exact_name(name)?;
    let found = node
        .engine
        .find("inspect image", |docker| async move { docker.inspect_image(&name).await });
    let Some(found) = found.await? else { return Ok(None) };
    let (tags, digests) =
        (found.repo_tags.unwrap_or_default(), found.repo_digests.unwrap_or_default());
    let mut image = image(found.id.unwrap_or_default(), &tags, &digests, found.size.unwrap_or(0));
    let settings = found.config.unwrap_or_default();
    image.user = settings.user.unwrap_or_default();
    node.images.describe(std::slice::from_mut(&mut image))?;
    let config = RunConfig {
        user: image.user.clone(),
        entrypoint: settings.entrypoint,
        cmd: settings.cmd,
        stop_signal: settings.stop_signal,
        ..RunConfig::default()
    };
    Ok(Some(Record { image, config, ..Record::default() }))
}

impl Docker {
    async fn existing_image(&self, name: &str) -> Result<Image> {
        self.resolve_image(name).await?.ok_or_else(|| Error::NotFound(format!("image {name:?}")))
    }
}

#[async_trait]
impl Images for Docker {
    /// Shared layers count for each image: the exact figure would make the engine measure all volumes.
    async fn image_usage(&self) -> Result<DiskUsage> {
        Ok(DiskUsage {
            bytes: self.list_images().await?.iter().map(|image| image.size).sum(),
            inodes: 0,
        })
    }

    async fn image_dir(&self) -> Option<std::path::PathBuf> {
        self.0.engine.api().await.ok()?.root.clone()
    }

    async fn import_image(&self, archive: &Path) -> Result<Vec<Image>> {
        let before = self.list_images().await?;
        let converted = convert(&self.0.config, archive).await?;
        let file = tokio::fs::File::open(&converted.archive)
            .await
            .doing(|| "open the converted archive".into())?;
        let body = bollard::body_try_stream(ReaderStream::with_capacity(file, LOAD_CHUNK_BYTES));
        let load = |docker: bollard::Docker| {
            let progress = docker.with_timeout(LOAD_TIMEOUT).import_image(
                ImportImageOptions::default(),
                body,
                None,
            );
            progress.try_for_each(|_| future::ok(()))
        };
        self.0.engine.call("load", load).await?;
        let mut images = Vec::new();
        for image in &converted.images {
            // With containerd's image store, the engine has other ids.
            let id = self.existing_image(image.tags.first().unwrap_or(&image.id)).await?.id;
            self.0.images.imported(&id)?;
            if before.iter().any(|known| known.id == id && known.pinned) {
                self.0.images.pin(&id)?;
            }
            images.push(self.existing_image(&id).await?);
        }
        Ok(images)
    }

    async fn pull(&self, pull: Pull) -> Result<Image> {
        if is_node_image(&self.0, &pull.image) {
            return self.existing_image(&pull.image).await;
        }
        let (name, before) = (exact_name(&pull.image)?, self.resolve_image(&pull.image).await?);
        let credentials = pull.credential.clone().map(|given| DockerCredentials {
            username: Some(given.username),
            password: Some(given.password),
            identitytoken: Some(given.identity_token),
            registrytoken: Some(given.registry_token),
            ..DockerCredentials::default()
        });
        let options = CreateImageOptionsBuilder::new().from_image(&name).build();
        let download = |docker: bollard::Docker| {
            docker.create_image(Some(options), None, credentials).try_for_each(|_| future::ok(()))
        };
        let pulled = async {
            self.0.engine.call("pull", download).await?;
            self.existing_image(&name).await
        };
        self.0.images.pull(&pull, before.as_ref(), pulled).await
    }

    async fn list_images(&self) -> Result<Vec<Image>> {
        let engine = &self.0.engine;
        let listed = engine
            .call("list images", |docker| async move {
                docker.list_images(None::<ListImagesOptions>).await
            })
            .await?;
        let mut images: Vec<Image> = listed
            .into_iter()
            .map(|one| image(one.id, &one.repo_tags, &one.repo_digests, one.size))
            .collect();
        self.0.images.describe(&mut images)?;
        let mut foreign = engine.list().await?;
        foreign.retain(|container| !engine.is_own(container));
        for image in &mut images {
            image.pinned |= has_foreign_name(image)
                || foreign.iter().any(|one| one.image_id.as_ref() == Some(&image.id));
        }
        images.extend(self.0.node_image.get().map(|own| own.record.image.clone()));
        Ok(images)
    }

    async fn resolve_image(&self, reference: &str) -> Result<Option<Image>> {
        Ok(inspect(&self.0, reference).await?.map(|record| record.image))
    }

    async fn remove_image(&self, reference: &str) -> Result<()> {
        if is_node_image(&self.0, reference) {
            return Err(Error::Invalid(format!(
                "image {reference:?} is the node's own, from which sandboxes run"
            )));
        }
        let Some(image) = self.resolve_image(reference).await? else { return Ok(()) };
        let (engine, name) = (&self.0.engine, exact_name(reference)?);
        let stays = image.tags.len() > 1 && image.tags.contains(&name);
        if !stays && engine.list().await?.iter().any(|one| one.image_id.as_ref() == Some(&image.id))
        {
            return Err(Error::Invalid(format!("image {reference:?} is in use by a container")));
        }
        let mut names = if stays { vec![name] } else { [image.tags, image.digests].concat() };
        if names.is_empty() {
            names.push(image.id.clone());
        }
        // Name by name and without force: the engine keeps an image on which others are built.
        for name in names {
            let options = RemoveImageOptionsBuilder::new().noprune(true).build();
            engine
                .find("remove image", |docker| async move {
                    docker.remove_image(&name, Some(options), None).await
                })
                .await?;
        }
        if self.resolve_image(&image.id).await?.is_none() {
            let _ = mounts::remove_tree(&accounts::dir(&self.0, &image.id));
            self.0.images.forget(&image.id)?;
        }
        Ok(())
    }

    async fn pin_image(&self, reference: &str) -> Result<()> {
        self.resolve_image(reference).await?.map_or(Ok(()), |image| self.0.images.pin(&image.id))
    }
}
