//! Served kinds: the facts about a resource, its key prefix in the store, and its write strategy.

pub(crate) mod custom;

use api::facts::{Gvk, Resource, Subresource, Ty, intern, registry};
use api::patch::ResetFields;
use api::status::{FieldError, Status};
use arc_swap::ArcSwap;
use async_trait::async_trait;
use serde_json::Value;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, LazyLock, OnceLock};

use self::custom::CustomKind;
use crate::kinds;
use crate::request_info;
use crate::storage::keys;
use crate::strategy::{RestMapper, Strategy};
use crate::{document, fields};

/// Group, version and plural name.
type Path = (&'static str, &'static str, &'static str);

/// Resource in one version of its group.
pub(crate) struct Kind {
    pub resource: Resource,
    /// Key prefix of its objects.
    pub folder: String,
    pub strategy: &'static dyn Strategy,
    /// Converter between served versions; `None` for kinds with one version.
    pub converter: Option<Arc<dyn Converter>>,
    /// Definition of a custom resource; `None` for built-in kinds.
    pub custom: Option<CustomKind>,
}

impl Kind {
    fn built_in(resource: &Resource) -> Self {
        let strategy = kinds::strategy(resource.gvk());
        Self {
            resource: resource.clone(),
            folder: keys::folder(resource.group, resource.plural),
            strategy,
            converter: strategy.rules().convert.map(|_| Arc::new(BuiltIn) as _),
            custom: None,
        }
    }

    /// `autoscaling/v1 Scale`, for decoding and patching. It has no path and no stored objects.
    pub(crate) fn scale() -> &'static Self {
        static SCALE: LazyLock<Kind> = LazyLock::new(|| {
            let mut all = registry().resources().iter();
            let found = all.find_map(|parent| Some((parent, parent.subresource("scale")?)));
            let (parent, scale) = found.expect("built-in kinds have a scale");
            let Gvk { group, version, kind } = scale.kind;
            let ty = scale.ty.expect("a scale has a type");
            Kind::built_in(&Resource {
                group,
                version,
                kind,
                ty,
                subresources: Vec::new(),
                ..parent.clone()
            })
        });
        &SCALE
    }

    pub(crate) fn ty(&self) -> Ty<'_> {
        match &self.custom {
            Some(custom) => custom.ty(),
            None => registry().ty(self.resource.ty),
        }
    }

    pub(crate) fn list_ty(&self) -> Option<Ty<'static>> {
        let id = self.resource.list_ty.filter(|_| self.is_built_in());
        id.map(|id| registry().ty(id))
    }

    /// Whether the kind is built in. Only those have a protobuf encoding.
    pub(crate) fn is_built_in(&self) -> bool {
        self.custom.is_none()
    }

    /// Fields that field selectors can use, name and namespace first.
    pub(crate) fn selectable_fields(&self) -> impl Iterator<Item = &str> {
        let rules = self.strategy.rules();
        let namespace = rules.has_selectable_namespace.then_some("metadata.namespace");
        let custom = self.custom.iter().flat_map(|custom| &custom.version().selectable);
        let built_in = namespace.into_iter().chain(rules.selectable_fields.iter().copied());
        ["metadata.name"].into_iter().chain(built_in).chain(custom.map(|field| &*field.name))
    }

    pub(crate) fn has_conversion_webhook(&self) -> bool {
        self.converter.as_ref().is_some_and(|converter| converter.has_webhook())
    }

    pub(crate) fn gvk(&self) -> Gvk<'static> {
        self.resource.gvk()
    }

    /// This kind in another version, as a target of conversion.
    pub(crate) fn in_version(&self, version: &str) -> Self {
        let resource = Resource { version: intern(version), ..self.resource.clone() };
        Self {
            resource,
            folder: self.folder.clone(),
            strategy: self.strategy,
            converter: self.converter.clone(),
            custom: self.custom.clone(),
        }
    }

    /// Whether this is a group's resource, in any version.
    pub(crate) fn is(&self, group: &str, plural: &str) -> bool {
        self.resource.group == group && self.resource.plural == plural
    }

    pub(crate) fn subresource(&self, name: &str) -> Option<&Subresource> {
        self.resource.subresource(name)
    }

    /// Fields that a write through this subresource leaves unchanged, so that its manager never owns them.
    pub(crate) fn reset_fields(&self, subresource: &request_info::Subresource) -> ResetFields {
        self.strategy.reset_fields(subresource, self.has_status())
    }

    /// Whether the kind has a `status` subresource.
    pub(crate) fn has_status(&self) -> bool {
        self.subresource("status").is_some()
    }

    fn path(&self) -> Path {
        (self.resource.group, self.resource.version, self.resource.plural)
    }
}

/// Sets apiVersion, kind and defaults of a decoded or patched object.
pub(crate) fn settle(object: &mut Value, kind: &Kind) -> Result<(), Status> {
    let gvk = kind.gvk();
    if !kind.is_built_in() {
        check_type(object, kind)?;
    }
    if let Some(map) = object.as_object_mut() {
        map.insert("apiVersion".into(), gvk.api_version().into());
        map.insert("kind".into(), gvk.kind.into());
    }
    if !object.get("metadata").is_some_and(Value::is_object) {
        fields::set(object, "/metadata", serde_json::json!({}));
    }
    match &kind.custom {
        Some(custom) => custom.version().set_defaults(object)?,
        None => api::defaults::apply(gvk, object),
    }
    kind.strategy.normalize(object);
    Ok(())
}

