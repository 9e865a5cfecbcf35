//! Merge rules of values, from their types.
//!
//! Associative lists are merged by their keys, sets by the values of their items; other lists are atomic. The type of a
//! value may be unknown, such as that of arbitrary fields of a custom resource. Then objects are merged, and lists are
//! atomic.

use serde_json::Value;

use crate::{
    facts::{ListType, Name, Node, Scalar, Ty, Unknown},
    fields::member,
    go_text::quoted,
    patch::field_path::{Element, Literal},
};

/// Fields that are merged although their type is atomic. The facts registry doesn't have them.
const GRANULAR: [(&str, &str); 1] = [("io.k8s.api.core.v1.PersistentVolumeSpec", "claimRef")];

/// Merge rules of a value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Shape<'a> {
    /// The rules of its type.
    Known(Ty<'a>),
    /// The rules of its type, except that an object is never atomic.
    Granular(Ty<'a>),
    /// A value of unknown type: objects are merged, lists are atomic.
    Deduced,
    /// An atomic value of unknown type.
    Opaque,
}

/// Merge rules of a value, by its structure.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Form<'a> {
    Scalar(Leaf),
    List(ListForm<'a>),
    Map(MapForm<'a>),
}

/// JSON types that a scalar may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leaf {
    Numeric,
    Text,
    Boolean,
    Any,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ListForm<'a> {
    pub(crate) items: Items<'a>,
    /// Rules of the items.
    pub(crate) elem: Shape<'a>,
}

/// Identity of the items of a list.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Items<'a> {
    /// No identity: the list is replaced as a whole.
    Atomic,
    /// The value of an item.
    Set,
    /// The fields of an item with these names.
    Keys(&'a [Name]),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct MapForm<'a> {
    /// Whether the object is replaced as a whole.
    pub(crate) atomic: bool,
    /// Type with the known fields.
    pub(crate) fields: Option<Ty<'a>>,
    /// Rules of other fields; `None` if they are not allowed.
    pub(crate) elem: Option<Shape<'a>>,
}

impl<'a> Shape<'a> {
    /// The merge rules of a value.
    pub(crate) fn form(self, value: &Value) -> Form<'a> {
        match self {
            Self::Known(ty) => known(ty, value),
            Self::Granular(ty) => match known(ty, value) {
                Form::Map(form) => Form::Map(MapForm { atomic: false, ..form }),
                form => form,
            },
            Self::Deduced | Self::Opaque => match value {
                Value::Array(_) => {
                    Form::List(ListForm { items: Items::Atomic, elem: Self::Opaque })
                }
                Value::Object(_) | Value::Null => Form::Map(MapForm {
                    atomic: matches!(self, Self::Opaque),
                    fields: None,
                    elem: Some(self),
                }),
                _ => Form::Scalar(Leaf::Any),
            },
        }
    }
}

fn known<'a>(ty: Ty<'a>, value: &Value) -> Form<'a> {
    match ty.node() {
        Node::Struct(s) => Form::Map(MapForm {
            atomic: s.atomic,
            fields: Some(ty),
            // To upstream, the schema of a Go struct without fields is that of any map.
            elem: (s.unknown == Unknown::Preserve
                || (s.unknown == Unknown::Reject && s.fields.is_empty()))
            .then_some(Shape::Deduced),
        }),
        Node::List(list) => {
            let items = match list.list_type {
                ListType::Atomic => Items::Atomic,
                ListType::Set => Items::Set,
                ListType::Map => Items::Keys(&list.keys),
            };
            Form::List(ListForm { items, elem: Shape::Known(ty.at(list.elem)) })
        }
        Node::Map(map) => Form::Map(MapForm {
            atomic: map.atomic,
            fields: None,
            elem: Some(Shape::Known(ty.at(map.value))),
        }),
        Node::Scalar(scalar) => match scalar {
            Scalar::Any => Shape::Deduced.form(value),
            Scalar::RawExtension
            | Scalar::FieldsV1
            | Scalar::Json
            | Scalar::SchemaOrBool
            | Scalar::SchemaOrArray
            | Scalar::SchemaOrStrings
            | Scalar::IntOrString => Shape::Opaque.form(value),
            Scalar::Quantity | Scalar::Time | Scalar::MicroTime => Form::Scalar(Leaf::Any),
            Scalar::Bool => Form::Scalar(Leaf::Boolean),
            Scalar::Int32 | Scalar::Int64 | Scalar::Float64 => Form::Scalar(Leaf::Numeric),
            Scalar::String | Scalar::Bytes | Scalar::Duration => Form::Scalar(Leaf::Text),
        },
    }
}

