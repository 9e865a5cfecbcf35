//! [`KindDef`]: everything that the API decides about one kind.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    shared::metadata::{self, NameRule},
    status::Errors,
    table::row::{self, Row},
};

/// Sort key of an object's row in a Table.
pub(crate) type RowOrder = fn(&Value) -> (i64, String);

/// Definition of a kind. Fields that a kind leaves out have the values of [`KindDef::DEFAULT`]: nothing is checked
/// beyond metadata, nothing is defaulted beyond the defaults of its OpenAPI schema.
///
/// Definitions of built-in kinds are constants. Those of custom resources can be built at run time.
pub(crate) struct KindDef {
    /// API group; empty for the core group.
    pub(crate) group: Cow<'static, str>,
    pub(crate) kind: Cow<'static, str>,
    /// Whether objects are stored. Reviews and token requests are not, and are not validated here.
    pub(crate) is_stored: bool,
    /// Checks `metadata.name` and `metadata.generateName`.
    pub(crate) name_rule: NameRule,
    /// Whether updates check `metadata.generateName` by `name_rule`, because they repeat the validation of a new object.
    pub(crate) update_checks_name: bool,
    /// Checks of metadata in a write to `status`, beyond those for all kinds.
    pub(crate) status_metadata: StatusMetadata,
    /// Whether the metadata of a new object is validated.
    pub(crate) validates_metadata: fn(&Value) -> bool,
    /// Whether quantities in maps are resource lists, which are rounded up to thousandths.
    pub(crate) has_resource_lists: bool,
    /// Sets defaults that depend on other fields.
    pub(crate) defaults: fn(&mut Value),
    /// Validates what the server needs before anything else, such as the addresses to allocate. With errors, nothing else
    /// is validated.
    pub(crate) validate_first: fn(&Value, &mut Errors),
    /// Validates a new object.
    pub(crate) validate_create: fn(&Value, &mut Errors),
    /// Validates an update: the new object, then the old one.
    pub(crate) validate_update: fn(&Value, &Value, &mut Errors),
    /// Whether a write to `status` is validated by `validate_update` too.
    pub(crate) status_is_update: bool,
    /// Validates a write to the subresource `status`, after `validate_update`.
    pub(crate) validate_status: fn(&Value, &Value, &mut Errors),
    /// Warnings about a new object, or about an update of the second one.
    pub(crate) warnings: fn(&Value, Option<&Value>) -> Vec<String>,
    /// Lists in the status whose items have an `ip`, each with the end of the path in warnings about it.
    pub(crate) status_addresses: &'static [(&'static str, &'static str)],
    /// Computes the cells of an object's row in a Table, in the order of its resource's columns.
    pub(crate) cells: fn(&Row<'_>) -> Vec<Value>,
    /// Computes the conditions of that row.
    pub(crate) row_conditions: fn(&Row<'_>) -> Option<Value>,
    /// Order of the rows of a list; `None` keeps that of the objects.
    pub(crate) row_order: Option<RowOrder>,
}

/// Metadata that the validation of a status covers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StatusMetadata {
    None,
    Finalizers,
    FinalizersAndName,
}

impl KindDef {
    pub(crate) const DEFAULT: KindDef = KindDef {
        group: Cow::Borrowed(""),
        kind: Cow::Borrowed(""),
        is_stored: true,
        name_rule: metadata::subdomain,
        update_checks_name: true,
        status_metadata: StatusMetadata::Finalizers,
        validates_metadata: |_| true,
        has_resource_lists: true,
        defaults: |_| {},
        validate_first: |_, _| {},
        validate_create: |_, _| {},
        validate_update: |_, _, _| {},
        status_is_update: true,
        validate_status: |_, _, _| {},
        warnings: |_, _| Vec::new(),
        status_addresses: &[],
        cells: row::cells_by_heading,
        row_order: None,
        row_conditions: |_| None,
    };
}
