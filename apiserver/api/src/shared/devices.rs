//! Parts of device classes, claims and slices: names, selectors, configuration, taints.

use std::collections::HashSet;

use cel::limits;
use serde_json::Value;

use crate::{
    cel_library::device_selector::DeviceSelector,
    fields::{get, has, list, text, texts},
    meta,
    status::{Errors, FieldError, Path},
};

/// Bytes of a selector's expression.
const MAX_EXPRESSION: usize = 10 << 10;

const MAX_POOL_NAME: usize = 253;

const MAX_DOMAIN: usize = 63;

const MAX_IDENTIFIER: usize = 32;

/// Bytes of configuration for a driver.
const MAX_PARAMETERS: usize = 10 << 10;

/// Items of lists in classes and claims.
const MAX_ITEMS: usize = 32;

const MAX_BINDING_CONDITIONS: usize = 4;

pub(crate) const TAINT_EFFECTS: [&str; 3] = ["NoExecute", "NoSchedule", "None"];

/// Checks the name of a driver, which may have upper-case letters.
pub(crate) fn driver_name_errors(name: &str) -> Vec<String> {
    let pattern = "an RFC 1123 subdomain must consist of alphanumeric characters, '-' or '.', and must start \
         and end with an alphanumeric character (e.g. 'Example.com', regex used for validation is \
         '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')";
    meta::long_name_with(&name.to_lowercase(), pattern)
}

/// Validates the name of a driver where upstream has hand-written validation.
pub(crate) fn validate_driver(name: &str, path: &Path<'_>, errors: &mut Errors) {
    if name.is_empty() {
        errors.required(path, "");
        return;
    }
    if name.len() > MAX_DOMAIN {
        errors.too_long(path, MAX_DOMAIN);
    }
    errors.invalid_each(path, name, meta::dns1123_subdomain(&name.to_lowercase()));
}

/// Validates the name of a driver where upstream has declarative validation.
pub(crate) fn validate_driver_format(name: &str, path: &Path<'_>, errors: &mut Errors) {
    errors.declarative(|errors| {
        if name.is_empty() {
            errors.required(path, "");
            return;
        }
        errors.invalid_each(path, name, driver_name_errors(name));
        if name.chars().count() > MAX_DOMAIN {
            let why = format!("may not be more than {MAX_DOMAIN} characters");
            errors.push(FieldError::too_long(&path.to_string(), MAX_DOMAIN).because(&why));
        }
    });
}

/// Validates a JSON object that the driver interprets.
pub(crate) fn validate_parameters(value: &Value, path: &Path<'_>, errors: &mut Errors) {
    match value {
        Value::Null => errors.required(path, ""),
        value if value.to_string().len() > MAX_PARAMETERS => errors.too_long(path, MAX_PARAMETERS),
        Value::Object(_) => {}
        _ => errors.invalid(path, "<value omitted>", "must be a valid JSON object"),
    }
}

pub(crate) fn validate_config(config: &Value, path: &Path<'_>, errors: &mut Errors) {
    let opaque = get(config, "opaque");
    let path = path.child("opaque");
    if opaque.is_null() {
        errors.required(&path, "");
        return;
    }
    validate_driver_format(text(opaque, "driver"), &path.child("driver"), errors);
    validate_parameters(get(opaque, "parameters"), &path.child("parameters"), errors);
}

pub(crate) fn validate_selectors(holder: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("selectors");
    for (at, selector) in items(holder, "selectors", &path, errors).iter().enumerate() {
        let path = path.index(at);
        let path = path.child("cel");
        if has(selector, "cel") {
            let expression = text(get(selector, "cel"), "expression");
            validate_expression(expression, &path.child("expression"), errors);
        } else {
            errors.required(&path, "");
        }
    }
}

fn validate_expression(expression: &str, path: &Path<'_>, errors: &mut Errors) {
    if expression.len() > MAX_EXPRESSION {
        errors.too_long(path, MAX_EXPRESSION);
        return;
    }
    match DeviceSelector::compile(expression) {
        Ok(selector) if selector.max_cost() > limits::DEVICE_SELECTOR => {
            errors.forbidden(path, "too complex, exceeds cost limit");
        }
        Ok(_) => {}
        Err(why) => errors.invalid(path, expression, &why),
    }
}

