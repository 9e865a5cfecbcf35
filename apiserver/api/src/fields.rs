//! Reads and writes fields of a JSON document.
//!
//! A *path* is the name of a field (`spec`) or a JSON pointer (`/metadata/name`), in which `~1` stands for a slash and
//! `~0` for a tilde. Keys that users choose, such as those of labels and resource lists, may begin with a slash:
//! [`entry`] takes them literally.

use std::borrow::Cow;

use serde_json::{Map, Value};

/// Number of fields up to which comparing all their names is faster than the map's search: most differ in length.
const MAX_SCANNED_FIELDS: usize = 16;

/// The value of a field. Like [`Map::get`], but about twice as fast in the small maps that objects consist of.
pub(crate) fn member<'a>(map: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    if map.len() > MAX_SCANNED_FIELDS {
        return map.get(name);
    }
    map.iter().find(|(own, _)| *own == name).map(|(_, value)| value)
}

fn member_mut<'a>(map: &'a mut Map<String, Value>, name: &str) -> Option<&'a mut Value> {
    if map.len() > MAX_SCANNED_FIELDS {
        return map.get_mut(name);
    }
    map.iter_mut().find(|(own, _)| *own == name).map(|(_, value)| value)
}

/// The value at a path. Unlike [`Value::pointer`], it allocates nothing.
pub fn find<'a>(object: &'a Value, path: &str) -> Option<&'a Value> {
    if !path.starts_with('/') {
        return if path.is_empty() { Some(object) } else { member(object.as_object()?, path) };
    }
    steps(path).try_fold(object, |value, step| match value {
        Value::Object(map) => member(map, &step),
        Value::Array(items) => items.get(index(&step)?),
        _ => None,
    })
}

/// [`find`] for changes.
pub fn find_mut<'a>(object: &'a mut Value, path: &str) -> Option<&'a mut Value> {
    if !path.starts_with('/') {
        return if path.is_empty() {
            Some(object)
        } else {
            member_mut(object.as_object_mut()?, path)
        };
    }
    steps(path).try_fold(object, |value, step| match value {
        Value::Object(map) => member_mut(map, &step),
        Value::Array(items) => items.get_mut(index(&step)?),
        _ => None,
    })
}

/// Splits a path into its steps.
fn steps(path: &str) -> impl Iterator<Item = Cow<'_, str>> {
    // Steps are short: comparing each character is faster than a search.
    let mut rest = Some(path.strip_prefix('/').unwrap_or(path));
    std::iter::from_fn(move || {
        let text = rest?;
        let end = text.bytes().position(|byte| byte == b'/').unwrap_or(text.len());
        rest = text.get(end + 1..);
        Some(unescaped(&text[..end]))
    })
}

/// Parses the index of an item, which has no sign and no leading zeros.
fn index(step: &str) -> Option<usize> {
    let is_plain = step == "0" || !step.starts_with(['+', '0']);
    step.parse().ok().filter(|_| is_plain)
}

/// Decodes the escape sequences of a step of a JSON pointer.
pub(crate) fn unescaped(step: &str) -> Cow<'_, str> {
    if step.bytes().any(|byte| byte == b'~') {
        step.replace("~1", "/").replace("~0", "~").into()
    } else {
        step.into()
    }
}

/// The value at a path; null when it is missing.
pub fn get<'a>(object: &'a Value, path: &str) -> &'a Value {
    find(object, path).unwrap_or(&Value::Null)
}

/// The value of a key that users choose; null when it is missing.
pub fn entry<'a>(map: &'a Value, key: &str) -> &'a Value {
    map.get(key).unwrap_or(&Value::Null)
}

/// The string at a path; empty when it is missing.
pub fn text<'a>(object: &'a Value, path: &str) -> &'a str {
    get(object, path).as_str().unwrap_or_default()
}

/// The integer at a path.
pub fn integer(object: &Value, path: &str) -> Option<i64> {
    get(object, path).as_i64()
}

/// The boolean at a path; false when it is missing.
pub fn flag(object: &Value, path: &str) -> bool {
    get(object, path).as_bool().unwrap_or_default()
}

/// The items of the list at a path; empty when it is missing.
pub fn list<'a>(object: &'a Value, path: &str) -> &'a [Value] {
    get(object, path).as_array().map(Vec::as_slice).unwrap_or_default()
}

/// The items of the list at a path, mutable.
pub fn list_mut<'a>(object: &'a mut Value, path: &str) -> &'a mut [Value] {
    let list = find_mut(object, path).and_then(Value::as_array_mut);
    list.map(Vec::as_mut_slice).unwrap_or_default()
}

/// The strings of the list at a path.
pub fn texts<'a>(object: &'a Value, path: &str) -> Vec<&'a str> {
    list(object, path).iter().filter_map(Value::as_str).collect()
}

/// The entries of the map at a path.
pub fn entries<'a>(
    object: &'a Value,
    path: &str,
) -> impl Iterator<Item = (&'a String, &'a Value)> + Clone {
    get(object, path).as_object().into_iter().flat_map(Map::iter)
}

