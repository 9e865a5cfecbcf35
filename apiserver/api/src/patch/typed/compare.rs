//! Differences between two documents.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::shape::{Form, ListForm, MapForm, Shape, has_same_structure, list, map};
use crate::patch::field_path::{Element, Node, Set};

/// Paths that differ between two documents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Comparison {
    pub(crate) added: Set,
    pub(crate) modified: Set,
    pub(crate) removed: Set,
}

pub(crate) fn compare(shape: Shape<'_>, old: &Value, new: &Value) -> Comparison {
    let [added, modified, removed] = values(shape, Some(old), Some(new)).map(|node| node.children);
    Comparison { added, modified, removed }
}

/// Whether two values are equal. Integers and floats may be equal too.
pub(crate) fn equal(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => {
            a == b || (a.is_f64() || b.is_f64()) && a.as_f64() == b.as_f64()
        }
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| equal(a, b))
        }
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.0 == b.0 && equal(a.1, b.1))
        }
        (a, b) => a == b,
    }
}

/// Paths from a value on that are [added](ADDED), [modified](MODIFIED) and [removed](REMOVED).
type Difference = [Node; 3];

const ADDED: usize = 0;
const MODIFIED: usize = 1;
const REMOVED: usize = 2;

/// Collects the differences of fields or items.
#[derive(Default)]
struct Children([Vec<(Element, Node)>; 3]);

impl Children {
    fn add(&mut self, element: impl Fn() -> Element, difference: Difference) {
        for (nodes, node) in self.0.iter_mut().zip(difference) {
            if !node.is_empty() {
                nodes.push((element(), node));
            }
        }
    }

    fn into_difference(self) -> Difference {
        self.0.map(|nodes| Node { is_member: false, children: nodes.into_iter().collect() })
    }
}

fn values(shape: Shape<'_>, old: Option<&Value>, new: Option<&Value>) -> Difference {
    let whole = |one: &Value, change: usize| {
        let mut difference = parts(shape.form(one), old, new).unwrap_or_default();
        difference[change].is_member = true;
        difference
    };
    let (a, b) = match (old, new) {
        (None, Some(one)) => return whole(one, ADDED),
        (Some(one), None) => return whole(one, REMOVED),
        (Some(a), Some(b)) if !equal(a, b) => (shape.form(a), shape.form(b)),
        _ => return Difference::default(),
    };
    let by = |form| {
        parts(form, old, new).unwrap_or_else(|| {
            let mut difference = Difference::default();
            difference[MODIFIED].is_member = true;
            difference
        })
    };
    let mut difference = by(b);
    if !has_same_structure(&a, &b) {
        difference.iter_mut().zip(&by(a)).for_each(|(node, other)| node.extend(other));
    }
    difference
}

/// Compares the fields or items of two values with the same merge rules; `None` if they are compared as a whole.
fn parts(form: Form<'_>, old: Option<&Value>, new: Option<&Value>) -> Option<Difference> {
    match form {
        Form::Scalar(_) => None,
        Form::List(form) => {
            let (a, b) = (list(old), list(new));
            let empty = a.is_none_or(Vec::is_empty) && b.is_none_or(Vec::is_empty);
            (!form.is_atomic() && !empty).then(|| items(form, a, b))
        }
        Form::Map(form) => {
            let (a, b) = (map(old), map(new));
            let empty = a.is_none_or(Map::is_empty) && b.is_none_or(Map::is_empty);
            (!form.atomic && !empty).then(|| fields(form, a, b))
        }
    }
}

fn items(form: ListForm<'_>, old: Option<&Vec<Value>>, new: Option<&Vec<Value>>) -> Difference {
    let mut items: BTreeMap<Element, [Vec<&Value>; 2]> = BTreeMap::new();
    for (side, values) in [old, new].into_iter().enumerate() {
        for (at, item) in values.into_iter().flatten().enumerate() {
            if let Ok(element) = form.element(at, item) {
                items.entry(element).or_default()[side].push(item);
            }
        }
    }
    let mut children = Children::default();
    for (element, [old, new]) in items {
        // Duplicate items are compared as a whole.
        let [was, is] = [&old, &new].map(|side| side.first().copied().filter(|_| side.len() == 1));
        let mut difference = values(form.elem, was, is);
        match (old.len() > 1, new.len() > 1) {
            (false, false) => {}
            (true, true) => {
                let differs = old.iter().zip(&new).any(|(a, b)| !equal(a, b));
                difference[MODIFIED].is_member = old.len() != new.len() || differs;
            }
            (true, false) => difference[REMOVED].is_member = true,
            (false, true) => difference[ADDED].is_member = true,
        }
        children.add(|| element.clone(), difference);
    }
    children.into_difference()
}

fn fields(
    form: MapForm<'_>,
    old: Option<&Map<String, Value>>,
    new: Option<&Map<String, Value>>,
) -> Difference {
    let mut children = Children::default();
    let mut add = |name: &String, old, new| {
        let shape = form.field(name).unwrap_or(Shape::Deduced);
        children.add(|| Element::Field(name.clone()), values(shape, old, new));
    };
    let mut new = new.into_iter().flatten().peekable();
    for (name, old) in old.into_iter().flatten() {
        while let Some((added, value)) = new.next_if(|(next, _)| *next < name) {
            add(added, None, Some(value));
        }
        add(name, Some(old), new.next_if(|(next, _)| *next == name).map(|(_, value)| value));
    }
    new.for_each(|(added, value)| add(added, None, Some(value)));
    children.into_difference()
}
