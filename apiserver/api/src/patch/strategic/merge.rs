//! Merges objects and lists.

use std::collections::{HashMap, HashSet};

use serde_json::{Map, Value};

use super::{
    directives::{
        DELETE_LIST, PATCH, SET_ORDER, drop_nulls, patched_object, retain_keys, unknown_directive,
        without_directives,
    },
    order::{arrange, key_of},
    rule::MergeRule,
};
use crate::{
    facts::Ty,
    go_text::{plain, type_name},
    patch::error::Error,
};

/// Objects that a patch replaces as a whole. The facts registry doesn't have them.
const REPLACED: [(&str, &str); 1] = [("io.k8s.api.policy.v1.PodDisruptionBudgetSpec", "selector")];

pub(super) fn merge_object(
    ty: Option<Ty<'_>>,
    mut object: Map<String, Value>,
    mut patch: Map<String, Value>,
) -> Result<Map<String, Value>, Error> {
    if let Some(directive) = patch.get(PATCH).cloned() {
        return patched_object(&directive, patch);
    }
    retain_keys(&mut object, &mut patch)?;
    merge_ordered_lists(ty, &mut object, &mut patch)?;
    for (key, value) in patch {
        let (name, deletes) = match key.split_once('/') {
            Some((DELETE_LIST, name)) => (name.to_owned(), true),
            _ if key.starts_with(DELETE_LIST) => {
                return Err(Error::BadRequest("invalid patch format of primitive list".to_owned()));
            }
            _ => (key, false),
        };
        if value.is_null() {
            object.remove(&name);
            continue;
        }
        let merged = match (object.remove(&name), value) {
            (Some(Value::Object(_)), new @ Value::Object(_))
                if ty.is_some_and(|ty| REPLACED.contains(&(ty.name(), &name))) =>
            {
                Some(new)
            }
            (Some(Value::Object(old)), Value::Object(new)) => {
                let rule = MergeRule::of(ty, &name)?;
                Some(Value::Object(merge_object(rule.ty, old, new)?))
            }
            (Some(Value::Array(old)), Value::Array(new)) => {
                let rule = MergeRule::of(ty, &name)?;
                Some(Value::Array(merge_list(&rule, old, new, deletes)?))
            }
            (old, _) if deletes => old,
            (Some(old), new) if same_scalar(&old, &new) => Some(new),
            (_, mut new) => {
                drop_nulls(&mut new);
                without_directives(new)
            }
        };
        if let Some(merged) = merged {
            object.insert(name, merged);
        }
    }
    Ok(object)
}

fn same_scalar(a: &Value, b: &Value) -> bool {
    type_name(a) == type_name(b) && !a.is_object() && !a.is_array()
}

/// Merges the list of a patch into that of the object, or removes its values if `deletes` is set.
fn merge_list(
    rule: &MergeRule<'_>,
    old: Vec<Value>,
    new: Vec<Value>,
    deletes: bool,
) -> Result<Vec<Value>, Error> {
    if !rule.merges_items && !deletes {
        return Ok(new);
    }
    if old.is_empty() && new.is_empty() {
        return Ok(old);
    }
    if !has_objects(&old, &new)? {
        if deletes {
            let deleted: HashSet<Value> = new.into_iter().collect();
            return Ok(old.into_iter().filter(|item| !deleted.contains(item)).collect());
        }
        let mut seen = HashSet::new();
        let all = old.iter().chain(&new);
        let merged = all.filter(|item| seen.insert(*item)).cloned().collect();
        return arrange(merged, &new, &old, None);
    }
    if rule.key.is_empty() {
        return Err(Error::Failed("cannot merge lists without merge key for ".to_owned()));
    }
    let (old, new) = apply_directives(old, new, rule.key)?;
    let merged = merge_items(rule, old.clone(), &new)?;
    arrange(merged, &new, &old, Some(rule.key))
}

/// Whether the items are objects. All items of both lists must have the same type.
fn has_objects(old: &[Value], new: &[Value]) -> Result<bool, Error> {
    let mut all = old.iter().chain(new);
    let Some(first) = all.next() else {
        return Err(Error::Failed("no elements in any given slices".to_owned()));
    };
    if first.is_array() {
        return Err(Error::Unprocessable);
    }
    if all.any(|item| type_name(item) != type_name(first)) {
        let (old, new) = (plain(&old.to_vec().into()), plain(&new.to_vec().into()));
        let text = format!("list element types are not identical: [{old} {new}]");
        return Err(Error::Failed(text));
    }
    Ok(first.is_object())
}

