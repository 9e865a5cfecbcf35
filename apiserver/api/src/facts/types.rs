//! Types of objects: their fields, and how each is encoded and merged.
//!
//! [`Types`] holds type nodes, which refer to each other by [`TypeId`], because some types are recursive
//! (JSONSchemaProps). Built-in types are in the registry. The schema of a custom resource is compiled into `Types` of
//! its own, so that the same code serves both. Code that follows a document along its type holds a [`Ty`].
//!
//! Example: `registry().kind("apps", "v1", "Deployment")?` is a `Ty`; `.child("spec")` returns the field and its `Ty`.

use std::{borrow::Cow, collections::HashMap, sync::OnceLock};

use serde_json::Value;

/// A string borrowed from the embedded file, or owned by a type built at run time.
pub type Name = Cow<'static, str>;

/// Index of a type in its [`Types`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TypeId(pub u32);

/// A set of types that refer to each other.
#[derive(Clone, Debug, Default)]
pub struct Types {
    nodes: Vec<Type>,
    /// Types by full name, such as `io.k8s.api.core.v1.Pod`.
    by_name: HashMap<Name, TypeId>,
}

#[derive(Clone, Debug)]
pub struct Type {
    /// Full name, such as `io.k8s.api.core.v1.Pod`; empty for lists and maps without one.
    pub name: Name,
    pub node: Node,
}

#[derive(Clone, Debug)]
pub enum Node {
    Struct(Struct),
    List(List),
    Map(Map),
    Scalar(Scalar),
}

/// An object with known fields.
#[derive(Clone, Debug, Default)]
pub struct Struct {
    /// Fields, including those of inlined structs, sorted by JSON name.
    pub fields: Vec<Field>,
    /// Inlined structs that have their own message in protobuf.
    pub embeds: Vec<Embed>,
    /// Members of the protobuf message by number, in ascending order. [`Struct::order`] fills them.
    pub members: Vec<(u32, Member)>,
    /// Whether server-side apply replaces the object as a whole (`x-kubernetes-map-type: atomic`).
    pub atomic: bool,
    pub unknown: Unknown,
    /// Derived from `fields` on first use, after which they must not change.
    pub shortcuts: Shortcuts,
}

/// Small tables that spare a pass over a document the reading of all [`Field`]s of each struct, which are large.
#[derive(Clone, Debug, Default)]
pub struct Shortcuts {
    /// A [`fingerprint`] of each field's name.
    fingerprints: OnceLock<Box<[u32]>>,
    /// Indexes of the fields that Go encodes even if they are nil or zero.
    pub(crate) always_encoded: OnceLock<Box<[usize]>>,
    /// Indexes of the fields with a default that isn't a zero value.
    pub(crate) defaulted: OnceLock<Box<[usize]>>,
}

/// Number of fields up to which comparing all fingerprints is faster than a binary search.
const MAX_SCANNED_FIELDS: usize = 128;

/// A number that differs between most names.
fn fingerprint(name: &str) -> u32 {
    let bytes = name.as_bytes();
    let at = |at: usize| bytes.get(at).copied().unwrap_or(0);
    let length = bytes.len();
    u32::from_le_bytes([length.to_le_bytes()[0], at(0), at(length / 2), at(length.wrapping_sub(1))])
}

/// A member of a protobuf message: an index into `fields` or `embeds`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Member {
    Field(usize),
    Embed(usize),
}

/// An inlined struct: its fields are flat in JSON, and a nested message in protobuf.
#[derive(Clone, Copy, Debug)]
pub struct Embed {
    /// Protobuf field number.
    pub number: u32,
    pub ty: TypeId,
}

/// Handling of fields that a struct doesn't have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Unknown {
    /// They are unknown fields: dropped, with a warning or error if the client asks for it.
    #[default]
    Reject,
    /// They are kept (`x-kubernetes-preserve-unknown-fields`).
    Preserve,
}

#[derive(Clone, Debug)]
pub struct List {
    /// Type of the items.
    pub elem: TypeId,
    pub list_type: ListType,
    /// Keys of an associative list (`ListType::Map`).
    pub keys: Vec<Name>,
}

/// The merge rule of a list in server-side apply (`x-kubernetes-list-type`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ListType {
    /// Replaced as a whole.
    #[default]
    Atomic,
    /// Scalars, merged as a set.
    Set,
    /// Objects, merged by their keys.
    Map,
}

