//! `metadata.managedFields`: the managers of an object, and the fields that each of them owns.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::{
    entry::{Entry, TextEntry},
    field_path::Set,
    manager::{Manager, Operation, Owned},
};
use crate::{fields, go_text::group_version_kind};

/// Entries of updates. Above this limit, the oldest ones are combined.
pub(super) const MAX_UPDATES: usize = 10;

/// Manager of the entry that combines the oldest updates.
const OLDEST_UPDATES: &str = "ancient-changes";

/// The managers of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ManagedFields(pub(super) BTreeMap<Manager, Owned>);

impl ManagedFields {
    /// Decodes the managed fields of an object; `None` if they are invalid.
    pub(super) fn of(object: &Value) -> Option<ManagedFields> {
        match fields::get(object, "/metadata/managedFields") {
            Value::Null => Some(ManagedFields::default()),
            entries => ManagedFields::decode(entries.as_array()?),
        }
    }

    pub(super) fn decode(entries: &[Value]) -> Option<ManagedFields> {
        let mut out = BTreeMap::new();
        for entry in entries {
            let text = |key: &str| fields::text(entry, key);
            let operation = match text("operation") {
                "Apply" => Operation::Apply,
                "Update" => Operation::Update,
                _ => return None,
            };
            let api_version = text("apiVersion").to_owned();
            if api_version.is_empty() || text("fieldsType") != "FieldsV1" {
                return None;
            }
            let set = match fields::get(entry, "fieldsV1") {
                Value::Null => Set::default(),
                value => Set::from_value(value)?,
            };
            let time = fields::get(entry, "time").as_str().map(str::to_owned);
            let manager = Manager {
                name: text("manager").to_owned(),
                operation,
                api_version: match operation {
                    Operation::Apply => String::new(),
                    Operation::Update => api_version.clone(),
                },
                subresource: text("subresource").to_owned(),
            };
            out.insert(manager, Owned { set, api_version, time });
        }
        Some(ManagedFields(out))
    }

    /// Sets the managed fields of an object.
    pub(super) fn write(&self, object: &mut Value) {
        let entries = self.encode();
        let Some(object) = object.as_object_mut() else { return };
        let metadata = object.entry("metadata").or_insert_with(|| Value::Object(Map::new()));
        let Some(metadata) = metadata.as_object_mut() else { return };
        if entries.is_empty() {
            metadata.remove("managedFields");
        } else {
            metadata.insert("managedFields".to_owned(), Value::Array(entries));
        }
    }

    fn encode(&self) -> Vec<Value> {
        let entries = self.0.iter().map(|(manager, owned)| Entry::new(manager, owned, &owned.set));
        let mut entries: Vec<_> = entries.collect();
        entries.sort_by(|one, other| one.rank().cmp(&other.rank()));
        entries.iter().filter_map(|entry| serde_json::to_value(entry).ok()).collect()
    }

    /// Encodes the managed fields as JSON, together with other entries; `None` if there are none.
    pub(super) fn to_text(&self, others: Vec<TextEntry<'_>>) -> Option<String> {
        let sets = self.0.values().map(|owned| serde_json::value::to_raw_value(&owned.set));
        let sets: Vec<_> = sets.collect::<Result<_, _>>().ok()?;
        let own = self
            .0
            .iter()
            .zip(&sets)
            .map(|((manager, owned), set)| Entry::new(manager, owned, &**set));
        let mut entries: Vec<TextEntry<'_>> = own.chain(others).collect();
        entries.sort_by(|one, other| one.rank().cmp(&other.rank()));
        serde_json::to_string(&entries).ok().filter(|_| !entries.is_empty())
    }

    /// Removes managers that own no fields.
    pub(super) fn drop_empty(&mut self) {
        self.0.retain(|_, owned| !owned.set.is_empty());
    }

    /// Combines the oldest updates of a version in one entry if there are more than [`MAX_UPDATES`].
    pub(super) fn limit_updates(&mut self) {
        if self.0.len() <= MAX_UPDATES {
            return;
        }
        let mut updates: Vec<(String, Manager)> = self
            .0
            .iter()
            .filter(|(manager, _)| manager.operation == Operation::Update)
            .map(|(manager, owned)| (owned.time.clone().unwrap_or_default(), manager.clone()))
            .collect();
        let mut count = updates.len();
        updates.sort();
        let mut first: BTreeMap<String, Manager> = BTreeMap::new();
        for (_, manager) in updates {
            if count <= MAX_UPDATES {
                return;
            }
            let version = manager.api_version.clone();
            let Some(start) = first.get(&version) else {
                first.insert(version, manager);
                continue;
            };
            let combined = Manager {
                name: OLDEST_UPDATES.to_owned(),
                operation: Operation::Update,
                api_version: version,
                subresource: String::new(),
            };
            if let Some(owned) = self.0.remove(start) {
                self.0.entry(combined.clone()).or_insert(owned);
            }
            if let Some(owned) = self.0.remove(&manager)
                && let Some(into) = self.0.get_mut(&combined)
            {
                into.set = owned.set.union(&into.set);
                into.time = owned.time;
            }
            count -= 1;
        }
    }
}

/// Copies the fields of an object without its managed fields, which are about half of it.
pub(super) fn without_managed_fields(object: &Value) -> Map<String, Value> {
    let copy = |(name, value): (&String, &Value)| (name.clone(), value.clone());
    let fields = fields::entries(object, "").map(|(name, value)| match value {
        Value::Object(metadata) if name == "metadata" => {
            let rest = metadata.iter().filter(|(name, _)| *name != "managedFields");
            (name.clone(), Value::Object(rest.map(copy).collect()))
        }
        _ => copy((name, value)),
    });
    fields.collect()
}

/// `namespace/name; group/version, Kind=kind`, as errors name an object.
pub fn object_reference(object: &Value) -> String {
    let text = |path: &str| fields::text(object, path);
    let (namespace, name) = (text("/metadata/namespace"), text("/metadata/name"));
    format!("{namespace}/{name}; {}", group_version_kind(text("apiVersion"), text("kind")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn manager(name: &str) -> Manager {
        Manager {
            name: name.to_owned(),
            operation: Operation::Update,
            api_version: "v1".to_owned(),
            subresource: String::new(),
        }
    }

    #[test]
    fn the_oldest_updates_are_combined() {
        let mut managed = ManagedFields::default();
        for at in 0..12 {
            let mut set = Set::default();
            set.insert_fields(&["data", &format!("k{at}")]);
            let time = Some(format!("2026-01-01T00:00:{at:02}Z"));
            let owned = Owned { set, api_version: "v1".to_owned(), time };
            managed.0.insert(manager(&format!("m{at}")), owned);
        }
        managed.limit_updates();
        assert_eq!(managed.0.len(), 10);
        let combined = &managed.0[&manager(OLDEST_UPDATES)];
        let set = json!({"f:data": {"f:k0": {}, "f:k1": {}, "f:k2": {}}});
        assert_eq!(json!(combined.set), set);
        assert_eq!(combined.time.as_deref(), Some("2026-01-01T00:00:02Z"));
    }

    #[test]
    fn invalid_entries_are_detected() {
        let object = json!({"metadata": {"managedFields": [{"manager": "x"}]}});
        assert!(ManagedFields::of(&object).is_none());
    }
}
