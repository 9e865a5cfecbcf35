//! Events of `events.k8s.io`: another view of the core group's Events.

use std::borrow::Cow;

use crate::kinds::core::event::RULES;
use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy =
    &Plain(Rules { field_label, group_in_errors: Some(""), ..RULES });

/// Name of a selectable field in the core group.
fn field_label(label: &str) -> Cow<'_, str> {
    match label.strip_prefix("regarding.") {
        Some(rest) => format!("involvedObject.{rest}").into(),
        None if label == "reportingController" => "reportingComponent".into(),
        None => label.into(),
    }
}
