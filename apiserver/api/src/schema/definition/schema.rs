//! Validation of `openAPIV3Schema`.

use serde_json::Value;

use super::{
    cost::{self, Count, Total},
    defaults,
    json_schema::Schema,
    lists,
    rules::{self, Compiler, RULES},
    structural,
};
use crate::{
    schema::{
        compile,
        node::{Kind, Node},
        path::Path,
        pool::Pool,
        report::Report,
        rules::Engine,
        types::is_implied,
    },
    status::FieldError,
};

/// Keywords that are forbidden everywhere.
const FORBIDDEN_KEYS: [&str; 6] =
    ["id", "additionalItems", "patternProperties", "definitions", "dependencies", "$ref"];
/// Supported values of `type`.
const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];

/// Validates the root schema of a version.
pub(super) fn check(written: &Value, path: &Path<'_>, engine: &dyn Engine) -> Vec<FieldError> {
    let Some(schema) = Schema::new(written) else { return Vec::new() };
    let mut report = Report::default();
    if schema.has("nullable") {
        let place = path.field("nullable").to_string();
        report.add(|| FieldError::forbidden(&place, "nullable cannot be true at the root"));
    }
    let tree = compile::compile(&mut Pool::default(), written);
    let unsupported = unsupported_key(schema);
    let mut errors = report.into_errors();
    if unsupported.is_none() {
        let mut found = structural::check(schema, path);
        if found.is_empty() {
            found = defaults::check(&tree, path, engine);
        }
        let good = found.is_empty();
        errors.extend(found);
        if good {
            errors.extend(walk(schema, &tree, path, Some(engine)));
            return errors;
        }
    }
    errors.extend(walk(schema, &tree, path, None));
    if let (Some(key), true) = (unsupported, errors.is_empty()) {
        errors.push(unsupported_error(key, &path.to_string()));
    }
    errors
}

/// Error about a keyword that [`unsupported_key`] has found.
pub(super) fn unsupported_error(key: &str, field: &str) -> FieldError {
    let why = format!("OpenAPIV3Schema '{}' is not supported", key.trim_start_matches('$'));
    FieldError::invalid(field, "", &why)
}

/// Finds a keyword that can't be represented in a structural schema.
pub(super) fn unsupported_key(schema: Schema<'_>) -> Option<&'static str> {
    const KEYS: [&str; 9] = [
        "x-kubernetes-preserve-unknown-fields",
        "id",
        "$schema",
        "$ref",
        "patternProperties",
        "dependencies",
        "additionalItems",
        "definitions",
        "items",
    ];
    let unusable = |key: &&str| match *key {
        "items" => schema.get("items").is_some_and(Value::is_array),
        "x-kubernetes-preserve-unknown-fields" => schema.is_false(key),
        key => schema.has(key),
    };
    KEYS.into_iter().find(|key| unusable(key)).or_else(|| {
        let lists = ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|key| schema.schemas(key));
        let single = ["items", "additionalProperties", "not"];
        let single = single.into_iter().filter_map(|key| schema.schema(key));
        let properties = schema.properties().map(|(_, schema)| schema);
        lists.chain(single).chain(properties).find_map(unsupported_key)
    })
}

/// Validates a schema and its descendants. Errors of expressions come last.
fn walk(
    schema: Schema<'_>,
    tree: &Node,
    path: &Path<'_>,
    engine: Option<&dyn Engine>,
) -> Vec<FieldError> {
    let compiler = engine.map(|engine| Compiler {
        engine,
        report: Report::default(),
        total: Total::default(),
    });
    let mut walker = Walker { report: Report::default(), compiler };
    let place = Place { node: Some(tree), root: true, count: Some(1), ..Place::default() };
    walker.schema(schema, path, &place);
    let mut errors = walker.report.into_errors();
    if let Some(mut compiler) = walker.compiler {
        compiler.total.finish(&path.to_string(), &mut compiler.report);
        errors.extend(compiler.report.into_errors());
    }
    errors
}

/// Context of a schema within the root schema.
#[derive(Clone, Default)]
struct Place<'n> {
    /// Compiled schema; `None` within `allOf`, `anyOf`, `oneOf` and `not`.
    node: Option<&'n Node>,
    /// Root schema of a version.
    root: bool,
    /// Within `apiVersion`, `kind` or `metadata` of a resource.
    implied: bool,
    /// Reason why a default is forbidden.
    no_default: Option<String>,
    /// Path of the nearest ancestor without correlation of old values.
    uncorrelated: Option<String>,
    /// Maximum number of values in one object.
    count: Count,
}

struct Walker<'e> {
    report: Report,
    /// `None` if the schema has other errors.
    compiler: Option<Compiler<'e>>,
}

