//! Parsed documents that keep the order of keys, duplicate keys and the text of numbers.
//!
//! Strict decoding reports unknown and duplicate fields in body order, and quotes numbers as written: `2.0` isn't an
//! integer.

use std::{borrow::Cow, fmt::Write as _, rc::Rc};

use serde_json::{Map, Value};

use super::problems::Problems;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Doc<'a> {
    Null,
    Bool(bool),
    /// A number, as written.
    Num(Cow<'a, str>),
    Str(Cow<'a, str>),
    Arr(Vec<Doc<'a>>),
    /// An object in body order, with duplicate keys.
    Obj(Vec<(Cow<'a, str>, Doc<'a>)>),
    /// A YAML node that aliases may repeat. Decoded documents have none.
    Shared(Rc<Doc<'a>>),
}

impl Doc<'_> {
    /// Name of the JSON type in Go's errors.
    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Doc::Null => "null",
            Doc::Bool(_) => "bool",
            Doc::Num(_) => "number",
            Doc::Str(_) => "string",
            Doc::Arr(_) => "array",
            Doc::Obj(_) => "object",
            Doc::Shared(doc) => doc.type_name(),
        }
    }

    /// Converts the document to a value. The last of duplicate keys wins; all are reported with their path.
    pub(super) fn into_value(self, path: &mut String, duplicates: &mut Problems) -> Value {
        match self {
            Doc::Null => Value::Null,
            Doc::Bool(b) => Value::Bool(b),
            Doc::Num(text) => number(&text),
            Doc::Str(text) => Value::String(text.into_owned()),
            Doc::Arr(items) => {
                let length = path.len();
                let mut out = Vec::with_capacity(items.len());
                for (i, item) in items.into_iter().enumerate() {
                    write!(path, "[{i}]").expect("writing to a String cannot fail");
                    out.push(item.into_value(path, duplicates));
                    path.truncate(length);
                }
                Value::Array(out)
            }
            Doc::Obj(fields) => {
                let length = path.len();
                let mut out = Map::new();
                for (key, value) in fields {
                    if length > 0 {
                        path.push('.');
                    }
                    path.push_str(&key);
                    if out.contains_key(key.as_ref()) {
                        duplicates.field("duplicate", path);
                    }
                    let value = value.into_value(path, duplicates);
                    out.insert(key.into_owned(), value);
                    path.truncate(length);
                }
                Value::Object(out)
            }
            Doc::Shared(doc) => Rc::unwrap_or_clone(doc).into_value(path, duplicates),
        }
    }

    /// Converts the document to a value without reporting duplicate keys.
    pub(super) fn into_plain_value(self) -> Value {
        self.into_value(&mut String::new(), &mut Problems::default())
    }

    pub(super) fn from_value(value: Value) -> Doc<'static> {
        match value {
            Value::Null => Doc::Null,
            Value::Bool(b) => Doc::Bool(b),
            Value::Number(n) => Doc::Num(n.to_string().into()),
            Value::String(s) => Doc::Str(s.into()),
            Value::Array(items) => Doc::Arr(items.into_iter().map(Doc::from_value).collect()),
            Value::Object(map) => {
                Doc::Obj(map.into_iter().map(|(k, v)| (k.into(), Doc::from_value(v))).collect())
            }
        }
    }
}

/// Parses a number: an integer if it is written as one, else a float.
pub(super) fn number(text: &str) -> Value {
    if let Ok(n) = text.parse::<i64>() {
        return Value::from(n);
    }
    if let Ok(n) = text.parse::<u64>() {
        return Value::from(n);
    }
    text.parse::<f64>().ok().map_or(Value::Null, Value::from)
}
