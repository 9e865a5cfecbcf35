//! Compiled schema: a compact tree with the keywords that pruning, defaulting, validation and rules
//! need.
//!
//! Nodes are hash-consed in a [`Pool`](super::Pool): equal subschemas, such as `conditions`, exist
//! once for all definitions.

use std::{
    hash::{Hash, Hasher},
    ops::Deref,
    sync::{Arc, LazyLock},
};

use serde_json::{Number, Value};

use super::{format::Format, pattern::Pattern, rules::Rule};

/// Interned string.
pub type Text = Arc<str>;

/// `type` of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// `object`
    Object,
    /// `array`
    Array,
    /// `string`
    String,
    /// `integer`
    Integer,
    /// `number`
    Number,
    /// `boolean`
    Boolean,
}

/// Compiled schema of one value.
#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub struct Node {
    /// `type`
    pub kind: Option<Kind>,
    /// Root schema of a version: `apiVersion`, `kind` and `metadata` are implied.
    pub root: bool,
    /// `nullable`
    pub nullable: bool,
    /// `x-kubernetes-int-or-string`
    pub int_or_string: bool,
    /// `x-kubernetes-preserve-unknown-fields`
    pub preserve_unknown: bool,
    /// `x-kubernetes-embedded-resource`
    pub embedded: bool,
    /// `x-kubernetes-map-type: atomic`
    pub atomic: bool,
    /// `x-kubernetes-list-type: set`
    pub set: bool,
    /// `x-kubernetes-list-map-keys`; empty unless the list type is `map`.
    pub keys: Box<[Text]>,
    /// `properties`, sorted by name.
    pub properties: Box<[(Text, Link)]>,
    /// `additionalProperties`
    pub additional: Additional,
    /// `items`
    pub items: Option<Link>,
    /// `default`
    pub default: Option<Box<Value>>,
    /// Validation keywords.
    pub checks: Option<Box<Checks>>,
    /// `x-kubernetes-validations`
    pub rules: Box<[Rule]>,
    /// Features of this node and its descendants.
    pub subtree: Subtree,
}

/// Features of a subtree, so that traversals can skip subtrees without them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Subtree {
    /// `default`
    pub defaults: bool,
    /// `x-kubernetes-validations`
    pub rules: bool,
    /// List types `set` and `map`.
    pub unique_items: bool,
    /// `x-kubernetes-embedded-resource`
    pub embedded: bool,
}

/// `additionalProperties`
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Additional {
    /// Absent.
    #[default]
    Unset,
    /// `false`
    Denied,
    /// `true`
    Allowed,
    /// Schema of the values.
    Schema(Link),
}

/// Schema lookup result for a field name.
#[derive(Clone, Copy, Debug)]
pub enum Member<'a> {
    /// Listed in `properties`.
    Property(&'a Link),
    /// Matched by `additionalProperties`; `None` if that is a boolean.
    Additional(Option<&'a Link>),
    /// Unknown field.
    Unknown,
}

/// Validation keywords of a schema.
#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub struct Checks {
    /// `format`; `None` if the format is unknown.
    pub format: Option<Format>,
    /// `type` of an invalid schema, which no default has.
    pub unknown_type: Option<Box<str>>,
    /// `maximum`
    pub maximum: Option<Number>,
    /// `exclusiveMaximum`
    pub exclusive_maximum: bool,
    /// `minimum`
    pub minimum: Option<Number>,
    /// `exclusiveMinimum`
    pub exclusive_minimum: bool,
    /// `multipleOf`
    pub multiple_of: Option<Number>,
    /// `maxLength`
    pub max_length: Option<i64>,
    /// `minLength`
    pub min_length: Option<i64>,
    /// `pattern`
    pub pattern: Option<Arc<Pattern>>,
    /// `maxItems`
    pub max_items: Option<i64>,
    /// `minItems`
    pub min_items: Option<i64>,
    /// `uniqueItems`
    pub unique_items: bool,
    /// `maxProperties`
    pub max_properties: Option<i64>,
    /// `minProperties`
    pub min_properties: Option<i64>,
    /// `required`
    pub required: Box<[Text]>,
    /// `enum`
    pub values: Box<[Value]>,
    /// `allOf`
    pub all_of: Box<[Link]>,
    /// `anyOf`
    pub any_of: Box<[Link]>,
    /// `oneOf`
    pub one_of: Box<[Link]>,
    /// `not`
    pub not: Option<Link>,
}

/// Shared reference to a node. Compares by address, which is sufficient for nodes of one pool.
#[derive(Clone, Debug)]
pub struct Link(Arc<Node>);

impl Kind {
    /// Parses a type name.
    pub fn parse(name: &str) -> Option<Kind> {
        [Kind::Object, Kind::Array, Kind::String, Kind::Integer, Kind::Number, Kind::Boolean]
            .into_iter()
            .find(|kind| kind.name() == name)
    }

    /// Type name in schemas and errors.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Object => "object",
            Kind::Array => "array",
            Kind::String => "string",
            Kind::Integer => "integer",
            Kind::Number => "number",
            Kind::Boolean => "boolean",
        }
    }
}

impl Node {
    /// Validation keywords; the default if there are none.
    pub fn checks(&self) -> &Checks {
        static NONE: LazyLock<Checks> = LazyLock::new(Checks::default);
        self.checks.as_deref().unwrap_or(&NONE)
    }

    /// Schema of a property.
    pub fn property(&self, name: &str) -> Option<&Link> {
        let at = self.properties.binary_search_by(|(key, _)| key.as_ref().cmp(name)).ok()?;
        Some(&self.properties[at].1)
    }

    /// Schema in `additionalProperties`.
    pub fn values(&self) -> Option<&Link> {
        if let Additional::Schema(schema) = &self.additional { Some(schema) } else { None }
    }

    /// Looks up the schema of a field.
    pub fn member(&self, name: &str) -> Member<'_> {
        match (self.property(name), &self.additional) {
            (Some(property), _) => Member::Property(property),
            (None, Additional::Unset) => Member::Unknown,
            (None, Additional::Schema(schema)) => Member::Additional(Some(schema)),
            (None, Additional::Denied | Additional::Allowed) => Member::Additional(None),
        }
    }

    /// Schema of a field, from `properties` or `additionalProperties`.
    pub fn schema_of(&self, name: &str) -> Option<&Link> {
        match self.member(name) {
            Member::Property(schema) | Member::Additional(Some(schema)) => Some(schema),
            Member::Additional(None) | Member::Unknown => None,
        }
    }

    /// Returns whether its values are resources with `apiVersion`, `kind` and `metadata`.
    pub fn is_resource(&self) -> bool {
        self.root || self.embedded
    }

    /// Returns whether CEL has a type for its values. Rules on other schemas are invalid.
    pub fn is_typed(&self) -> bool {
        match self.kind {
            _ if self.int_or_string => true,
            None => false,
            Some(Kind::Array) => self.items.as_ref().is_some_and(|items| items.is_typed()),
            Some(Kind::Object) => match &self.additional {
                Additional::Schema(schema) => schema.is_typed(),
                _ => true,
            },
            Some(_) => true,
        }
    }
}

impl Link {
    pub(super) fn new(node: Arc<Node>) -> Link {
        Link(node)
    }

    /// Address of the node, unique while it is referenced.
    pub(super) fn address(&self) -> *const Node {
        Arc::as_ptr(&self.0)
    }
}

impl Deref for Link {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.0
    }
}

impl PartialEq for Link {
    fn eq(&self, other: &Link) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Link {}

impl Hash for Link {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.address().hash(state);
    }
}
