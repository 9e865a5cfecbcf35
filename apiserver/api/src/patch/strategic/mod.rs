//! Strategic merge patches: merge patches that merge lists by their keys.
//!
//! *Directives* are fields of the patch that begin with `$`: `$patch: delete` or `$patch: replace` in an object or
//! item, `$retainKeys` (fields to keep), `$deleteFromPrimitiveList/x`, `$setElementOrder/x`.
//!
//! Example: with containers `[{name: a, image: x}]`, the patch `{containers: [{name: a, image: y}, {name: b, image:
//! z}]}` changes `a` and adds `b`. With `{name: a, $patch: delete}` it removes `a`.
//!
//! Errors have upstream's messages and status codes (400, 422 or 500).

mod directives;
mod merge;
mod order;
mod rule;

use serde_json::{Map, Value};

use super::{error::Error, managed_fields::without_managed_fields};
use crate::{
    codec::{self, ContentType},
    facts::Ty,
    fields,
    go_text::json_type,
};

/// Parses a patch. Also returns errors about duplicate fields.
pub fn parse(bytes: &[u8]) -> Result<(Value, Vec<String>), Error> {
    let malformed = || Error::BadRequest("invalid JSON patch".to_owned());
    if serde_json::from_slice::<serde::de::IgnoredAny>(bytes).is_err() {
        return Err(malformed());
    }
    let (value, problems) = codec::parse(bytes, ContentType::Json).map_err(|_| malformed())?;
    match value {
        Value::Object(_) => Ok((value, problems)),
        Value::Null => Ok((Value::Object(Map::new()), problems)),
        other => Err(Error::BadRequest(format!(
            "json: cannot unmarshal {} into Go value of type map[string]interface {{}}",
            json_type(&other)
        ))),
    }
}

/// Applies a patch to an object.
pub fn apply(ty: Ty<'_>, object: &Value, patch: &Value) -> Result<Value, Error> {
    let empty = Map::new();
    let object = object.as_object().unwrap_or(&empty).clone();
    let patch = patch.as_object().unwrap_or(&empty).clone();
    merge::merge_object(Some(ty), object, patch).map(Value::Object)
}

/// [`apply`] for a write whose managed fields are [recorded](super::Update) afterwards. Unless the patch names them,
/// the result has none, which stands for those of the old object.
pub fn apply_for_update(ty: Ty<'_>, object: &Value, patch: &Value) -> Result<Value, Error> {
    // Directives have the field's name at their end.
    if fields::entries(patch, "metadata").any(|(name, _)| name.ends_with("managedFields")) {
        return apply(ty, object, patch);
    }
    let patch = patch.as_object().cloned().unwrap_or_default();
    let object = without_managed_fields(object);
    merge::merge_object(Some(ty), object, patch).map(Value::Object)
}

/// Formats a patch for an error. Upstream quotes it after the merge, which removes nulls from the values that it adds.
pub fn printed(ty: Ty<'_>, object: &Value, patch: &Value) -> String {
    let mut patch = patch.clone();
    drop_added_nulls(Some(ty), object, &mut patch);
    super::printed(&patch)
}

fn drop_added_nulls(ty: Option<Ty<'_>>, object: &Value, patch: &mut Value) {
    let (Value::Object(_), Value::Object(changes)) = (object, &mut *patch) else {
        return directives::drop_nulls(patch);
    };
    for (name, change) in changes {
        let rule = rule::MergeRule::of(ty, name).ok();
        let ty = rule.as_ref().and_then(|rule| rule.ty);
        let (Value::Array(items), Value::Array(changed)) = (&object[name], &mut *change) else {
            drop_added_nulls(ty, &object[name], change);
            continue;
        };
        let Some(key) = rule.filter(|rule| rule.merges_items).map(|rule| rule.key) else {
            continue;
        };
        for change in changed.iter_mut().filter(|change| change.is_object()) {
            if let Some(item) = items.iter().find(|item| item[key] == change[key]) {
                drop_added_nulls(ty, item, change);
            }
        }
    }
}
