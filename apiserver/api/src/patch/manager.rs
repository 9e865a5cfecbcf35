//! A field manager, and the fields that it owns.

use serde::{Deserialize, Serialize};

use super::field_path::Set;
use crate::go_text::quoted;

/// A field manager. Managers are sorted like upstream's identifiers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Manager {
    pub(super) name: String,
    pub(super) operation: Operation,
    /// Version of an update; empty for server-side apply, which has one entry for all versions.
    pub(super) api_version: String,
    /// Subresource of the request; empty for the object itself.
    pub(super) subresource: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Operation {
    /// Server-side apply.
    Apply,
    /// Any other write.
    Update,
}

/// The fields that a manager owns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Owned {
    pub(super) set: Set,
    /// Version whose field names `set` has.
    pub(super) api_version: String,
    /// Time of the manager's last change.
    pub(super) time: Option<String>,
}

impl Manager {
    /// Description in conflicts.
    pub(super) fn describe(&self) -> String {
        let mut text = quoted(&self.name);
        if !self.subresource.is_empty() {
            text.push_str(&format!(" with subresource {}", quoted(&self.subresource)));
        }
        if self.operation == Operation::Update {
            text.push_str(&format!(" using {}", self.api_version));
        }
        text
    }
}
