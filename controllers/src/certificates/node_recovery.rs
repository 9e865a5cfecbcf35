//! Identity of recovery certificates, with which a node that was off until its certificates expired gets new ones.
//!
//! A recovery certificate is valid as long as the certificate authority. Its user may only request the client
//! certificate of one node, and only while the Node object with its UID exists: deleting the Node revokes it.

use api::node_certificates::{RECOVERY_GROUP, recovered_node};
use k8s_openapi::api::core::v1::Node;
use stdx::csr::Request;

/// Group of all recovery certificates.
pub const GROUP: &str = RECOVERY_GROUP;
/// Subresource of certificate signing requests that a node must be allowed to create for its recovery certificate.
pub const SUBRESOURCE: &str = "selfnoderecovery";

/// User name in the recovery certificate of a node.
pub fn user(node: &Node) -> String {
    let [name, uid] = [&node.metadata.name, &node.metadata.uid].map(Option::as_deref);
    format!("{GROUP}:{}:{}", name.unwrap_or_default(), uid.unwrap_or_default())
}

/// Name of the node that a user recovers; `None` for other users.
pub(super) fn node_name(user: &str) -> Option<&str> {
    recovered_node(user).map(|(name, _)| name)
}

/// Name of the node whose recovery certificate is requested; `None` for requests with any other identity.
pub(super) fn requested_for(request: &Request) -> Option<&str> {
    let is_narrow = request.organizations == [GROUP] && !super::has_alternative_names(request);
    node_name(&request.common_name).filter(|_| is_narrow)
}
