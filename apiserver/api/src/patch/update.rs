//! [`Update`]: the managed fields after a write that isn't server-side apply.

use serde_json::{Value, json, value::RawValue};

use super::{
    created,
    entry::{Entry, TextEntry},
    field_path::Set,
    managed_fields::{MAX_UPDATES, ManagedFields},
    manager::{Manager, Operation, Owned},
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

    /// [`record`](Self::record) for a new object of a built-in kind that has no managed fields. Returns them as JSON.
    pub fn of_created(&self, new: &Value) -> Option<String> {
        if !has_keys(Shape::Known(self.ty), new) {
            return None;
        }
        let Some(reset) = self.reset_fields.paths() else {
            let mut managed = ManagedFields::default();
            self.change_owners(&mut managed, &zero(self.ty), new);
            return managed.to_text(Vec::new());
        };
        let fields = RawValue::from_string(created::fields(self.ty, new, reset)?).ok()?;
        serde_json::to_string(&[Entry::new(
            &self.as_manager(),
            &self.owner_of(Set::default()),
            fields,
        )])
        .ok()
    }

    /// [`record`](Self::record) for objects without their managed fields, which are about half of an object: takes those
    /// of `old` as JSON, and returns those of `new`. Entries that the write doesn't concern are not decoded.
    pub fn of_changed(&self, (old, entries): (&Value, &str), new: &Value) -> Option<String> {
        let needs_no_tree = |all: &Vec<TextEntry<'_>>| {
            (1..MAX_UPDATES).contains(&all.len())
                && all.iter().all(|entry| entry.api_version == self.api_version)
                && has_keys(Shape::Known(self.ty), new)
// A write to `scale` can leave a manager with two entries, of which decoding keeps one.
&& all.iter().all(|entry| all.iter().filter(|other| other.is_update_of(&entry.manager, &entry.subresource)).count() < 2)
        };
        if let Some(all) = serde_json::from_str(entries).ok().filter(needs_no_tree) {
            let changes = Changes::of(&mut ManagedFields::default(), self.version(), old, new);
            let changed = [&changes.own.added, &changes.own.modified, &changes.own.removed];
            let (concerned, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|entry| {
                entry.is_update_of(self.manager, self.subresource)
                    || entry.may_be_changed_by(changed)
            });
            let concerned: Vec<Value> = concerned.iter().map(TextEntry::to_value).collect();
            let mut managed = ManagedFields::decode(&concerned)?;
            self.assign(&mut managed, changes);
            return managed.to_text(others);
        }
        let (mut old, mut new) = (old.clone(), new.clone());
        fields::set(&mut old, MANAGED_FIELDS, serde_json::from_str::<Value>(entries).ok()?);
        self.record(Some(&old), &mut new);
        fields::find(&new, MANAGED_FIELDS).map(Value::to_string)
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
        let changes = Changes::of(managed, self.version(), old, new);
        self.assign(managed, changes);
    }

    /// Takes changed fields from their owners, and gives them to the manager.
    fn assign(&self, managed: &mut ManagedFields, changes: Changes) {
        remove_changed(managed, None, &changes);
        let added = without_metadata(changes.own.added.union(&changes.own.modified));
        if !added.is_empty() {
            let manager = self.as_manager();
            let kept = managed.0.remove(&manager).map(|owned| owned.set).unwrap_or_default();
            let set = if kept.is_empty() { added } else { kept.union(&added) };
            managed.0.insert(manager, self.owner_of(set));
        }
        managed.limit_updates();
    }

    fn version(&self) -> WriteVersion<'_> {
        let Self { ty, api_version, reset_fields, convert, .. } = *self;
        WriteVersion { ty, api_version, reset_fields, convert }
    }

    fn as_manager(&self) -> Manager {
        Manager {
            name: self.manager.to_owned(),
            operation: Operation::Update,
            api_version: self.api_version.to_owned(),
            subresource: self.subresource.to_owned(),
        }
    }

    fn owner_of(&self, set: Set) -> Owned {
        Owned { set, api_version: self.api_version.to_owned(), time: Some(self.time.to_owned()) }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{codec::tests::recorded, facts::registry, patch::no_other_version};

    fn update<'a>(ty: Ty<'a>, manager: &'a str, reset_fields: ResetFields) -> Update<'a> {
        let (time, convert) = ("2026-01-02T00:00:00Z", &no_other_version);
        Update { manager, subresource: "", time, ty, api_version: "v1", reset_fields, convert }
    }

    /// Checks that writes have the same managed fields as text as in their objects. Returns the number of entries at the end.
    fn check(name: &str, writes: &[(Update<'_>, Value)]) -> usize {
        let (mut whole, mut bare, mut entries) = (None, None, None::<String>);
        for (update, object) in writes {
            let mut new = object.clone();
            fields::remove(&mut new, MANAGED_FIELDS);
            entries = match &bare {
                None => update.of_created(&new),
                Some(old) => entries.and_then(|entries| update.of_changed((old, &entries), &new)),
            };
            bare = Some(new.clone());
            update.record(whole.as_ref(), &mut new);
            let expected = fields::find(&new, MANAGED_FIELDS).map(Value::to_string);
            assert_eq!(entries, expected, "{name}, written by {}", update.manager);
            whole = Some(new);
        }
        whole.map_or(0, |object| fields::list(&object, MANAGED_FIELDS).len())
    }

    #[test]
    fn recorded_objects_of_all_kinds_have_the_same_owners_as_text() {
        let mut all = recorded();
        all.retain(|one| one.ty.child("metadata").is_some_and(|(_, ty)| ty.child("uid").is_some()));
        let mut entries = 0;
        for (one, next) in all.iter().zip(&all[1..]) {
            let next = if next.ty.id() == one.ty.id() { next } else { one };
            for reset in [ResetFields::None, ResetFields::Status, ResetFields::SpecAndLabels] {
                let mut labelled = one.json.clone();
                fields::set(&mut labelled, "/metadata/labels/a~1b", "c");
                let objects = [("a", one.json.clone()), ("b", labelled), ("c", next.json.clone())];
                let writes = objects.map(|(name, object)| (update(one.ty, name, reset), object));
                entries += check(&one.name, &writes);
            }
        }
        assert!(entries > 3 * all.len(), "{entries} entries of {} objects", all.len());
    }

    #[test]
    fn duplicate_items_odd_names_and_many_managers_have_the_same_owners_as_text() {
        let ty = registry().kind("", "v1", "Pod").expect("a kind");
        let names: Vec<String> = (0..MAX_UPDATES + 3).map(|at| format!("m{at:02}")).collect();
        let ports = [80, 443, 80].map(|port| json!({"containerPort": port}));
        let pod = json!({"metadata": {"finalizers": ["b", "a", "b"], "labels": {"\"é\n": "0"}},
            "spec": {"containers": [{"name": "c", "ports": ports}]}});
        let mut pod = crate::codec::canonicalize(ty, pod).expect("a Pod");
        let writes = names.iter().map(|name| {
            pod["metadata"]["labels"][name] = "x".into();
            pod["metadata"]["labels"]["\"é\n"] = name.as_str().into();
            (update(ty, name, ResetFields::Status), pod.clone())
        });
        assert_eq!(check("a Pod", &writes.collect::<Vec<_>>()), MAX_UPDATES);
    }
}
