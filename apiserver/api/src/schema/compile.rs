//! Compiles `openAPIV3Schema` into a tree of [`Node`]s.
//!
//! Invalid parts of a schema are ignored, so that a stored definition always compiles. `definition`
//! reports them on write.

use serde_json::{Map, Number, Value};

use super::{
    field_path,
    format::Format,
    node::{Additional, Checks, Kind, Link, Node, Subtree, Text},
    pool::Pool,
    rules::{Reason, Rule},
};

type Fields = Map<String, Value>;

/// Compiles the root schema of a version.
pub(super) fn compile(pool: &mut Pool, schema: &Value) -> Link {
    let empty = Map::new();
    let schema = schema.as_object().unwrap_or(&empty);
    Compiler { pool }.node(schema, true)
}

struct Compiler<'p> {
    pool: &'p mut Pool,
}

impl Compiler<'_> {
    fn node(&mut self, schema: &Fields, root: bool) -> Link {
        let mut node = Node { root, ..Node::default() };
        let mut checks = Checks::default();
        let mut format = None;
        for (key, value) in schema {
            match key.as_str() {
                "type" => {
                    node.kind = value.as_str().and_then(Kind::parse);
                    let unknown =
                        value.as_str().filter(|name| node.kind.is_none() && !name.is_empty());
                    checks.unknown_type = unknown.map(Box::from);
                }
                "format" => format = value.as_str(),
                "nullable" => node.nullable = is_true(value),
                "default" if !value.is_null() => node.default = Some(Box::new(value.clone())),
                "x-kubernetes-int-or-string" => node.int_or_string = is_true(value),
                "x-kubernetes-preserve-unknown-fields" => node.preserve_unknown = is_true(value),
                "x-kubernetes-embedded-resource" => node.embedded = is_true(value),
                "x-kubernetes-map-type" => node.atomic = value.as_str() == Some("atomic"),
                "x-kubernetes-list-type" => node.set = value.as_str() == Some("set"),
                "x-kubernetes-list-map-keys" => node.keys = self.texts(value),
                "properties" => node.properties = self.properties(value),
                "items" => {
                    node.items = value.as_object().map(|items| self.node(items, false));
                }
                "additionalProperties" => {
                    node.additional = match value {
                        Value::Bool(false) => Additional::Denied,
                        Value::Object(schema) => Additional::Schema(self.node(schema, false)),
                        _ => Additional::Allowed,
                    };
                }
                "pattern" => {
                    let text = value.as_str().filter(|text| !text.is_empty());
                    checks.pattern = text.map(|text| self.pool.pattern(text));
                }
                "required" => checks.required = self.texts(value),
                "allOf" => checks.all_of = self.schemas(value),
                "anyOf" => checks.any_of = self.schemas(value),
                "oneOf" => checks.one_of = self.schemas(value),
                "not" => checks.not = value.as_object().map(|not| self.node(not, false)),
                _ => limit(&mut checks, key, value),
            }
        }
        if schema.get("x-kubernetes-list-type").and_then(Value::as_str) != Some("map") {
            node.keys = Box::default();
        }
        if let Some(format) = format {
            let kind = node.kind.filter(|_| !node.int_or_string);
            checks.format = Format::find(kind, &self.pool.text(format));
        }
        node.checks = (checks != Checks::default()).then(|| Box::new(checks));
        let rules = schema.get("x-kubernetes-validations").and_then(Value::as_array);
        node.rules = rules.into_iter().flatten().map(|rule| self.rule(rule, &node)).collect();
        node.subtree = contents(&node);
        self.pool.node(node)
    }

    fn properties(&mut self, value: &Value) -> Box<[(Text, Link)]> {
        let fields = value.as_object().into_iter().flatten();
        fields
            .filter_map(|(name, schema)| {
                let schema = self.node(schema.as_object()?, false);
                Some((self.pool.text(name), schema))
            })
            .collect()
    }

    fn schemas(&mut self, value: &Value) -> Box<[Link]> {
        let schemas = value.as_array().into_iter().flatten().filter_map(Value::as_object);
        schemas.map(|schema| self.node(schema, false)).collect()
    }

    fn texts(&mut self, value: &Value) -> Box<[Text]> {
        let texts = value.as_array().into_iter().flatten().filter_map(Value::as_str);
        texts.map(|text| self.pool.text(text)).collect()
    }

    fn rule(&mut self, rule: &Value, node: &Node) -> Rule {
        let text = |key: &str| rule.get(key).and_then(Value::as_str).unwrap_or_default();
        let path = match text("fieldPath") {
            "" => String::new(),
            path => field_path::resolve(path, node, true).map_or(String::new(), |found| found.path),
        };
        let mut out = Rule::new(self.pool.text(text("rule")));
        out.message = self.pool.text(text("message"));
        out.message_expression = self.pool.text(text("messageExpression"));
        out.reason = Reason::parse(text("reason")).unwrap_or_default();
        out.field_path = self.pool.text(&path);
        out.optional_old_self = rule.get("optionalOldSelf").is_some_and(is_true);
        out
    }
}

