//! Writing a ClusterTrustBundle of a signer requires the verb `attest` on that signer.

use api::status::Status;
use async_trait::async_trait;
use serde_json::Value;

use super::{Operation, Plugin, Review};
use crate::access::escalation::is_garbage_collection;
use crate::access::signers;
use crate::fields;

pub(super) struct ClusterTrustBundleAttest;

#[async_trait]
impl Plugin for ClusterTrustBundleAttest {
    fn handles(&self, review: &Review<'_>) -> bool {
        let writes = matches!(review.operation, Operation::Create | Operation::Update);
        writes && review.is("certificates.k8s.io", "clustertrustbundles")
    }

    async fn validate(&self, review: &Review<'_>, object: Option<&Value>) -> Result<(), Status> {
        let Some(bundle) = object else { return Ok(()) };
        // Labels need the permission too: Pods select their bundles by them.
        let same = is_garbage_collection(bundle, review.old);
        let signer = fields::text(bundle, "/spec/signerName");
        let (access, user) = (review.authorizer, review.user);
        if signer.is_empty() || same || signers::is_allowed(access, user, "attest", signer).await {
            return Ok(());
        }
        let why = format!("user not permitted to attest for signerName {signer:?}");
        Err(review.forbidden(Some(bundle), &why))
    }
}
