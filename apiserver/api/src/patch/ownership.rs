//! Changes of ownership: the rules that updates and server-side apply share.

use std::{collections::BTreeMap, mem, sync::LazyLock};

use serde_json::Value;

use super::{
    error::Conflict,
    field_path::Set,
    managed_fields::ManagedFields,
    manager::{Manager, Owned},
    reset_fields::ResetFields,
    typed::{Comparison, Shape},
    version_converter::VersionConverter,
};
use crate::facts::Ty;

/// Metadata without owners: every object has it, or the server sets it.
pub(super) const WITHOUT_OWNER: [&[&str]; 11] = [
    &["apiVersion"],
    &["kind"],
    &["metadata"],
    &["metadata", "name"],
    &["metadata", "namespace"],
    &["metadata", "creationTimestamp"],
    &["metadata", "selfLink"],
    &["metadata", "uid"],
    &["metadata", "generation"],
    &["metadata", "managedFields"],
    &["metadata", "resourceVersion"],
];

/// The version of a write, and the fields that it doesn't change.
#[derive(Clone, Copy)]
pub(super) struct WriteVersion<'a> {
    pub(super) ty: Ty<'a>,
    pub(super) api_version: &'a str,
    pub(super) reset_fields: ResetFields,
    pub(super) convert: &'a dyn VersionConverter,
}

/// Differences between two objects, in the version of the write and in those of the managers: fields may have other
/// names there.
pub(super) struct Changes {
    /// In the version of the write.
    pub(super) own: Comparison,
    others: BTreeMap<String, Comparison>,
}

impl Changes {
    /// Compares two objects in the versions of all managers. Managers of versions that no longer exist are removed.
    pub(super) fn of(
        managed: &mut ManagedFields,
        write: WriteVersion<'_>,
        old: &Value,
        new: &Value,
    ) -> Changes {
        let WriteVersion { ty, api_version, reset_fields, convert } = write;
        let own = reset_fields.compare(Shape::Known(ty), old, new);
        let mut others = BTreeMap::new();
        if managed.0.values().all(|owned| owned.api_version == api_version) {
            return Changes { own, others };
        }
        let mut old = old.clone();
        for key in ["apiVersion", "kind"] {
            // The zero value that a new object is compared with has no kind, which conversion needs.
            if let (None, Some(value)) = (old.get(key), new.get(key)) {
                old[key] = value.clone();
            }
        }
        managed.0.retain(|_, owned| {
            let version = &owned.api_version;
            if version == api_version || others.contains_key(version) {
                return true;
            }
            let (old, new) = (convert.convert(&old, version), convert.convert(new, version));
            let (Some((old, ty)), Some((new, _))) = (old, new) else { return false };
            others.insert(version.clone(), reset_fields.compare(Shape::Known(ty), &old, &new));
            true
        });
        Changes { own, others }
    }

    /// The differences in the version of a manager.
    fn in_version_of(&self, owned: &Owned) -> &Comparison {
        self.others.get(&owned.api_version).unwrap_or(&self.own)
    }
}

/// Removes metadata without owners from a set.
pub(super) fn without_metadata(set: Set) -> Set {
    static METADATA: LazyLock<Set> = LazyLock::new(|| {
        let mut metadata = Set::default();
        WITHOUT_OWNER.into_iter().for_each(|path| metadata.insert_fields(path));
        metadata
    });
    set.difference(&METADATA)
}

/// Returns the fields of other managers that a write changes.
pub(super) fn conflicts(
    managed: &ManagedFields,
    writer: &Manager,
    changes: &Changes,
) -> Vec<Conflict> {
    let others = managed.0.iter().filter(|(manager, _)| *manager != writer);
    others
        .flat_map(|(manager, owned)| {
            let change = changes.in_version_of(owned);
            let changed = owned
                .set
                .intersection(&change.modified)
                .union(&owned.set.intersection(&change.added));
            let manager = manager.describe();
            changed.paths().into_iter().map(move |path| Conflict { manager: manager.clone(), path })
        })
        .collect()
}

/// Removes changed fields from all managers except the writer.
pub(super) fn remove_changed(
    managed: &mut ManagedFields,
    writer: Option<&Manager>,
    changes: &Changes,
) {
    for (manager, owned) in &mut managed.0 {
        if Some(manager) != writer {
            let change = changes.in_version_of(owned);
            let changed = [&change.modified, &change.added, &change.removed];
            owned.set = changed.into_iter().fold(mem::take(&mut owned.set), Set::difference);
        }
    }
    managed.drop_empty();
}
