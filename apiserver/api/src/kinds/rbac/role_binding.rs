//! RoleBindings.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    kinds::definition::KindDef,
    shared::{metadata, role_bindings},
    status::Errors,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("rbac.authorization.k8s.io"),
    kind: Cow::Borrowed("RoleBinding"),

    name_rule: metadata::whole_segment,
    defaults: role_bindings::set_defaults,
    validate_create,
    validate_update,
    cells: role_bindings::cells,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    role_bindings::validate(object, &["Role", "ClusterRole"], true, errors);
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    validate_create(new, errors);
    role_bindings::validate_role_unchanged(new, old, errors);
}
