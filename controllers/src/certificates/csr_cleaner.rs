//! Deletes old certificate requests: decided ones after an hour, others after a day.

use super::{condition, is_issued};
use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::{Context, Error},
    watch::Watch,
};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::certificates::v1::CertificateSigningRequest;
use std::{sync::Arc, time::Duration};

/// Time until an issued, denied or failed request is deleted.
const DECIDED_TTL: SignedDuration = SignedDuration::from_hours(1);
/// Time until a request without decision or certificate is deleted.
const PENDING_TTL: SignedDuration = SignedDuration::from_hours(24);

pub(crate) const DEF: Controller = Controller {
    name: "certificatesigningrequest-cleaner-controller",
    component: "certificatesigningrequest-cleaner-controller",
    account: Some("certificate-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.primary::<CertificateSigningRequest>();
}

/// Time at which a request has to be deleted.
fn expiry(request: &CertificateSigningRequest) -> Option<Timestamp> {
    let decided = ["Denied", "Failed", "Approved"].iter().find_map(|type_| {
        let pending = *type_ == "Approved" && !is_issued(request);
        let found = condition(request, type_).filter(|_| !pending)?;
        found.last_update_time.as_ref().map(|time| time.0 + DECIDED_TTL)
    });
    let created = request.metadata.creation_timestamp.as_ref();
    decided.or_else(|| created.map(|time| time.0 + PENDING_TTL))
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(request) = ctx.cache::<CertificateSigningRequest>().get("", &key.name) else {
        return Ok(Action::AwaitChange);
    };
    delete_at(&ctx, &key, &*request, expiry(&request)).await
}

/// Deletes a request that has expired, or requeues it for that time.
pub(super) async fn delete_at<K: client::Kind>(
    ctx: &Ctx,
    key: &Key,
    request: &K,
    expiry: Option<Timestamp>,
) -> Result<Action, Error> {
    let Some(expiry) = expiry else { return Ok(Action::AwaitChange) };
    let left = expiry.duration_since(ctx.now());
    if left.is_positive() {
        let left = Duration::try_from(left).unwrap_or_default();
        return Ok(Action::RequeueAfter(left + Duration::from_secs(1)));
    }
    ctx.delete(key, request).await.context("delete an old certificate request")?;
    Ok(Action::AwaitChange)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::object;
    use serde_json::json;

    #[test]
    fn decided_requests_are_deleted_earlier() {
        let created = "2026-01-01T00:00:00Z";
        let with = |status: serde_json::Value| -> CertificateSigningRequest {
            object(json!({"metadata": {"creationTimestamp": created},
                "spec": {"request": "", "signerName": "x"}, "status": status}))
        };
        let at = |text: &str| Some(text.parse::<Timestamp>().expect("a time"));
        assert_eq!(expiry(&with(json!({}))), at("2026-01-02T00:00:00Z"));
        let conditions = json!([{"type": "Approved", "status": "True",
            "lastUpdateTime": "2026-01-01T05:00:00Z"}]);
        let waiting = with(json!({"conditions": conditions}));
        assert_eq!(expiry(&waiting), at("2026-01-02T00:00:00Z"));
        let issued = with(json!({"conditions": conditions, "certificate": "eA=="}));
        assert_eq!(expiry(&issued), at("2026-01-01T06:00:00Z"));
    }
}