/// The items of a list of requests, constraints, selectors or configurations, or none with an error if it is too long.
pub(crate) fn items<'a>(
    holder: &'a Value,
    key: &str,
    path: &Path<'_>,
    errors: &mut Errors,
) -> &'a [Value] {
    let items = list(holder, key);
    at_most(items, MAX_ITEMS, path, errors)
}

/// The items, or none with an error if there are too many.
pub(crate) fn at_most<'a>(
    items: &'a [Value],
    limit: usize,
    path: &Path<'_>,
    errors: &mut Errors,
) -> &'a [Value] {
    if items.len() > limit {
        errors.declarative(|errors| errors.too_many(path, items.len(), limit));
        return &[];
    }
    items
}

/// Validates the name of an attribute or capacity: an identifier, optionally with a domain.
pub(crate) fn validate_qualified_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    match name.split('/').collect::<Vec<_>>()[..] {
        [name] => validate_identifier(name, path, errors),
        [domain, name] => {
            match domain {
                "" => errors.invalid(path, "", "the domain must not be empty"),
                domain => {
                    if domain.len() > MAX_DOMAIN {
                        errors.too_long(path, MAX_DOMAIN);
                    }
                    let lower = domain.to_lowercase();
                    errors.invalid_each(path, domain, meta::dns1123_subdomain(&lower));
                }
            }
            match name {
                "" => errors.invalid(path, "", "the name must not be empty"),
                name => validate_identifier(name, path, errors),
            }
        }
        // Upstream accepts names with more slashes.
        _ => {}
    }
}

pub(crate) fn validate_identifier(name: &str, path: &Path<'_>, errors: &mut Errors) {
    if name.len() > MAX_IDENTIFIER {
        errors.too_long(path, MAX_IDENTIFIER);
    }
    let bytes = name.as_bytes();
    let is_identifier = bytes.first().is_some_and(|b| b.is_ascii_alphabetic() || *b == b'_')
        && bytes.iter().all(|b| b.is_ascii_alphanumeric() || *b == b'_');
    if !is_identifier {
        let why = "a valid C identifier must start with alphabetic character or '_', followed by a \
                   string of alphanumeric characters or '_' (e.g. 'my_name',  or 'MY_NAME',  or \
                   'MyName', regex used for validation is '[A-Za-z_][A-Za-z0-9_]*')";
        errors.invalid(path, name, why);
    }
}

pub(crate) fn validate_pool_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    if name.is_empty() {
        errors.required(path, "");
        return;
    }
    if name.len() > MAX_POOL_NAME {
        errors.too_long(path, MAX_POOL_NAME);
    }
    for part in name.split('/') {
        errors.invalid_each(path, part, meta::dns1123_subdomain(part));
    }
}

pub(crate) fn validate_taint(taint: &Value, path: &Path<'_>, errors: &mut Errors) {
    let key = text(taint, "key");
    errors.invalid_each(&path.child("key"), key, meta::label_key(key));
    let value = text(taint, "value");
    if !value.is_empty() {
        errors.invalid_each(&path.child("value"), value, meta::label_value(value));
    }
    errors.declarative(|errors| match text(taint, "effect") {
        "" => errors.required(&path.child("effect"), ""),
        effect => errors.one_of(&path.child("effect"), effect, &TAINT_EFFECTS),
    });
}

/// Validates the conditions that a device must meet before its Pod starts, and those for a failure.
pub(crate) fn validate_binding_conditions(device: &Value, path: &Path<'_>, errors: &mut Errors) {
    let (conditions, failures) = ("bindingConditions", "bindingFailureConditions");
    let required: HashSet<&str> = texts(device, conditions).into_iter().collect();
    for (key, other) in [(conditions, failures), (failures, conditions)] {
        let under = path.child(key);
        let checked = at_most(list(device, key), MAX_BINDING_CONDITIONS, &under, errors).len();
        let mut seen = HashSet::new();
        for (at, condition) in texts(device, key).into_iter().enumerate() {
            let path = under.index(at);
            if at < checked {
                errors.invalid_each(&path, condition, meta::qualified_name(condition));
            }
            if !seen.insert(condition) {
                errors.duplicate(&path, condition);
            }
            if key == failures && required.contains(condition) {
                errors.invalid(&path, condition, &format!("{key} must not overlap with {other}"));
            }
        }
        if seen.is_empty() && !list(device, other).is_empty() {
            errors.invalid(&under, Value::Null, &format!("{key} are required to use {other}"));
        }
    }
}
