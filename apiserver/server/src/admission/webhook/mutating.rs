//! Mutating webhooks: called in order, each with the object as the ones before left it.

use api::codec::{self, Strictness};
use api::patch::JsonPatch;
use api::status::Status;
use async_trait::async_trait;
use serde_json::{Value, json};
use std::sync::Arc;

use super::call::{Called, call};
use super::configuration::{Compiled, Webhook};
use super::review::refusal;
use crate::admission::{Plugin, Review};
use crate::audit::{self, policy::Level};
use crate::backend::Pool;
use crate::conversion;
use crate::kind::{Kind, settle};

/// Admission plugin that calls mutating webhooks.
pub(in crate::admission) struct MutatingWebhook {
    pub webhooks: Arc<Compiled>,
    pub backends: Arc<Pool>,
}

#[async_trait]
impl Plugin for MutatingWebhook {
    fn handles(&self, _review: &Review<'_>) -> bool {
        !self.webhooks.load().is_empty()
    }

    async fn mutate(
        &self,
        review: &Review<'_>,
        mut object: Option<&mut Value>,
    ) -> Result<(), Status> {
        for (index, webhook) in self.webhooks.load().iter().enumerate() {
            let seen = webhook.matcher.matches(review, object.as_deref()).await?;
            let Some(kind) = seen else { continue };
            // Names of webhooks are unique only within a configuration.
            let id = format!("{}/{}", webhook.configuration, webhook.name);
            if !review.is_wanted_again(&id, webhook.reinvoked, object.as_deref()) {
                continue;
            }
            if !webhook.applies(review, &kind, object.as_deref()).await? {
                continue;
            }
            let place = format!("round_{}_index_{index}", review.round());
            let changed =
                invoke(&self.backends, webhook, review, &kind, object.as_deref_mut(), &place).await;
            annotate(webhook, "mutation", &place, &json!({"mutated": matches!(changed, Ok(true))}));
            let changed = changed?;
            review.was_invoked(&id, changed, object.as_deref());
        }
        Ok(())
    }
}

/// Calls a webhook and applies its patch; returns whether the object has changed.
async fn invoke(
    backends: &Pool,
    webhook: &Webhook,
    review: &Review<'_>,
    kind: &Kind,
    object: Option<&mut Value>,
    place: &str,
) -> Result<bool, Status> {
    let Called::Decided(verdict) = call(backends, webhook, review, kind, object.as_deref()).await?
    else {
        let key = format!("failed-open.mutation.webhook.admission.k8s.io/{place}");
        audit::annotate(key, webhook.name.as_str());
        return Ok(false);
    };
    verdict.warnings.iter().for_each(|warning| review.warn(warning.as_str()));
    if !verdict.allowed {
        return Err(refusal(&webhook.name, verdict.status.as_ref()));
    }
    let (Some(patch), Some(object)) = (verdict.patch, object) else { return Ok(false) };
    let failed = |error: &dyn std::fmt::Display| Status::internal(&error.to_string());
    if audit::is_at(Level::Request) {
        let patch: Value = serde_json::from_slice(&patch).unwrap_or_default();
        annotate(webhook, "patch", place, &json!({"patch": patch, "patchType": "JSONPatch"}));
    }
    let patch = JsonPatch::parse(&patch).map_err(|error| failed(&error))?;
    let before = if review.gvk(kind) == review.gvk(review.kind) {
        object.clone()
    } else {
        conversion::object_to(kind, object.clone()).await?
    };
    let patched = patch.apply(&before).map_err(|error| failed(&error))?;
    let completed = complete(review, kind, patched).await?;
    let changed = completed != *object;
    *object = completed;
    Ok(changed)
}

/// Adds an audit annotation about a call.
fn annotate(webhook: &Webhook, subject: &str, place: &str, value: &Value) {
    let mut value = value.clone();
    value["configuration"] = webhook.configuration.as_str().into();
    value["webhook"] = webhook.name.as_str().into();
    audit::annotate(format!("{subject}.webhook.admission.k8s.io/{place}"), value.to_string());
}

/// Decodes a patched object again, with its defaults, in the version that is written.
pub(in crate::admission) async fn complete(
    review: &Review<'_>,
    kind: &Kind,
    patched: Value,
) -> Result<Value, Status> {
    let failed = |error: &dyn std::fmt::Display| Status::internal(&error.to_string());
    let entries = patched.pointer("/metadata/managedFields").cloned();
    let decoded = match kind.custom.as_ref().filter(|_| review.gvk(kind) == kind.gvk()) {
        Some(custom) => custom.version().decode_value(patched, Vec::new(), Strictness::Ignore),
        None => codec::decode_value(review.ty(kind), patched, Vec::new(), Strictness::Ignore),
    };
    let mut object = decoded.map_err(|error| failed(&error))?.value;
    if review.gvk(kind) == kind.gvk() {
        settle(&mut object, kind)?;
    }
    if let Some(entries) = entries {
        crate::fields::set(&mut object, "/metadata/managedFields", entries);
    }
    if review.gvk(kind) == review.gvk(review.kind) {
        return Ok(object);
    }
    conversion::object_to(review.kind, object).await
}
