//! Validation keywords for strings, numbers and sizes.

use std::collections::HashSet;

use serde_json::{Number, Value};

use crate::{
    schema::{
        node::{Checks, Kind, Node},
        path::Path,
        report::Report,
    },
    status::FieldError,
};

/// Largest integer that is exact as a double.
const MAX_WHOLE: f64 = 9_007_199_254_740_991.0;
/// Relative rounding error allowed for an integer.
const RELATIVE_EPSILON: f64 = 1e-9;

/// Receives errors. Formats them only if there is a report.
pub(super) struct Sink<'r> {
    /// `None` while an alternative is evaluated silently.
    pub(super) report: Option<&'r mut Report>,
    pub(super) wrong: bool,
}

impl Sink<'_> {
    pub(super) fn add(&mut self, error: impl FnOnce() -> FieldError) {
        self.wrong = true;
        if let Some(report) = &mut self.report {
            report.add(error);
        }
    }
}

/// JSON Schema type of a value.
pub(super) fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

/// Compares two values; `1` equals `1.0`.
pub(super) fn equal(a: &Value, b: &Value) -> bool {
    a == b || matches!((a, b), (Value::Number(a), Value::Number(b)) if a.as_f64() == b.as_f64())
}

/// Returns whether a float is an integer within rounding errors.
pub(super) fn is_whole(number: f64) -> bool {
    let near = number.round();
    let miss = (number - near).abs();
    number.abs() <= MAX_WHOLE
        && (miss == 0.0 || miss / (number.abs() + near.abs()) < RELATIVE_EPSILON)
}

/// Formats a float like Go's `%v`.
fn go_float(number: f64) -> String {
    let exact = format!("{number:e}");
    let (digits, exponent) = exact.split_once('e').unwrap_or((&exact, "0"));
    match exponent.parse::<i32>().unwrap_or_default() {
        exponent @ (..-4 | 6..) => {
            let sign = if exponent < 0 { '-' } else { '+' };
            format!("{digits}e{sign}{:02}", exponent.abs())
        }
        _ => number.to_string(),
    }
}

/// Validates a string: the first violated one of length and pattern, then the format.
pub(super) fn text(checks: &Checks, text: &str, path: &Path<'_>, sink: &mut Sink<'_>) {
    let mut invalid = |why: &dyn Fn() -> String| {
        sink.add(|| {
            let why = format!("{} in body {}", path.name(), why());
            FieldError::invalid(&path.place(), text, &why)
        });
    };
    let limited = checks.max_length.is_some() || checks.min_length.is_some();
    let length = if limited { size(text.chars().count()) } else { 0 };
    if let Some(most) = checks.max_length.filter(|most| length > *most) {
        sink.add(|| {
            let limit = usize::try_from(most).unwrap_or_default();
            let error = FieldError::too_long(&path.place(), limit);
            if most < 0 { error.because("value is too long") } else { error }
        });
    } else if let Some(least) = checks.min_length.filter(|least| length < *least) {
        invalid(&|| format!("should be at least {least} chars long"));
    } else if let Some(pattern) = &checks.pattern {
        let written = pattern.text();
        match pattern.is_match(text) {
            Ok(true) => {}
            Ok(false) => invalid(&|| format!("should match '{written}'")),
            Err(why) => {
                invalid(&|| format!("should match '{written}, but pattern is invalid: {why}'"));
            }
        }
    }
    if let Some(format) = &checks.format
        && format.allows(text) == Some(false)
    {
        sink.add(|| {
            let (name, quoted) = (path.name(), crate::status::quoted(text));
            let why = format!("{name} in body must be of type {}: {quoted}", format.name);
            FieldError::type_invalid(&path.place(), text, &why)
        });
    }
}

