//! The paths of a document: the fields that its manager owns after applying it.

use std::collections::BTreeSet;

use serde_json::Value;

use super::shape::{Form, ListForm, MapForm, Shape, list, map};
use crate::patch::field_path::{Element, Node, Set};

/// Returns the paths of a document.
pub(crate) fn field_set(shape: Shape<'_>, value: &Value) -> Set {
    node(shape, value).children
}

fn node(shape: Shape<'_>, value: &Value) -> Node {
    let children = match shape.form(value) {
        Form::List(form) if !form.is_atomic() => items(form, value),
        Form::Map(form) if !form.atomic => fields(form, value),
        _ => return Node { is_member: true, children: Set::default() },
    };
    Node { is_member: false, children }
}

fn items(form: ListForm<'_>, value: &Value) -> Set {
    let items = list(Some(value)).into_iter().flatten().enumerate();
    let elements: Vec<(Element, &Value)> = items
        .filter_map(|(at, item)| form.element(at, item).ok().map(|element| (element, item)))
        .collect();
    let mut seen = BTreeSet::new();
    let duplicates: BTreeSet<&Element> =
        elements.iter().map(|(e, _)| e).filter(|e| !seen.insert(*e)).collect();
    let nodes = elements.iter().map(|(element, item)| {
        let is_unique = !duplicates.contains(element);
        let children = if is_unique { node(form.elem, item).children } else { Set::default() };
        (element.clone(), Node { is_member: true, children })
    });
    nodes.collect()
}

fn fields(form: MapForm<'_>, value: &Value) -> Set {
    let nodes = map(Some(value)).into_iter().flatten().filter_map(|(name, value)| {
        let mut node = node(form.field(name)?, value);
        let is_empty = value.is_null() || value.as_object().is_some_and(serde_json::Map::is_empty);
        node.is_member |= is_empty || !form.has(name);
        Some((Element::Field(name.clone()), node))
    });
    nodes.collect()
}
