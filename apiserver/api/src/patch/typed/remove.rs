//! Removes paths from documents.

use serde_json::{Map, Value};

use super::shape::{Form, ListForm, MapForm, Shape};
use crate::patch::field_path::{Element, Node, Set};

/// Removes paths from a value. Returns null if nothing is left.
pub(crate) fn remove(shape: Shape<'_>, value: &Value, paths: &Set) -> Value {
    if paths.is_empty() {
        return value.clone();
    }
    match (shape.form(value), value) {
        (Form::Scalar(_), _) => value.clone(),
        (Form::List(form), Value::Array(items)) if !form.is_atomic() => {
            items_without(form, items, paths)
        }
        (Form::Map(form), Value::Object(fields)) => fields_without(form, fields, paths),
        (Form::List(_) | Form::Map(_), _) => Value::Null,
    }
}

fn items_without(form: ListForm<'_>, items: &[Value], paths: &Set) -> Value {
    let mut out = Vec::new();
    for (at, item) in items.iter().enumerate() {
        let Ok(element) = form.element(at, item) else {
            out.push(item.clone());
            continue;
        };
        if paths.has(&element) {
            continue;
        }
        out.push(match paths.child(&element) {
            Some(paths) => remove(form.elem, item, paths),
            None => item.clone(),
        });
    }
    if out.is_empty() { Value::Null } else { Value::Array(out) }
}

fn fields_without(form: MapForm<'_>, fields: &Map<String, Value>, paths: &Set) -> Value {
    let mut out = Map::new();
    for (name, value) in fields {
        let element = Element::Field(name.clone());
        if paths.has(&element) {
            continue;
        }
        let shape = form.field(name).unwrap_or(Shape::Deduced);
        let value = match paths.child(&element) {
            Some(paths) => remove(shape, value, paths),
            None => value.clone(),
        };
        out.insert(name.clone(), value);
    }
    if out.is_empty() { Value::Null } else { Value::Object(out) }
}

/// Adds to a set the fields on its paths that their types know.
pub(crate) fn with_named_fields(shape: Shape<'_>, set: &Set) -> Set {
    let nodes = set.nodes().map(|(element, node)| {
        let (is_named, below) = step(shape, element);
        let is_member = node.is_member || (is_named && !node.children.is_empty());
        let children = with_named_fields(below, &node.children);
        (element.clone(), Node { is_member, children })
    });
    nodes.collect()
}

/// Whether an element is a known field, and the merge rules of its value.
fn step<'a>(shape: Shape<'a>, element: &Element) -> (bool, Shape<'a>) {
    // The rules depend on the value only if the type is unknown, and then no field is known.
    match (shape.form(&Value::Null), element) {
        (Form::Map(form), Element::Field(name)) => {
            (form.has(name), form.field(name).unwrap_or(Shape::Deduced))
        }
        (Form::List(form), _) => (false, form.elem),
        _ => (false, Shape::Deduced),
    }
}
