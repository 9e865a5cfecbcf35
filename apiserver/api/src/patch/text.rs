//! Text of patched documents in upstream's errors: the fields of objects on the path of a change are sorted by name,
//! those of other objects are in the order of Go's types.

use serde_json::Value;

use super::field_path::{Element, Set};
use crate::{
    facts::{Node, Ty},
    fields::unescaped,
    go_text::{declared_fields, json},
};

/// Formats a document. `touched` has the objects on the path of a change.
pub fn document(ty: Option<Ty<'_>>, value: &Value, touched: &Set) -> String {
    let mut out = String::new();
    write(&mut out, ty, value, Some(touched), true);
    out
}

/// The objects on the paths of a JSON patch.
pub fn through_pointers<'a>(pointers: impl Iterator<Item = &'a str>) -> Set {
    let mut set = Set::default();
    for pointer in pointers {
        let keys = pointer.split('/').skip(1);
        let path: Vec<Element> =
            keys.map(|key| Element::Field(unescaped(key).into_owned())).collect();
        for end in 1..path.len() {
            set.insert(&path[..end]);
        }
    }
    set
}

/// The objects that a merge patch changes.
pub fn through_objects(object: &Value, patch: &Value) -> Set {
    let mut set = Set::default();
    descend(&mut Vec::new(), object, patch, &mut set);
    set
}

fn descend(path: &mut Vec<Element>, object: &Value, patch: &Value, set: &mut Set) {
    let (Some(object), Some(patch)) = (object.as_object(), patch.as_object()) else { return };
    set.insert(path);
    for (key, patch) in patch {
        if let Some(object) = object.get(key) {
            path.push(Element::Field(key.clone()));
            descend(path, object, patch, set);
            path.pop();
        }
    }
}

fn write(out: &mut String, ty: Option<Ty<'_>>, value: &Value, touched: Option<&Set>, sorted: bool) {
    match value {
        Value::Array(items) => {
            let ty = ty.and_then(Ty::elem);
            out.push('[');
            for (at, item) in items.iter().enumerate() {
                if at > 0 {
                    out.push(',');
                }
                let element = Element::Field(at.to_string());
                let sorted = touched.is_some_and(|set| set.has(&element));
                write(out, ty, item, touched.and_then(|set| set.child(&element)), sorted);
            }
            out.push(']');
        }
        Value::Object(map) => {
            let mut keys: Vec<&String> = map.keys().collect();
            keys.sort();
            if !sorted && let Some(fields) = ty.map(declared_fields) {
                keys.sort_by_key(|key| {
                    fields.iter().position(|field| field.json == key.as_str()).unwrap_or(usize::MAX)
                });
            }
            out.push('{');
            for (at, key) in keys.into_iter().enumerate() {
                if at > 0 {
                    out.push(',');
                }
                out.push_str(&Value::from(key.as_str()).to_string());
                out.push(':');
                let element = Element::Field(key.clone());
                let below = ty.and_then(|ty| below(ty, key));
                let sorted = touched.is_some_and(|set| set.has(&element));
                let touched = touched.and_then(|set| set.child(&element));
                write(out, below, &map[key], touched, sorted);
            }
            out.push('}');
        }
        other => out.push_str(&json(other)),
    }
}

fn below<'a>(ty: Ty<'a>, key: &str) -> Option<Ty<'a>> {
    match ty.node() {
        Node::Struct(_) => ty.child(key).map(|(_, ty)| ty),
        Node::Map(map) => Some(ty.at(map.value)),
        Node::List(_) | Node::Scalar(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::registry;
    use serde_json::json;

    #[test]
    fn only_changed_objects_are_sorted() {
        let ty = registry().kind("", "v1", "ConfigMap");
        let value = json!({"kind": "ConfigMap", "apiVersion": "v1", "data": {"k": 5},
            "metadata": {"uid": "u", "name": "a", "namespace": "n"}});
        let touched = through_pointers(["/data/k"].into_iter());
        assert_eq!(
            document(ty, &value, &touched),
            concat!(
                r#"{"apiVersion":"v1","data":{"k":5},"kind":"ConfigMap","#,
                r#""metadata":{"name":"a","namespace":"n","uid":"u"}}"#
            )
        );
        let touched = through_objects(&value, &json!({"metadata": {"uid": null}}));
        assert!(
            document(ty, &value, &touched).ends_with(r#"{"name":"a","namespace":"n","uid":"u"}}"#)
        );
    }
}
