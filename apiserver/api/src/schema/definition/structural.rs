//! Validation of structural schemas: each field has a type outside of `allOf`, `anyOf`, `oneOf` and
//! `not`, which can only add value validation.

use std::collections::HashSet;

use serde_json::{Value, json};

use super::json_schema::Schema;
use crate::{
    schema::{path::Path, report::Report},
    status::FieldError,
};

/// Maximum total size of all regular expressions of a schema, in automaton states.
const MAX_PATTERN_STATES: u64 = 1_000_000;
/// Keywords forbidden within `allOf`, `anyOf`, `oneOf` and `not`, with their errors.
const FORBIDDEN: &[(&str, &str)] = &[
    ("type", "must be empty to be structural"),
    ("default", "must be undefined to be structural"),
    ("title", "must be empty to be structural"),
    ("description", "must be empty to be structural"),
    ("nullable", "must be false to be structural"),
    ("x-kubernetes-preserve-unknown-fields", "must be false to be structural"),
    ("x-kubernetes-embedded-resource", "must be false to be structural"),
    ("x-kubernetes-int-or-string", "must be false to be structural"),
    ("x-kubernetes-list-map-keys", "must be empty to be structural"),
    ("x-kubernetes-list-type", "must be undefined to be structural"),
    ("x-kubernetes-map-type", "must be undefined to be structural"),
    ("x-kubernetes-validations", "must be empty to be structural"),
];

/// Position of a schema.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    Root,
    Item,
    Field,
}

/// Validates a root schema. Errors are sorted by their text, like upstream.
pub(super) fn check(schema: Schema<'_>, path: &Path<'_>) -> Vec<FieldError> {
    let mut checker = Checker { report: Report::default(), patterns: HashSet::new(), states: 0 };
    checker.spine(schema, Level::Root, path);
    checker.check_completeness(schema, Some(schema), (path, path));
    let mut errors = checker.report.into_errors();
    errors.sort_by_cached_key(ToString::to_string);
    errors
}

struct Checker<'s> {
    report: Report,
    /// Validated patterns.
    patterns: HashSet<&'s str>,
    states: u64,
}

impl<'s> Checker<'s> {
    fn required(&mut self, path: &Path<'_>, why: &str) {
        self.report.add(|| FieldError::required(&path.to_string(), why));
    }

    fn forbidden(&mut self, path: &Path<'_>, why: &str) {
        self.report.add(|| FieldError::forbidden(&path.to_string(), why));
    }

    fn invalid(&mut self, path: &Path<'_>, value: impl Into<Value>, why: &str) {
        self.report.add(|| FieldError::invalid(&path.to_string(), value, why));
    }

    /// Validates a schema that defines the type of a value.
    fn spine(&mut self, schema: Schema<'s>, level: Level, path: &Path<'_>) {
        if schema.text("type") == "array" && schema.schema("items").is_none() {
            self.required(&path.field("items"), "must be specified");
        }
        if let Some(items) = schema.schema("items") {
            self.spine(items, Level::Item, &path.field("items"));
        }
        for (name, property) in schema.properties() {
            self.spine(property, Level::Field, &path.field("properties").key(name));
        }
        let additional = path.field("additionalProperties");
        if level == Level::Root && schema.has_additional() {
            self.forbidden(&additional, "must not be used at the root");
        }
        if let Some(inner) = schema.schema("additionalProperties") {
            self.spine(inner, Level::Field, &additional);
        }
        if schema.has("x-kubernetes-int-or-string") {
            let why = "must be false if x-kubernetes-int-or-string is true";
            for key in ["x-kubernetes-preserve-unknown-fields", "x-kubernetes-embedded-resource"] {
                if schema.has(key) {
                    self.invalid(&path.field(key), true, why);
                }
            }
        }
        self.limits(schema, path, [true; 2]);
        self.kind(schema, level, path);
        self.implied(schema, level, path);
    }

    /// Validates `type`.
    fn kind(&mut self, schema: Schema<'s>, level: Level, path: &Path<'_>) {
        let (kind, place) = (schema.text("type"), path.field("type"));
        let untyped = ["x-kubernetes-int-or-string", "x-kubernetes-preserve-unknown-fields"];
        if schema.has("x-kubernetes-embedded-resource") && kind != "object" {
            let why = "must be object if x-kubernetes-embedded-resource is true";
            if kind.is_empty() {
                self.required(&place, why);
            } else {
                self.invalid(&place, kind, why);
            }
        } else if kind.is_empty() && !untyped.into_iter().any(|key| schema.has(key)) {
            let place_of = match level {
                Level::Root => "at the root",
                Level::Item => "for specified array items",
                Level::Field => "for specified object fields",
            };
            self.required(&place, &format!("must not be empty {place_of}"));
        }
        if level == Level::Root && !kind.is_empty() && kind != "object" {
            self.invalid(&place, kind, "must be object at the root");
        }
    }

