//! CSIStorageCapacities.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, text},
    kinds::definition::KindDef,
    meta,
    shared::{label_selector, resource_list},
    status::{Errors, Path},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("storage.k8s.io"),
    kind: Cow::Borrowed("CSIStorageCapacity"),
    validate_create,
    validate_update,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    label_selector::validate(get(object, "nodeTopology"), &Path::new("nodeTopology"), errors);
    let class = text(object, "storageClassName");
    errors.invalid_each(&Path::new("storageClassName"), class, meta::dns1123_subdomain(class));
    let capacity = get(object, "capacity");
    if resource_list::quantity(capacity).is_some_and(|quantity| quantity.sign() < 0) {
        let why = "must be greater than or equal to 0";
        errors.invalid(&Path::new("capacity"), capacity.clone(), why);
    }
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    validate_create(new, errors);
    let topology = get(new, "nodeTopology");
    if topology != get(old, "nodeTopology") {
        let shown = label_selector::shown(topology);
        errors.invalid_raw(&Path::new("nodeTopology"), shown, "field is immutable");
    }
    let class = "storageClassName";
    errors.immutable(&Path::new(class), get(new, class), get(old, class));
}
