//! Resources: their names, verbs, subresources and the columns of their tables.

use super::types::TypeId;

/// Group, version and kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Gvk<'a> {
    /// API group; empty for the core group.
    pub group: &'a str,
    pub version: &'a str,
    pub kind: &'a str,
}

/// A resource in one version. Those of custom resources are built at run time, with names from
/// [`intern`](super::intern).
#[derive(Clone, Debug)]
pub struct Resource {
    /// API group; empty for the core group.
    pub group: &'static str,
    pub version: &'static str,
    pub kind: &'static str,
    /// Name in paths, such as `pods`.
    pub plural: &'static str,
    pub singular: &'static str,
    pub namespaced: bool,
    /// Verbs in discovery, sorted.
    pub verbs: Vec<&'static str>,
    /// Short names, such as `po`.
    pub short_names: Vec<&'static str>,
    /// Categories, such as `all`.
    pub categories: Vec<&'static str>,
    /// Subresources, in the order of discovery.
    pub subresources: Vec<Subresource>,
    /// Columns of its tables.
    pub columns: Vec<Column>,
    /// Type of an object.
    pub ty: TypeId,
    /// Type of a list, if objects can be listed.
    pub list_ty: Option<TypeId>,
    /// Kind of a list, such as `PodList`.
    pub list_kind: Option<&'static str>,
}

/// A subresource such as `pods/status`.
#[derive(Clone, Debug)]
pub struct Subresource {
    /// Name without the resource's, such as `status`.
    pub name: &'static str,
    /// Kind of its request and response bodies, as in discovery.
    pub kind: Gvk<'static>,
    /// Type of that kind, if it is known.
    pub ty: Option<TypeId>,
    /// Verbs in discovery, sorted.
    pub verbs: Vec<&'static str>,
}

/// A column of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// Heading.
    pub name: String,
    /// OpenAPI type of the cells.
    pub ty: String,
    /// OpenAPI format of the cells.
    pub format: String,
    pub description: String,
    /// 0 for a column that is always shown; others need `-o wide`.
    pub priority: i32,
}

impl Resource {
    /// `v1` or `apps/v1`.
    pub fn api_version(&self) -> String {
        self.gvk().api_version()
    }

    /// `pods` or `deployments.apps`, as in messages.
    pub fn qualified(&self) -> String {
        if self.group.is_empty() {
            self.plural.to_owned()
        } else {
            format!("{}.{}", self.plural, self.group)
        }
    }

    /// Finds a subresource by name.
    pub fn subresource(&self, name: &str) -> Option<&Subresource> {
        self.subresources.iter().find(|s| s.name == name)
    }

    /// Whether discovery lists a verb.
    pub fn allows(&self, verb: &str) -> bool {
        self.verbs.contains(&verb)
    }

    /// Group, version and kind of an object.
    pub fn gvk(&self) -> Gvk<'static> {
        Gvk { group: self.group, version: self.version, kind: self.kind }
    }
}

impl Gvk<'_> {
    /// `v1` or `apps/v1`.
    pub fn api_version(&self) -> String {
        if self.group.is_empty() {
            self.version.to_owned()
        } else {
            format!("{}/{}", self.group, self.version)
        }
    }
}

/// Splits `apps/v1` into group and version; `v1` is the core group.
pub fn split_api_version(api_version: &str) -> (&str, &str) {
    api_version.split_once('/').unwrap_or(("", api_version))
}
