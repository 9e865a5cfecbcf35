//! Names and addresses in the serving certificates of the API servers. No node gets a certificate for one of them: the
//! same authority signs both, so clients would take the node for a master.
//!
//! Each API server has a key in a ConfigMap, with its names separated by blanks. The key stays while the server is down.

use k8s_openapi::api::core::v1::ConfigMap;

/// Namespace of the ConfigMap; every TLS handshake shows the names anyway.
pub const NAMESPACE: &str = "kube-public";
/// Name of the ConfigMap.
pub const NAME: &str = "apiserver-names";

/// Names of all API servers.
pub(super) fn all(map: &ConfigMap) -> Vec<String> {
    let values = map.data.iter().flat_map(|data| data.values());
    values.flat_map(|names| names.split_whitespace()).map(str::to_owned).collect()
}

/// Whether a certificate for a name, which may be a wildcard, is valid for a host.
pub(super) fn covers(name: &str, host: &str) -> bool {
    let (name, host) = (name.trim_end_matches('.'), host.trim_end_matches('.'));
    match name.strip_prefix("*.").zip(host.split_once('.')) {
        Some((domain, (_, parent))) => domain.eq_ignore_ascii_case(parent),
        None => name.eq_ignore_ascii_case(host),
    }
}
