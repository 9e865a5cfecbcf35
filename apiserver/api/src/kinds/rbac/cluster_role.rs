//! ClusterRoles.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, list},
    kinds::definition::KindDef,
    shared::{label_selector, metadata, policy_rules},
    status::{Errors, Path},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("rbac.authorization.k8s.io"),
    kind: Cow::Borrowed("ClusterRole"),

    name_rule: metadata::whole_segment,
    validate_create,
    validate_update: |new, _, errors| validate_create(new, errors),
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    policy_rules::validate(object, false, errors);
    let path = Path::new("aggregationRule");
    let path = path.child("clusterRoleSelectors");
    let rule = get(object, "aggregationRule");
    if !rule.is_null() && list(rule, "clusterRoleSelectors").is_empty() {
        let why = "at least one clusterRoleSelector required if aggregationRule is non-nil";
        errors.required(&path, why);
    }
    for (at, selector) in list(rule, "clusterRoleSelectors").iter().enumerate() {
        let (path, before) = (path.index(at), errors.len());
        label_selector::validate(selector, &path, errors);
        if errors.len() > before {
            errors.invalid(&path, Value::Null, "invalid label selector.");
        }
    }
}
