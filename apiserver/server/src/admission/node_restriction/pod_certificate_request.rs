//! Rules for a node agent's PodCertificateRequests: only for its own Pods, and only to signers in their specs.
//!
//! Signers trust the names and uids in a request.

use api::status::Status;
use serde_json::Value;

use super::is_granted;
use crate::access::pod_references::is_mirror;
use crate::admission::{Operation, Review};
use crate::fields;

/// Checks a request. The outer error is a failed lookup, the inner one the reason for a rejection.
pub(super) async fn check(
    review: &Review<'_>,
    node: &str,
    object: Option<&Value>,
) -> Result<Result<(), String>, Status> {
    let (Operation::Create, Some(request)) = (review.operation, object) else {
        return Ok(Err(format!("unexpected operation {}", review.operation.name())));
    };
    let named = fields::text(request, "/spec/nodeName");
    if named != node {
        return Ok(Err(format!(
            "PodCertificateRequest.Spec.NodeName={named:?}, which is not the requesting node {node:?}"
        )));
    }
    let namespace = review.namespace();
    for (field, resource, namespace) in [
        ("node", "nodes", ""),
        ("pod", "pods", namespace),
        ("serviceAccount", "serviceaccounts", namespace),
    ] {
        let name = fields::text(request, &format!("/spec/{field}Name"));
        let uid = fields::text(request, &format!("/spec/{field}UID"));
        let found = review.lister.object("", resource, namespace, name).await?;
        let Some(found) = found else {
            // Not a refusal: a retry may find the object.
            let noun = field.replace('A', " a");
            let full =
                if namespace.is_empty() { name.to_owned() } else { format!("{namespace}/{name}") };
            let why = format!(
                "while retrieving {noun} {full:?} named in the PodCertificateRequest: {} {name:?} not found",
                field.to_lowercase()
            );
            return Err(Status::new(500, "", &why));
        };
        if fields::text(&found, "/metadata/uid") != uid {
            // Not a refusal either: the object may have been replaced just now.
            let why = format!("{field} {name:?} does not have the UID {uid:?}");
            return Err(Status::new(500, "", &why));
        }
        if resource == "pods"
            && let Err(why) = check_pod(review, request, &found).await
        {
            return Ok(Err(format!("pod \"{namespace}/{name}\" {why}")));
        }
    }
    Ok(Ok(()))
}

async fn check_pod(review: &Review<'_>, request: &Value, pod: &Value) -> Result<(), String> {
    let node = fields::text(request, "/spec/nodeName");
    if fields::text(pod, "/spec/nodeName") != node {
        return Err(format!("is not running on node {node:?} named in the PodCertificateRequest"));
    }
    if is_mirror(pod) {
        return Err("is a mirror pod".into());
    }
    let account = fields::text(request, "/spec/serviceAccountName");
    if fields::text(pod, "/spec/serviceAccountName") != account {
        return Err(format!("does not have the serviceAccountName {account:?}"));
    }
    let signer = fields::text(request, "/spec/signerName");
    let is_mounted = fields::list(pod, "/spec/volumes")
        .iter()
        .flat_map(|volume| fields::list(volume, "/projected/sources"))
        .any(|source| fields::text(source, "/podCertificate/signerName") == signer);
    let verb = "request-serviceaccounts-podcertificate-signer";
    if is_mounted || is_granted(review, verb, &signer.replace('/', ":"), account).await {
        return Ok(());
    }
    Err(format!("does not mount a podCertificate projected volume for signer {signer:?}"))
}
