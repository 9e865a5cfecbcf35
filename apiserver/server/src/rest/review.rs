//! Reviews of the groups authentication.k8s.io and authorization.k8s.io, which are answered and not
//! stored.

mod access;
mod identity;
mod rules;

use api::status::Status;
use serde_json::Value;

use super::write_options::{self, WriteOptions};
use super::{Answer, Call, admission, before, input, not_allowed};
use crate::admission::Operation;
use crate::fields;
use crate::managers;

pub(crate) async fn create(call: &Call) -> Result<Answer, Status> {
    input::encoding(call)?;
    let options = WriteOptions::parse(&call.info.query, write_options::Write::Create)?;
    let mut review = input::object(call, options.strictness)?;
    input::check_namespace(call, &mut review)?;
    before::drop_system_metadata(&mut review);
    // Webhooks and policies never see reviews: a broken one would stop all that delegate their access checks, such as
    // node agents (upstream's `pkg/kubeapiserver/admission/exclusion`).
    call.has_extensions.get_or_init(|| false);
    admission::mutate(call, Operation::Create, Some(&mut review), None, options.dry_run).await?;
    let manager = options.manager_or(call.user_agent());
    let kind = call.kind.resource.kind;
    if kind != "SelfSubjectReview" {
        managers::updated(&call.kind, &call.info.subresource, None, &mut review, &manager).await;
    }
    admission::validate(call, Operation::Create, Some(&review), None, options.dry_run).await?;
    let review = match kind {
        "TokenReview" => identity::token(call, review).await?,
        "SelfSubjectReview" => identity::own(call, review),
        "SubjectAccessReview" => access::of_subject(call, review).await?,
        "LocalSubjectAccessReview" => access::local(call, review).await?,
        "SelfSubjectAccessReview" => access::own(call, review).await?,
        "SelfSubjectRulesReview" => rules::own(call, review)?,
        _ => return Err(not_allowed()),
    };
    Ok(Answer::object(review).code(201))
}

/// Sets the status of a review.
fn answered(mut review: Value, status: Value) -> Value {
    fields::set(&mut review, "/status", status);
    review
}
