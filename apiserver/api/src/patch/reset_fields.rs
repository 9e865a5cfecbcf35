//! [`ResetFields`]: the fields that a write doesn't change.

use serde_json::Value;

use super::{
    field_path::{Element, Set},
    typed::{Comparison, Shape, compare},
};

/// Fields that a write through an endpoint doesn't change, whatever the request says, so that its manager never owns
/// them. Upstream's strategies call them reset fields too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ResetFields {
    /// No fields: writes of objects without status subresource.
    #[default]
    None,
    /// `status`: writes of the object itself.
    Status,
    /// `spec`: writes of the status subresource.
    Spec,
    /// `spec` and `metadata.labels`: writes of the status subresource of some kinds.
    SpecAndLabels,
    /// Everything except `status`: writes of the status subresource of some kinds.
    AllButStatus,
    /// `spec` and `status`: writes of an object whose spec is immutable.
    SpecAndStatus,
    /// Fields by their paths.
    Paths(&'static [&'static [&'static str]]),
}

impl ResetFields {
    /// The paths of the fields; `None` if they depend on the object.
    pub(super) fn paths(self) -> Option<&'static [&'static [&'static str]]> {
        match self {
            Self::None => Some(&[]),
            Self::Status => Some(&[&["status"]]),
            Self::Spec => Some(&[&["spec"]]),
            Self::SpecAndLabels => Some(&[&["spec"], &["metadata", "labels"]]),
            Self::AllButStatus => None,
            Self::SpecAndStatus => Some(&[&["spec"], &["status"]]),
            Self::Paths(paths) => Some(paths),
        }
    }

    /// Removes reset fields from a set.
    pub(super) fn remove_from(self, set: Set) -> Set {
        if set.is_empty() {
            return set;
        }
        let mut reset = Set::default();
        if let Some(paths) = self.paths() {
            paths.iter().for_each(|path| reset.insert_fields(path));
        } else {
            for (element, _) in set.nodes() {
                if !matches!(element, Element::Field(name) if name == "status") {
                    reset.insert(std::slice::from_ref(element));
                }
            }
        }
        set.without_branches(&reset)
    }

    /// Compares two objects without reset fields.
    pub(super) fn compare(self, shape: Shape<'_>, old: &Value, new: &Value) -> Comparison {
        let all = compare(shape, old, new);
        Comparison {
            added: self.remove_from(all.added),
            modified: self.remove_from(all.modified),
            removed: self.remove_from(all.removed),
        }
    }
}
