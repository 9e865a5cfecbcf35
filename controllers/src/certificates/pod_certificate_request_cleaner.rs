//! Deletes old PodCertificateRequests. A node that still waits for its signer creates a new one.

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::Error,
    watch::Watch,
};
use jiff::SignedDuration;
use k8s_openapi::api::certificates::v1::PodCertificateRequest;
use std::sync::Arc;

/// Time from the creation of a request until it is deleted.
const TTL: SignedDuration = SignedDuration::from_mins(15);

pub(crate) const DEF: Controller = Controller {
    name: "podcertificaterequest-cleaner-controller",
    component: "podcertificaterequest-cleaner-controller",
    account: Some("podcertificaterequestcleaner"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.primary::<PodCertificateRequest>();
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(request) = ctx.cache::<PodCertificateRequest>().get(&key.namespace, &key.name) else {
        return Ok(Action::AwaitChange);
    };
    let expiry = request.metadata.creation_timestamp.as_ref().map(|time| time.0 + TTL);
    super::csr_cleaner::delete_at(&ctx, &key, &*request, expiry).await
}
