//! Capacities of devices and the amounts that can be requested of them.

use serde_json::Value;

use crate::{
    fields::{entries, flag, get, list},
    quantity::Quantity,
    shared::devices,
    status::{Errors, Path},
};

/// Amounts that a policy can list.
const MAX_OPTIONS: usize = 10;

pub(super) fn validate(device: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("capacity");
    for (name, capacity) in entries(device, "capacity") {
        devices::validate_qualified_name(name, &path, errors);
        let policy = get(capacity, "requestPolicy");
        if policy.is_null() {
            continue;
        }
        let name = super::shortened(name);
        let path = path.key(&name);
        let path = path.child("requestPolicy");
        if flag(device, "allowMultipleAllocations") {
            let total = amount(capacity, "value").unwrap_or_default();
            validate_policy(policy, total, &path, errors);
        } else {
            errors.forbidden(&path, "allowMultipleAllocations must be true");
        }
    }
}

fn amount(holder: &Value, key: &str) -> Option<Quantity> {
    get(holder, key).as_str()?.parse().ok()
}

fn validate_policy(policy: &Value, total: Quantity, path: &Path<'_>, errors: &mut Errors) {
    let (values, range) = (list(policy, "validValues"), get(policy, "validRange"));
    let key = match (values.is_empty(), range.is_null()) {
        (true, true) => return,
        (false, false) => {
            let why = "exactly one policy can be specified, cannot specify \"validValues\" and \
                       \"validRange\" at the same time";
            errors.forbidden(path, why);
            return;
        }
        (false, true) => "validValues",
        (true, false) => "validRange",
    };
    let Some(default) = amount(policy, "default") else {
        errors.required(&path.child("default"), &format!("required when {key} is defined"));
        return;
    };
    let path = path.child(key);
    if values.is_empty() {
        validate_range(range, default, total, &path, errors);
    } else {
        validate_values(values, default, total, &path, errors);
    }
}

fn validate_values(
    values: &[Value],
    default: Quantity,
    total: Quantity,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let values = values.iter().filter_map(Value::as_str);
    let values: Vec<Quantity> = values.filter_map(|value| value.parse().ok()).collect();
    for (at, pair) in values.windows(2).enumerate() {
        if pair[0] > pair[1] {
            let why = "values must be sorted in ascending order";
            errors.invalid(&path.index(at + 1), pair[1].to_string(), why);
        }
    }
    if values.len() > MAX_OPTIONS {
        errors.too_many(path, values.len(), MAX_OPTIONS);
    } else {
        for (at, value) in values.iter().enumerate() {
            if *value > total {
                let why = format!("option is larger than capacity value: {total}");
                errors.invalid(&path.index(at), value.to_string(), &why);
            }
            // Upstream compares the amounts rounded up.
            if values[..at].iter().any(|earlier| earlier.value() == value.value()) {
                errors.duplicate(&path.index(at), value.value().to_string());
            }
        }
    }
    if values.len() > MAX_OPTIONS || !values.contains(&default) {
        let why = "default value is not valid according to the requestPolicy";
        errors.invalid(path, default.to_string(), why);
    }
}

fn validate_range(
    range: &Value,
    default: Quantity,
    total: Quantity,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let Some(min) = amount(range, "min") else {
        errors.required(&path.child("min"), "required when validRange is defined");
        return;
    };
    let max = amount(range, "max");
    let mut check = |wrong: bool, key: &str, value: Quantity, why: String| {
        if wrong {
            errors.invalid(&path.child(key), value.to_string(), &why);
        }
    };
    check(min > total, "min", min, format!("min is larger than capacity value: {total}"));
    check(default < min, "default", default, format!("default is less than min: {min}"));
    if let Some(max) = max {
        check(min > max, "max", min, format!("min is larger than max: {max}"));
        check(max > total, "max", max, format!("max is larger than capacity value: {total}"));
        check(default > max, "default", default, format!("default is more than max: {max}"));
    }
    let Some(step) = amount(range, "step") else { return };
    if step.sign() <= 0 {
        check(true, "step", step, "must be greater than zero".to_owned());
        return;
    }
    let first = min.plus(step);
    let why = format!("one step {first} is larger than capacity value: {total}");
    check(first > total, "step", step, why);
    let amounts = [("default", Some(default)), ("min", Some(min)), ("max", max)];
    let mut negative = amounts
        .into_iter()
        .filter_map(|(key, value)| Some((key, value?)))
        .filter(|(_, value)| value.sign() < 0)
        .peekable();
    if negative.peek().is_some() {
        return negative.for_each(|(key, value)| {
            check(true, key, value, "must be greater than or equal to 0".to_owned())
        });
    }
    for value in [Some(default), max].into_iter().flatten() {
        // Upstream computes with the amounts rounded up.
        let rest = value.value().saturating_sub(min.value()) % step.value().max(1);
        let why = format!("value is not a multiple of a given step ({step}) from ({min})");
        check(rest != 0, "step", value, why);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn messages(policy: Value) -> Vec<String> {
        let capacity = json!({"value": "4", "requestPolicy": policy});
        let device = json!({"allowMultipleAllocations": true, "capacity": {"cores": capacity}});
        let mut errors = Errors::default();
        validate(&device, &Path::new("d"), &mut errors);
        errors.finish().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn options_are_sorted_and_fit_the_capacity() {
        assert!(messages(json!({"default": "1", "validValues": ["1", "2"]})).is_empty());
        let found = messages(json!({"default": "1", "validValues": ["8", "2"]}));
        assert_eq!(found.len(), 3, "{found:?}");
    }

    #[test]
    fn ranges_have_steps_that_reach_the_default() {
        let range = json!({"min": "1", "max": "3", "step": "1"});
        assert!(messages(json!({"default": "2", "validRange": range})).is_empty());
        let range = json!({"min": "1", "max": "4", "step": "2"});
        assert_eq!(messages(json!({"default": "3", "validRange": range})).len(), 1);
        assert_eq!(messages(json!({"validRange": {"min": "1"}})).len(), 1);
    }
}
