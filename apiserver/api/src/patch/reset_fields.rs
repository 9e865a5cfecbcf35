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
    /// Removes reset fields from a set.
    pub(super) fn remove_from(self, set: Set) -> Set {
        let mut reset = Set::default();
        match self {
            Self::None => return set,
            Self::Status => reset.insert_fields(&["status"]),
            Self::Spec => reset.insert_fields(&["spec"]),
            Self::Paths(paths) => paths.iter().for_each(|path| reset.insert_fields(path)),
            Self::SpecAndStatus => {
                reset.insert_fields(&["spec"]);
                reset.insert_fields(&["status"]);
            }
            Self::SpecAndLabels => {
                reset.insert_fields(&["spec"]);
                reset.insert_fields(&["metadata", "labels"]);
            }
            Self::AllButStatus => {
                for (element, _) in set.nodes() {
                    if !matches!(element, Element::Field(name) if name == "status") {
                        reset.insert(std::slice::from_ref(element));
                    }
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
