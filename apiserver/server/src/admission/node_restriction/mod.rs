//! Restricts writes of node agents to objects of their own node: Node, Lease, CSINode, ResourceSlices, Pods and claims.
//!
//! The [node authorizer](crate::access::node) has already limited the resources; this plugin limits objects and
//! fields.

mod certificate_signing_request;
mod claim;
pub(crate) mod node;
mod pod;
mod pod_certificate_request;
mod token;

use api::node_certificates;
use api::status::Status;
use async_trait::async_trait;
use serde_json::Value;

use super::{Operation, Plugin, Review};
use crate::attributes::Attributes;
use crate::fields;
use crate::identity::{NODE_PREFIX, NODES};
use crate::request_info::Subresource;

/// Namespace of the nodes' Leases.
const LEASE_NAMESPACE: &str = "kube-node-lease";

pub(super) struct NodeRestriction;

#[async_trait]
impl Plugin for NodeRestriction {
    fn handles(&self, review: &Review<'_>) -> bool {
        let user = review.user;
        (user.name.starts_with(NODE_PREFIX) && user.is_in(NODES))
            || node_certificates::recovered_node(&user.name).is_some()
    }

    async fn mutate(&self, review: &Review<'_>, object: Option<&mut Value>) -> Result<(), Status> {
        let (user, object) = (review.user, object.as_deref());
        if let Some((node, _)) = node_certificates::recovered_node(&user.name) {
            let result = certificate_signing_request::check_recovery(review, node, object);
            return result.map_err(|why| review.forbidden(object, &why));
        }
        let Some(node) = user.node() else {
            let why = format!("could not determine node from user {:?}", user.name);
            return Err(review.forbidden(object, &why));
        };
        let resource = &review.kind.resource;
        let result = match (resource.group, resource.plural, review.subresource()) {
            ("", "pods", Subresource::Eviction) => pod::check_eviction(review, node).await?,
            ("", "pods", _) => pod::check(review, node, object).await?,
            ("", "nodes", _) => node::check(review, node, object),
            ("", "persistentvolumeclaims", _) => claim::check(review, node, object),
            ("", "serviceaccounts", Subresource::Token) => {
                token::check(review, node, object).await?
            }
            ("certificates.k8s.io", "podcertificaterequests", _) => {
                pod_certificate_request::check(review, node, object).await?
            }
            ("certificates.k8s.io", "certificatesigningrequests", _) => {
                certificate_signing_request::check(review, node, object)
            }
            ("coordination.k8s.io", "leases", _) => lease(review, node, object),
            ("storage.k8s.io", "csinodes", _) => csi_node(review, node, object),
            ("resource.k8s.io", "resourceslices", _) => slice(review, node, object),
            _ => Ok(()),
        };
        result.map_err(|why| review.forbidden(object.or(review.old), &why))
    }
}

/// Whether the node may request a credential for a ServiceAccount that its Pod doesn't ask for. The audience or signer
/// takes the place of the resource.
async fn is_granted(review: &Review<'_>, verb: &str, resource: &str, account: &str) -> bool {
    let wanted = Attributes {
        verb,
        resource,
        subresource: "",
        name: account,
        ..Attributes::of(review.info)
    };
    review.authorizer.decide(review.user, &wanted).await.allowed
}

fn lease(review: &Review<'_>, node: &str, object: Option<&Value>) -> Result<(), String> {
    if review.namespace() != LEASE_NAMESPACE {
        return Err(format!("can only access leases in the {LEASE_NAMESPACE:?} system namespace"));
    }
    if review.name(object) != node {
        return Err(
            "can only access node lease with the same name as the requesting node".to_owned()
        );
    }
    Ok(())
}

fn csi_node(review: &Review<'_>, node: &str, object: Option<&Value>) -> Result<(), String> {
    if review.name(object) == node {
        return Ok(());
    }
    Err("can only access CSINode with the same name as the requesting node".to_owned())
}

fn slice(review: &Review<'_>, node: &str, object: Option<&Value>) -> Result<(), String> {
    let Some(slice) = object.or(review.old) else { return Ok(()) };
    if review.operation == Operation::Update || fields::text(slice, "/spec/nodeName") == node {
        return Ok(());
    }
    let verb = review.operation.name().to_lowercase();
    Err(format!("can only {verb} ResourceSlice with the same NodeName as the requesting node"))
}
