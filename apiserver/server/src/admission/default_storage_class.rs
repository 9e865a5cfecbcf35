//! Sets the default StorageClass in new PersistentVolumeClaims without a class.

use api::status::Status;
use async_trait::async_trait;
use serde_json::Value;
use std::sync::Arc;

use super::{Plugin, Review};
use crate::fields;

/// Legacy annotation for the class.
const LEGACY_CLASS: &str = "/metadata/annotations/volume.beta.kubernetes.io~1storage-class";
/// Annotations of the default class.
const IS_DEFAULT: [&str; 2] = [
    "/metadata/annotations/storageclass.kubernetes.io~1is-default-class",
    "/metadata/annotations/storageclass.beta.kubernetes.io~1is-default-class",
];

pub(super) struct DefaultStorageClass;

#[async_trait]
impl Plugin for DefaultStorageClass {
    fn handles(&self, review: &Review<'_>) -> bool {
        review.creates("", "persistentvolumeclaims")
    }

    async fn mutate(&self, review: &Review<'_>, object: Option<&mut Value>) -> Result<(), Status> {
        let Some(claim) = object else { return Ok(()) };
        if fields::has(claim, "/spec/storageClassName") || fields::has(claim, LEGACY_CLASS) {
            return Ok(());
        }
        let classes = review.lister.all("storage.k8s.io", "storageclasses", "").await?;
        let is_default =
            |class: &Arc<Value>| IS_DEFAULT.iter().any(|path| fields::text(class, path) == "true");
        if let Some(class) = newest(classes.into_iter().filter(is_default)) {
            fields::set(claim, "/spec/storageClassName", fields::text(&class, "/metadata/name"));
        }
        Ok(())
    }
}

/// Newest of several default classes; the first by name among equally old ones.
pub(super) fn newest(classes: impl Iterator<Item = Arc<Value>>) -> Option<Arc<Value>> {
    classes.reduce(|best, next| {
        let key = |class: &Value| fields::text(class, "/metadata/creationTimestamp").to_owned();
        if key(&next) > key(&best) { next } else { best }
    })
}
