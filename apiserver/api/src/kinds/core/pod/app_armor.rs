//! AppArmor profiles that a new Pod has only as annotations. The server's strategy calls both functions.

use serde_json::Value;

use crate::{
    fields::{get, list, list_mut, set, text},
    shared::pod_spec::annotations::{
        app_armor_field, app_armor_warning, sole_app_armor_annotation,
    },
};

const CONTAINERS: [&str; 2] = ["/spec/initContainers", "/spec/containers"];

/// Sets the fields from the annotations.
pub fn app_armor_fields(pod: &mut Value) {
    if text(pod, "/spec/os/name") == "windows" {
        return;
    }
    for key in CONTAINERS {
        let field = |container| {
            app_armor_field(sole_app_armor_annotation(
                get(pod, "metadata"),
                get(pod, "spec"),
                container,
            )?)
        };
        let fields: Vec<Option<Value>> = list(pod, key).iter().map(field).collect();
        for (container, field) in list_mut(pod, key).iter_mut().zip(fields) {
            if let Some(field) = field {
                set(container, "/securityContext/appArmorProfile", field);
            }
        }
    }
}

/// Warns about the annotations, before they are copied to the fields.
pub fn app_armor_warnings(pod: &Value) -> Vec<String> {
    if text(pod, "/spec/os/name") == "windows" {
        return Vec::new();
    }
    let containers = CONTAINERS.into_iter().flat_map(|key| list(pod, key));
    containers
        .filter_map(|container| {
            app_armor_warning(get(pod, "metadata"), get(pod, "spec"), container, "metadata")
        })
        .collect()
}
