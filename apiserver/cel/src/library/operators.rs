//! Operators.

use std::cmp::Ordering;

use super::costs::{COMPARE, DIFFERS, EQUALS, IN_LIST, JOIN_LISTS, JOIN_TEXTS};
use crate::{
    Error, budget,
    function::{Call, Row},
    value::{Map, Value, number},
};

/// Overloads of comparisons, except those of strings and bytes.
const ORDERED: &[&str] = &[
    "(bool, bool) -> bool",
    "(int, int) -> bool",
    "(int, double) -> bool",
    "(int, uint) -> bool",
    "(uint, uint) -> bool",
    "(uint, double) -> bool",
    "(uint, int) -> bool",
    "(double, double) -> bool",
    "(double, int) -> bool",
    "(double, uint) -> bool",
    "(timestamp, timestamp) -> bool",
    "(duration, duration) -> bool",
];
const TEXTS: &[&str] = &["(string, string) -> bool", "(bytes, bytes) -> bool"];
const NUMBERS: &[&str] =
    &["(int, int) -> int", "(uint, uint) -> uint", "(double, double) -> double"];

pub(super) const ROWS: &[Row] = &[
    Row::new("_?_:_", &["(bool, A, A) -> A"], special),
    Row::new(
        "_[_]",
        &[
            "(list(A), int) -> A",
            "(map(A, B), A) -> B",
            "(optional(list(V)), int) -> optional(V)",
            "(optional(map(K, V)), K) -> optional(V)",
        ],
        special,
    ),
    Row::new(
        "_[?_]",
        &[
            "(list(V), int) -> optional(V)",
            "(optional(list(V)), int) -> optional(V)",
            "(map(K, V), K) -> optional(V)",
            "(optional(map(K, V)), K) -> optional(V)",
        ],
        special,
    ),
    Row::new("!_", &["(bool) -> bool"], not).checks_itself(),
    Row::new("@not_strictly_false", &["(bool) -> bool"], not_false).checks_itself(),
    Row::new("_==_", &["(A, A) -> bool"], |call| equals(&call).map(Value::Bool)).cost(EQUALS),
    Row::new("_!=_", &["(A, A) -> bool"], |call| Ok(Value::Bool(!equals(&call)?))).cost(DIFFERS),
    Row::new("_<_", ORDERED, less).checks_itself(),
    Row::new("_<_", TEXTS, less).cost(COMPARE).checks_itself(),
    Row::new("_<=_", ORDERED, less_or_equal).checks_itself(),
    Row::new("_<=_", TEXTS, less_or_equal).cost(COMPARE).checks_itself(),
    Row::new("_>_", ORDERED, greater).checks_itself(),
    Row::new("_>_", TEXTS, greater).cost(COMPARE).checks_itself(),
    Row::new("_>=_", ORDERED, greater_or_equal).checks_itself(),
    Row::new("_>=_", TEXTS, greater_or_equal).cost(COMPARE).checks_itself(),
    Row::new("@in", &["(A, list(A)) -> bool"], is_in).cost(IN_LIST).checks_itself(),
    Row::new("@in", &["(A, map(A, B)) -> bool"], is_in).checks_itself(),
    Row::new("_+_", NUMBERS, add).checks_itself(),
    Row::new(
        "_+_",
        &[
            "(duration, duration) -> duration",
            "(duration, timestamp) -> timestamp",
            "(timestamp, duration) -> timestamp",
        ],
        add,
    )
    .checks_itself(),
    Row::new("_+_", &["(string, string) -> string", "(bytes, bytes) -> bytes"], add)
        .cost(JOIN_TEXTS)
        .checks_itself(),
    Row::new("_+_", &["(list(A), list(A)) -> list(A)"], add).cost(JOIN_LISTS).checks_itself(),
    Row::new("_-_", NUMBERS, subtract).checks_itself(),
    Row::new(
        "_-_",
        &[
            "(duration, duration) -> duration",
            "(timestamp, duration) -> timestamp",
            "(timestamp, timestamp) -> duration",
        ],
        subtract,
    )
    .checks_itself(),
    Row::new("_*_", NUMBERS, multiply).checks_itself(),
    Row::new("_/_", NUMBERS, divide).checks_itself(),
    Row::new("_%_", &["(int, int) -> int", "(uint, uint) -> uint"], modulo).checks_itself(),
    Row::new("-_", &["(int) -> int", "(double) -> double"], negate).checks_itself(),
];

