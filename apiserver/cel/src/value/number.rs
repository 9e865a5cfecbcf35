//! Numbers: comparisons across types, parsing and formatting like Go.

use std::cmp::Ordering;

use crate::Error;

/// Integer of any type.
pub(crate) type Integer = i128;

/// Converts a floating-point number without a fraction to an integer.
pub(crate) fn whole(value: f64) -> Option<Integer> {
    let most = 18_446_744_073_709_551_616.0;
    let fits = value.fract() == 0.0 && value < most && value >= -most;
    fits.then_some(value as Integer)
}

/// Nearest floating-point number.
pub(crate) fn double(value: Integer) -> f64 {
    value as f64
}

/// Compares an integer with a floating-point number; `None` for NaN.
pub(crate) fn compare(integer: Integer, other: f64) -> Option<Ordering> {
    double(integer).partial_cmp(&other)
}

/// Truncates a floating-point number.
pub(crate) fn truncated(value: f64) -> Option<Integer> {
    (!value.is_nan()).then(|| value.trunc()).and_then(whole)
}

/// Formats a floating-point number like Go's `%g`: shortest text that parses to the same value.
pub fn text(value: f64) -> String {
    if value.is_nan() {
        return "NaN".to_owned();
    }
    if value.is_infinite() {
        return if value > 0.0 { "+Inf" } else { "-Inf" }.to_owned();
    }
    let scientific = format!("{value:e}");
    let (digits, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or_default();
    if (-4..6).contains(&exponent) {
        return value.to_string();
    }
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{digits}e{sign}{:02}", exponent.abs())
}

/// Parses a decimal floating-point number, `inf` or `nan`. As in Go, an overflow is an error.
pub(crate) fn parse(text: &str) -> Result<f64, Error> {
    let failed = || Error::new("type conversion error from 'string' to 'double'");
    let value: f64 = text.parse().map_err(|_| failed())?;
    let named = text.contains(['n', 'N']);
    if value.is_infinite() && !named { Err(failed()) } else { Ok(value) }
}
