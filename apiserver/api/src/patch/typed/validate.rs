//! Validates documents before merging, with upstream's errors: types, keys of list items, unknown fields.

use std::collections::BTreeSet;

use serde_json::Value;

use super::shape::{Form, Leaf, ListForm, MapForm, Shape};
use crate::go_text;
use crate::patch::field_path::{Element, Path};

pub(crate) fn validate(shape: Shape<'_>, value: &Value) -> Result<(), String> {
    let mut validator = Validator { path: Path::default(), errors: Vec::new() };
    validator.value(shape, value);
    match validator.errors.len() {
        0 => Ok(()),
        1 => Err(validator.errors.remove(0)),
        _ => {
            let lines: Vec<String> = validator.errors.iter().map(|e| format!("  {e}")).collect();
            Err(format!("errors:\n{}", lines.join("\n")))
        }
    }
}

struct Validator {
    path: Path,
    errors: Vec<String>,
}

impl Validator {
    fn value(&mut self, shape: Shape<'_>, value: &Value) {
        match shape.form(value) {
            Form::Scalar(leaf) => self.scalar(leaf, value),
            Form::List(form) => self.list(form, value),
            Form::Map(form) => self.map(form, value),
        }
    }

    fn error(&mut self, text: &str) {
        let is_root = self.path.0.is_empty();
        let text = if is_root { text.to_owned() } else { format!("{}: {text}", self.path) };
        self.errors.push(text);
    }

    /// Validates the value of a field or item.
    fn below(&mut self, element: Element, validate: impl FnOnce(&mut Self)) {
        self.path.0.push(element);
        validate(self);
        self.path.0.pop();
    }

    fn scalar(&mut self, leaf: Leaf, value: &Value) {
        let text = match (leaf, value) {
            (_, Value::Null)
            | (Leaf::Numeric, Value::Number(_))
            | (Leaf::Text, Value::String(_))
            | (Leaf::Boolean, Value::Bool(_))
            | (Leaf::Any, Value::Number(_) | Value::String(_) | Value::Bool(_)) => return,
            (Leaf::Numeric, _) => {
                format!("expected numeric (int or float), got {}", go_text::type_name(value))
            }
            (Leaf::Text, _) => format!(
                "expected string, got &value.valueUnstructured{{Value:{}}}",
                go_text::syntax(value)
            ),
            (Leaf::Boolean, _) => format!("expected boolean, got &{{{}}}", go_text::plain(value)),
            (Leaf::Any, _) => format!("expected any scalar, got &{{{}}}", go_text::plain(value)),
        };
        self.error(&text);
    }

    fn list(&mut self, form: ListForm<'_>, value: &Value) {
        let items = match value {
            Value::Null => return,
            Value::Array(items) => items,
            _ => return self.error(&format!("expected list, got &{{{}}}", go_text::plain(value))),
        };
        let mut seen = BTreeSet::new();
        for (at, item) in items.iter().enumerate() {
            let element = match form.element(at, item) {
                Ok(element) => element,
                Err(text) => return self.error(&format!("element {at}: {text}")),
            };
            if !seen.insert(element.clone()) {
                self.error(&format!("duplicate entries for key {element}"));
            }
            self.below(element, |below| below.value(form.elem, item));
        }
    }

    fn map(&mut self, form: MapForm<'_>, value: &Value) {
        let fields = match value {
            Value::Null => return,
            Value::Object(fields) => fields,
            _ => return self.error(&format!("expected map, got &{{{}}}", go_text::plain(value))),
        };
        for (name, value) in fields {
            let element = Element::Field(name.clone());
            match form.field(name) {
                Some(shape) => self.below(element, |below| below.value(shape, value)),
                None => {
                    self.below(element, |below| below.error("field not declared in schema"));
                    return;
                }
            }
        }
    }
}

/// Whether all items of associative lists have keys, without which their fields can't have owners.
pub(crate) fn has_keys(shape: Shape<'_>, value: &Value) -> bool {
    match (shape.form(value), value) {
        (Form::List(form), Value::Array(items)) => {
            items.iter().all(|item| form.identifies(item) && has_keys(form.elem, item))
        }
        (Form::Map(form), Value::Object(fields)) => fields
            .iter()
            .filter(|(_, value)| value.is_object() || value.is_array())
            .all(|(name, value)| form.field(name).is_none_or(|shape| has_keys(shape, value))),
        _ => true,
    }
}
