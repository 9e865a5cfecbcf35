//! `matchLabelKeys` and `mismatchLabelKeys` of Pod affinity and topology spread.

use serde_json::Value;

use crate::{
    fields::{get, list, text, texts},
    meta,
    status::{Errors, Path},
};

/// Validates label keys whose values the server takes from the labels of the Pod.
pub(crate) fn validate(
    holder: &Value,
    field: &str,
    selector: &Value,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let under = path.child(field);
    if list(holder, field).is_empty() {
        return;
    }
    if selector.is_null() {
        return errors.forbidden(&under, "must not be specified when labelSelector is not set");
    }
    for (at, key) in texts(holder, field).into_iter().enumerate() {
        errors.invalid_each(&under.index(at), key, meta::label_key(key));
    }
}

/// Checks that the selector has none of `matchLabelKeys` twice: the server adds each of them once to that of a Pod.
pub(crate) fn validate_not_selected(
    holder: &Value,
    selector: &Value,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let keys: std::collections::HashMap<&str, usize> =
        texts(holder, "matchLabelKeys").into_iter().zip(0..).collect();
    let mut seen = std::collections::HashSet::new();
    for key in list(selector, "matchExpressions").iter().map(|rule| text(rule, "key")) {
        let is_repeated = !seen.insert(key) || get(selector, "matchLabels").get(key).is_some();
        if is_repeated && let Some(at) = keys.get(key) {
            errors.invalid(
                &path.index(*at),
                key,
                "exists in both matchLabelKeys and labelSelector",
            );
        }
    }
}