/// Whether the value at a path is neither missing nor null.
pub fn has(object: &Value, path: &str) -> bool {
    !get(object, path).is_null()
}

/// Whether the list or map at a path is missing or has no entries.
pub fn is_empty(object: &Value, path: &str) -> bool {
    match get(object, path) {
        Value::Array(items) => items.is_empty(),
        Value::Object(map) => map.is_empty(),
        _ => true,
    }
}

/// Whether a scalar has its type's zero value; null counts as one.
pub fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Number(number) => number.as_f64() == Some(0.0),
        _ => false,
    }
}

/// The object at a path, mutable; `None` when there is none.
pub fn object_mut<'a>(object: &'a mut Value, path: &str) -> Option<&'a mut Value> {
    find_mut(object, path).filter(|value| value.is_object())
}

/// The value of a field, which becomes an empty object if it is missing.
pub fn ensure_object<'a>(object: &'a mut Value, key: &str) -> Option<&'a mut Value> {
    let value = object.as_object_mut()?.entry(key).or_insert(Value::Null);
    if value.is_null() {
        *value = Value::Object(Map::new());
    }
    Some(value)
}

/// Sets a field that is missing or null. Defaults of fields that are pointers in Go's types.
pub fn set_if_null(object: &mut Value, key: &str, value: impl Into<Value>) {
    if let Value::Object(map) = object
        && member(map, key).is_none_or(Value::is_null)
    {
        map.insert(key.to_owned(), value.into());
    }
}

/// Sets a field that is missing or zero. Defaults of fields that are plain values in Go's types.
pub fn set_if_zero(object: &mut Value, key: &str, value: impl Into<Value>) {
    if let Value::Object(map) = object
        && member(map, key).is_none_or(is_zero)
    {
        map.insert(key.to_owned(), value.into());
    }
}

/// Sets the value at a path; creates the objects above it.
pub fn set(object: &mut Value, path: &str, value: impl Into<Value>) {
    let mut at = object;
    for key in steps(path) {
        if !at.is_object() {
            *at = Value::Object(Map::new());
        }
        let map = at.as_object_mut().expect("made an object right above");
        at = map.entry(key).or_insert(Value::Null);
    }
    *at = value.into();
}

/// Appends an item to the list at a path; creates the list if there is none.
pub fn push(object: &mut Value, path: &str, item: Value) {
    match find_mut(object, path).and_then(Value::as_array_mut) {
        Some(items) => items.push(item),
        None => set(object, path, vec![item]),
    }
}

/// Removes a field and returns it.
pub fn remove(object: &mut Value, path: &str) -> Option<Value> {
    let slash = path.bytes().rposition(|byte| byte == b'/');
    let (parent, key) = slash.map_or(("", path), |at| (&path[..at], &path[at + 1..]));
    let (map, key) = (find_mut(object, parent)?.as_object_mut()?, unescaped(key));
    // Most fields that are removed are missing.
    member(map, &key)?;
    map.remove(&*key)
}

/// Copies a field from another object; removes it when it is missing there.
pub fn copy(object: &mut Value, from: &Value, path: &str) {
    match find(from, path) {
        Some(value) if find(object, path) == Some(value) => {}
        Some(value) => set(object, path, value.clone()),
        None => {
            remove(object, path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn fields_are_found_in_small_and_large_objects() {
        for count in [1, MAX_SCANNED_FIELDS, MAX_SCANNED_FIELDS + 1] {
            let mut object: Value = (0..count).map(|at| (format!("f{at}"), json!([at]))).collect();
            for at in 0..count {
                assert_eq!(integer(&object, &format!("/f{at}/0")), i64::try_from(at).ok());
                assert_eq!(list_mut(&mut object, &format!("f{at}")), [json!(at)]);
            }
            assert!(!has(&object, "g0") && list_mut(&mut object, "g0").is_empty());
        }
    }

    #[test]
    fn a_path_is_a_name_or_a_pointer() {
        let mut object = json!({"metadata": {"annotations": {"a/b": "x"}}, "/a": "slash"});
        assert_eq!(text(&object, "/metadata/annotations/a~1b"), "x");
        assert!(has(&object, "metadata") && !has(&object, "/a"));
        assert_eq!(entry(&object, "/a"), "slash");
        set(&mut object, "/metadata/annotations/c~1d", "y");
        assert_eq!(remove(&mut object, "/metadata/annotations/a~1b"), Some(json!("x")));
        assert_eq!(object["metadata"]["annotations"], json!({"c/d": "y"}));
        set(&mut object, "spec", 1);
        assert_eq!(remove(&mut object, "spec"), Some(json!(1)));
    }

    #[test]
    fn defaults_depend_on_how_go_holds_the_field() {
        let mut object = json!({"pointer": 0, "plain": 0});
        set_if_null(&mut object, "pointer", 1);
        set_if_zero(&mut object, "plain", 1);
        assert_eq!(object, json!({"pointer": 0, "plain": 1}));
    }
}
