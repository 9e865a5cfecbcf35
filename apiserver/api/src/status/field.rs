//! [`FieldError`]: an error about a field, with upstream's wording.

use std::fmt;

use serde_json::Value;

use crate::{
    facts::{Node, Ty, registry},
    go_text::{declared_fields, json, quoted},
};

/// The kind of an error about a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Invalid,
    /// The value has the wrong type.
    TypeInvalid,
    /// The value is not one of the supported ones.
    NotSupported,
    /// The value refers to something that doesn't exist.
    NotFound,
    Duplicate,
    Required,
    /// The field can't be set, or can't be changed.
    Forbidden,
    /// The value has too many bytes.
    TooLong,
    /// The list has too many items.
    TooMany,
    /// The field could not be validated.
    Internal,
}

/// The invalid value in a message.
#[derive(Debug, Clone, PartialEq)]
pub enum Bad {
    Omitted,
    /// A value that is shown as JSON.
    Value(Value),
    /// Text that is shown unchanged.
    Raw(String),
}

/// An error about a field.
#[derive(Debug, Clone, PartialEq)]
pub struct FieldError {
    pub kind: Kind,
    /// Path of the field, such as `spec.ports[0].name`.
    pub field: String,
    /// The invalid value.
    pub bad: Bad,
    /// The end of the message; may be empty.
    pub detail: String,
}

impl Kind {
    /// The beginning of a message.
    fn title(self) -> &'static str {
        match self {
            Kind::Invalid | Kind::TypeInvalid => "Invalid value",
            Kind::NotSupported => "Unsupported value",
            Kind::NotFound => "Not found",
            Kind::Duplicate => "Duplicate value",
            Kind::Required => "Required value",
            Kind::Forbidden => "Forbidden",
            Kind::TooLong => "Too long",
            Kind::TooMany => "Too many",
            Kind::Internal => "Internal error",
        }
    }

    /// The `reason` of a cause.
    pub fn reason(self) -> &'static str {
        match self {
            Kind::Invalid => "FieldValueInvalid",
            Kind::TypeInvalid => "FieldValueTypeInvalid",
            Kind::NotSupported => "FieldValueNotSupported",
            Kind::NotFound => "FieldValueNotFound",
            Kind::Duplicate => "FieldValueDuplicate",
            Kind::Required => "FieldValueRequired",
            Kind::Forbidden => "FieldValueForbidden",
            Kind::TooLong => "FieldValueTooLong",
            Kind::TooMany => "FieldValueTooMany",
            Kind::Internal => "InternalError",
        }
    }
}

impl FieldError {
    fn new(kind: Kind, field: &str, bad: Bad, detail: &str) -> FieldError {
        FieldError { kind, field: field.to_owned(), bad, detail: detail.to_owned() }
    }

    pub fn invalid(field: &str, value: impl Into<Value>, detail: &str) -> FieldError {
        FieldError::new(Kind::Invalid, field, Bad::Value(value.into()), detail)
    }

    /// An invalid value that is shown as `shown`.
    pub fn invalid_raw(field: &str, shown: impl Into<String>, detail: &str) -> FieldError {
        FieldError::new(Kind::Invalid, field, Bad::Raw(shown.into()), detail)
    }

    /// An invalid value that is not shown.
    pub fn invalid_omitted(field: &str, detail: &str) -> FieldError {
        FieldError::new(Kind::Invalid, field, Bad::Omitted, detail)
    }

    /// A value of the wrong type.
    pub fn type_invalid(field: &str, value: impl Into<Value>, detail: &str) -> FieldError {
        FieldError::new(Kind::TypeInvalid, field, Bad::Value(value.into()), detail)
    }

    /// A value that is not one of the supported ones.
    pub fn not_supported(field: &str, value: impl Into<Value>, supported: &[&str]) -> FieldError {
        FieldError::unsupported(field, Bad::Value(value.into()), supported)
    }

    /// An unsupported value that is shown as `shown`.
    pub fn not_supported_raw(
        field: &str,
        shown: impl Into<String>,
        supported: &[&str],
    ) -> FieldError {
        FieldError::unsupported(field, Bad::Raw(shown.into()), supported)
    }

    fn unsupported(field: &str, bad: Bad, supported: &[&str]) -> FieldError {
        let supported: Vec<String> = supported.iter().map(|text| format!("{text:?}")).collect();
        let detail = match supported.as_slice() {
            [] => String::new(),
            supported => format!("supported values: {}", supported.join(", ")),
        };
        FieldError::new(Kind::NotSupported, field, bad, &detail)
    }

    /// A value that refers to something that doesn't exist.
    pub fn not_found(field: &str, value: impl Into<Value>) -> FieldError {
        FieldError::new(Kind::NotFound, field, Bad::Value(value.into()), "")
    }

