//! Accessors for JSONSchemaProps.

use serde_json::{Map, Value};

/// JSONSchemaProps in JSON.
#[derive(Clone, Copy, Debug)]
pub(super) struct Schema<'s>(&'s Map<String, Value>);

impl<'s> Schema<'s> {
    pub(super) fn new(value: &'s Value) -> Option<Schema<'s>> {
        value.as_object().map(Schema)
    }

    pub(super) fn to_value(self) -> Value {
        Value::Object(self.0.clone())
    }

    /// Value of a keyword; `None` if it is Go's zero value.
    pub(super) fn get(self, key: &str) -> Option<&'s Value> {
        self.0.get(key).filter(|value| match value {
            Value::Null => false,
            // Pointers in Go.
            _ if matches!(
                key,
                "$ref"
                    | "additionalItems"
                    | "externalDocs"
                    | "x-kubernetes-list-type"
                    | "x-kubernetes-map-type"
            ) =>
            {
                true
            }
            Value::Bool(false) => false,
            Value::String(text) => !text.is_empty(),
            Value::Array(items) => !items.is_empty(),
            Value::Object(map) => !map.is_empty() || matches!(key, "items" | "not" | "default"),
            _ => true,
        })
    }

    pub(super) fn has(self, key: &str) -> bool {
        self.get(key).is_some()
    }

    /// String value of a keyword; empty if it is absent.
    pub(super) fn text(self, key: &str) -> &'s str {
        self.get(key).and_then(Value::as_str).unwrap_or_default()
    }

    /// Strings of a list.
    pub(super) fn texts(self, key: &str) -> impl Iterator<Item = &'s str> {
        self.list(key).iter().filter_map(Value::as_str)
    }

    /// Items of a list.
    pub(super) fn list(self, key: &str) -> &'s [Value] {
        self.get(key).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
    }

    /// Keywords that don't have Go's zero value, which for a list is nil.
    pub(super) fn keys(self) -> impl Iterator<Item = &'s str> {
        self.0
            .iter()
            .filter(move |(key, value)| {
                value.is_array()
                    || self.has(key)
                    || matches!(key.as_str(), "default" | "additionalProperties")
                        && !value.is_null()
            })
            .map(|(key, _)| key.as_str())
    }

    /// Schema value of a keyword.
    pub(super) fn schema(self, key: &str) -> Option<Schema<'s>> {
        self.0.get(key).and_then(Schema::new)
    }

    /// Schemas of a list.
    pub(super) fn schemas(self, key: &str) -> impl Iterator<Item = Schema<'s>> {
        self.list(key).iter().filter_map(Schema::new)
    }

    /// `properties`
    pub(super) fn properties(self) -> impl Iterator<Item = (&'s str, Schema<'s>)> {
        self.named("properties")
    }

    /// The schemas in a map.
    pub(super) fn named(self, key: &'static str) -> impl Iterator<Item = (&'s str, Schema<'s>)> {
        let fields = self.0.get(key).and_then(Value::as_object).into_iter().flatten();
        fields.filter_map(|(name, schema)| Some((name.as_str(), Schema::new(schema)?)))
    }

    /// Schema of a property.
    pub(super) fn property(self, name: &str) -> Option<Schema<'s>> {
        Schema::new(self.0.get("properties")?.get(name)?)
    }

    /// Returns whether there is a default; false and empty values count.
    pub(super) fn has_default(self) -> bool {
        self.0.get("default").is_some_and(|value| !value.is_null())
    }

    /// Returns whether `additionalProperties` is set; false counts.
    pub(super) fn has_additional(self) -> bool {
        self.0.get("additionalProperties").is_some_and(|value| !value.is_null())
    }

    /// Whether a key is written as `false`.
    pub(super) fn is_false(self, key: &str) -> bool {
        self.0.get(key) == Some(&Value::Bool(false))
    }
}
