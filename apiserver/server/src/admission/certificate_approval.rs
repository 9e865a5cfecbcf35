//! Approving or signing a CertificateSigningRequest requires the verb `approve` or `sign` on its signer.

use api::status::Status;
use async_trait::async_trait;
use serde_json::Value;

use super::{Operation, Plugin, Review};
use crate::access::signers;
use crate::fields;
use crate::request_info::Subresource;

const GROUP: &str = "certificates.k8s.io";
const PLURAL: &str = "certificatesigningrequests";

pub(super) struct CertificateApproval;

#[async_trait]
impl Plugin for CertificateApproval {
    fn handles(&self, review: &Review<'_>) -> bool {
        review.operation == Operation::Update
            && review.is_resource(GROUP, PLURAL)
            && *review.subresource() == Subresource::Approval
    }

    async fn validate(&self, review: &Review<'_>, _: Option<&Value>) -> Result<(), Status> {
        require(review, "approve").await
    }
}

pub(super) struct CertificateSigning;

#[async_trait]
impl Plugin for CertificateSigning {
    fn handles(&self, review: &Review<'_>) -> bool {
        review.is_resource(GROUP, PLURAL) && *review.subresource() == Subresource::Status
    }

    /// Conditions count too: `Failed` ends a request for good.
    async fn validate(&self, review: &Review<'_>, object: Option<&Value>) -> Result<(), Status> {
        let (Some(new), Some(old)) = (object, review.old) else { return Ok(()) };
        let is_same = |path: &str| new.pointer(path) == old.pointer(path);
        if is_same("/status/certificate") && is_same("/status/conditions") {
            return Ok(());
        }
        require(review, "sign").await
    }
}

async fn require(review: &Review<'_>, verb: &str) -> Result<(), Status> {
    let signer = review.old.map_or("", |old| fields::text(old, "/spec/signerName"));
    if signers::is_allowed(review.authorizer, review.user, verb, signer).await {
        return Ok(());
    }
    let why = format!("user not permitted to {verb} requests with signerName {signer:?}");
    Err(review.forbidden(review.old, &why))
}