fn is_true(value: &Value) -> bool {
    value == &Value::Bool(true)
}

/// Stores a validation keyword that is a number, a boolean or an enum.
fn limit(checks: &mut Checks, key: &str, value: &Value) {
    let number = || -> Option<Number> { value.as_number().cloned() };
    match key {
        "maximum" => checks.maximum = number(),
        "minimum" => checks.minimum = number(),
        "multipleOf" => checks.multiple_of = number(),
        "exclusiveMaximum" => checks.exclusive_maximum = is_true(value),
        "exclusiveMinimum" => checks.exclusive_minimum = is_true(value),
        "maxLength" => checks.max_length = value.as_i64(),
        "minLength" => checks.min_length = value.as_i64(),
        "maxItems" => checks.max_items = value.as_i64(),
        "minItems" => checks.min_items = value.as_i64(),
        "uniqueItems" => checks.unique_items = is_true(value),
        "maxProperties" => checks.max_properties = value.as_i64(),
        "minProperties" => checks.min_properties = value.as_i64(),
        "enum" => checks.values = value.as_array().map(Vec::as_slice).unwrap_or_default().into(),
        _ => {}
    }
}

/// Features of a node and its descendants.
fn contents(node: &Node) -> Subtree {
    let mut found = Subtree {
        defaults: node.default.is_some(),
        rules: !node.rules.is_empty(),
        unique_items: node.set || !node.keys.is_empty(),
        embedded: node.embedded,
    };
    let properties = node.properties.iter().map(|(_, schema)| schema);
    for inner in properties.chain(&node.items).chain(node.values()) {
        found.defaults |= inner.subtree.defaults;
        found.rules |= inner.subtree.rules;
        found.unique_items |= inner.subtree.unique_items;
        found.embedded |= inner.subtree.embedded;
    }
    found
}

/// Schema of a version without `openAPIV3Schema`: preserves all fields.
pub(super) fn open(pool: &mut Pool) -> Link {
    let root =
        Node { kind: Some(Kind::Object), root: true, preserve_unknown: true, ..Node::default() };
    pool.node(root)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn equal_schemas_share_a_node() {
        let mut pool = Pool::default();
        let condition = json!({"type": "object", "required": ["type"], "properties": {
            "type": {"type": "string", "pattern": "^a"},
            "status": {"type": "string", "enum": ["True", "False"]},
        }});
        let schema = json!({"type": "object", "properties": {"a": condition, "b": condition}});
        let first = compile(&mut pool, &schema);
        assert_eq!(first.property("a"), first.property("b"));
        assert_eq!(pool.len(), 4);
        let second = compile(&mut pool, &schema);
        assert_eq!(first, second);
        drop((first, second));
        assert!(pool.is_empty());
    }
}
