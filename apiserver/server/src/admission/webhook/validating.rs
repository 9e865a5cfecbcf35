//! Validating webhooks: called at the same time; one refusal is enough.

use api::status::Status;
use async_trait::async_trait;
use futures::future::join_all;
use serde_json::Value;
use std::sync::Arc;

use super::call::{Called, call};
use super::configuration::{Compiled, Webhook};
use super::review::refusal;
use crate::admission::{Plugin, Review};
use crate::audit;
use crate::backend::Pool;

/// Admission plugin that calls validating webhooks.
pub(in crate::admission) struct ValidatingWebhook {
    pub webhooks: Arc<Compiled>,
    pub backends: Arc<Pool>,
}

#[async_trait]
impl Plugin for ValidatingWebhook {
    fn handles(&self, _review: &Review<'_>) -> bool {
        !self.webhooks.load().is_empty()
    }

    async fn validate(&self, review: &Review<'_>, object: Option<&Value>) -> Result<(), Status> {
        let webhooks = self.webhooks.load();
        let calls =
            webhooks.iter().enumerate().map(|one| invoke(&self.backends, one, review, object));
        join_all(calls).await.into_iter().collect()
    }
}

async fn invoke(
    backends: &Pool,
    (index, webhook): (usize, &Arc<Webhook>),
    review: &Review<'_>,
    object: Option<&Value>,
) -> Result<(), Status> {
    let Some(kind) = webhook.matcher.matches(review, object).await? else { return Ok(()) };
    if !webhook.applies(review, &kind, object).await? {
        return Ok(());
    }
    let Called::Decided(verdict) = call(backends, webhook, review, &kind, object).await? else {
        let key = format!("failed-open.validating.webhook.admission.k8s.io/round_0_index_{index}");
        audit::annotate(key, webhook.name.as_str());
        return Ok(());
    };
    verdict.warnings.iter().for_each(|warning| review.warn(warning.as_str()));
    if verdict.allowed { Ok(()) } else { Err(refusal(&webhook.name, verdict.status.as_ref())) }
}
