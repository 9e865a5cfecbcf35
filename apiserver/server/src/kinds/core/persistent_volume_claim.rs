//! PersistentVolumeClaims: initial phase, and synchronized `dataSource` and `dataSourceRef`.

use serde_json::{Value, json};

use crate::fields;
use crate::strategy::{Ctx, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &PersistentVolumeClaim;

struct PersistentVolumeClaim;

impl Strategy for PersistentVolumeClaim {
    fn rules(&self) -> Rules {
        Rules {
            returns_deleted: true,
            disabled_fields: &["/status/healthStatus"],
            ..Rules::DEFAULT
        }
    }

    fn prepare_create(&self, _ctx: &Ctx<'_>, object: &mut Value) {
        fields::set(object, "/status", json!({"phase": "Pending"}));
        data_sources(object, &Value::Null);
    }

    fn prepare_update(&self, _ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
        data_sources(object, old);
    }
}

/// Copies `dataSource` and `dataSourceRef` to each other; drops a `dataSource` of an unsupported kind.
fn data_sources(object: &mut Value, old: &Value) {
    let (source, reference) = ("/spec/dataSource", "/spec/dataSourceRef");
    // Feature gate CrossNamespaceVolumeDataSource is disabled, so such a reference has no effect.
    if !fields::text(object, "/spec/dataSourceRef/namespace").is_empty()
        && !fields::has(old, reference)
    {
        fields::remove(object, reference);
    }
    let is_in_use =
        fields::has(old, source) || fields::has(old, reference) || fields::has(object, reference);
    if !is_in_use && object.pointer(source).is_some_and(|source| !usable(source)) {
        fields::remove(object, source);
    }
    let from = match (fields::has(object, source), fields::has(object, reference)) {
        (true, false) => (reference, source),
        (false, true) => (source, reference),
        _ => return,
    };
    let copy = object.pointer(from.1).cloned().unwrap_or_default();
    fields::set(object, from.0, copy);
}

/// Whether a volume can be created from this source without a volume populator.
fn usable(source: &Value) -> bool {
    matches!(
        (fields::text(source, "/apiGroup"), fields::text(source, "/kind")),
        ("", "PersistentVolumeClaim") | ("snapshot.storage.k8s.io", "VolumeSnapshot")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_source_and_data_source_ref_are_synchronized() {
        let settled = |spec: Value| {
            let mut object = json!({"spec": spec});
            data_sources(&mut object, &Value::Null);
            object["spec"].take()
        };
        let other = json!({"apiGroup": "example.com", "kind": "Populator", "name": "p"});
        let both = json!({"dataSource": other, "dataSourceRef": other});
        assert_eq!(settled(json!({"dataSourceRef": other})), both);
        assert_eq!(settled(json!({"dataSource": other})), json!({}));
        let foreign = json!({"kind": "PersistentVolumeClaim", "name": "p", "namespace": "x"});
        assert_eq!(settled(json!({"dataSourceRef": foreign})), json!({}));
    }
}
