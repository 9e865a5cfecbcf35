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
            && matches!(review.subresource(), Subresource::Approval | Subresource::Status)
    }

    async fn validate(&self, review: &Review<'_>, object: Option<&Value>) -> Result<(), Status> {
        let (Some(new), Some(old)) = (object, review.old) else { return Ok(()) };
        let approves = *review.subresource() == Subresource::Approval;
        let changed = |path: &str| new.pointer(path) != old.pointer(path);
        if !approves && !changed("/status/certificate") {
            return Ok(());
        }
        let (verb, what) = if approves { ("approve", "approve") } else { ("sign", "sign") };
        let signer = fields::text(old, "/spec/signerName");
        if signers::is_allowed(&review.call.server.access, &review.call.user, verb, signer).await {
            return Ok(());
        }
        let why = format!("user not permitted to {what} requests with signerName {signer:?}");
        Err(review.forbidden(Some(new), &why))
    }
}
