//! Format of the facts file: `facts-gen` writes it, the registry is built from it.
//!
//! The file is JSON with one-letter keys. Strings are borrowed from its text, so that parsing takes a few milliseconds.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    registry::Registry,
    resource::{Column, Gvk, Resource, Subresource},
    types::{
        Embed, Field, List, ListType, Map, Name, Node, Omit, Scalar, Struct, Type, TypeId, Types,
        Unknown,
    },
};

/// The contents of the file.
#[derive(Debug, Serialize, Deserialize)]
pub struct File<'a> {
    /// All type nodes. Other parts of the file refer to a type by its index in this list.
    #[serde(borrow)]
    pub types: Vec<RawType<'a>>,
    /// Group, version, kind, type.
    #[serde(borrow)]
    pub kinds: Vec<(&'a str, &'a str, &'a str, u32)>,
    /// All resources, in the order of discovery.
    #[serde(borrow)]
    pub resources: Vec<RawResource<'a>>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct RawType<'a> {
    /// Full name; empty for lists and maps without one.
    #[serde(rename = "n", borrow, default, skip_serializing_if = "str::is_empty")]
    pub name: &'a str,
    /// `s` for a struct, `l` for a list, `m` for a map, or the letter of a scalar in [`SCALARS`].
    #[serde(rename = "k")]
    pub letter: char,
    /// Type of a list's items or a map's values.
    #[serde(rename = "e", default, skip_serializing_if = "is_zero")]
    pub elem: u32,
    /// 0 for an atomic list, 1 for a set, 2 for a map.
    #[serde(rename = "l", default, skip_serializing_if = "is_zero")]
    pub list_type: u32,
    /// Keys of an associative list.
    #[serde(rename = "m", borrow, default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<&'a str>,
    /// Whether server-side apply replaces a struct or map as a whole.
    #[serde(rename = "a", default, skip_serializing_if = "is_false")]
    pub atomic: bool,
    #[serde(rename = "f", borrow, default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<RawField<'a>>,
    /// Embedded messages of a struct: protobuf number and type.
    #[serde(rename = "x", default, skip_serializing_if = "Vec::is_empty")]
    pub embeds: Vec<(u32, u32)>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct RawField<'a> {
    /// JSON name.
    #[serde(rename = "j", borrow)]
    pub json: &'a str,
    /// Names of the inlined structs that the field comes from.
    #[serde(rename = "b", borrow, default, skip_serializing_if = "str::is_empty")]
    pub embedded: &'a str,
    /// Protobuf number.
    #[serde(rename = "i", default, skip_serializing_if = "is_zero")]
    pub number: u32,
    #[serde(rename = "t")]
    pub ty: u32,
    #[serde(rename = "p", default, skip_serializing_if = "is_false")]
    pub pointer: bool,
    /// 0 for a field that is always encoded, 1 for `omitempty`, 2 for `omitzero`.
    #[serde(rename = "o", default, skip_serializing_if = "is_zero")]
    pub omit: u32,
    /// Strategic merge patch: bit 0 for `merge`, bit 1 for `retainKeys`.
    #[serde(rename = "s", default, skip_serializing_if = "is_zero")]
    pub patch_strategy: u32,
    #[serde(rename = "y", borrow, default, skip_serializing_if = "str::is_empty")]
    pub merge_key: &'a str,
    #[serde(rename = "d", default, skip_serializing_if = "Option::is_none")]
    pub default: Option<Value>,
    #[serde(rename = "r", default, skip_serializing_if = "is_false")]
    pub required: bool,
    #[serde(rename = "v", borrow, default, skip_serializing_if = "Vec::is_empty")]
    pub enum_values: Vec<&'a str>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct RawResource<'a> {
    /// Group, version, kind.
    #[serde(borrow)]
    pub gvk: (&'a str, &'a str, &'a str),
    /// Plural, singular.
    #[serde(borrow)]
    pub names: (&'a str, &'a str),
    #[serde(rename = "ns")]
    pub namespaced: bool,
    #[serde(borrow)]
    pub verbs: Vec<&'a str>,
    #[serde(rename = "short", borrow)]
    pub short_names: Vec<&'a str>,
    #[serde(rename = "cats", borrow)]
    pub categories: Vec<&'a str>,
    #[serde(rename = "subs", borrow)]
    pub subresources: Vec<RawSubresource<'a>>,
    /// Columns of the Table: name, type, format, priority.
    #[serde(rename = "cols", borrow)]
    pub columns: Vec<(&'a str, &'a str, &'a str, i32)>,
    pub ty: u32,
    /// Kind and type of the list.
    #[serde(borrow)]
    pub list: Option<(&'a str, u32)>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct RawSubresource<'a> {
    /// Name without the resource's, such as `status`.
    pub name: &'a str,
    /// Group, version, kind.
    pub gvk: (&'a str, &'a str, &'a str),
    /// Type of that kind.
    pub ty: Option<u32>,
    #[serde(borrow)]
    pub verbs: Vec<&'a str>,
}

/// Letters of scalars in the file.
pub const SCALARS: &[(char, Scalar)] = &[
    ('S', Scalar::String),
    ('B', Scalar::Bool),
    ('I', Scalar::Int32),
    ('L', Scalar::Int64),
    ('F', Scalar::Float64),
    ('Y', Scalar::Bytes),
    ('Q', Scalar::Quantity),
    ('O', Scalar::IntOrString),
    ('T', Scalar::Time),
    ('U', Scalar::MicroTime),
    ('D', Scalar::Duration),
    ('R', Scalar::RawExtension),
    ('V', Scalar::FieldsV1),
    ('J', Scalar::Json),
    ('X', Scalar::SchemaOrBool),
    ('W', Scalar::SchemaOrArray),
    ('Z', Scalar::SchemaOrStrings),
    ('A', Scalar::Any),
];

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde asks for this signature")]
fn is_zero(n: &u32) -> bool {
    *n == 0
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde asks for this signature")]
fn is_false(b: &bool) -> bool {
    !*b
}

/// Builds the registry from the parsed file.
pub(super) fn build(file: File<'static>) -> Registry {
    let mut types = Types::default();
    for raw in file.types {
        types.add(build_type(raw));
    }
    let resources = file.resources.into_iter().map(build_resource).collect();
    let kinds = file
        .kinds
        .into_iter()
        .map(|(group, version, kind, ty)| (Gvk { group, version, kind }, TypeId(ty)))
        .collect();
    Registry::new(types, resources, kinds)
}

fn build_type(raw: RawType<'static>) -> Type {
    let node = match raw.letter {
        's' => Node::Struct(
            Struct {
                fields: raw.fields.into_iter().map(build_field).collect(),
                embeds: raw
                    .embeds
                    .iter()
                    .map(|(number, ty)| Embed { number: *number, ty: TypeId(*ty) })
                    .collect(),
                atomic: raw.atomic,
                unknown: Unknown::Reject,
                ..Struct::default()
            }
            .order(),
        ),
        'l' => Node::List(List {
            elem: TypeId(raw.elem),
            list_type: match raw.list_type {
                1 => ListType::Set,
                2 => ListType::Map,
                _ => ListType::Atomic,
            },
            keys: raw.keys.into_iter().map(Cow::Borrowed).collect(),
        }),
        'm' => Node::Map(Map { value: TypeId(raw.elem), atomic: raw.atomic }),
        letter => {
            let known = SCALARS.iter().find(|(known, _)| *known == letter);
            let (_, scalar) = known.expect("facts-gen writes only letters of this table");
            Node::Scalar(*scalar)
        }
    };
    Type { name: Cow::Borrowed(raw.name), node }
}

fn build_field(raw: RawField<'static>) -> Field {
    Field {
        json: Cow::Borrowed(raw.json),
        embedded: Cow::Borrowed(raw.embedded),
        number: raw.number,
        ty: TypeId(raw.ty),
        pointer: raw.pointer,
        omit: match raw.omit {
            1 => Omit::Empty,
            2 => Omit::Zero,
            _ => Omit::Never,
        },
        patch_merge: raw.patch_strategy & 1 != 0,
        patch_retain_keys: raw.patch_strategy & 2 != 0,
        merge_key: (!raw.merge_key.is_empty()).then_some(Name::Borrowed(raw.merge_key)),
        default: raw.default,
        required: raw.required,
        enum_values: raw.enum_values.into_iter().map(Cow::Borrowed).collect(),
        nullable: false,
    }
}

fn build_resource(raw: RawResource<'static>) -> Resource {
    let (group, version, kind) = raw.gvk;
    let (plural, singular) = raw.names;
    Resource {
        group,
        version,
        kind,
        plural,
        singular,
        namespaced: raw.namespaced,
        verbs: raw.verbs,
        short_names: raw.short_names,
        categories: raw.categories,
        subresources: raw.subresources.into_iter().map(build_subresource).collect(),
        columns: raw.columns.into_iter().map(build_column).collect(),
        ty: TypeId(raw.ty),
        list_ty: raw.list.map(|(_, ty)| TypeId(ty)),
        list_kind: raw.list.map(|(kind, _)| kind),
    }
}

fn build_subresource(raw: RawSubresource<'static>) -> Subresource {
    let (group, version, kind) = raw.gvk;
    Subresource {
        name: raw.name,
        kind: Gvk { group, version, kind },
        ty: raw.ty.map(TypeId),
        verbs: raw.verbs,
    }
}

fn build_column((name, ty, format, priority): (&str, &str, &str, i32)) -> Column {
    Column {
        name: name.to_owned(),
        ty: ty.to_owned(),
        format: format.to_owned(),
        description: String::new(),
        priority,
    }
}
