//! Validation of subresources, printer columns and selectable fields.

use std::collections::HashSet;

use serde_json::Value;

use super::json_schema::Schema;
use crate::{
    fields, go_text,
    schema::{compile::compile, field_path, node::Kind, pool::Pool, report::Report},
    status::FieldError,
};

/// Maximum number of selectable fields.
const MAX_SELECTABLE: usize = 8;
/// Printer column types.
const COLUMNS: [&str; 5] = ["boolean", "date", "integer", "number", "string"];
/// Printer column formats.
const FORMATS: [&str; 8] =
    ["byte", "date", "date-time", "double", "float", "int32", "int64", "password"];
/// Type name, for values in errors.
const SCHEMA: &str = "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps";
/// Keywords allowed at the root of a schema with the status subresource, and Go's names of them.
const ROOT_KEYS_WITH_STATUS: [(&str, &str); 22] = [
    ("description", "Description"),
    ("type", "Type"),
    ("format", "Format"),
    ("title", "Title"),
    ("maximum", "Maximum"),
    ("exclusiveMaximum", "ExclusiveMaximum"),
    ("minimum", "Minimum"),
    ("exclusiveMinimum", "ExclusiveMinimum"),
    ("maxLength", "MaxLength"),
    ("minLength", "MinLength"),
    ("pattern", "Pattern"),
    ("maxItems", "MaxItems"),
    ("minItems", "MinItems"),
    ("uniqueItems", "UniqueItems"),
    ("multipleOf", "MultipleOf"),
    ("required", "Required"),
    ("items", "Items"),
    ("properties", "Properties"),
    ("externalDocs", "ExternalDocs"),
    ("example", "Example"),
    ("x-kubernetes-preserve-unknown-fields", "XPreserveUnknownFields"),
    ("x-kubernetes-validations", "XValidations"),
];

/// Field of a version; `None` if it is absent or empty.
pub(super) fn get<'v>(version: &'v Value, part: &str) -> Option<&'v Value> {
    let empty = |value: &Value| value.is_null() || value.as_array().is_some_and(Vec::is_empty);
    version.get(part).filter(|value| !empty(value))
}

/// Validates the root schema of a version with the status subresource: the status is validated on
/// its own, so keywords that apply to it through the root are forbidden.
pub(super) fn root_keys_with_status(schema: &Value, path: &str, report: &mut Report) {
    let Some(view) = Schema::new(schema) else { return };
    let kind = view.text("type");
    if !matches!(kind, "" | "object") {
        let why = "only \"object\" is allowed as the type at the root of the schema if the status \
                   subresource is enabled";
        report.add(|| FieldError::invalid(&format!("{path}.type"), kind, why));
    } else if !view.keys().all(|key| ROOT_KEYS_WITH_STATUS.iter().any(|(known, _)| *known == key)) {
        let known: Vec<&str> = ROOT_KEYS_WITH_STATUS.iter().map(|(_, name)| *name).collect();
        let why = format!(
            "only [{}] fields are allowed at the root of the schema if the status subresource is \
             enabled",
            known.join(" ")
        );
        report.add(|| FieldError::invalid_raw(path, go_text::shown(SCHEMA, schema), &why));
    }
}

/// Validates that a path starts with a dot.
fn simple_path(path: &str, field: &str, report: &mut Report) -> bool {
    let good = path.starts_with('.');
    if !good {
        let why = "must be a simple json path starting with .";
        report.add(|| FieldError::invalid(field, path, why));
    }
    good
}

/// Validates the paths of the scale subresource.
pub(super) fn subresources(version: &Value, place: &str, report: &mut Report) {
    let Some(scale) = version.pointer("/subresources/scale") else { return };
    for (key, roots, needed) in [
        ("specReplicasPath", &[".spec."][..], true),
        ("statusReplicasPath", &[".status."], true),
        ("labelSelectorPath", &[".spec.", ".status."], false),
    ] {
        let (path, field) =
            (fields::text(scale, &format!("/{key}")), format!("{place}.scale.{key}"));
        if path.is_empty() {
            if needed {
                report.add(|| FieldError::required(&field, ""));
            }
        } else if simple_path(path, &field, report) && !roots.iter().any(|r| path.starts_with(r)) {
            let roots = match roots {
                [root] => root.trim_end_matches('.').to_owned(),
                _ => "either .spec or .status".to_owned(),
            };
            let why = format!("should be a json path under {roots}");
            report.add(|| FieldError::invalid(&field, path, &why));
        }
    }
}

