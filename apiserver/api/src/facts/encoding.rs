//! Fields that Go encodes: a field is omitted if it is nil, or `omitempty` and empty. A struct that isn't a pointer is
//! always encoded (`status: {}`), and so are required scalars with their zero value.

use serde_json::{Map, Value};

use super::types::{Field, Node, Omit, Scalar, Struct, Ty, Unknown};
use crate::fields::member;

/// The zero value of a type, as Go encodes it.
pub fn zero(ty: Ty<'_>) -> Value {
    match ty.node() {
        Node::Struct(s) => complete_struct(ty, s, Map::new()),
        Node::List(_) | Node::Map(_) => Value::Null,
        Node::Scalar(scalar) => match scalar {
            Scalar::String => Value::String(String::new()),
            Scalar::Bool => Value::Bool(false),
            Scalar::Int32 | Scalar::Int64 | Scalar::Float64 | Scalar::IntOrString => Value::from(0),
            Scalar::Quantity => Value::String("0".to_owned()),
            Scalar::Duration => Value::String("0s".to_owned()),
            Scalar::Bytes
            | Scalar::Time
            | Scalar::MicroTime
            | Scalar::RawExtension
            | Scalar::FieldsV1
            | Scalar::Json
            | Scalar::SchemaOrBool
            | Scalar::SchemaOrArray
            | Scalar::SchemaOrStrings
            | Scalar::Any => Value::Null,
        },
    }
}

/// Removes the fields of a decoded struct that Go omits, and adds those that it always encodes.
pub(crate) fn complete_struct(ty: Ty<'_>, s: &Struct, mut fields: Map<String, Value>) -> Value {
    complete_fields(ty, s, &mut fields);
    Value::Object(fields)
}

/// [`complete_struct`] in place.
pub(crate) fn complete_fields(ty: Ty<'_>, s: &Struct, fields: &mut Map<String, Value>) {
    let preserves = s.unknown == Unknown::Preserve;
    fields.retain(|name, value| match s.field(name) {
        Some(field) => is_encoded(field, ty.at(field.ty), value),
        None => preserves,
    });
    if preserves {
        return;
    }
    for field in always_encoded(ty, s) {
        if member(fields, &field.json).is_none() {
            fields.insert(field.json.to_string(), encoded_null(field, ty.at(field.ty)));
        }
    }
}

/// The fields of a struct that Go encodes even if they are nil or zero.
pub(crate) fn always_encoded<'a>(ty: Ty<'a>, s: &'a Struct) -> impl Iterator<Item = &'a Field> {
    s.fields_where(&s.shortcuts.always_encoded, move |field| {
        is_always_encoded(field, ty.at(field.ty))
    })
}

/// Whether [`complete_fields`] leaves a field with this value unchanged.
pub(crate) fn is_encoded_as_it_is(field: &Field, ty: Ty<'_>, value: &Value) -> bool {
    if value.is_null() {
        return is_always_encoded(field, ty) && encoded_null(field, ty).is_null();
    }
    field.omit != Omit::Empty || field.pointer || !is_empty(ty, value)
}

/// Whether Go encodes a field with this value. A null `value` is nil or zero, and is replaced by its encoding.
fn is_encoded(field: &Field, ty: Ty<'_>, value: &mut Value) -> bool {
    if !value.is_null() {
        return is_encoded_as_it_is(field, ty, value);
    }
    let is_encoded = is_always_encoded(field, ty);
    if is_encoded {
        *value = encoded_null(field, ty);
    }
    is_encoded
}

/// Whether Go encodes a field that is nil or zero.
pub(crate) fn is_always_encoded(field: &Field, ty: Ty<'_>) -> bool {
    field.nullable
        || match field.omit {
            Omit::Never => true,
            Omit::Zero => false,
            Omit::Empty => !field.pointer && !is_plain(ty),
        }
}

/// Encoding of a field that is nil or zero.
fn encoded_null(field: &Field, ty: Ty<'_>) -> Value {
    if field.nullable || field.pointer { Value::Null } else { zero(ty) }
}

/// Whether `omitempty` has an effect on a type: it has none on structs.
fn is_plain(ty: Ty<'_>) -> bool {
    match ty.node() {
        Node::Struct(_) => false,
        Node::List(_) | Node::Map(_) => true,
        Node::Scalar(scalar) => matches!(
            scalar,
            Scalar::String
                | Scalar::Bool
                | Scalar::Int32
                | Scalar::Int64
                | Scalar::Float64
                | Scalar::Bytes
                | Scalar::Any
        ),
    }
}

/// Whether `omitempty` omits a value.
pub(crate) fn is_empty(ty: Ty<'_>, value: &Value) -> bool {
    is_plain(ty)
        && match value {
            Value::Null => true,
            Value::Bool(b) => !b,
            Value::Number(n) => n.as_f64() == Some(0.0),
            Value::String(s) => s.is_empty(),
            Value::Array(items) => items.is_empty(),
            Value::Object(map) => map.is_empty(),
        }
}
