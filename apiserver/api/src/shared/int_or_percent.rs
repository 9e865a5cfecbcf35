//! Fields that are a number or a percentage (`intstr.IntOrString`).

use serde_json::Value;

use crate::status::{Errors, Path};

pub(crate) fn validate(value: &Value, path: &Path<'_>, errors: &mut Errors) {
    match value {
        Value::String(text) => {
            let digits = text.strip_suffix('%').unwrap_or_default();
            if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
                let why = "a valid percent string must be a numeric string followed by an ending \
                           '%' (e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')";
                errors.invalid(path, text.as_str(), why);
            }
        }
        other => errors.not_negative(path, other.as_i64()),
    }
}

/// Rejects percentages above 100.
pub(crate) fn validate_at_most_100_percent(value: &Value, path: &Path<'_>, errors: &mut Errors) {
    let percent = value.as_str().and_then(|t| t.strip_suffix('%')).and_then(|t| t.parse().ok());
    if percent.is_some_and(|percent: u64| percent > 100) {
        errors.invalid(path, value.clone(), "must not be greater than 100%");
    }
}

/// The number; that of a percentage is its value in percent, and a text of digits counts too.
pub(crate) fn number(value: &Value) -> i64 {
    let Some(text) = value.as_str() else { return value.as_i64().unwrap_or(0) };
    let percent = text.strip_suffix('%').filter(|t| t.bytes().all(|b| b.is_ascii_digit()));
    percent.unwrap_or(text).parse().unwrap_or(0)
}