/// Validates `additionalPrinterColumns`.
pub(super) fn columns(version: &Value, place: &str, report: &mut Report) {
    for (at, column) in fields::list(version, "/additionalPrinterColumns").iter().enumerate() {
        let field = |key: &str| format!("{place}[{at}].{key}");
        let text = |key: &str| fields::text(column, &format!("/{key}"));
        if text("name").is_empty() {
            report.add(|| FieldError::required(&field("name"), ""));
        }
        let why = format!("must be one of {}", COLUMNS.join(","));
        match text("type") {
            "" => report.add(|| FieldError::required(&field("type"), &why)),
            kind if COLUMNS.contains(&kind) => {}
            kind => report.add(|| FieldError::invalid(&field("type"), kind, &why)),
        }
        let format = text("format");
        if !format.is_empty() && !FORMATS.contains(&format) {
            let why = format!("must be one of {}", FORMATS.join(","));
            report.add(|| FieldError::invalid(&field("format"), format, &why));
        }
        if text("jsonPath").is_empty() {
            report.add(|| FieldError::required(&field("JSONPath"), ""));
        } else {
            simple_path(text("jsonPath"), &field("JSONPath"), report);
        }
    }
}

/// Validates the common `selectableFields` of some versions against the schema of each.
pub(super) fn selectable(versions: &[&Value], place: &str, report: &mut Report) {
    let selectable = versions.first().and_then(|version| get(version, "selectableFields"));
    let Some(selectable) = selectable.and_then(Value::as_array) else { return };
    let mark = report.mark();
    for version in versions {
        let schema = version.pointer("/schema/openAPIV3Schema").unwrap_or(&Value::Null);
        if schema.is_null() {
            let why = "may only be set when `version.schema.openAPIV3Schema` is not included";
            report.add(|| FieldError::invalid(place, "", why));
            continue;
        }
        if let Some(key) = Schema::new(schema).and_then(super::schema::unsupported_key) {
            let field = place.replace("selectableFields", "schema.openAPIV3Schema");
            report.add(|| super::schema::unsupported_error(key, &field));
        }
        selectable_in(selectable, schema, place, report);
    }
    report.deduplicate(mark);
}

fn selectable_in(selectable: &[Value], schema: &Value, place: &str, report: &mut Report) {
    let schema = compile(&mut Pool::default(), schema);
    let mut seen = HashSet::new();
    for (at, written) in selectable.iter().enumerate() {
        let (path, field) = (fields::text(written, "/jsonPath"), format!("{place}[{at}].jsonPath"));
        if path.is_empty() {
            report.add(|| FieldError::required(&field, ""));
            continue;
        }
        let mut invalid = |why: &str| report.add(|| FieldError::invalid(&field, path, why));
        let found = match field_path::resolve(path, &schema, false) {
            Ok(found) => found,
            Err(why) => {
                invalid(&format!("is an invalid path: {why}"));
                continue;
            }
        };
        if found.names.first().is_some_and(|name| name == "metadata") {
            invalid("must not point to fields in metadata");
        }
        let kind = found.node.and_then(|node| node.kind);
        if !matches!(kind, Some(Kind::String | Kind::Boolean | Kind::Integer)) {
            invalid(
                "must point to a field of type string, boolean or integer. Enum string fields and \
                 strings with formats are allowed.",
            );
        }
        if !seen.insert(found.path) {
            report.add(|| FieldError::duplicate(&field, path));
        }
    }
    if seen.len() > MAX_SELECTABLE {
        report.add(|| FieldError::too_many(place, seen.len(), MAX_SELECTABLE));
    }
}