/// Placeholder for operators that the evaluator implements.
fn special<'a>(_: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    Err(Error::no_overload())
}

/// Error of an operator. Its text depends on whether the first operand supports the operator with
/// other operands.
fn refused(operator: &'static str, operand: &Value<'_>, has_it: bool) -> Error {
    let receives = matches!(operand, Value::String(_) | Value::Duration(_) | Value::Timestamp(_));
    if has_it || receives {
        return Error::no_overload();
    }
    Error::no_overload_of(operator)
}

fn is_number(value: &Value<'_>) -> bool {
    matches!(value, Value::Int(_) | Value::Uint(_) | Value::Double(_))
}

fn not<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    match call.arg(0)? {
        Value::Bool(value) => Ok(Value::Bool(!value)),
        _ => Err(Error::no_overload()),
    }
}

fn not_false<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    Ok(Value::Bool(!matches!(call.arg(0)?, Value::Bool(false))))
}

fn equals(call: &Call<'_, '_>) -> Result<bool, Error> {
    match (call.arg(0)?, call.arg(1)?) {
        (Value::Opaque(one), Value::Opaque(other)) => one.equals_any(&**other),
        (Value::Opaque(_), _) => Err(Error::no_overload()),
        (one, other) => Ok(one.equals(other)),
    }
}

fn compare(call: &Call<'_, '_>, operator: &'static str) -> Result<Ordering, Error> {
    let one = call.arg(0)?;
    let has_it = is_number(one) || matches!(one, Value::Bool(_) | Value::Bytes(_));
    one.compare(call.arg(1)?).map_err(|error| match error == Error::no_overload() {
        true => refused(operator, one, has_it),
        false => error,
    })
}

fn less<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    Ok(Value::Bool(compare(&call, "_<_")?.is_lt()))
}

fn less_or_equal<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    Ok(Value::Bool(compare(&call, "_<=_")?.is_le()))
}

fn greater<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    Ok(Value::Bool(compare(&call, "_>_")?.is_gt()))
}

fn greater_or_equal<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    Ok(Value::Bool(compare(&call, "_>=_")?.is_ge()))
}

fn is_in<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    let value = call.arg(0)?;
    match call.arg(1)? {
        Value::List(list) => Ok(Value::Bool(list.contains(value))),
        Value::Map(Map::Json { .. }) if value.as_text().is_none() => {
            Err(Error::new(format!("unsupported map key type: {}", value.go_name())))
        }
        Value::Map(map) => Ok(Value::Bool(map.contains(value))),
        _ => Err(Error::no_overload()),
    }
}

/// Integer result; an error on overflow.
fn int<'a>(value: Option<i64>) -> Result<Value<'a>, Error> {
    value.map(Value::Int).ok_or_else(|| Error::new("integer overflow"))
}

fn uint<'a>(value: Option<u64>) -> Result<Value<'a>, Error> {
    value.map(Value::Uint).ok_or_else(|| Error::new("unsigned integer overflow"))
}

fn duration<'a>(value: Option<i64>) -> Result<Value<'a>, Error> {
    value.map(Value::Duration).ok_or_else(|| Error::new("duration overflow"))
}