/// An object with arbitrary keys, and values of one type.
#[derive(Clone, Debug)]
pub struct Map {
    /// Type of the values.
    pub value: TypeId,
    /// Whether server-side apply replaces the map as a whole.
    pub atomic: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Scalar {
    String,
    Bool,
    Int32,
    Int64,
    Float64,
    /// Bytes: base64 in JSON.
    Bytes,
    /// A resource quantity: a canonical string in JSON.
    Quantity,
    /// A number or a string.
    IntOrString,
    /// RFC 3339 with seconds.
    Time,
    /// RFC 3339 with exactly six decimals.
    MicroTime,
    /// A Go duration as a string.
    Duration,
    /// Any JSON object: bytes in protobuf.
    RawExtension,
    /// Field set of `managedFields`: any JSON object, bytes in protobuf.
    FieldsV1,
    /// `JSON` of apiextensions: any JSON value.
    Json,
    /// `JSONSchemaPropsOrBool` of apiextensions.
    SchemaOrBool,
    /// `JSONSchemaPropsOrArray` of apiextensions.
    SchemaOrArray,
    /// `JSONSchemaPropsOrStringArray` of apiextensions.
    SchemaOrStrings,
    /// Any value: `interface{}` in Go, or a schema without type.
    Any,
}

/// Which values of a field Go omits when it encodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Omit {
    #[default]
    Never,
    /// `omitempty`: nil, empty and zero ones, but no struct.
    Empty,
    /// `omitzero`: zero values, also of structs.
    Zero,
}

/// A field of a struct.
#[derive(Clone, Debug)]
pub struct Field {
    /// JSON name.
    pub json: Name,
    /// Go names of the inlined structs that the field comes from, such as `ProbeHandler`; empty for the struct's own
    /// fields.
    pub embedded: Name,
    /// Protobuf field number; 0 if the field isn't in this message: inlined, of TypeMeta, or only in JSON.
    pub number: u32,
    pub ty: TypeId,
    /// Whether Go holds a pointer, so that a missing value differs from a zero one.
    pub pointer: bool,
    pub omit: Omit,
    /// Whether a strategic merge patch merges the list's items.
    pub patch_merge: bool,
    /// Whether a strategic merge patch removes keys that it doesn't have (`retainKeys`).
    pub patch_retain_keys: bool,
    /// Field by which a strategic merge patch identifies the list's items.
    pub merge_key: Option<Name>,
    /// Default in the OpenAPI document, which may be a zero value.
    pub default: Option<Value>,
    pub required: bool,
    /// Allowed values; empty if any is allowed.
    pub enum_values: Vec<Name>,
    /// `nullable: true` in the schema of a custom resource.
    pub nullable: bool,
}

/// A type together with the [`Types`] that it refers to.
#[derive(Clone, Copy, Debug)]
pub struct Ty<'a> {
    types: &'a Types,
    id: TypeId,
}

impl Types {
    /// Adds a type and returns its id.
    pub fn add(&mut self, node: Type) -> TypeId {
        let id =
            TypeId(u32::try_from(self.nodes.len()).expect("there are far fewer than 2^32 types"));
        if !node.name.is_empty() {
            self.by_name.insert(node.name.clone(), id);
        }
        self.nodes.push(node);
        id
    }

    /// Replaces a type. A recursive type is added before the types that it refers to, and completed later.
    pub fn set(&mut self, id: TypeId, node: Type) {
        if !node.name.is_empty() {
            self.by_name.insert(node.name.clone(), id);
        }
        self.nodes[id.0 as usize] = node;
    }

    pub fn at(&self, id: TypeId) -> Ty<'_> {
        Ty { types: self, id }
    }

    /// Finds a type by its full name.
    pub fn find(&self, name: &str) -> Option<Ty<'_>> {
        self.by_name.get(name).map(|id| self.at(*id))
    }

    /// All types, in the order of their ids.
    pub fn nodes(&self) -> &[Type] {
        &self.nodes
    }

    /// Copies a type of other `Types`, with all types that it refers to. Returns the id of the copy.
    pub fn import(&mut self, ty: Ty<'_>) -> TypeId {
        self.import_node(ty, &mut HashMap::new())
    }

    fn import_node(&mut self, ty: Ty<'_>, done: &mut HashMap<TypeId, TypeId>) -> TypeId {
        if let Some(id) = done.get(&ty.id) {
            return *id;
        }
        let mut copy = ty.types.nodes[ty.id.0 as usize].clone();
        let id = self.add(copy.clone());
        done.insert(ty.id, id);
        match &mut copy.node {
            Node::Struct(s) => {
                for f in &mut s.fields {
                    f.ty = self.import_node(ty.types.at(f.ty), done);
                }
                for e in &mut s.embeds {
                    e.ty = self.import_node(ty.types.at(e.ty), done);
                }
            }
            Node::List(l) => l.elem = self.import_node(ty.types.at(l.elem), done),
            Node::Map(m) => m.value = self.import_node(ty.types.at(m.value), done),
            Node::Scalar(_) => {}
        }
        self.set(id, copy);
        id
    }
}

