//! Rules for a node agent's Pods: it can create mirror Pods of its own node, and update the status of, delete and
//! evict Pods bound to it.

use api::status::Status;
use serde_json::Value;

use crate::access::pod_references::{is_mirror, refs};
use crate::admission::{Operation, Review};
use crate::fields;
use crate::request_info::Subresource;

/// Types of volumes, and of sources of projected ones, that refer to API objects, as in upstream's
/// `HasAPIObjectReference`.
const VOLUME_REFERENCES: [(&str, &str); 10] = [
    ("azureFile", "secrets (via azureFile volumes)"),
    ("clusterTrustBundle", "clustertrustbundles"),
    ("configMap", "configmaps"),
    ("csi", "csidrivers (via CSI volumes)"),
    ("ephemeral", "persistentvolumeclaims (via ephemeral volumes)"),
    ("glusterfs", "endpoints (via glusterFS volumes)"),
    ("persistentVolumeClaim", "persistentvolumeclaims"),
    ("podCertificate", "podcertificates"),
    ("secret", "secrets"),
    ("serviceAccountToken", "serviceaccounts (via projected volumes)"),
];
/// Parts of a Pod's status that name ResourceClaims, and so give the node access to them.
const CLAIM_STATUSES: [(&str, &str); 3] = [
    ("/status/resourceClaimStatuses", "resource claim statues"),
    ("/status/extendedResourceClaimStatus", "extended resource claim status"),
    ("/status/nodeAllocatableResourceClaimStatuses", "node allocatable resource claim statuses"),
];

/// Checks a write to a Pod. The outer error is a failed lookup, the inner one the reason for a rejection.
pub(super) async fn check(
    review: &Review<'_>,
    node: &str,
    object: Option<&Value>,
) -> Result<Result<(), String>, Status> {
    Ok(match (review.operation, object, review.old) {
        (Operation::Create, Some(pod), _) if review.subresource().is_none() => {
            return create(review, node, pod).await;
        }
        (Operation::Update, Some(new), Some(old))
            if *review.subresource() == Subresource::Status =>
        {
            status(node, new, old)
        }
        (Operation::Delete, _, Some(old)) if fields::text(old, "/spec/nodeName") != node => {
            Err(format!("node {node:?} can only delete pods with spec.nodeName set to itself"))
        }
        (Operation::Delete, _, _) => Ok(()),
        _ if review.subresource().is_none() => Err(format!(
            "unexpected operation {:?}, node {node:?} can only create and delete mirror pods",
            review.operation.name()
        )),
        _ => Err(format!(
            "unexpected pod subresource {:?}, only 'status' and 'eviction' are allowed",
            review.subresource().as_str()
        )),
    })
}

pub(super) async fn check_eviction(
    review: &Review<'_>,
    node: &str,
) -> Result<Result<(), String>, Status> {
    let pod = review.lister.object("", "pods", review.namespace(), &review.info.name).await?;
    let pod = pod.ok_or_else(|| Status::not_found("", "pod", &review.info.name))?;
    let own = fields::text(&pod, "/spec/nodeName") == node;
    let why = || format!("node {node} can only evict pods with spec.nodeName set to itself");
    Ok(if own { Ok(()) } else { Err(why()) })
}

fn status(node: &str, new: &Value, old: &Value) -> Result<(), String> {
    if fields::text(old, "/spec/nodeName") != node {
        return Err(format!(
            "node {node:?} can only update pod status for pods with spec.nodeName set to itself"
        ));
    }
    if new.pointer("/metadata/labels") != old.pointer("/metadata/labels") {
        return Err(format!("node {node:?} cannot update labels through pod status"));
    }
    match CLAIM_STATUSES.iter().find(|(path, _)| new.pointer(path) != old.pointer(path)) {
        Some((_, what)) => Err(format!("node {node:?} cannot update {what}")),
        None => Ok(()),
    }
}

async fn create(
    review: &Review<'_>,
    node: &str,
    pod: &Value,
) -> Result<Result<(), String>, Status> {
    if !is_mirror(pod) {
        return Ok(Err(format!(
            "pod does not have \"kubernetes.io/config.mirror\" annotation, node {node:?} can only \
             create mirror pods"
        )));
    }
    if fields::text(pod, "/spec/nodeName") != node {
        return Ok(Err(format!(
            "node {node:?} can only create pods with spec.nodeName set to itself"
        )));
    }
    let owner = match owner(node, pod) {
        Ok(owner) => owner,
        Err(why) => return Ok(Err(why)),
    };
    let found = review.lister.object("", "nodes", "", node).await?;
    let Some(found) = found else { return Err(Status::not_found("", "node", node)) };
    let (given, real) = (fields::text(owner, "/uid"), fields::text(&found, "/metadata/uid"));
    if given != real {
        return Ok(Err(format!("node {node} UID mismatch: expected {given} got {real}")));
    }
    let refusal = |what| format!("node {node:?} can not create pods that reference {what}");
    Ok(reference(pod).map(refusal).map_or(Ok(()), Err))
}

/// Returns the owner reference of a mirror Pod, which must be its Node.
fn owner<'a>(node: &str, pod: &'a Value) -> Result<&'a Value, String> {
    let owners = fields::list(pod, "/metadata/ownerReferences");
    let wrong =
        || format!("node {node:?} can only create pods with an owner reference set to itself");
    if owners.len() > 1 {
        return Err(format!(
            "node {node:?} can only create pods with a single owner reference set to itself"
        ));
    }
    let [owner] = owners else { return Err(wrong()) };
    let text = |path| fields::text(owner, path);
    if text("/apiVersion") != "v1" || text("/kind") != "Node" || text("/name") != node {
        return Err(wrong());
    }
    if !fields::flag(owner, "/controller") {
        return Err(format!(
            "node {node:?} can only create pods with a controller owner reference set to itself"
        ));
    }
    if fields::flag(owner, "/blockOwnerDeletion") {
        return Err(format!("node {node:?} must not set blockOwnerDeletion on an owner reference"));
    }
    Ok(owner)
}

/// Finds a kind of API objects that a Pod refers to.
fn reference(pod: &Value) -> Option<&'static str> {
    let named = refs(pod);
    for resource in ["serviceaccounts", "secrets", "configmaps"] {
        if named.iter().any(|(found, _)| *found == resource) {
            return Some(resource);
        }
    }
    if !fields::list(pod, "/spec/resourceClaims").is_empty() {
        return Some("resourceclaims");
    }
    let mut sources = fields::list(pod, "/spec/volumes").iter().flat_map(|volume| {
        std::iter::once(volume).chain(fields::list(volume, "/projected/sources"))
    });
    let found = sources
        .find_map(|one| VOLUME_REFERENCES.into_iter().find(|(key, _)| fields::has(one, key)));
    found.map(|(_, what)| what)
}
