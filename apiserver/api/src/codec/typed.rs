//! Decoding of documents by type, with the errors of Go's decoder.
//!
//! Like Go's decoder, this one continues after a value of the wrong type and reports the first of them, but stops at an
//! error of a type's own parser (time, quantity). It collects unknown and duplicate fields in body order.

use std::fmt::{Display, Write as _};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, map::Entry};

use super::{
    depth::check_depth,
    doc::{Doc, number},
    error::Error,
    in_place::complete_in_place,
    problems::{MAX_PROBLEMS, Problems},
    time::{canonical_micro_time, canonical_time},
};
use crate::{
    facts::{Node, Scalar, Struct, Ty, Unknown, complete_struct, zero},
    quantity::Quantity,
};

/// Maps whose keys have a named type in Go: struct, field and that type.
const MAP_KEYS: [(&str, &str, &str); 6] = [
    ("CapacityRequirements", "requests", "v1.QualifiedName"),
    ("Device", "attributes", "v1.QualifiedName"),
    ("Device", "capacity", "v1.QualifiedName"),
    ("Device", "nodeAllocatableResources", "v1.ResourceName"),
    ("DeviceRequestAllocationResult", "consumedCapacity", "v1.QualifiedName"),
    ("PersistentVolumeClaimStatus", "allocatedResourceStatuses", "v1.ResourceName"),
];

/// Field validation: the handling of unknown and duplicate fields (`fieldValidation`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Strictness {
    /// Report an error.
    Strict,
    /// Drop the fields with a warning.
    #[default]
    Warn,
    /// Drop the fields.
    Ignore,
}

/// A decoded body.
#[derive(Clone, Debug, PartialEq)]
pub struct Decoded {
    /// The object in canonical form.
    pub value: Value,
    /// Warnings for the client, with [`Strictness::Warn`].
    pub warnings: Vec<String>,
    /// JSON pointers of the fields that were sent as empty lists, which the canonical form omits.
    pub empty_lists: Vec<String>,
}

impl Decoded {
    /// An object with the warnings about it.
    pub fn new(value: Value, warnings: Vec<String>) -> Self {
        Self { value, warnings, empty_lists: Vec::new() }
    }
}

/// Converts a value, such as the result of a patch, to canonical form. `problems` are errors about duplicate keys from
/// parsing; they come first.
pub fn decode(
    ty: Ty<'_>,
    mut value: Value,
    problems: Vec<String>,
    strictness: Strictness,
) -> Result<Decoded, Error> {
    if problems.is_empty() && complete_in_place(ty, &mut value) {
        return Ok(Decoded::new(value, Vec::new()));
    }
    decode_doc(ty, Doc::from_value(value), problems, strictness)
}

pub(super) fn decode_doc(
    ty: Ty<'_>,
    doc: Doc<'_>,
    problems: Vec<String>,
    strictness: Strictness,
) -> Result<Decoded, Error> {
    let mut decoder = Decoder {
        reports_problems: strictness != Strictness::Ignore,
        problems: Problems::after(problems),
        path: String::with_capacity(128),
        structs: Vec::with_capacity(16),
        fields: Vec::with_capacity(16),
        first_error: None,
        empty_lists: Vec::new(),
    };
    let value = decoder.value(ty, doc)?;
    if let Some(error) = decoder.first_error {
        return Err(error);
    }
    let value = if value.is_null() { zero(ty) } else { check_depth(value)? };
    let problems = decoder.problems.into_messages();
    let warnings = match strictness {
        Strictness::Strict if !problems.is_empty() => return Err(Error::Strict(problems)),
        Strictness::Warn => problems.iter().flat_map(|problem| warnings(problem)).collect(),
        Strictness::Strict | Strictness::Ignore => Vec::new(),
    };
    Ok(Decoded { value, warnings, empty_lists: decoder.empty_lists })
}

