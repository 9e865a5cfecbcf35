//! Write strategies of the built-in kinds: a file for each row of [`api::built_in_kinds`], at the same path as the
//! kind's definition in `apiserver/api/src/kinds`.

mod admissionregistration;
mod apiextensions;
mod apiregistration;
mod apps;
mod authentication;
mod authorization;
mod autoscaling;
mod batch;
mod certificates;
mod coordination;
pub(crate) mod core;
mod discovery;
mod events;
mod flowcontrol;
mod networking;
mod node;
mod policy;
mod rbac;
mod resource;
mod scheduling;
mod storage;
mod storagemigration;

use api::facts::Gvk;
use serde_json::Value;

pub(crate) use self::apiextensions::custom_resource_definition::CLEANUP_FINALIZER;
use crate::fields;
use crate::strategy::{Plain, Rules, Strategy};

/// The strategy of a built-in kind; the default rules for one without a row.
pub(crate) fn strategy(gvk: Gvk<'_>) -> &'static dyn Strategy {
    api::row_of_kind(gvk).map_or(&Plain(Rules::DEFAULT), |row| api::built_in_kinds!(STRATEGY)[row])
}

/// Converts an object of a built-in kind.
pub(crate) fn convert(object: Value, wanted: Gvk<'_>) -> Value {
    match strategy(wanted).rules().convert {
        Some(convert) if fields::text(&object, "/apiVersion") != wanted.api_version() => {
            convert(object, wanted)
        }
        _ => object,
    }
}