    pub fn duplicate(field: &str, value: impl Into<Value>) -> FieldError {
        FieldError::new(Kind::Duplicate, field, Bad::Value(value.into()), "")
    }

    /// A duplicate value that is shown as `shown`.
    pub fn duplicate_raw(field: &str, shown: impl Into<String>) -> FieldError {
        FieldError::new(Kind::Duplicate, field, Bad::Raw(shown.into()), "")
    }

    pub fn required(field: &str, detail: &str) -> FieldError {
        FieldError::new(Kind::Required, field, Bad::Omitted, detail)
    }

    /// A field that can't be set, or can't be changed.
    pub fn forbidden(field: &str, detail: &str) -> FieldError {
        FieldError::new(Kind::Forbidden, field, Bad::Omitted, detail)
    }

    /// A value of more than `limit` bytes.
    pub fn too_long(field: &str, limit: usize) -> FieldError {
        let unit = if limit == 1 { "byte" } else { "bytes" };
        let detail = format!("may not be more than {limit} {unit}");
        FieldError::new(Kind::TooLong, field, Bad::Omitted, &detail)
    }

    /// A list of more than `limit` items.
    pub fn too_many(field: &str, count: usize, limit: usize) -> FieldError {
        let unit = if limit == 1 { "item" } else { "items" };
        let detail = format!("must have at most {limit} {unit}");
        FieldError::new(Kind::TooMany, field, Bad::Value(count.into()), &detail)
    }

    /// A field that could not be validated.
    pub fn internal(field: &str, detail: &str) -> FieldError {
        FieldError::new(Kind::Internal, field, Bad::Omitted, detail)
    }

    /// Replaces the detail.
    #[must_use]
    pub fn because(mut self, detail: &str) -> FieldError {
        detail.clone_into(&mut self.detail);
        self
    }

    /// Adds a parent to the path: `x` under `spec` is `spec.x`.
    #[must_use]
    pub fn under(mut self, parent: &str) -> FieldError {
        self.field = match (parent.is_empty(), self.field.starts_with('[')) {
            (true, _) => self.field,
            (false, true) => format!("{parent}{}", self.field),
            (false, false) => format!("{parent}.{}", self.field),
        };
        self
    }

    /// The message without the path.
    pub fn body(&self) -> String {
        let title = self.kind.title();
        let mut out = match &self.bad {
            Bad::Omitted => title.to_owned(),
            Bad::Raw(text) => format!("{title}: {text}"),
            Bad::Value(Value::String(text)) => format!("{title}: {}", quoted(text)),
            Bad::Value(value) => format!("{title}: {}", json(value)),
        };
        if !self.detail.is_empty() {
            out.push_str(": ");
            out.push_str(&self.detail);
        }
        out
    }
}

impl fmt::Display for FieldError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.field, self.body())
    }
}

/// Formats a value of a named type, such as `io.k8s.api.core.v1.Pod`, like [`ordered`].
pub(crate) fn ordered_as(type_name: &str, value: &Value) -> String {
    registry().find(type_name).map_or_else(|| value.to_string(), |ty| ordered(ty, value))
}

/// Formats a value as Go encodes it: fields in the order of their declaration.
pub fn ordered(ty: Ty<'_>, value: &Value) -> String {
    match (ty.node(), value) {
        (Node::Struct(_), Value::Object(map)) => {
            let parts = declared_fields(ty).into_iter().filter_map(|field| {
                let value = map.get(field.json.as_ref())?;
                let shown = ordered(ty.at(field.ty), value);
                Some(format!("{}:{shown}", Value::from(field.json.as_ref())))
            });
            format!("{{{}}}", parts.collect::<Vec<_>>().join(","))
        }
        (Node::List(list), Value::Array(items)) => {
            let items = items.iter().map(|item| ordered(ty.at(list.elem), item));
            format!("[{}]", items.collect::<Vec<_>>().join(","))
        }
        _ => json(value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_those_of_upstream() {
        for (error, want) in [
            (FieldError::required("a", ""), "a: Required value"),
            (FieldError::invalid("a", Value::Null, "x"), "a: Invalid value: null: x"),
            (FieldError::invalid("a", "q\"", "x"), "a: Invalid value: \"q\\\"\": x"),
            (FieldError::too_long("a", 1), "a: Too long: may not be more than 1 byte"),
            (FieldError::too_many("a", 3, 2), "a: Too many: 3: must have at most 2 items"),
            (FieldError::duplicate("a", "x"), "a: Duplicate value: \"x\""),
            (FieldError::not_found("a", "x"), "a: Not found: \"x\""),
            (FieldError::forbidden("a", "no"), "a: Forbidden: no"),
        ] {
            assert_eq!(error.to_string(), want);
        }
        let known = FieldError::not_supported("a", "x", &["y", "z"]);
        assert_eq!(
            known.to_string(),
            "a: Unsupported value: \"x\": supported values: \"y\", \"z\""
        );
    }
}