/// The warnings of a problem. The duplicate keys of a YAML body are one problem, but each has its warning.
fn warnings(problem: &str) -> Vec<String> {
    match problem.strip_prefix("yaml: unmarshal errors:") {
        Some(lines) => {
            lines.lines().map(str::trim).filter(|l| !l.is_empty()).map(str::to_owned).collect()
        }
        None => vec![problem.to_owned()],
    }
}

/// Name of a Go type, as in errors.
pub(crate) fn go_type(ty: Ty<'_>) -> String {
    let name = ty.name();
    if !name.is_empty() {
        let mut parts = name.rsplit('.');
        let (last, package) = (parts.next().unwrap_or_default(), parts.next());
        return package.map_or(last.to_owned(), |package| format!("{package}.{last}"));
    }
    match ty.node() {
        Node::Struct(_) => "struct {}".to_owned(),
        Node::List(l) => format!("[]{}", go_type(ty.at(l.elem))),
        Node::Map(m) => format!("map[string]{}", go_type(ty.at(m.value))),
        Node::Scalar(scalar) => match scalar {
            Scalar::Bool => "bool",
            Scalar::Int32 | Scalar::IntOrString => "int32",
            Scalar::Int64 => "int64",
            Scalar::Float64 => "float64",
            Scalar::Bytes => "[]uint8",
            Scalar::Any => "interface {}",
            _ => "string",
        }
        .to_owned(),
    }
}

/// Adds the fields of a repeated object to those of the earlier one, as Go does. Fields without a value stay.
fn add_to(earlier: &mut Value, later: Value) {
    match (earlier, later) {
        (Value::Object(earlier), Value::Object(later)) => {
            for (key, value) in later {
                match earlier.get_mut(&key) {
                    Some(old) => add_to(old, value),
                    None => _ = earlier.insert(key, value),
                }
            }
        }
        (_, Value::Null) => {}
        (earlier, later) => *earlier = later,
    }
}

struct Decoder<'t> {
    /// Whether unknown and duplicate fields are collected.
    reports_problems: bool,
    problems: Problems,
    /// Path of the current value, such as `spec.containers[0].image`.
    path: String,
    /// Structs around the current value, innermost last.
    structs: Vec<Ty<'t>>,
    /// Fields around the current value, including embedded structs, for errors about types.
    fields: Vec<&'t str>,
    /// The error about the first value of a wrong type.
    first_error: Option<Error>,
    /// Pointers of empty lists. Each value puts its own step in front when it is complete.
    empty_lists: Vec<String>,
}

impl<'t> Decoder<'t> {
    /// Decodes a value. Null is returned for nil and for zero values.
    fn value(&mut self, ty: Ty<'t>, doc: Doc<'_>) -> Result<Value, Error> {
        if matches!(doc, Doc::Null) {
            return Ok(Value::Null);
        }
        match (ty.node(), doc) {
            (Node::Struct(s), Doc::Obj(fields)) => self.object(ty, s, fields),
            (Node::Map(m), Doc::Obj(fields)) => self.map(ty.at(m.value), fields),
            (Node::List(l), Doc::Arr(items)) => self.list(ty.at(l.elem), items),
            (Node::Scalar(scalar), doc) => self.scalar(ty, *scalar, doc),
            (_, doc) => Ok(self.mismatch(doc.type_name(), &self.collection_type(ty))),
        }
    }

    /// Decodes the value of a field, entry or item, and records the empty lists in it.
    fn below(&mut self, step: &dyn Display, ty: Ty<'t>, doc: Doc<'_>) -> Result<Value, Error> {
        let known = self.empty_lists.len();
        let value = self.value(ty, doc)?;
        if value.as_array().is_some_and(Vec::is_empty) && known < MAX_PROBLEMS {
            self.empty_lists.push(String::new());
        }
        for pointer in &mut self.empty_lists[known..] {
            *pointer = format!("/{step}{pointer}");
        }
        Ok(value)
    }