/// Rejects a custom object of another type.
fn check_type(object: &Value, kind: &Kind) -> Result<(), Status> {
    let (api_version, name) = (fields::text(object, "/apiVersion"), fields::text(object, "/kind"));
    let wanted = kind.resource.api_version();
    let mut errors = Vec::new();
    for (field, given, wanted) in
        [("kind", name, kind.resource.kind), ("apiVersion", api_version, wanted.as_str())]
    {
        if !given.is_empty() && given != wanted {
            errors.push(FieldError::invalid(field, given, &format!("must be {wanted}")));
        }
    }
    if errors.is_empty() {
        return Ok(());
    }
    let (group, _) = api::facts::split_api_version(api_version);
    Err(Status::invalid(group, name, fields::text(object, "/metadata/name"), errors))
}

/// Conversion of stored objects to the versions in which a kind is served.
#[async_trait]
pub(crate) trait Converter: Send + Sync {
    /// Whether stored bytes need no conversion to the kind's version.
    fn is_current(&self, kind: &Kind, stored: &[u8], revision: i64) -> bool;

    /// Converts objects to the kind's version and keeps their order.
    async fn convert(&self, kind: &Kind, objects: Vec<Value>) -> Result<Vec<Value>, Status>;

    /// Whether a webhook converts, so that versions may have different fields.
    fn has_webhook(&self) -> bool {
        false
    }

    /// Converts a part of an object to the kind's version, without defaults.
    async fn convert_part(&self, kind: &Kind, object: Value) -> Result<Value, Status> {
        let mut converted = self.convert(kind, vec![object]).await?;
        converted.pop().ok_or_else(|| Status::internal("conversion returned no object"))
    }

    /// Converts an object of the kind's version to the version in which it is stored; `None` if it is stored as it is.
    async fn to_storage(&self, _kind: &Kind, _object: &Value) -> Result<Option<Value>, Status> {
        Ok(None)
    }
}

/// Conversion of built-in kinds.
struct BuiltIn;

#[async_trait]
impl Converter for BuiltIn {
    fn is_current(&self, kind: &Kind, stored: &[u8], _revision: i64) -> bool {
        document::is_in_version(stored, kind.resource.kind, &kind.resource.api_version())
    }

    async fn convert(&self, kind: &Kind, objects: Vec<Value>) -> Result<Vec<Value>, Status> {
        Ok(objects.into_iter().map(|object| kinds::convert(object, kind.gvk())).collect())
    }
}

/// Kinds by path, and their groups.
#[derive(Default)]
struct Table {
    by_path: HashMap<Path, Arc<Kind>>,
    groups: HashSet<&'static str>,
}

impl Table {
    fn new(kinds: impl IntoIterator<Item = Arc<Kind>>) -> Self {
        let mut table = Self::default();
        for kind in kinds {
            table.groups.insert(kind.resource.group);
            table.by_path.insert(kind.path(), kind);
        }
        table
    }

    fn get(&self, path: (&str, &str, &str)) -> Option<Arc<Kind>> {
        // Keys are 'static; the annotation allows lookups with shorter-lived strings.
        let by_path: &HashMap<(&str, &str, &str), Arc<Kind>> = &self.by_path;
        by_path.get(&path).cloned()
    }
}

static BUILT_IN: LazyLock<Table> = LazyLock::new(|| {
    Table::new(registry().resources().iter().map(|resource| Arc::new(Kind::built_in(resource))))
});

/// Registry of served kinds.
#[derive(Default)]
pub(crate) struct Kinds {
    custom: Table,
    /// Aggregated discovery document, once a client has asked for it.
    pub aggregated: OnceLock<Value>,
}

impl Kinds {
    /// Registry without custom resources.
    pub(crate) fn built_in() -> Self {
        Self::default()
    }

    /// Registry of built-in kinds and custom resources.
    pub(crate) fn with_custom(custom: impl IntoIterator<Item = Arc<Kind>>) -> Self {
        Self { custom: Table::new(custom), aggregated: OnceLock::new() }
    }

    /// Finds a kind by group, version and plural name.
    pub(crate) fn get(&self, group: &str, version: &str, plural: &str) -> Option<Arc<Kind>> {
        let path = (group, version, plural);
        BUILT_IN.get(path).or_else(|| self.custom.get(path))
    }

    pub(crate) fn has_group(&self, group: &str) -> bool {
        BUILT_IN.groups.contains(group) || self.custom.groups.contains(group)
    }

    /// Finds a resource in any served version.
    pub(crate) fn any_version(&self, group: &str, plural: &str) -> Option<Arc<Kind>> {
        self.all().find(|kind| kind.is(group, plural)).cloned()
    }

    /// All kinds, in no particular order.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<Kind>> {
        BUILT_IN.by_path.values().chain(self.custom())
    }

    /// Kinds of custom resources, in no particular order.
    pub(crate) fn custom(&self) -> impl Iterator<Item = &Arc<Kind>> {
        self.custom.by_path.values()
    }
}

impl RestMapper for ArcSwap<Kinds> {
    fn plural(&self, gvk: Gvk<'_>) -> Option<&'static str> {
        self.load().all().find(|kind| kind.gvk() == gvk).map(|kind| kind.resource.plural)
    }
}
