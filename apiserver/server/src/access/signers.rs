//! Permissions on the signers of certificates: the verbs `approve`, `sign` and `attest`.

use super::{Attributes, Authorizer};
use crate::identity::UserInfo;

/// Whether the user has a verb on the signer or on all signers of its domain.
pub(crate) async fn is_allowed(
    authorizer: Authorizer<'_>,
    user: &UserInfo,
    verb: &str,
    signer: &str,
) -> bool {
    let domain = signer.split('/').next().unwrap_or_default();
    let wildcard = format!("{domain}/*");
    for name in [signer, &wildcard] {
        let wanted = Attributes {
            verb,
            is_resource: true,
            group: "certificates.k8s.io",
            resource: "signers",
            name,
            ..Attributes::default()
        };
        if authorizer.decide(user, &wanted).await.allowed {
            return true;
        }
    }
    false
}
