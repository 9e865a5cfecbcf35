//! DeviceClasses.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::get,
    kinds::definition::KindDef,
    meta,
    shared::devices,
    status::{Errors, Path},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("resource.k8s.io"),
    kind: Cow::Borrowed("DeviceClass"),
    update_checks_name: false,
    validate_create,
    validate_update,
    name_rule: |name, prefix| if prefix { Vec::new() } else { meta::long_name(name) },
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    devices::validate_selectors(spec, &path, errors);
    let under = path.child("config");
    for (at, config) in devices::items(spec, "config", &under, errors).iter().enumerate() {
        devices::validate_config(config, &under.index(at), errors);
    }
    if let Some(name) = get(spec, "extendedResourceName").as_str() {
        let at = path.child("extendedResourceName");
        if !name.contains('/') {
            let why = "a name must be a domain-prefixed path, such as 'example.com/my-prop'";
            errors.invalid(&at, name, why);
        }
        errors.invalid_each(&at, name, meta::qualified_name(&format!("requests.{name}")));
        if name.starts_with("requests.") {
            errors.invalid(&at, name, "must not have \"requests.\" prefix");
        }
        if name.contains("kubernetes.io/") {
            errors.invalid(&at, name, "must not have \"kubernetes.io/\" domain");
        }
    }
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    if get(new, "spec") != get(old, "spec") {
        validate_create(new, errors);
    }
}