impl<'a> MapForm<'a> {
    /// The rules of a field; `None` if it is not allowed.
    pub(crate) fn field(&self, name: &str) -> Option<Shape<'a>> {
        let own = self.fields.and_then(|owner| {
            let (_, ty) = owner.child(name)?;
            let is_granular = GRANULAR.contains(&(owner.name(), name));
            Some(if is_granular { Shape::Granular(ty) } else { Shape::Known(ty) })
        });
        own.or(self.elem)
    }

    /// Whether the type has a field with this name.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.fields.and_then(|ty| ty.child(name)).is_some()
    }
}

impl ListForm<'_> {
    pub(crate) fn is_atomic(&self) -> bool {
        matches!(self.items, Items::Atomic)
    }

    /// The path element of an item, or an error if it has no valid identity.
    pub(crate) fn element(&self, index: usize, item: &Value) -> Result<Element, String> {
        match self.items {
            Items::Atomic => Ok(Element::Index(i64::try_from(index).unwrap_or(i64::MAX))),
            Items::Set => match item {
                Value::Object(_) => {
                    Err("associative list without keys has an element that's a map type".to_owned())
                }
                Value::Array(_) => {
                    Err("not supported: associative list with lists as elements".to_owned())
                }
                Value::Null => {
                    Err("associative list without keys has an element that's an explicit null"
                        .to_owned())
                }
                _ => Ok(Element::Value(Literal(item.clone()))),
            },
            Items::Keys(keys) => self.keyed(keys, item),
        }
    }

    /// Whether an item has an [element](Self::element).
    pub(crate) fn identifies(&self, item: &Value) -> bool {
        match (self.items, item) {
            (Items::Keys(names), Value::Object(map)) => {
                names.iter().any(|name| self.key(map, name).is_some())
            }
            _ => self.element(0, item).is_ok(),
        }
    }

    fn keyed(&self, names: &[Name], item: &Value) -> Result<Element, String> {
        let map = match item {
            Value::Null => {
                return Err("associative list with keys may not have a null element".to_owned());
            }
            Value::Object(map) => map,
            _ => return Err("associative list with keys may not have non-map elements".to_owned()),
        };
        let mut keys = Vec::with_capacity(names.len());
        for name in names {
            let value = self.key(map, name);
            keys.extend(value.map(|value| (name.to_string(), Literal(value.clone()))));
        }
        if keys.is_empty() {
            let names: Vec<String> = names.iter().map(|name| quoted(name)).collect();
            return Err(format!(
                "associative list with keys has an element that omits all key fields [{}] (and \
                 doesn't have default values for any key fields)",
                names.join(" ")
            ));
        }
        keys.sort();
        Ok(Element::Key(keys))
    }

    /// The value of a key of an item, or its default.
    fn key<'v>(
        &'v self,
        item: &'v serde_json::Map<String, Value>,
        name: &str,
    ) -> Option<&'v Value> {
        member(item, name).or_else(|| {
            let Shape::Known(ty) = self.elem else { return None };
            ty.child(name)?.0.default.as_ref()
        })
    }
}

/// The items of a list.
pub(crate) fn list(value: Option<&Value>) -> Option<&Vec<Value>> {
    value.and_then(Value::as_array)
}

/// The fields of an object.
pub(crate) fn map(value: Option<&Value>) -> Option<&serde_json::Map<String, Value>> {
    value.and_then(Value::as_object)
}

/// Whether two values have the same structure.
pub(crate) fn has_same_structure(a: &Form<'_>, b: &Form<'_>) -> bool {
    std::mem::discriminant(a) == std::mem::discriminant(b)
}
