//! Client certificates that a node has beside its agent's. The controllers bind them to the Node object, and API servers
//! reject them once it is deleted.

/// Group of all recovery certificates. Their user names are `GROUP:NAME:UID` of a Node.
pub const RECOVERY_GROUP: &str = "trireme:node-recovery";
/// User name of service proxies.
pub const SERVICE_PROXY: &str = "system:kube-proxy";
/// Prefix of the URI that names the node in the certificate of its service proxy. There is no uid: the certificate is
/// issued before the node registers.
pub const NODE_URI: &str = "trireme://nodes/";

/// Name and uid of the Node that a user recovers; `None` for other users.
pub fn recovered_node(user: &str) -> Option<(&str, &str)> {
    user.strip_prefix(RECOVERY_GROUP)?.strip_prefix(':')?.split_once(':')
}