impl Walker<'_> {
    fn forbidden(&mut self, path: &Path<'_>, why: &str) {
        self.report.add(|| FieldError::forbidden(&path.to_string(), why));
    }

    fn schema(&mut self, schema: Schema<'_>, path: &Path<'_>, place: &Place<'_>) {
        let mark = self.report.mark();
        self.keys(schema, path, place);
        self.additional(schema, path, place);
        self.properties(schema, path, place);
        self.junctors(schema, path, place);
        for key in ["definitions", "dependencies"] {
            for (name, inner) in schema.named(key) {
                self.schema(inner, &path.field(key).key(name), &self.inner(schema, place, None));
            }
        }
        for (at, inner) in schema.schemas("items").enumerate() {
            self.schema(inner, &path.field("items").index(at), &self.inner(schema, place, None));
        }
        if let Some(items) = schema.schema("items") {
            let mut inner = self.inner(schema, place, place.node.and_then(|n| n.items.as_deref()));
            if schema.text("x-kubernetes-list-type") != "map" {
                inner.uncorrelated.get_or_insert_with(|| path.to_string());
            }
            self.schema(items, &path.field("items"), &inner);
        }
        lists::check(schema, path, &mut self.report);
        if schema.has(RULES) {
            let own = place
                .node
                .is_none()
                .then(|| compile::compile(&mut Pool::default(), &schema.to_value()));
            // Field paths are checked wherever the schema by itself is structural.
            let node = place.node.or(own.as_deref()).filter(|_| unsupported_key(schema).is_none());
            rules::check_texts(schema, node, path, &mut self.report);
            if let (Some(compiler), Some(node)) = (&mut self.compiler, place.node)
                && !self.report.grew(mark)
            {
                let uncorrelated = place.uncorrelated.as_deref();
                compiler.check(schema, (node, place.count), path, uncorrelated);
            }
        }
    }

    /// Context of a child schema.
    fn inner<'n>(
        &self,
        schema: Schema<'_>,
        place: &Place<'n>,
        node: Option<&'n Node>,
    ) -> Place<'n> {
        let count = cost::within(schema, place.count);
        Place { node, root: false, count, ..place.clone() }
    }

    /// Validates `type` and forbidden keywords.
    fn keys(&mut self, schema: Schema<'_>, path: &Path<'_>, place: &Place<'_>) {
        let kind = schema.text("type");
        if !kind.is_empty() && Kind::parse(kind).is_none() {
            let field = path.field("type").to_string();
            self.report.add(|| FieldError::not_supported(&field, kind, &TYPES));
        }
        if let Some(why) = place.no_default.as_ref().filter(|_| schema.has_default()) {
            self.forbidden(&path.field("default"), &format!("must not be set {why}"));
        }
        for key in FORBIDDEN_KEYS.into_iter().filter(|key| schema.has(key)) {
            self.forbidden(&path.field(key), &format!("{key} is not supported"));
        }
        if kind == "null" {
            let why = "type cannot be set to null, use nullable as an alternative";
            self.forbidden(&path.field("type"), why);
        }
        if schema.get("items").is_some_and(Value::is_array) {
            let why = "items must be a schema object and not an array";
            self.forbidden(&path.field("items"), why);
        }
        let preserves = "x-kubernetes-preserve-unknown-fields";
        if schema.is_false(preserves) {
            self.report.add(|| {
                FieldError::invalid(
                    &path.field(preserves).to_string(),
                    false,
                    "must be true or undefined",
                )
            });
        }
        let embedded = "x-kubernetes-embedded-resource";
        if place.implied && schema.has(embedded) {
            self.forbidden(&path.field(embedded), "must not be used inside of resource meta");
        }
        if schema.has("uniqueItems") {
            let why = "uniqueItems cannot be set to true since the runtime complexity becomes \
                       quadratic";
            self.forbidden(&path.field("uniqueItems"), why);
        }
    }

    fn additional(&mut self, schema: Schema<'_>, path: &Path<'_>, place: &Place<'_>) {
        let field = path.field("additionalProperties");
        if schema.has_additional()
            && schema.has("properties")
            && schema.get("additionalProperties") != Some(&Value::Bool(true))
        {
            self.forbidden(&field, "additionalProperties and properties are mutual exclusive");
        }
        let Some(values) = schema.schema("additionalProperties") else { return };
        let node = place.node.and_then(Node::values).map(|link| &**link);
        let mut inner = self.inner(schema, place, node);
        if place.implied {
            let why = "inside additionalProperties applying to object metadata";
            inner.no_default = Some(why.to_owned());
        }
        self.schema(values, &field, &inner);
    }

    fn properties(&mut self, schema: Schema<'_>, path: &Path<'_>, place: &Place<'_>) {
        let properties = path.field("properties");
        for (name, property) in schema.properties() {
            let node = place.node.and_then(|node| node.property(name)).map(|link| &**link);
            let mut inner = self.inner(schema, place, node);
            if (place.root || schema.has("x-kubernetes-embedded-resource")) && is_implied(name) {
                inner.implied = true;
                if place.root {
                    inner.no_default = Some(format!("in top-level {name}"));
                }
            }
            self.schema(property, &properties.key(name), &inner);
        }
    }

    fn junctors(&mut self, schema: Schema<'_>, path: &Path<'_>, place: &Place<'_>) {
        let inner = Place { node: None, root: false, ..place.clone() };
        if let Some(not) = schema.schema("not") {
            self.schema(not, &path.field("not"), &inner);
        }
        for key in ["allOf", "oneOf", "anyOf"] {
            let field = path.field(key);
            for (at, schema) in schema.schemas(key).enumerate() {
                self.schema(schema, &field.index(at), &inner);
            }
        }
    }
}
