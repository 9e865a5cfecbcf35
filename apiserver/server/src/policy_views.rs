//! Serves the [views for network policies](api::policy_views) as lists and watches of their source resources.

use api::policy_views::{GROUP, source_group};
use api::status::Status;
use bytes::Bytes;

use crate::document;
use crate::request_info::{RequestInfo, Verb};

/// Redirects an authorized request for a view to its source. Other requests stay as they are.
pub(crate) fn redirect(info: &mut RequestInfo) {
    if info.group == GROUP
        && matches!(info.verb, Verb::List | Verb::Watch)
        && info.subresource.is_none()
        && let Some(group) = source_group(&info.resource)
    {
        info.prefix = if group.is_empty() { "api" } else { "apis" }.into();
        (info.group, info.is_policy_view) = (group.into(), true);
    }
}

/// Converts a stored object to its view, in the stored form.
pub(crate) fn reduce(stored: &[u8]) -> Result<Bytes, Status> {
    let (object, _) = document::decode_unmanaged(stored, 0)
        .map_err(|error| Status::internal(&error.to_string()))?;
    // The encoder's buffer is many times as large.
    Ok(Bytes::copy_from_slice(&document::encode(&api::policy_views::reduce(&object))))
}