    /// Name of the innermost struct, without its package.
    fn struct_name(&self) -> Option<&'t str> {
        self.structs.last()?.name().rsplit('.').next()
    }

    /// Name of the Go type of the current value, with the names that the registry lacks.
    fn collection_type(&self, ty: Ty<'_>) -> String {
        let key = match (self.struct_name(), self.fields.last().copied(), ty.node()) {
            (_, Some("x-kubernetes-validations"), Node::List(_)) => {
                return "v1.ValidationRules".to_owned();
            }
            (Some(owner), Some(field), Node::Map(_)) => {
                MAP_KEYS.iter().find(|row| (row.0, row.1) == (owner, field)).map(|row| row.2)
            }
            _ => None,
        };
        match key {
            Some(key) => go_type(ty).replacen("[string]", &format!("[{key}]"), 1),
            None => go_type(ty),
        }
    }

    fn object(
        &mut self,
        ty: Ty<'t>,
        s: &'t Struct,
        fields: Vec<(std::borrow::Cow<'_, str>, Doc<'_>)>,
    ) -> Result<Value, Error> {
        let mut out = Map::new();
        let length = self.path.len();
        self.structs.push(ty);
        for (key, doc) in fields {
            if self.reports_problems {
                if length > 0 {
                    self.path.push('.');
                }
                self.path.push_str(&key);
            }
            match s.field(&key) {
                None if s.unknown == Unknown::Preserve => {
                    let value = doc.into_value(&mut self.path, &mut self.problems);
                    out.insert(key.into_owned(), value);
                }
                None => self.problem("unknown"),
                Some(field) => {
                    let place = out.entry(&*key);
                    if matches!(place, Entry::Occupied(_)) {
                        self.problem("duplicate");
                    }
                    let depth = self.fields.len();
                    if !field.embedded.is_empty() {
                        self.fields.push(&field.embedded);
                    }
                    self.fields.push(&field.json);
                    let inner = ty.at(field.ty);
                    let value = self.below(&key, inner, doc)?;
                    self.fields.truncate(depth);
                    let is_merged = matches!(inner.node(), Node::Struct(_) | Node::Map(_));
                    match place {
                        Entry::Vacant(place) => _ = place.insert(value),
                        Entry::Occupied(earlier) if is_merged => add_to(earlier.into_mut(), value),
                        Entry::Occupied(earlier) => *earlier.into_mut() = value,
                    }
                }
            }
            self.path.truncate(length);
        }
        self.structs.pop();
        Ok(complete_struct(ty, s, out))
    }

    fn map(
        &mut self,
        elem: Ty<'t>,
        fields: Vec<(std::borrow::Cow<'_, str>, Doc<'_>)>,
    ) -> Result<Value, Error> {
        let mut out = Map::new();
        let length = self.path.len();
        for (key, doc) in fields {
            if self.reports_problems {
                if length > 0 {
                    self.path.push('.');
                }
                self.path.push_str(&key);
            }
            if out.contains_key(key.as_ref()) {
                self.problem("duplicate");
            }
            let value = self.below(&key, elem, doc)?;
            out.insert(key.into_owned(), if value.is_null() { zero(elem) } else { value });
            self.path.truncate(length);
        }
        Ok(Value::Object(out))
    }

    fn list(&mut self, elem: Ty<'t>, items: Vec<Doc<'_>>) -> Result<Value, Error> {
        let mut out = Vec::with_capacity(items.len());
        let length = self.path.len();
        for (i, doc) in items.into_iter().enumerate() {
            if self.reports_problems {
                _ = write!(self.path, "[{i}]");
            }
            let value = self.below(&i, elem, doc)?;
            out.push(if value.is_null() { zero(elem) } else { value });
            self.path.truncate(length);
        }
        Ok(Value::Array(out))
    }

    fn scalar(&mut self, ty: Ty<'t>, scalar: Scalar, doc: Doc<'_>) -> Result<Value, Error> {
        match (scalar, doc) {
            (Scalar::String, Doc::Str(text)) => Ok(Value::String(text.into_owned())),
            (Scalar::Bool, Doc::Bool(b)) => Ok(Value::Bool(b)),
            (Scalar::Int32, Doc::Num(text)) => Ok(match text.parse::<i32>() {
                Ok(n) => Value::from(n),
                Err(_) => self.mismatch(&format!("number {text}"), &go_type(ty)),
            }),
            (Scalar::Int64, Doc::Num(text)) => Ok(match text.parse::<i64>() {
                Ok(n) => Value::from(n),
                Err(_) => self.mismatch(&format!("number {text}"), &go_type(ty)),
            }),
            (Scalar::Float64, Doc::Num(text)) => Ok(float(&text)),
            (Scalar::IntOrString, Doc::Str(text)) => Ok(Value::String(text.into_owned())),
            (Scalar::IntOrString, Doc::Num(text)) => Ok(match text.parse::<i32>() {
                Ok(n) => Value::from(n),
                Err(_) => return Err(self.wrong_type(&format!("number {text}"), "int32")),
            }),
            (Scalar::IntOrString, doc) => Err(self.wrong_type(doc.type_name(), "int32")),
            (Scalar::Bytes, doc) => Ok(self.bytes(doc)),
            (Scalar::Quantity, doc) => quantity(&doc),
            (Scalar::Time, Doc::Str(text)) => {
                canonical_time(&text).map_err(Error::Mismatch).map(text_or_null)
            }
            (Scalar::MicroTime, Doc::Str(text)) => {
                canonical_micro_time(&text).map_err(Error::Mismatch).map(text_or_null)
            }
            (Scalar::Duration, Doc::Str(text)) => Ok(Value::String(text.into_owned())),
            (Scalar::Time | Scalar::MicroTime | Scalar::Duration, doc) => {
                Err(self.wrong_type(doc.type_name(), "string"))
            }
            (Scalar::Any, doc) => Ok(doc.into_value(&mut self.path, &mut self.problems)),
            (Scalar::RawExtension | Scalar::FieldsV1 | Scalar::Json, doc) => {
                Ok(doc.into_plain_value())
            }
            (Scalar::SchemaOrBool | Scalar::SchemaOrArray | Scalar::SchemaOrStrings, doc) => {
                // These have their own decoder in Go: it accepts unknown fields, and its errors end decoding.
                let reports_problems = std::mem::take(&mut self.reports_problems);
                let earlier = self.first_error.take();
                let value = self.schema_or(ty, scalar, doc)?;
                self.reports_problems = reports_problems;
                std::mem::replace(&mut self.first_error, earlier).map_or(Ok(value), Err)
            }
            (_, doc) => Ok(self.mismatch(doc.type_name(), &go_type(ty))),
        }
    }

    /// Decodes base64 text or, as Go does, an array of bytes.
    fn bytes(&mut self, doc: Doc<'_>) -> Value {
        match doc {
            Doc::Str(text) => {
                let clean: String = text.chars().filter(|c| !matches!(c, '\r' | '\n')).collect();
                if STANDARD.decode(&clean).is_ok() {
                    return Value::String(clean);
                }
                self.save(Error::Mismatch(format!(
                    "illegal base64 data at input byte {}",
                    corrupt_at(&clean)
                )));
                Value::Null
            }
            Doc::Arr(items) => {
                let mut out = Vec::with_capacity(items.len());
                for item in items {
                    match item {
                        Doc::Null => out.push(0),
                        Doc::Num(text) if text.parse::<u8>().is_ok() => {
                            out.push(text.parse::<u8>().unwrap_or_default());
                        }
                        Doc::Num(text) => {
                            return self.mismatch(&format!("number {text}"), "uint8");
                        }
                        other => return self.mismatch(other.type_name(), "uint8"),
                    }
                }
                Value::String(STANDARD.encode(out))
            }
            other => self.mismatch(other.type_name(), "[]uint8"),
        }
    }

    /// Decodes a union of apiextensions: a schema, or a boolean, a list of schemas, a list of strings.
    fn schema_or(&mut self, ty: Ty<'t>, scalar: Scalar, doc: Doc<'_>) -> Result<Value, Error> {
        let schema = ty
            .types()
            .find("io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps");
        match (scalar, doc, schema) {
            (Scalar::SchemaOrBool, Doc::Bool(b), _) => Ok(Value::Bool(b)),
            // Go encodes a union with an empty list as null.
            (_, Doc::Arr(items), _) if items.is_empty() && scalar != Scalar::SchemaOrBool => {
                Ok(Value::Null)
            }
            (Scalar::SchemaOrArray, Doc::Arr(items), Some(schema)) => self.list(schema, items),
            (Scalar::SchemaOrStrings, Doc::Arr(items), _) => {
                if let Some(item) =
                    items.iter().find(|item| !matches!(item, Doc::Str(_) | Doc::Null))
                {
                    return Err(self.wrong_type(item.type_name(), "string"));
                }
                Ok(Value::Array(items.into_iter().map(Doc::into_plain_value).collect()))
            }
            (_, doc @ Doc::Obj(_), Some(schema)) => self.value(schema, doc),
            (Scalar::SchemaOrBool, ..) => {
                Err(Error::Mismatch("boolean or JSON schema expected".to_owned()))
            }
            _ => Ok(Value::Null),
        }
    }

    /// Records an unknown or duplicate field at the current path.
    fn problem(&mut self, what: &str) {
        if self.reports_problems {
            self.problems.field(what, &self.path);
        }
    }

    /// Records a value of the wrong type, if it is the first.
    fn mismatch(&mut self, found: &str, expected: &str) -> Value {
        if self.first_error.is_none() {
            self.first_error = Some(self.wrong_type(found, expected));
        }
        Value::Null
    }

    /// Error about a type. For types with their own decoder in Go it ends decoding, and hides earlier errors.
    fn wrong_type(&self, found: &str, expected: &str) -> Error {
        let place = match self.struct_name() {
            Some(name) if !self.fields.is_empty() => {
                format!("Go struct field {name}.{}", self.fields.join("."))
            }
            _ => "Go value".to_owned(),
        };
        Error::Mismatch(format!("json: cannot unmarshal {found} into {place} of type {expected}"))
    }

    fn save(&mut self, error: Error) {
        self.first_error.get_or_insert(error);
    }
}

