//! Writers of an object's versions, and the differences between them.

use api::fields::{list, text};
use jiff::Timestamp;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeSet;

use super::catalog::group_kind;
use super::timeline::Timeline;

/// Fields that change with every write, or repeat others.
const BOOKKEEPING: [&[&str]; 5] = [
    &["apiVersion"],
    &["metadata", "managedFields"],
    &["metadata", "resourceVersion"],
    &["metadata", "generation"],
    &["metadata", "annotations", "kubectl.kubernetes.io/last-applied-configuration"],
];
const HIDDEN: &str = "(hidden)";

/// An object as one write left it.
#[derive(Clone, Debug)]
pub struct Version {
    pub revision: i64,
    /// Absent for a deletion.
    pub object: Option<Value>,
    /// Time of the backup that has it; absent for the store.
    pub backup: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Operation {
    /// The oldest known version, which may have had others before it.
    Oldest,
    Created,
    Updated,
    Deleted,
}

/// A version, compared with the one before.
#[derive(Clone, Debug, Serialize)]
pub struct Entry {
    pub revision: i64,
    /// RFC 3339.
    pub time: Option<String>,
    pub operation: Operation,
    /// Field managers. Objects record neither users nor the writer of a deletion.
    pub writers: Vec<String>,
    /// Time of the backup that has it.
    pub backup: Option<String>,
    pub differences: Vec<Difference>,
    pub object: Option<Value>,
}

/// A changed field. An absent value is null.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Difference {
    pub path: String,
    pub old: Value,
    pub new: Value,
    #[serde(skip)]
    steps: Vec<String>,
}

/// Describes versions in their order. Of several with one revision, the first counts. No version after the revision
/// `complete_from` is missing.
pub fn describe(
    mut versions: Vec<Version>,
    complete_from: i64,
    timeline: &Timeline,
    shows_secrets: bool,
) -> Vec<Entry> {
    versions.sort_by_key(|version| version.revision);
    versions.dedup_by_key(|version| version.revision);
    let entry = |(at, version): (usize, &Version)| {
        let new = version.object.as_ref().unwrap_or(&Value::Null);
        let old = versions[..at].last().and_then(|before| before.object.as_ref());
        let old = old.filter(|old| old["metadata"]["uid"] == new["metadata"]["uid"]);
        let operation = match old {
            _ if new.is_null() => Operation::Deleted,
            Some(_) => Operation::Updated,
            None if at == 0 && version.revision <= complete_from => Operation::Oldest,
            None => Operation::Created,
        };
        let differences = old.map(|old| differences(old, new, shows_secrets)).unwrap_or_default();
        let writes = writes(old.unwrap_or(&Value::Null), new, &differences);
        let recorded = writes.iter().map(|write| text(write, "time").to_owned()).max();
        let writers: BTreeSet<_> =
            writes.iter().map(|write| text(write, "manager").to_owned()).collect();
        Entry {
            revision: version.revision,
            time: timeline.time_of(version.revision).map(|time| format!("{time:.3}")).or(recorded),
            operation,
            writers: writers.into_iter().collect(),
            backup: version.backup.map(|time| format!("{time:.0}")),
            differences,
            object: version.object.clone().filter(|object| shows_secrets || !is_secret(object)),
        }
    };
    versions.iter().enumerate().map(entry).collect()
}

fn is_secret(object: &Value) -> bool {
    group_kind(object) == ("", "Secret")
}

/// The entries of `managedFields` that record the change between two versions.
fn writes<'a>(old: &Value, new: &'a Value, differences: &[Difference]) -> Vec<&'a Value> {
    let (before, after) =
        (list(old, "/metadata/managedFields"), list(new, "/metadata/managedFields"));
    let is_same = |one: &Value, other: &Value| {
        ["manager", "operation", "subresource", "time"]
            .iter()
            .all(|field| one[field] == other[field])
    };
    let fresh: Vec<_> =
        after.iter().filter(|write| !before.iter().any(|known| is_same(known, write))).collect();
    if !fresh.is_empty() {
        return fresh;
    }
    // Times are in seconds, so a manager's second write within one shows only by the fields that it owns.
    let owns = |write: &Value, change: &Difference| {
        let mut steps = change.steps.iter().take_while(|step| !step.starts_with('['));
        let owned =
            steps.try_fold(&write["fieldsV1"], |fields, step| fields.get(format!("f:{step}")));
        owned.is_some() && !change.new.is_null()
    };
    let latest = after.iter().map(|write| text(write, "time")).max();
    let recent = after.iter().filter(|write| Some(text(write, "time")) == latest);
    recent.filter(|write| differences.iter().any(|change| owns(write, change))).collect()
}

/// The fields in which two versions of an object differ.
pub fn differences(old: &Value, new: &Value, shows_secrets: bool) -> Vec<Difference> {
    let mut found = Vec::new();
    compare(old, new, &mut Vec::new(), &mut found);
    if is_secret(new) && !shows_secrets {
        // Tools copy the data into annotations.
        let values = found.iter_mut().flat_map(|change| [&mut change.old, &mut change.new]);
        values.filter(|value| !value.is_null()).for_each(|value| *value = HIDDEN.into());
    }
    found
}

fn compare(old: &Value, new: &Value, steps: &mut Vec<String>, found: &mut Vec<Difference>) {
    if old == new || BOOKKEEPING.iter().any(|path| steps == path) {
        return;
    }
    let keys: BTreeSet<_> =
        [old, new].into_iter().filter_map(Value::as_object).flat_map(|map| map.keys()).collect();
    let children: Vec<_> = match (old, new) {
        (Value::Object(_) | Value::Null, Value::Object(_) | Value::Null) => {
            keys.into_iter().map(|key| (key.clone(), &old[key], &new[key])).collect()
        }
        (Value::Array(one), Value::Array(other)) => (0..one.len().max(other.len()))
            .map(|at| (format!("[{at}]"), &old[at], &new[at]))
            .collect(),
        _ => Vec::new(),
    };
    if children.is_empty() {
        found.push(Difference {
            path: steps.join(".").replace(".[", "["),
            old: old.clone(),
            new: new.clone(),
            steps: steps.clone(),
        });
    }
    for (step, old, new) in children {
        steps.push(step);
        compare(old, new, steps, found);
        steps.pop();
    }
}
