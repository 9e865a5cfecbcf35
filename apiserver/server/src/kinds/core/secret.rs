//! Secrets: `stringData` is merged into `data`, the type is immutable, and so are Secrets marked `immutable`.

use api::status::FieldError;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::config_map::{check_immutable, data_bytes};
use crate::fields;
use crate::strategy::{Ctx, FieldSelectorError, Rules, Strategy};

/// Maximum size of the data in bytes.
const MAX_BYTES: usize = 1 << 20;

pub(crate) const STRATEGY: &dyn Strategy = &Secret;

struct Secret;

impl Strategy for Secret {
    fn rules(&self) -> Rules {
        Rules {
            selectable_fields: &["type"],
            field_selector_error: FieldSelectorError::NotSupported,
            ..Rules::DEFAULT
        }
    }

    /// `stringData` must be merged before managed fields are updated, because it has no owner.
    fn normalize(&self, object: &mut Value) {
        merge_string_data(object);
    }

    fn prepare_create(&self, _ctx: &Ctx<'_>, object: &mut Value) {
        merge_string_data(object);
    }

    fn prepare_update(&self, _ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
        merge_string_data(object);
        if fields::text(object, "/type").is_empty() {
            fields::copy(object, old, "/type");
        }
    }

    fn validate(&self, _ctx: &Ctx<'_>, object: &Value, old: Option<&Value>) -> Vec<FieldError> {
        let mut errors = Vec::new();
        if data_bytes(object, "/data", true) > MAX_BYTES {
            errors.push(FieldError::too_long("data", MAX_BYTES));
        }
        if let Some(old) = old {
            if fields::text(object, "/type") != fields::text(old, "/type") {
                let wrong = Value::from(fields::text(object, "/type"));
                errors.push(FieldError::invalid("type", wrong, "field is immutable"));
            }
            check_immutable(object, old, &["data"], &mut errors);
        }
        errors
    }
}

/// Merges `stringData` into `data`.
pub(crate) fn merge_string_data(object: &mut Value) {
    let Some(Value::Object(strings)) = fields::remove(object, "/stringData") else { return };
    for (key, value) in strings {
        let text = value.as_str().unwrap_or_default();
        if !object.get("data").is_some_and(Value::is_object) {
            fields::set(object, "/data", Value::Object(serde_json::Map::new()));
        }
        if let Some(data) = object.get_mut("data").and_then(Value::as_object_mut) {
            data.insert(key, STANDARD.encode(text).into());
        }
    }
}
