//! Tables, as `kubectl get` requests them.
//!
//! The columns are those of the resource. The cells of a built-in kind come from its definition (`crate::kinds`); those
//! of a custom resource are computed from JSONPaths, and passed to [`with_rows`]. A row has the cells of all columns;
//! the client omits those that need `-o wide`.

pub(crate) mod row;

#[cfg(test)]
mod tests;

use jiff::Timestamp;
use serde_json::{Value, json};

pub use self::row::human_duration;

use self::row::Row;
use crate::{
    facts::{Column, Resource},
    kinds,
};

/// Returns objects of a built-in kind as a Table, without the objects themselves. Ages are relative to `now`.
pub fn table(resource: &Resource, objects: &[Value], now: Timestamp) -> Value {
    let rows = objects.iter().map(|object| row_of(resource, object, now)).collect();
    let mut table = with_rows(&resource.columns, rows);
    // Upstream's generic converter returns null for an empty list.
    let is_generic = resource.columns.iter().any(|column| column.name == "Created At");
    if objects.is_empty() && is_generic {
        table["rows"] = Value::Null;
    }
    table
}

/// Whether rows are in another order than the objects of a list.
pub fn is_sorted(resource: &Resource) -> bool {
    kinds::definition(resource.gvk()).row_order.is_some()
}

/// Sorts the objects of a list in the order of their rows.
pub fn sort(resource: &Resource, objects: &mut [Value]) {
    if let Some(order) = kinds::definition(resource.gvk()).row_order {
        objects.sort_by_cached_key(order);
    }
}

/// Returns the row of an object.
pub fn row_of(resource: &Resource, object: &Value, now: Timestamp) -> Value {
    row(&Row { resource, object, now })
}

/// Returns a Table with these rows: objects such as `{"cells": ["a", 1]}`.
pub fn with_rows(columns: &[Column], rows: Vec<Value>) -> Value {
    let columns: Vec<Value> = columns
        .iter()
        .map(|column| {
            json!({"name": column.name, "type": column.ty, "format": column.format,
                "description": column.description, "priority": column.priority})
        })
        .collect();
    let mut table = json!({"kind": "Table", "apiVersion": "meta.k8s.io/v1", "metadata": {}});
    table["columnDefinitions"] = columns.into();
    table["rows"] = rows.into();
    table
}

fn row(row: &Row<'_>) -> Value {
    let definition = kinds::definition(row.resource.gvk());
    let mut out = json!({"cells": (definition.cells)(row)});
    if let Some(conditions) = (definition.row_conditions)(row) {
        out["conditions"] = conditions;
    }
    out
}