fn text_or_null(text: Option<String>) -> Value {
    text.map_or(Value::Null, Value::String)
}

fn float(text: &str) -> Value {
    match number(text) {
        // Go writes a whole float without a fraction.
        Value::Number(n) => match n.as_f64() {
            #[expect(clippy::cast_possible_truncation, reason = "guarded by the range")]
            Some(f) if f.fract() == 0.0 && f.abs() < 1e15 => Value::from(f as i64),
            Some(f) => Value::from(f),
            None => Value::Null,
        },
        other => other,
    }
}

fn quantity(doc: &Doc<'_>) -> Result<Value, Error> {
    let text = match doc {
        Doc::Str(text) | Doc::Num(text) => text.trim(),
        _ => "x",
    };
    match text.parse::<Quantity>() {
        Ok(quantity) => Ok(Value::String(quantity.to_string())),
        Err(error) => Err(Error::Mismatch(error.to_string())),
    }
}

/// Index of the first invalid byte of a base64 text, as Go reports it.
fn corrupt_at(text: &str) -> usize {
    let bytes = text.as_bytes();
    let good = |b: u8| b.is_ascii_alphanumeric() || b == b'+' || b == b'/';
    match bytes.iter().position(|b| !good(*b)) {
        Some(at) if bytes[at] == b'=' && at % 4 >= 2 => {
            // Correct padding may be followed by garbage.
            let pad = 4 - at % 4;
            if bytes.len() > at + pad { at + pad } else { at.min(bytes.len()) }
        }
        Some(at) => at,
        None => bytes.len() / 4 * 4,
    }
}
