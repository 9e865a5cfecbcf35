//! Rejects new objects in missing and terminating namespaces, and the deletion of system namespaces.

use api::status::Status;
use async_trait::async_trait;
use serde_json::Value;

use super::{Operation, Plugin, Review};
use crate::fields;

/// Namespaces that can't be deleted.
const SYSTEM_NAMESPACES: [&str; 3] = ["default", "kube-system", "kube-public"];

pub(super) struct NamespaceLifecycle;

#[async_trait]
impl Plugin for NamespaceLifecycle {
    fn handles(&self, review: &Review<'_>) -> bool {
        if review.kind.is("", "namespaces") {
            return review.operation == Operation::Delete;
        }
        // Access reviews reveal nothing about namespaces, so they are allowed in missing ones.
        review.operation == Operation::Create
            && !review.namespace().is_empty()
            && (review.kind.resource.group != "authorization.k8s.io")
    }

    async fn mutate(&self, review: &Review<'_>, object: Option<&mut Value>) -> Result<(), Status> {
        let object = object.as_deref();
        if review.operation == Operation::Delete {
            let name = review.name(review.old);
            if SYSTEM_NAMESPACES.contains(&name) {
                return Err(review.forbidden(review.old, "this namespace may not be deleted"));
            }
            return Ok(());
        }
        let namespace = review.namespace();
        let Some(found) = review.lister.object("", "namespaces", "", namespace).await? else {
            return Err(Status::not_found("", "namespaces", namespace));
        };
        if fields::text(&found, "/status/phase") != "Terminating" {
            return Ok(());
        }
        let mut status = review.forbidden(
            object,
            &format!(
                "unable to create new content in namespace {namespace} because it is being \
                 terminated"
            ),
        );
        let text = format!("namespace {namespace} is being terminated");
        status.add_cause("NamespaceTerminating", &text, "metadata.namespace");
        Err(status)
    }
}
