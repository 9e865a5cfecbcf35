//! Operations of server-side apply on documents, with the merge rules of their types.

mod compare;
mod field_set;
mod merge;
mod remove;
mod shape;
mod validate;

pub(crate) use self::{
    compare::{Comparison, compare, equal},
    field_set::field_set,
    merge::merge,
    remove::{remove, with_named_fields},
    shape::{Form, ListForm, MapForm, Shape},
    validate::{has_keys, validate},
};
