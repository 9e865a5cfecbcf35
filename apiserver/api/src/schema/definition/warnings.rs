//! Warnings for CustomResourceDefinitions.

use std::collections::BTreeSet;

use serde_json::Value;

use super::json_schema::Schema;
use crate::{
    fields,
    schema::{format::Format, node::Kind},
};

/// Warnings that don't apply to the old definition.
pub(super) fn of(definition: &Value, old: Option<&Value>) -> Vec<String> {
    let [known_formats, known_sets] = old.map(find).unwrap_or_default();
    let [formats, sets] = find(definition);
    let new = formats.difference(&known_formats).chain(sets.difference(&known_sets));
    new.cloned().collect()
}

/// Warnings about unknown formats and about sets of objects or lists.
fn find(definition: &Value) -> [BTreeSet<String>; 2] {
    let mut found = <[BTreeSet<String>; 2]>::default();
    for version in fields::list(definition, "/spec/versions") {
        if let Some(schema) = version.pointer("/schema/openAPIV3Schema").and_then(Schema::new) {
            visit(schema, &mut found);
        }
    }
    found
}

fn visit(schema: Schema<'_>, found: &mut [BTreeSet<String>; 2]) {
    let format = schema.text("format");
    if !format.is_empty()
        && Format::find(Kind::parse(schema.text("type")), &format.into()).is_none()
    {
        found[0].insert(format!("unrecognized format {}", crate::go_text::quoted(format)));
    }
    let items = schema.schema("items").map(|items| items.text("type"));
    if let Some(kind @ ("object" | "array")) = items
        && schema.text("x-kubernetes-list-type") == "set"
    {
        found[1].insert(format!(
            "x-kubernetes-list-type: set for items of type \"{kind}\" is not supported by \
             server-side apply or CEL validation rules"
        ));
    }
    let lists = ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|key| schema.schemas(key));
    let single = ["items", "not", "additionalProperties"].into_iter();
    let single = single.filter_map(|key| schema.schema(key));
    let properties = schema.properties().map(|(_, schema)| schema);
    lists.chain(single).chain(properties).for_each(|schema| visit(schema, found));
}