    /// Validates the implied properties of resources: `apiVersion`, `kind` and `metadata`.
    fn implied(&mut self, schema: Schema<'s>, level: Level, path: &Path<'_>) {
        let embedded = schema.has("x-kubernetes-embedded-resource");
        let properties = path.field("properties");
        if embedded && schema.has_additional() {
            let why = "must not be used if x-kubernetes-embedded-resource is set";
            self.forbidden(&path.field("additionalProperties"), why);
        }
        let open = schema.has("x-kubernetes-preserve-unknown-fields");
        if embedded && !open && !schema.has("properties") {
            let why = "must not be empty if x-kubernetes-embedded-resource is true without \
                       x-kubernetes-preserve-unknown-fields";
            self.required(&properties, why);
        }
        if level != Level::Root && !embedded {
            return;
        }
        for (name, wanted) in [("kind", "string"), ("apiVersion", "string"), ("metadata", "object")]
        {
            let Some(property) = schema.property(name) else { continue };
            let kind = property.text("type");
            if kind != wanted {
                let place = properties.key(name);
                self.invalid(&place.field("type"), kind, &format!("must be {wanted}"));
            }
        }
        if let Some(metadata) = schema.property("metadata").filter(|_| level == Level::Root) {
            let named = |(name, _)| matches!(name, "name" | "generateName");
            let known = |key| matches!(key, "type" | "default" | "properties");
            if !metadata.keys().all(known) || !metadata.properties().all(named) {
                let why = "must not specify anything other than name and generateName, but metadata \
                           is implicitly specified";
                self.forbidden(&properties.key("metadata"), why);
            }
        }
    }

    /// Validates `allOf`, `anyOf`, `oneOf`, `not` and `pattern`. `either` allows the int-or-string
    /// idiom, an `anyOf` with types, here and in the first schema of `allOf`.
    fn limits(&mut self, schema: Schema<'s>, path: &Path<'_>, either: [bool; 2]) {
        let types = json!([{"type": "integer"}, {"type": "string"}]);
        if !(either[0] && schema.get("anyOf") == Some(&types)) {
            self.branches(schema, "anyOf", path);
        }
        let all_of = path.field("allOf");
        for (at, inner) in schema.schemas("allOf").enumerate() {
            self.nested(inner, &all_of.index(at), either[1] && at == 0);
        }
        self.branches(schema, "oneOf", path);
        if let Some(not) = schema.schema("not") {
            self.nested(not, &path.field("not"), false);
        }
        let pattern = schema.text("pattern");
        if !pattern.is_empty() && self.patterns.insert(pattern) {
            self.pattern(pattern, &path.field("pattern"));
        }
    }

    fn branches(&mut self, schema: Schema<'s>, key: &str, path: &Path<'_>) {
        let place = path.field(key);
        for (at, inner) in schema.schemas(key).enumerate() {
            self.nested(inner, &place.index(at), false);
        }
    }

    fn pattern(&mut self, pattern: &str, path: &Path<'_>) {
        let compiled = cel::pattern::size(pattern).and_then(|size| {
            self.states = self.states.saturating_add(size);
            if self.states > MAX_PATTERN_STATES {
                return Err("the regular expressions of the schema are too large".to_owned());
            }
            cel::pattern::compile(pattern)
        });
        if let Err(error) = compiled {
            let why = format!("must be a valid regular expression, but isn't: {error}");
            self.invalid(path, pattern, &why);
        }
    }

    /// Validates a schema within `allOf`, `anyOf`, `oneOf` or `not`.
    fn nested(&mut self, schema: Schema<'s>, path: &Path<'_>, either: bool) {
        self.limits(schema, path, [either, false]);
        if let Some(items) = schema.schema("items") {
            self.nested(items, &path.field("items"), false);
        }
        for (name, property) in schema.properties() {
            self.nested(property, &path.field("properties").key(name), false);
        }
        if schema.has("additionalProperties") || schema.schema("additionalProperties").is_some() {
            let why = "must be undefined to be structural";
            self.forbidden(&path.field("additionalProperties"), why);
        }
        for (key, why) in FORBIDDEN {
            if schema.has(key) {
                self.forbidden(&path.field(key), why);
            }
        }
        if schema.property("metadata").is_some() {
            let why = "must not be specified in a nested context";
            self.forbidden(&path.field("properties").key("metadata"), why);
        }
    }

    /// Validates completeness: fields within `allOf`, `anyOf`, `oneOf` and `not` must also be
    /// defined outside.
    fn check_completeness(
        &mut self,
        schema: Schema<'s>,
        spine: Option<Schema<'s>>,
        (path, typed): (&Path<'_>, &Path<'_>),
    ) {
        if let Some(not) = schema.schema("not") {
            self.is_typed(not, spine, (&path.field("not"), typed));
        }
        for key in ["allOf", "anyOf", "oneOf"] {
            let place = path.field(key);
            for (at, inner) in schema.schemas(key).enumerate() {
                self.is_typed(inner, spine, (&place.index(at), typed));
            }
        }
    }

    fn is_typed(
        &mut self,
        schema: Schema<'s>,
        spine: Option<Schema<'s>>,
        (path, typed): (&Path<'_>, &Path<'_>),
    ) {
        let Some(known) = spine else {
            self.required(typed, &format!("because it is defined in {path}"));
            return;
        };
        self.check_completeness(schema, spine, (path, typed));
        if let Some(items) = schema.schema("items") {
            let places = (&path.field("items"), &typed.field("items"));
            self.is_typed(items, known.schema("items"), places);
        }
        let (inner, outer) = (path.field("properties"), typed.field("properties"));
        for (name, property) in schema.properties() {
            self.is_typed(property, known.property(name), (&inner.key(name), &outer.key(name)));
        }
    }
}
