//! The fields of a new object as `FieldsV1`, written in one pass.
//!
//! They are the paths that a [comparison](super::typed::compare) with the zero value of the type adds or modifies. That
//! comparison builds a set, from which others are then subtracted; for a whole object this costs more than decoding it.

use serde_json::{Map, Value};

use super::{
    field_path::Element,
    ownership::WITHOUT_OWNER,
    typed::{Form, ListForm, MapForm, Shape, equal},
};
use crate::facts::{Ty, zero};

/// Marks a path with children as a member itself.
const MEMBER: &[u8] = br#"".":{},"#;

/// Encodes the fields of a canonical object of a built-in kind, without the paths `reset` and without metadata that has no
/// owner. `None` if none are left.
pub(super) fn fields(ty: Ty<'_>, object: &Value, reset: &[&[&str]]) -> Option<String> {
    let mut writer = Writer { out: Vec::with_capacity(1024), reset, path: Vec::new() };
    writer.out.push(b'{');
    writer.children(Shape::Known(ty), Some(&zero(ty)), object);
    writer.out.pop_if(|last| *last == b',')?;
    writer.out.push(b'}');
    String::from_utf8(writer.out).ok()
}

struct Writer<'a> {
    /// Each node is followed by a comma.
    out: Vec<u8>,
    reset: &'a [&'a [&'a str]],
    /// Path of the current value; items have an empty name.
    path: Vec<&'a str>,
}

impl<'a> Writer<'a> {
    /// Writes the node of a value, unless it adds nothing to `zero`, its counterpart in the zero value.
    fn node(&mut self, key: [&str; 2], shape: Shape<'_>, zero: Option<&Value>, value: &'a Value) {
        if zero.is_some_and(|zero| equal(zero, value)) {
            return;
        }
        let start = self.out.len();
        self.open(key);
        let body = self.out.len();
        if zero.is_none() {
            self.out.extend_from_slice(MEMBER);
        }
        let children = self.out.len();
        let has_parts = self.children(shape, zero, value);
        if self.out.len() > children {
            self.out.pop();
        } else if zero.is_some() && has_parts {
            return self.out.truncate(start);
        } else {
            self.out.truncate(body);
        }
        self.out.extend_from_slice(b"},");
    }

    /// Writes the key of a node from its prefix and the rest.
    fn open(&mut self, [prefix, rest]: [&str; 2]) {
        self.out.push(b'"');
        self.out.extend_from_slice(prefix.as_bytes());
        if rest.bytes().all(|byte| byte >= b' ' && byte != b'"' && byte != b'\\') {
            self.out.extend_from_slice(rest.as_bytes());
            self.out.push(b'"');
        } else {
            let quote = self.out.len();
            serde_json::to_writer(&mut self.out, rest).expect("a string can be written to memory");
            self.out.remove(quote);
        }
        self.out.extend_from_slice(b":{");
    }

    /// Writes the fields or items of a value. Returns false if it is owned as a whole.
    fn children(&mut self, shape: Shape<'_>, zero: Option<&Value>, value: &'a Value) -> bool {
        match (value, zero.and_then(Value::as_object)) {
            (Value::Object(fields), zero) => match shape.form(value) {
                Form::Map(form) if !form.atomic && !fields.is_empty() => {
                    self.fields(form, zero, fields);
                }
                _ => return false,
            },
            (Value::Array(items), _) => match shape.form(value) {
                Form::List(form) if !form.is_atomic() && !items.is_empty() => {
                    self.items(form, items)
                }
                _ => return false,
            },
            _ => return false,
        }
        true
    }

    fn fields(
        &mut self,
        form: MapForm<'_>,
        zero: Option<&Map<String, Value>>,
        fields: &'a Map<String, Value>,
    ) {
        for (name, value) in fields {
            self.path.push(name);
            let path = self.path.as_slice();
            let has_no_owner = path != ["metadata"] && WITHOUT_OWNER.contains(&path);
            if !has_no_owner && !self.reset.contains(&path) {
                let shape = form.field(name).unwrap_or(Shape::Deduced);
                self.node(["f:", name], shape, zero.and_then(|zero| zero.get(name)), value);
            }
            self.path.pop();
        }
    }

    fn items(&mut self, form: ListForm<'_>, items: &'a [Value]) {
        let key = |item| Some((Element::encode(&form.element(0, item).ok()?), item));
        let mut items: Vec<(String, &Value)> = items.iter().filter_map(key).collect();
        items.sort_by(|(one, _), (other, _)| one.cmp(other));
        self.path.push("");
        for same in items.chunk_by(|(one, _), (other, _)| one == other) {
            // Duplicate items are owned as a whole.
            let item = if let [(_, only)] = same { only } else { &Value::Null };
            self.node(["", &same[0].0], form.elem, None, item);
        }
        self.path.pop();
    }
}