pub(super) fn add<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    match (call.arg(0)?, call.arg(1)?) {
        (Value::Int(one), Value::Int(other)) => int(one.checked_add(*other)),
        (Value::Uint(one), Value::Uint(other)) => uint(one.checked_add(*other)),
        (Value::Double(one), Value::Double(other)) => Ok(Value::Double(one + other)),
        (Value::String(one), Value::String(other)) => {
            budget::text(one.len() + other.len())?;
            Ok(Value::text([&**one, &**other].concat()))
        }
        (Value::Bytes(one), Value::Bytes(other)) => {
            Ok(Value::Bytes([&**one, &**other].concat().into()))
        }
        (Value::Duration(one), Value::Duration(other)) => duration(one.checked_add(*other)),
        (Value::Timestamp(time), Value::Duration(nanos))
        | (Value::Duration(nanos), Value::Timestamp(time)) => {
            time.plus(*nanos).map(Value::Timestamp)
        }
        (Value::List(one), Value::List(other)) => one.clone().joined(other).map(Value::List),
        (one, _) => {
            let has_it = is_number(one) || matches!(one, Value::Bytes(_) | Value::List(_));
            Err(refused("_+_", one, has_it))
        }
    }
}

fn subtract<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    match (call.arg(0)?, call.arg(1)?) {
        (Value::Int(one), Value::Int(other)) => int(one.checked_sub(*other)),
        (Value::Uint(one), Value::Uint(other)) => uint(one.checked_sub(*other)),
        (Value::Double(one), Value::Double(other)) => Ok(Value::Double(one - other)),
        (Value::Duration(one), Value::Duration(other)) => duration(one.checked_sub(*other)),
        (Value::Timestamp(time), Value::Duration(nanos)) => {
            let nanos = nanos.checked_neg().ok_or_else(|| Error::new("timestamp overflow"))?;
            time.plus(nanos).map(Value::Timestamp)
        }
        (Value::Timestamp(one), Value::Timestamp(other)) => one.minus(*other).map(Value::Duration),
        (one, _) => Err(refused("_-_", one, is_number(one))),
    }
}

fn multiply<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    match (call.arg(0)?, call.arg(1)?) {
        (Value::Int(one), Value::Int(other)) => int(one.checked_mul(*other)),
        (Value::Uint(one), Value::Uint(other)) => uint(one.checked_mul(*other)),
        (Value::Double(one), Value::Double(other)) => Ok(Value::Double(one * other)),
        (one, _) => Err(refused("_*_", one, is_number(one))),
    }
}

fn divide<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    match (call.arg(0)?, call.arg(1)?) {
        (Value::Int(_), Value::Int(0)) | (Value::Uint(_), Value::Uint(0)) => {
            Err(Error::new("division by zero"))
        }
        (Value::Int(one), Value::Int(other)) => int(one.checked_div(*other)),
        (Value::Uint(one), Value::Uint(other)) => uint(one.checked_div(*other)),
        (Value::Double(one), Value::Double(other)) => Ok(Value::Double(one / other)),
        (one, _) => Err(refused("_/_", one, is_number(one))),
    }
}

fn modulo<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    match (call.arg(0)?, call.arg(1)?) {
        (Value::Int(_), Value::Int(0)) | (Value::Uint(_), Value::Uint(0)) => {
            Err(Error::new("modulus by zero"))
        }
        (Value::Int(one), Value::Int(other)) => int(one.checked_rem(*other)),
        (Value::Uint(one), Value::Uint(other)) => uint(one.checked_rem(*other)),
        (one, _) => Err(refused("_%_", one, matches!(one, Value::Int(_) | Value::Uint(_)))),
    }
}

fn negate<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    match call.arg(0)? {
        Value::Int(value) => int(value.checked_neg()),
        Value::Double(value) => Ok(Value::Double(-value)),
        value => Err(refused("-_", value, matches!(value, Value::Bool(_)))),
    }
}

/// Truncates a floating-point number to an integer type.
pub(super) fn truncated<T: TryFrom<number::Integer>>(value: f64) -> Option<T> {
    number::truncated(value).and_then(|value| value.try_into().ok())
}
