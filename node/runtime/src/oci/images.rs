//! The images of the `oci` driver, which are those of the node's own store.

use super::{Oci, blocking};
use crate::{DiskUsage, Error, Image, Images, Pull, Result, SharedBlob, disk_usage, image};
use async_trait::async_trait;
use std::path::Path;
use std::time::Duration;

#[async_trait]
impl Images for Oci {
    async fn image_usage(&self) -> Result<DiskUsage> {
        let images = self.0.config.images();
        blocking("the measurement", move || Ok(disk_usage::measure(&images))).await
    }

    async fn image_dir(&self) -> Option<std::path::PathBuf> {
        Some(self.0.config.images())
    }

    async fn import_image(&self, archive: &Path) -> Result<Vec<Image>> {
        let (images, archive) = (self.0.images.clone(), archive.to_owned());
        blocking("the import", move || images.import(&archive)).await
    }

    async fn pull(&self, pull: Pull) -> Result<Image> {
        self.0.images.pull(pull).await
    }

    async fn list_images(&self) -> Result<Vec<Image>> {
        Ok(self.0.images.list())
    }

    async fn resolve_image(&self, reference: &str) -> Result<Option<Image>> {
        image::reference::normalize(reference)?;
        Ok(self.0.images.resolve_complete(reference).map(|record| record.image))
    }

    async fn shared_blob(&self, repository: &str, digest: &str) -> Result<Option<SharedBlob>> {
        Ok(self.0.images.shared_blob(repository, digest))
    }

    async fn remove_image(&self, reference: &str) -> Result<()> {
        let _no_creation = self.0.image_removal.write().await;
        if let Some(image) = self.0.images.deleted_with(reference)
            && self.0.containers.lock().values().any(|one| one.container.uses(&image))
        {
            return Err(Error::Invalid(format!("image {reference:?} is in use by a container")));
        }
        let (images, name) = (self.0.images.clone(), reference.to_owned());
        blocking("the removal", move || images.remove(&name)).await
    }

    async fn pin_image(&self, reference: &str) -> Result<()> {
        self.0.images.pin(reference)
    }

    async fn remove_orphans(&self, age: Duration) -> Result<()> {
        let images = self.0.images.clone();
        blocking("the removal", move || images.remove_orphans(age)).await
    }
}
