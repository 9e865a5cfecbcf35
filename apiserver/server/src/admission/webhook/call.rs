//! One call of a webhook.

use api::status::Status;
use bytes::Bytes;
use http::{Request, header};
use serde_json::{Value, json};

use super::configuration::Webhook;
use super::review::{self, Verdict};
use crate::admission::Review;
use crate::audit;
use crate::backend::Pool;
use crate::kind::Kind;

/// Result of a call that succeeded, or whose failure is ignored.
pub(super) enum Called {
    /// The webhook decided.
    Decided(Verdict),
    /// The call failed, and the webhook's policy is to ignore that.
    Ignored,
}

/// Calls a webhook for a write that it matches.
pub(super) async fn call(
    backends: &Pool,
    webhook: &Webhook,
    review: &Review<'_>,
    kind: &Kind,
    object: Option<&Value>,
) -> Result<Called, Status> {
    if review.dry_run && !webhook.takes_dry_run {
        return Err(webhook.refuse_dry_run());
    }
    let uid = uuid::Uuid::new_v4().to_string();
    let mut document =
        json!({"kind": "AdmissionReview", "apiVersion": webhook.version.api_version()});
    document["request"] = review::request(review, kind, object, &uid).await?;
    match send(backends, webhook, &document, &uid).await {
        Ok(verdict) => {
            for (key, value) in &verdict.audit_annotations {
                audit::annotate(format!("{}/{key}", webhook.name), value.as_str());
            }
            Ok(Called::Decided(verdict))
        }
        Err(error) if webhook.ignores_failure => {
            tracing::warn!(webhook = webhook.name, error, "webhook failed, request goes on");
            Ok(Called::Ignored)
        }
        Err(error) => {
            let text = format!("failed calling webhook {:?}: {error}", webhook.name);
            Err(Status::internal(&text))
        }
    }
}

async fn send(
    backends: &Pool,
    webhook: &Webhook,
    document: &Value,
    uid: &str,
) -> Result<Verdict, String> {
    let (backend, path) = webhook.client.as_ref().map_err(Clone::clone)?;
    let seconds = webhook.timeout.as_secs();
    let separator = if path.contains('?') { '&' } else { '?' };
    let target = format!("{path}{separator}timeout={seconds}s");
    let url = || format!("https://{}{target}", backend.authority());
    let request = Request::post(&target)
        .header(header::CONTENT_TYPE, "application/json")
        .header(header::ACCEPT, "application/json, */*")
        .header(header::USER_AGENT, "kube-apiserver-admission")
        .body(Bytes::from(document.to_string()))
        .map_err(|error| error.to_string())?;
    let called = backends.call(backend, request);
    let failed = |error: &dyn std::fmt::Display| {
        format!("failed to call webhook: Post {:?}: {error}", url())
    };
    let response = match tokio::time::timeout(webhook.timeout, called).await {
        Ok(response) => response.map_err(|error| failed(&error))?,
        Err(_) => return Err(failed(&crate::backend::Error::Timeout)),
    };
    if !response.status().is_success() {
        let text = String::from_utf8_lossy(response.body());
        let text: String = text.chars().take(1024).collect();
        return Err(format!("failed to call webhook: {}: {}", response.status(), text.trim()));
    }
    review::response(response.body(), uid, webhook.version)
}
