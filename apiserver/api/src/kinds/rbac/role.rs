//! Roles.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    kinds::definition::KindDef,
    shared::{metadata, policy_rules},
    status::Errors,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("rbac.authorization.k8s.io"),
    kind: Cow::Borrowed("Role"),

    name_rule: metadata::whole_segment,
    validate_create,
    validate_update: |new, _, errors| validate_create(new, errors),
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    policy_rules::validate(object, true, errors);
}
