//! [`Update`]: the managed fields after a write that isn't server-side apply.

use serde_json::{Value, json};

use super::{
    managed_fields::{ManagedFields, Manager, Operation, Owned},
    ownership::{Changes, WriteVersion, remove_changed, without_metadata},
    reset_fields::ResetFields,
    typed::{Shape, has_keys},
    version_converter::VersionConverter,
};
use crate::{
    facts::{Ty, zero},
    fields,
};

const MANAGED_FIELDS: &str = "/metadata/managedFields";

/// A create or update request. Its manager owns the fields that it adds or changes.
#[derive(Clone, Copy)]
pub struct Update<'a> {
    /// Name of the manager.
    pub manager: &'a str,
    /// Subresource of the request; empty for the object itself.
    pub subresource: &'a str,
    /// The current time, as in `metadata`.
    pub time: &'a str,
    pub ty: Ty<'a>,
    /// Version of the request.
    pub api_version: &'a str,
    pub reset_fields: ResetFields,
    pub convert: &'a dyn VersionConverter,
}

impl Update<'_> {
    /// Sets the managed fields of the object `new`, which replaces `old` unless it was created.
    ///
    /// An object without managed fields keeps having none: they are tracked since its creation, or since the first
    /// server-side apply.
    pub fn record(&self, old: Option<&Value>, new: &mut Value) {
        let mut managed = self.initial(old, new);
        fields::remove(new, MANAGED_FIELDS);
        if managed.0.is_empty() && old.is_some() {
            return;
        }
        if !has_keys(Shape::Known(self.ty), new) {
            return fields::copy(new, old.unwrap_or(&Value::Null), MANAGED_FIELDS);
        }
        let zero = if old.is_none() { zero(self.ty) } else { Value::Null };
        self.change_owners(&mut managed, old.unwrap_or(&zero), new);
        managed.write(new);
    }

    /// The managed fields before the write: those that the client sent if they are valid, or else those of the old
    /// object.
    fn initial(&self, old: Option<&Value>, new: &Value) -> ManagedFields {
        let of_old = || old.and_then(ManagedFields::of).unwrap_or_default();
        if !self.subresource.is_empty() {
            return of_old();
        }
        if let [only] = fields::list(new, MANAGED_FIELDS)
            && is_reset(only)
        {
            return ManagedFields::default();
        }
        match ManagedFields::of(new) {
            Some(managed) if !managed.0.is_empty() => managed,
            _ => of_old(),
        }
    }

    /// Changes the owners of the fields that differ between two objects.
    pub(super) fn change_owners(&self, managed: &mut ManagedFields, old: &Value, new: &Value) {
        let write = WriteVersion {
            ty: self.ty,
            api_version: self.api_version,
            reset_fields: self.reset_fields,
            convert: self.convert,
        };
        let changes = Changes::of(managed, write, old, new);
        remove_changed(managed, None, &changes);
        let added = without_metadata(changes.own.added.union(&changes.own.modified));
        if !added.is_empty() {
            let manager = Manager {
                name: self.manager.to_owned(),
                operation: Operation::Update,
                api_version: self.api_version.to_owned(),
                subresource: self.subresource.to_owned(),
            };
            let kept = managed.0.remove(&manager).map(|owned| owned.set).unwrap_or_default();
            let owned = Owned {
                set: if kept.is_empty() { added } else { kept.union(&added) },
                api_version: self.api_version.to_owned(),
                time: Some(self.time.to_owned()),
            };
            managed.0.insert(manager, owned);
        }
        managed.limit_updates();
    }
}

/// Whether an entry is empty. A client sends a single empty entry to reset the managed fields.
fn is_reset(entry: &Value) -> bool {
    let is_set = |value: &Value| match value {
        Value::Null => false,
        Value::String(text) => !text.is_empty(),
        other => *other != json!({}),
    };
    entry.as_object().is_some_and(|entry| !entry.values().any(is_set))
}
