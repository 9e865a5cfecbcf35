//! Passes writes to the admission chain, which sees a [`Review`] and never the request itself.

use api::status::Status;
use parking_lot::Mutex;
use serde_json::Value;

use super::delete_options::DeleteOptions;
use crate::access::Authorizer;
use crate::admission::{Lister, Operation, Review};
use crate::call::Call;
use crate::storage::Reader;

pub(super) fn review<'a>(
    call: &'a Call,
    operation: Operation,
    old: Option<&'a Value>,
    dry_run: bool,
) -> Review<'a> {
    let server = &call.server;
    let storage = Reader::new(&server.storage);
    Review {
        kind: &call.kind,
        info: &call.info,
        user: &call.user,
        operation,
        old,
        dry_run,
        delete_options: None,
        skips_extensions: call.has_extensions.get() == Some(&false),
        lister: Lister::new(storage, &server.kinds, &server.lookups, &call.footprint),
        authorizer: Authorizer::new(&server.access),
        warnings: call,
        invocations: Mutex::default(),
    }
}

/// Whether a webhook or policy may review a write. If none does, neither will one that is added during the request.
pub(crate) fn has_extensions(call: &Call) -> bool {
    *call.has_extensions.get_or_init(|| {
        call.server.admission.has_extensions_for(call.kind.resource.plural, &call.info.subresource)
    })
}

/// Runs the mutating pass of all plugins.
pub(crate) async fn mutate(
    call: &Call,
    operation: Operation,
    object: Option<&mut Value>,
    old: Option<&Value>,
    dry_run: bool,
) -> Result<(), Status> {
    call.server.admission.mutate(&review(call, operation, old, dry_run), object).await
}

/// Runs the validating pass of all plugins.
pub(crate) async fn validate(
    call: &Call,
    operation: Operation,
    object: Option<&Value>,
    old: Option<&Value>,
    dry_run: bool,
) -> Result<(), Status> {
    call.server.admission.validate(&review(call, operation, old, dry_run), object).await
}

/// Runs both passes for a deletion.
pub(super) async fn delete(
    call: &Call,
    old: &Value,
    options: &DeleteOptions,
) -> Result<(), Status> {
    let mut review = review(call, Operation::Delete, Some(old), options.is_dry_run());
    let dry_run = Vec::from_iter(review.dry_run.then(|| "All".to_owned()));
    let options = DeleteOptions { dry_run, ..options.clone() }.to_value();
    review.delete_options = Some(&options);
    call.server.admission.mutate(&review, None).await?;
    call.server.admission.validate(&review, None).await
}