/// Applies the items with `$patch`. Returns the remaining items of both lists.
fn apply_directives(
    mut old: Vec<Value>,
    new: Vec<Value>,
    key: &str,
) -> Result<(Vec<Value>, Vec<Value>), Error> {
    let mut remaining = Vec::with_capacity(new.len());
    let (mut replaces, mut deleted) = (false, HashSet::new());
    for item in new {
        let Some(directive) = item.get(PATCH) else {
            remaining.push(item);
            continue;
        };
        match directive.as_str() {
            Some("delete") => {
                deleted.insert(key_of(&item, key)?.clone());
            }
            Some("replace") => replaces = true,
            Some("merge") => {
                let text = "merging lists cannot yet be specified in the patch";
                return Err(Error::Failed(text.to_owned()));
            }
            _ => return Err(unknown_directive(directive, &item)),
        }
    }
    old.retain(|item| item.get(key).is_none_or(|id| !deleted.contains(id)));
    Ok(if replaces { (remaining, Vec::new()) } else { (old, remaining) })
}

fn merge_items(
    rule: &MergeRule<'_>,
    mut old: Vec<Value>,
    new: &[Value],
) -> Result<Vec<Value>, Error> {
    let mut indices = HashMap::new();
    for (at, item) in old.iter().enumerate() {
        if let Some(id) = item.get(rule.key) {
            indices.entry(id.clone()).or_insert(at);
        }
    }
    for item in new {
        let id = key_of(item, rule.key)?;
        match indices.get(id) {
            Some(at) => {
                let object = old[*at].as_object().cloned().unwrap_or_default();
                let patch = item.as_object().cloned().unwrap_or_default();
                old[*at] = Value::Object(merge_object(rule.ty, object, patch)?);
            }
            None => {
                indices.insert(id.clone(), old.len());
                old.push(item.clone());
            }
        }
    }
    Ok(old)
}

/// Merges the lists for which the patch has an order, and removes them from the patch.
fn merge_ordered_lists(
    ty: Option<Ty<'_>>,
    object: &mut Map<String, Value>,
    patch: &mut Map<String, Value>,
) -> Result<(), Error> {
    let directives: Vec<String> =
        patch.keys().filter(|key| key.starts_with(SET_ORDER)).cloned().collect();
    for directive in directives {
        let order = patch.remove(&directive).unwrap_or_default();
        let Value::Array(order) = order else { return Err(not_a_list(&order)) };
        let (_, name) = directive.split_once('/').ok_or_else(|| {
            Error::BadRequest("invalid patch format of setElementOrder list".to_owned())
        })?;
        let list = |fields: &Map<String, Value>| match fields.get(name) {
            None => Ok(None),
            Some(Value::Array(items)) => Ok(Some(items.clone())),
            Some(other) => Err(not_a_list(other)),
        };
        let (old, new) = (list(object)?, list(patch)?);
        let rule = MergeRule::of(ty, name)?;
        check_order(new.as_deref().unwrap_or_default(), &order, rule.key)?;
        let merged = match (old.clone(), new.clone()) {
            (None, None) => continue,
            (Some(old), None) => old,
            (None, Some(new)) => new.into_iter().filter_map(without_directives).collect(),
            (Some(old), Some(new)) => merge_list(&rule, old, new, false)?,
        };
        let (old, new) = (old.unwrap_or_default(), new.unwrap_or_default());
        let has_objects = has_objects(&old, &new)?;
        let key = (has_objects && !rule.key.is_empty()).then_some(rule.key);
        let merged = arrange(merged, &order, &old, key)?;
        object.insert(name.to_owned(), Value::Array(merged));
        patch.remove(name);
    }
    Ok(())
}

fn not_a_list(value: &Value) -> Error {
    let got = type_name(value);
    Error::Failed(format!("expected a []interface {{}}, but received a {got}"))
}

/// Checks that the items of a patch are in its own order.
fn check_order(new: &[Value], order: &[Value], key: &str) -> Result<(), Error> {
    let is_deleted = |item: &Value| !key.is_empty() && item.get(PATCH) == Some(&"delete".into());
    let mut items = new.iter().filter(|item| !is_deleted(item)).peekable();
    for ordered in order {
        let Some(item) = items.peek() else { return Ok(()) };
        let is_equal = if key.is_empty() {
            ordered == *item
        } else {
            key_of(ordered, key)? == key_of(item, key)?
        };
        if is_equal {
            items.next();
        }
    }
    if items.peek().is_none() {
        return Ok(());
    }
    let (new, order) = (plain(&new.to_vec().into()), plain(&order.to_vec().into()));
    Err(Error::Failed(format!(
        "The order in patch list:\n{new}\n doesn't match {SET_ORDER} list:\n{order}\n"
    )))
}
