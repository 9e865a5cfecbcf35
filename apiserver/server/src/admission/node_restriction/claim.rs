//! Rules for PersistentVolumeClaims: a node agent only reports the expansion of their volumes.

use serde_json::Value;

use crate::admission::Review;
use crate::fields;
use crate::request_info::Subresource;

/// Fields that may differ after a node's write.
const WRITABLE: [&str; 6] = [
    "/metadata/managedFields",
    "/metadata/resourceVersion",
    "/status/allocatedResourceStatuses",
    "/status/allocatedResources",
    "/status/capacity",
    "/status/conditions",
];

/// Checks a write to a claim.
pub(super) fn check(review: &Review<'_>, node: &str, object: Option<&Value>) -> Result<(), String> {
    let (Subresource::Status, Some(new), Some(old)) = (review.subresource(), object, review.old)
    else {
        return Err("may only update PVC status".to_owned());
    };
    if protected(new) == protected(old) {
        return Ok(());
    }
    Err(format!(
        "node {node:?} is not allowed to update fields other than status.quantity and status.conditions"
    ))
}

/// The claim without its [`WRITABLE`] fields.
fn protected(claim: &Value) -> Value {
    let mut claim = claim.clone();
    for field in WRITABLE {
        fields::remove(&mut claim, field);
    }
    claim
}
