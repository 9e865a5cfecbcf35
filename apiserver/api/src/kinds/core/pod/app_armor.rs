//! AppArmor profiles that a Pod has as an annotation and as a field.

use serde_json::{Value, json};

use crate::{
    fields::{ensure_object, get, list_mut, object_mut, text},
    shared::pod_spec::annotations::APP_ARMOR_PREFIX,
};

/// Sets the field from the annotation if only that is given. The server's strategy calls this when a Pod is created.
pub fn app_armor_fields(pod: &mut Value) {
    let annotations = get(pod, "/metadata/annotations").clone();
    let Some(spec) = object_mut(pod, "spec") else { return };
    if text(spec, "/os/name") == "windows" {
        return;
    }
    for key in ["initContainers", "containers"] {
        for container in list_mut(spec, key) {
            let profile =
                text(&annotations, &format!("{APP_ARMOR_PREFIX}{}", text(container, "name")));
            let Some(profile) = field(profile) else { continue };
            let Some(context) = ensure_object(container, "securityContext") else { continue };
            if context.get("appArmorProfile").is_none_or(Value::is_null) {
                context["appArmorProfile"] = profile;
            }
        }
    }
}

/// Converts an annotation to the value of the field; `None` if it is invalid.
fn field(profile: &str) -> Option<Value> {
    match profile {
        "runtime/default" => Some(json!({"type": "RuntimeDefault"})),
        "unconfined" => Some(json!({"type": "Unconfined"})),
        _ => {
            let name = profile.strip_prefix("localhost/").filter(|name| !name.is_empty())?;
            Some(json!({"type": "Localhost", "localhostProfile": name}))
        }
    }
}
