//! The part of a kind that comes from a CustomResourceDefinition.

use api::facts::Ty;
use api::schema::{Definition, Version};
use api::status::Status;
use bytes::Bytes;
use std::sync::Arc;
use stdx::Shutdown;

use crate::storage::{self, Compare};

/// Reason of the status that makes a request run again.
const DEFINITION_CHANGED: &str = "DefinitionChanged";

/// Status of a write that was checked by a definition which has changed since. Clients don't see it: the request runs again.
pub(crate) fn definition_changed() -> Status {
    Status::new(409, DEFINITION_CHANGED, "the definition of the resource has changed")
}

/// Whether a request has to run again with the present definition.
pub(crate) fn is_outdated(status: &Status) -> bool {
    status.reason == DEFINITION_CHANGED
}

/// Definition and version behind a custom kind.
#[derive(Clone)]
pub(crate) struct CustomKind {
    pub definition: Arc<Definition>,
    /// Index of the version in the definition.
    pub version: usize,
    /// Key and revision of the definition that was compiled.
    pub source: (Bytes, i64),
    /// The definition is being deleted: its objects can be read and deleted, not created.
    pub terminating: bool,
    /// Triggered when the version is no longer served, or the definition's spec changes: watches end then.
    pub served: Shutdown,
}

impl CustomKind {
    /// The version that serves the kind.
    pub(crate) fn version(&self) -> &Version {
        &self.definition.versions[self.version]
    }

    /// Type of the objects.
    pub(crate) fn ty(&self) -> Ty<'_> {
        self.definition.ty(&self.version().name).expect("a version has a type")
    }

    /// Checks the [guard](Self::guard) for a write that has ended without a transaction.
    pub(crate) async fn confirm(&self, storage: &storage::Shared) -> Result<(), Status> {
        match storage.get_latest(&self.source.0).await?.item {
            Some(latest) if latest.revision != self.source.1 => Err(definition_changed()),
            _ => Ok(()),
        }
    }

    /// Condition for writes: the definition has not changed since it was compiled.
    pub(crate) fn guard(&self) -> Compare {
        Compare::Revision(self.source.0.clone(), self.source.1)
    }
}
