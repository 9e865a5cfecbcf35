//! Custom resources: kinds that CustomResourceDefinitions add while the server runs.
//!
//! Every replica follows the definitions in the store ([`registry`]) and compiles each into the same [`Kind`]s that serve
//! built-in resources, so that all verbs, patches, watches and admission work for both. Three things keep replicas in
//! step without any message between them:
//!
//! * A request for an unknown resource first looks for a definition in the store, and waits until this replica serves it
//!   ([`Registry::catch_up`]).
//! * A write of a custom object is committed only if its definition is still the one that checked it
//!   ([`CustomKind::guard`]); otherwise the request runs again with the new definition.
//! * An object that was stored before the last change of its schema is pruned and defaulted when it is read
//!   ([`converter`]).
//!
//! The replica that leads the store also accepts names, sets conditions and removes the objects of deleted definitions
//! ([`controller`]).

mod controller;
mod converter;
pub(crate) mod documents;
mod registry;
mod strategy;

use api::facts::Ty;
use api::schema::{Definition, Version};
use api::status::Status;
use bytes::Bytes;
use std::sync::Arc;
use stdx::Shutdown;

use crate::storage::{self, Compare};

pub(crate) use self::controller::CLEANUP_FINALIZER;
pub(crate) use self::registry::Registry;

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
    version: usize,
    /// Key and revision of the definition that was compiled.
    source: (Bytes, i64),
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
