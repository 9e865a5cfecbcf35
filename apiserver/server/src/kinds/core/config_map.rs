//! ConfigMaps: size limit and immutability.

use api::status::FieldError;
use parking_lot::RwLock;
use serde_json::Value;
use std::collections::BTreeMap;

use crate::fields;
use crate::strategy::{Ctx, Strategy};

/// Maximum size of the data in bytes.
const MAX_BYTES: usize = 1 << 20;

pub(crate) const STRATEGY: &dyn Strategy = &ConfigMap;

/// Validates a ConfigMap. Each line of the error is one cause.
type Check = fn(&Value) -> Result<(), String>;

static CHECKS: RwLock<BTreeMap<(&str, &str), Check>> = RwLock::new(BTreeMap::new());

/// Lets the servers of this process refuse invalid data in the ConfigMap, given by namespace and name, that
/// configures another component.
pub fn check_config_map(name: (&'static str, &'static str), check: Check) {
    CHECKS.write().insert(name, check);
}

struct ConfigMap;

impl Strategy for ConfigMap {
    fn validate(&self, _ctx: &Ctx<'_>, object: &Value, old: Option<&Value>) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let bytes = data_bytes(object, "/data", false) + data_bytes(object, "/binaryData", true);
        if bytes > MAX_BYTES {
            errors.push(FieldError::too_long("[]", MAX_BYTES));
        }
        if let Some(old) = old {
            check_immutable(object, old, &["data", "binaryData"], &mut errors);
        }
        let name =
            (fields::text(object, "/metadata/namespace"), fields::text(object, "/metadata/name"));
        let check = CHECKS.read().iter().find(|(one, _)| **one == name).map(|(_, check)| *check);
        if let Some(check) = check
            && old.is_none_or(|old| old["data"] != object["data"])
            && let Err(causes) = check(object)
        {
            errors.extend(causes.lines().map(|cause| FieldError::invalid_omitted("data", cause)));
        }
        errors
    }
}

/// Rejects changes of an object marked `immutable`, and removing the mark.
pub(crate) fn check_immutable(
    new: &Value,
    old: &Value,
    keys: &[&str],
    errors: &mut Vec<FieldError>,
) {
    if !fields::flag(old, "/immutable") {
        return;
    }
    let text = "field is immutable when `immutable` is set";
    if !fields::flag(new, "/immutable") {
        errors.push(FieldError::forbidden("immutable", text));
    }
    for key in keys {
        if new.get(key) != old.get(key) {
            errors.push(FieldError::forbidden(key, text));
        }
    }
}

/// Total size of a map's values in bytes, after base64 decoding if `encoded`.
pub(crate) fn data_bytes(object: &Value, path: &str, encoded: bool) -> usize {
    let map = object.pointer(path).and_then(Value::as_object);
    let lengths = map.into_iter().flatten().map(|(_, value)| value.as_str().map_or(0, str::len));
    let total: usize = lengths.sum();
    if encoded { total / 4 * 3 } else { total }
}
