//! Patches and server-side apply.
//!
//! `json` (RFC 6902) and `merge` (RFC 7386) patches ignore the type of the object. `strategic` merge patches merge
//! lists by their keys where the type defines any. The rest of this module is server-side apply.
//!
//! # Server-side apply
//!
//! Several clients can share an object without knowing each other: each sends only the fields that it wants to
//! determine, and the server merges them and rejects contradictions. The semantics and messages are those of upstream's
//! library structured-merge-diff.
//!
//! ## Definitions
//!
//! * A *manager* is the name under which a client writes (`fieldManager`), together with the operation (apply or any
//!   other write) and the subresource.
//! * A *configuration* is the document that a client applies: apiVersion, kind, name and the fields that it determines.
//! * The *live object* is the stored one.
//! * A manager *owns* the fields of the configuration that it last applied ([`Apply`]), or the fields that it changed
//!   by other writes ([`Update`]). A field can have several owners. `metadata.managedFields` records them.
//! * A *conflict* is a field that an apply would change although another manager owns it.
//!
//! ## One apply
//!
//! ```text
//! configuration ─ validate ─▶ merge ─▶ prune ─▶ compare ─▶ conflicts? ─ no ─▶ new object, new owners
//! live object ───────────────▶ ┘                   ▲            └ yes ─▶ 409 with all of them, unless forced
//!      └───────────────────────────────────────────┘
//! ```
//!
//! 1. *Merge*: values of the configuration replace those of the live object. Objects are merged field by field, and
//!    lists by the keys that their type defines (`typed`); a list without keys is replaced as a whole.
//! 2. *Prune*: fields that this manager applied the last time and has now left out are removed, unless another manager
//!    owns them.
//! 3. *Compare* the result with the live object. Only real changes can conflict, so applying the value that a field
//!    already has makes the manager one more owner.
//! 4. A forced apply takes the fields of its conflicts away from their other owners. So does every write that isn't an
//!    apply, without asking.
//!
//! ## Example
//!
//! | request | `spec.replicas` | owners |
//! |---|---|---|
//! | `ci` applies `replicas: 3` | 3 | `ci` |
//! | `kubectl scale --replicas=5` | 5 | `kubectl` |
//! | `ci` applies `replicas: 3` again | 409: conflict with `kubectl` | `kubectl` |
//! | `ci` applies without `replicas` | 5: `ci` doesn't own it, so it isn't pruned | `kubectl` |
//! | `ci` applies `replicas: 3`, forced | 3 | `ci` |
//! | `ops` applies `replicas: 3` | 3 | `ci`, `ops` |
//! | `ci` applies without `replicas` | 3: `ops` owns it too | `ops` |
//! | `ops` applies without `replicas` | removed, so the default applies: 1 | none |
//!
//! ## Versions of a kind
//!
//! A field can have different names in different versions. So each manager's fields are kept in the version of its
//! last write, and objects are compared in the versions of all managers ([`VersionConverter`]).
//!
//! ## Not handled
//!
//! * A client that changes its manager name leaves its fields with the old name, and no longer removes them by leaving
//!   them out.
//! * Ownership is tracked from an object's creation. For objects without managed fields it begins with the first apply,
//!   and everything that was there before belongs to the manager `before-first-apply`.
//! * At most ten entries of writes other than applies are kept. The oldest ones are combined.
//! * An invalid entry that a mutating webhook has stored stays until a write concerns it.
//! * The result isn't in canonical form and has no defaults: that is up to the caller.

mod apply;
mod configuration;
mod convertible;
mod created;
mod entry;
mod error;
mod field_path;
pub mod json;
mod managed_fields;
mod manager;
pub mod merge;
mod ownership;
mod reset_fields;
pub mod strategic;
pub mod text;
mod typed;
mod update;
mod version_converter;

#[cfg(test)]
mod tests;

pub use self::{
    apply::Apply,
    configuration::merge_configuration,
    convertible::{convertible, unknown_fields},
    error::{Conflict, Error},
    field_path::Path,
    json::JsonPatch,
    managed_fields::object_reference as printed_object,
    reset_fields::ResetFields,
    update::Update,
    version_converter::{VersionConverter, no_other_version},
};
pub use crate::go_text::{group_version_kind as printed_kind, plain as printed};