fn size(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Validates the number of items or properties.
pub(super) fn count(
    count: usize,
    what: &str,
    (least, most): (Option<i64>, Option<i64>),
    path: &Path<'_>,
    sink: &mut Sink<'_>,
) {
    if let Some(least) = least.filter(|least| size(count) < *least) {
        sink.add(|| {
            let why = format!("{} in body should have at least {least} {what}", path.name());
            FieldError::invalid(&path.place(), count, &why)
        });
    }
    if let Some(most) = most.filter(|most| size(count) > *most) {
        sink.add(|| {
            let limit = usize::try_from(most).unwrap_or_default();
            let error = FieldError::too_many(&path.place(), count, limit);
            if most < 0 { error.because("has too many items") } else { error }
        });
    }
}

/// Returns whether a list has duplicates.
pub(super) fn has_duplicates(items: &[Value]) -> bool {
    let mut seen = HashSet::with_capacity(items.len());
    !items.iter().all(|item| seen.insert(item))
}

/// Validates a number.
pub(super) fn number(node: &Node, number: &Number, path: &Path<'_>, sink: &mut Sink<'_>) {
    let checks = node.checks();
    let kind = node.kind.filter(|_| !node.int_or_string);
    let format = checks.format.as_ref().filter(|format| format.allows("").is_none());
    let format = format.map(|format| &*format.name);
    let mut range = Range { kind, format, value: Amount::of(number), path, sink };
    range.fits(range.value, "Checked");
    if let Some(factor) = &checks.multiple_of {
        range.multiple(Amount::of(factor));
    }
    if let Some(limit) = &checks.minimum {
        let words = ("Minimum boundary", "greater than");
        range.bound(Amount::of(limit), checks.exclusive_minimum, words, |value, limit| {
            value < limit
        });
    }
    if let Some(limit) = &checks.maximum {
        let words = ("Maximum boundary", "less than");
        range.bound(Amount::of(limit), checks.exclusive_maximum, words, |value, limit| {
            value > limit
        });
    }
}

/// Number as `int64` or `float64`, like in Go.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
enum Amount {
    Integer(i64),
    Float(f64),
}

impl Amount {
    fn of(number: &Number) -> Amount {
        match (number.as_i64(), number.as_f64()) {
            (Some(integer), _) => Amount::Integer(integer),
            (None, float) => Amount::Float(float.unwrap_or(f64::MAX)),
        }
    }

    fn float(self) -> f64 {
        match self {
            #[expect(clippy::cast_precision_loss, reason = "Go compares so too")]
            Amount::Integer(integer) => integer as f64,
            Amount::Float(float) => float,
        }
    }

    /// Truncates to an integer.
    fn truncated(self) -> Amount {
        match self {
            #[expect(clippy::cast_possible_truncation, reason = "the truncation is intended")]
            Amount::Float(float) => Amount::Integer(float as i64),
            integer => integer,
        }
    }

    fn shown(self) -> String {
        match self {
            Amount::Integer(integer) => integer.to_string(),
            Amount::Float(float) => go_float(float),
        }
    }

    fn json(self) -> Value {
        match self {
            Amount::Integer(integer) => integer.into(),
            Amount::Float(float) => float.into(),
        }
    }
}

/// Validator of one number.
struct Range<'a, 'r> {
    kind: Option<Kind>,
    format: Option<&'a str>,
    value: Amount,
    path: &'a Path<'a>,
    sink: &'a mut Sink<'r>,
}

impl Range<'_, '_> {
    /// Validates the range of type and format, for the value and for limits.
    fn fits(&mut self, number: Amount, what: &str) -> bool {
        let good = match (self.kind, self.format, number) {
            (Some(Kind::Integer), Some("int32"), Amount::Integer(integer)) => {
                i32::try_from(integer).is_ok()
            }
            (Some(Kind::Integer), _, Amount::Float(_)) => false,
            (Some(Kind::Number), Some("float"), number) => {
                number.float().abs() <= f64::from(f32::MAX)
            }
            _ => true,
        };
        if !good {
            let (kind, format, path) = (self.kind, self.format, self.path);
            self.sink.add(|| {
                let kind = kind.map(Kind::name).unwrap_or_default();
                let format = match format {
                    Some(format) => format!("with format {format}"),
                    None => "(default format)".to_owned(),
                };
                let name = path.name();
                let why = format!("{what} value must be of type {kind} {format} in {name}");
                FieldError::invalid(&path.unnamed(), "", &why)
            });
        }
        good
    }

    fn invalid(&mut self, why: impl FnOnce(&str) -> String) {
        let (path, value) = (self.path, self.value);
        self.sink.add(|| FieldError::invalid(&path.place(), value.json(), &why(&path.name())));
    }

    fn multiple(&mut self, factor: Amount) {
        self.fits(factor, "MultipleOf");
        let divisor = factor.float();
        if divisor <= 0.0 {
            let path = self.path;
            self.sink.add(|| {
                let why = format!(
                    "factor MultipleOf declared for {} must be positive: {}",
                    path.name(),
                    factor.shown()
                );
                FieldError::invalid(&path.place(), factor.json(), &why)
            });
            return;
        }
        let even = match (self.value, factor) {
            (Amount::Integer(value), Amount::Integer(factor)) => value % factor == 0,
            (value, _) if divisor < 1.0 => is_whole(1.0 / divisor * value.float()),
            (value, _) => is_whole(value.float() / divisor),
        };
        if !even {
            self.invalid(|name| {
                format!("{name} in body should be a multiple of {}", factor.shown())
            });
        }
    }

    /// Validates a minimum or maximum.
    fn bound(
        &mut self,
        limit: Amount,
        exclusive: bool,
        (what, words): (&str, &str),
        beyond: fn(Amount, Amount) -> bool,
    ) {
        let fits = self.fits(limit, what);
        // Upstream truncates limits of integers.
        let (value, limit) = match (self.value, fits) {
            (Amount::Integer(_), true) => (self.value, limit.truncated()),
            (value, _) => (Amount::Float(value.float()), Amount::Float(limit.float())),
        };
        if beyond(value, limit) || exclusive && value == limit {
            let or = if exclusive { "" } else { " or equal to" };
            self.invalid(|name| format!("{name} in body should be {words}{or} {}", limit.shown()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floats_are_formatted_like_go() {
        for (number, want) in [
            (0.5, "0.5"),
            (-100.0, "-100"),
            (999_999.0, "999999"),
            (1e6, "1e+06"),
            (123_456_789.5, "1.234567895e+08"),
            (0.0001, "0.0001"),
            (0.000_01, "1e-05"),
        ] {
            assert_eq!(go_float(number), want);
        }
    }

    #[test]
    fn integers_allow_rounding_errors() {
        assert!(is_whole(3.0) && is_whole(-3.0) && is_whole(0.3 / 0.1) && is_whole(0.0));
        assert!(!is_whole(0.5) && !is_whole(1e300) && !is_whole(2.000_01));
    }
}
