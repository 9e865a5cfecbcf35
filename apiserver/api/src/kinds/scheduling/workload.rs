//! Workloads: templates from which a controller creates PodGroups.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, list, text},
    kinds::definition::KindDef,
    meta,
    shared::pod_group_spec::{self, immutable, required_name, union},
    status::{Errors, Path, ordered_as},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("scheduling.k8s.io"),
    kind: Cow::Borrowed("Workload"),
    update_checks_name: false,
    validate_create: |new, errors| validate(new, None, errors),
    validate_update: |new, old, errors| validate(new, Some(old), errors),
    cells: |row| vec![row.name(), row.age()],
    ..KindDef::DEFAULT
};

const TEMPLATES: &str = "podGroupTemplates";
const MAX_TEMPLATES: usize = 8;

fn validate(new: &Value, old: Option<&Value>, errors: &mut Errors) {
    let (new, old, path) = (get(new, "spec"), old.map(|old| get(old, "spec")), Path::new("spec"));
    let all = list(new, TEMPLATES);
    let differs = |key: &str| all.iter().any(|one| get(one, key) != get(&all[0], key));
    if differs("priorityClassName") || differs("priority") {
        errors.invalid(&path, Value::Null, "detected multiple priority configurations");
    }
    errors.declarative(|errors| {
        if all.is_empty() {
            union(&Value::Null, [TEMPLATES, "compositePodGroupTemplates"], &path, errors);
        }
        if let Some(reference) = immutable("controllerRef", new, old, &path, errors) {
            let path = path.child("controllerRef");
            if !text(reference, "apiGroup").is_empty() {
                required_name(reference, "apiGroup", meta::long_name, &path, errors);
            }
            required_name(reference, "kind", meta::path_segment, &path, errors);
            required_name(reference, "name", meta::path_segment, &path, errors);
        }
        templates(all, old.map(|old| list(old, TEMPLATES)), &path.child(TEMPLATES), errors);
    });
}

/// The template with the name of `one`.
fn find<'a>(all: &'a [Value], one: &Value) -> Option<&'a Value> {
    all.iter().find(|other| text(other, "name") == text(one, "name"))
}

fn templates(new: &[Value], old: Option<&[Value]>, path: &Path<'_>, errors: &mut Errors) {
    let before = errors.len();
    if new.len() > MAX_TEMPLATES {
        errors.too_many(path, new.len(), MAX_TEMPLATES);
    }
    if let Some(old) = old {
        for (at, _) in new.iter().enumerate().filter(|(_, one)| find(old, one).is_none()) {
            errors.forbidden(&path.index(at), "item may not be added");
        }
        for _ in old.iter().filter(|one| find(new, one).is_none()) {
            errors.forbidden(path, "item may not be removed");
        }
    }
    if errors.len() > before {
        return;
    }
    for (at, one) in new.iter().enumerate().filter(|(at, one)| find(&new[..*at], one).is_some()) {
        let shown = ordered_as("io.k8s.api.scheduling.v1beta1.PodGroupTemplate", one);
        errors.duplicate_raw(&path.index(at), shown);
    }
    for (at, one) in new.iter().enumerate() {
        required_name(one, "name", meta::short_name, &path.index(at), errors);
        pod_group_spec::validate(one, old.and_then(|old| find(old, one)), &path.index(at), errors);
    }
}
