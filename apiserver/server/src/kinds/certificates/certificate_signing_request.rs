//! CertificateSigningRequests: the server sets the requesting user; certificate and approval have their own
//! subresources.

use api::patch::ResetFields;
use api::status::FieldError;
use serde_json::{Map, Value};

use crate::fields;
use crate::request_info::Subresource;
use crate::strategy::{Ctx, FieldSelectorError, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &SigningRequest;

struct SigningRequest;

impl Strategy for SigningRequest {
    fn rules(&self) -> Rules {
        Rules {
            selectable_fields: &["spec.signerName"],
            has_selectable_namespace: false,
            field_selector_error: FieldSelectorError::NotSupported,
            ..Rules::DEFAULT
        }
    }

    /// The spec is immutable, and only subresources write the status.
    fn reset_fields(&self, subresource: &Subresource, _has_status: bool) -> ResetFields {
        match subresource {
            Subresource::Status => ResetFields::Paths(&[&["spec"], &["status", "conditions"]]),
            Subresource::Approval => ResetFields::Paths(&[&["spec"], &["status", "certificate"]]),
            _ => ResetFields::SpecAndStatus,
        }
    }

    fn prepare_create(&self, ctx: &Ctx<'_>, object: &mut Value) {
        let user = ctx.user;
        fields::set(object, "/spec/username", user.name.as_str());
        for (path, given) in [("/spec/uid", user.uid.as_str())] {
            if given.is_empty() {
                fields::remove(object, path);
            } else {
                fields::set(object, path, given);
            }
        }
        if !user.groups.is_empty() {
            fields::set(object, "/spec/groups", user.groups.clone());
        }
        if user.extra.is_empty() {
            fields::remove(object, "/spec/extra");
        } else {
            let extra: Map<String, Value> = user
                .extra
                .iter()
                .map(|(key, values)| (key.clone(), values.clone().into()))
                .collect();
            fields::set(object, "/spec/extra", extra);
        }
    }

    fn prepare_update(&self, ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
        match ctx.subresource {
            Subresource::Status => {
                fields::copy(object, old, "/spec");
                keep_decisions(object, old);
                let now = api::meta::now_rfc3339();
                stamp(object, old, &now);
            }
            Subresource::Approval => {
                fields::copy(object, old, "/spec");
                fields::copy(object, old, "/status/certificate");
                let now = api::meta::now_rfc3339();
                stamp(object, old, &now);
            }
            _ => fields::copy(object, old, "/spec"),
        }
    }

    fn validate(&self, ctx: &Ctx<'_>, object: &Value, old: Option<&Value>) -> Vec<FieldError> {
        match (ctx.subresource, old) {
            (Subresource::Status, Some(old)) => added_decisions(object, old),
            _ => Vec::new(),
        }
    }
}

/// Rejects decisions in a write to `status`: these belong to `approval`.
fn added_decisions(object: &Value, old: &Value) -> Vec<FieldError> {
    let count = |object: &Value, kind: &str| {
        let conditions = fields::list(object, "/status/conditions").iter();
        conditions.filter(|condition| fields::text(condition, "/type") == kind).count()
    };
    let added = |kind: &&str| count(object, kind) > count(old, kind);
    let error = |kind: &str| {
        let why = format!("updates may not add a condition of type {kind:?}");
        FieldError::forbidden("status.conditions", &why)
    };
    ["Approved", "Denied"].into_iter().filter(added).map(error).collect()
}

/// Sets the times of new and changed conditions.
fn stamp(object: &mut Value, old: &Value, now: &str) {
    let olds = fields::list(old, "/status/conditions").to_vec();
    for condition in fields::list_mut(object, "/status/conditions") {
        let kind = fields::text(condition, "/type").to_owned();
        let before = olds.iter().find(|c| fields::text(c, "/type") == kind);
        if fields::text(condition, "/lastUpdateTime").is_empty() {
            fields::set(condition, "/lastUpdateTime", now);
        }
        if fields::text(condition, "/lastTransitionTime").is_empty() {
            let same = before
                .filter(|old| fields::text(old, "/status") == fields::text(condition, "/status"));
            let time = same.map(|old| fields::text(old, "/lastTransitionTime").to_owned());
            let time = time.filter(|time| !time.is_empty()).unwrap_or_else(|| now.to_owned());
            fields::set(condition, "/lastTransitionTime", time);
        }
    }
}

/// Restores the decisions that a write to `status` has changed.
fn keep_decisions(object: &mut Value, old: &Value) {
    for condition in fields::list_mut(object, "/status/conditions") {
        let mut before = fields::list(old, "/status/conditions").iter();
        if matches!(fields::text(condition, "type"), "Approved" | "Denied")
            && let Some(before) = before.find(|one| one["type"] == condition["type"])
        {
            condition.clone_from(before);
        }
    }
}
