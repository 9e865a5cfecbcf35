//! Readiness gates and scheduling gates.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::{
    fields::{list, text},
    meta,
    status::{Errors, Path},
};

pub(crate) fn readiness_gates(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("readinessGates");
    for (at, gate) in list(spec, "readinessGates").iter().enumerate() {
        let kind = text(gate, "conditionType");
        errors.invalid_each(
            &path.index(at).child("conditionType"),
            kind,
            meta::qualified_name(kind),
        );
    }
}

pub(crate) fn scheduling_gates(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("schedulingGates");
    let mut seen = BTreeSet::new();
    for (at, gate) in list(spec, "schedulingGates").iter().enumerate() {
        let path = path.index(at);
        let name = text(gate, "name");
        errors.invalid_each(&path, name, meta::qualified_name(name));
        if !seen.insert(name) {
            errors.duplicate(&path, name);
        }
    }
}
