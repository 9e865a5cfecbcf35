//! PodCertificateRequests: changing the status requires the verb `sign` on the signer.

use api::patch::ResetFields;
use api::status::{FieldError, Status};
use futures::future::BoxFuture;
use serde_json::Value;

use crate::access::signers;
use crate::fields;
use crate::strategy::{Ctx, FieldSelectorError, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &PodCertificateRequest;

struct PodCertificateRequest;

impl Strategy for PodCertificateRequest {
    fn rules(&self) -> Rules {
        Rules {
            selectable_fields: &["spec.signerName", "spec.podName", "spec.nodeName"],
            has_selectable_namespace: false,
            field_selector_error: FieldSelectorError::NotSupported,
            unconditional_update: false,
            status_reset_fields: ResetFields::AllButStatus,
            ..Rules::DEFAULT
        }
    }

    fn validate_in_cluster<'a>(
        &'a self,
        ctx: &'a Ctx<'a>,
        object: &'a Value,
        old: Option<&'a Value>,
    ) -> BoxFuture<'a, Result<Vec<FieldError>, Status>> {
        Box::pin(async move {
            let Some(old) = old.filter(|old| old["status"] != object["status"]) else {
                return Ok(Vec::new());
            };
            // An invalid status gets its own errors only.
            let is_valid = api::validation::object_update(ctx.gvk(), object, old, true).is_empty();
            let signer = fields::text(old, "/spec/signerName");
            if !is_valid
                || signers::is_allowed(ctx.cluster.authorizer, ctx.user, "sign", signer).await
            {
                return Ok(Vec::new());
            }
            let user = &ctx.user.name;
            let why = format!("User {user:?} is not permitted to \"sign\" for signer {signer:?}");
            Ok(vec![FieldError::forbidden("spec.signerName", &why)])
        })
    }
}