impl Struct {
    /// Fills `members` from `fields` and `embeds`.
    #[must_use]
    pub fn order(mut self) -> Struct {
        let fields = self.fields.iter().enumerate().map(|(i, f)| (f.number, Member::Field(i)));
        let embeds = self.embeds.iter().enumerate().map(|(i, e)| (e.number, Member::Embed(i)));
        self.members = fields.chain(embeds).filter(|(number, _)| *number != 0).collect();
        self.members.sort_by_key(|(number, _)| *number);
        self
    }

    /// The member with a protobuf number.
    pub fn member(&self, number: u32) -> Option<Member> {
        let at = self.members.binary_search_by_key(&number, |(n, _)| *n).ok()?;
        self.members.get(at).map(|(_, member)| *member)
    }

    /// The field with a JSON name. Case matters.
    pub fn field(&self, json: &str) -> Option<&Field> {
        if self.fields.len() > MAX_SCANNED_FIELDS {
            return self.fields.get(self.fields.binary_search_by(|f| (*f.json).cmp(json)).ok()?);
        }
        let of_fields = || self.fields.iter().map(|field| fingerprint(&field.json)).collect();
        let fingerprints = self.shortcuts.fingerprints.get_or_init(of_fields);
        let wanted = fingerprint(json);
        let mut fields = fingerprints.iter().zip(&self.fields);
        fields.find(|(own, field)| **own == wanted && field.json == json).map(|(_, field)| field)
    }

    /// The fields with a property. `known` is the [shortcut](Shortcuts) that remembers them.
    pub(crate) fn fields_where<'a>(
        &'a self,
        known: &'a OnceLock<Box<[usize]>>,
        has_property: impl Fn(&Field) -> bool,
    ) -> impl Iterator<Item = &'a Field> {
        let find = || (0..self.fields.len()).filter(|at| has_property(&self.fields[*at])).collect();
        known.get_or_init(find).iter().map(|at| &self.fields[*at])
    }
}

impl<'a> Ty<'a> {
    pub fn id(self) -> TypeId {
        self.id
    }

    pub fn types(self) -> &'a Types {
        self.types
    }

    /// Full name; empty for lists and maps without one.
    pub fn name(self) -> &'a str {
        &self.types.nodes[self.id.0 as usize].name
    }

    pub fn node(self) -> &'a Node {
        &self.types.nodes[self.id.0 as usize].node
    }

    /// Another type of the same [`Types`].
    pub fn at(self, id: TypeId) -> Ty<'a> {
        Ty { types: self.types, id }
    }

    pub fn as_struct(self) -> Option<&'a Struct> {
        if let Node::Struct(s) = self.node() { Some(s) } else { None }
    }

    pub fn as_list(self) -> Option<&'a List> {
        if let Node::List(l) = self.node() { Some(l) } else { None }
    }

    pub fn as_scalar(self) -> Option<Scalar> {
        if let Node::Scalar(s) = self.node() { Some(*s) } else { None }
    }

    /// A field of a struct, with its type.
    pub fn child(self, json: &str) -> Option<(&'a Field, Ty<'a>)> {
        let field = self.as_struct()?.field(json)?;
        Some((field, self.at(field.ty)))
    }

    /// Type of a list's items or a map's values.
    pub fn elem(self) -> Option<Ty<'a>> {
        match self.node() {
            Node::List(l) => Some(self.at(l.elem)),
            Node::Map(m) => Some(self.at(m.value)),
            Node::Struct(_) | Node::Scalar(_) => None,
        }
    }

    /// Type at a path of field names. A list stands for its items, a map for its values.
    pub fn path(self, names: &[&str]) -> Option<Ty<'a>> {
        let mut ty = self;
        for name in names {
            while let Some(elem) = ty.elem() {
                ty = elem;
            }
            ty = ty.child(name)?.1;
        }
        Some(ty)
    }
}
