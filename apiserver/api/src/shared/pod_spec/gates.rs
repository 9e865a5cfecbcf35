//! Readiness gates, scheduling gates and the scheduling group.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::{
    fields::{get, has, list, text},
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

pub(crate) fn scheduling_group(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("schedulingGroup.podGroupName");
    if let Some(name) = get(spec, "/schedulingGroup/podGroupName").as_str() {
        errors.invalid_each(&path, name, meta::dns1123_subdomain(name));
    } else if has(spec, "schedulingGroup") {
        errors.invalid(&path, Value::Null, "must specify one of: `podGroupName`");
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
