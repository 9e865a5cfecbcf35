//! Admission policies and their bindings. A policy can quote its parameters in messages, so its author must be allowed
//! to read them.

use api::facts::{Gvk, split_api_version};
use api::patch::ResetFields;
use api::status::{FieldError, Status};
use futures::future::BoxFuture;
use serde_json::Value;

use crate::attributes::Attributes;
use crate::fields::{get, text};
use crate::strategy::{Ctx, Rules, Strategy};

/// Strategy of validating and mutating policies.
pub(super) struct Policy;

/// Strategy of bindings, with the resource of their policies.
pub(super) struct Binding(pub &'static str);

const RULES: Rules = Rules {
    status_reset_fields: ResetFields::AllButStatus,
    unconditional_update: false,
    ..Rules::SPEC
};

impl Strategy for Policy {
    fn rules(&self) -> Rules {
        RULES
    }

    fn validate_in_cluster<'a>(
        &'a self,
        ctx: &'a Ctx<'a>,
        object: &'a Value,
        old: Option<&'a Value>,
    ) -> BoxFuture<'a, Result<Vec<FieldError>, Status>> {
        Box::pin(async move {
            let kind = get(object, "/spec/paramKind");
            if kind.is_null() || old.is_some_and(|old| get(old, "/spec/paramKind") == kind) {
                return Ok(Vec::new());
            }
            let wanted =
                Attributes { verb: "get", name: "*", namespace: "*", ..resource(ctx, kind) };
            if ctx.cluster.authorizer.decide(ctx.user, &wanted).await.allowed {
                return Ok(Vec::new());
            }
            let why = format!(
                "user {} must have \"get\" permission on all objects of the referenced paramKind \
                 (kind={}, apiVersion={})",
                ctx.user.name,
                text(kind, "kind"),
                text(kind, "apiVersion")
            );
            Ok(vec![FieldError::forbidden("spec.paramKind", &why)])
        })
    }
}

impl Strategy for Binding {
    fn rules(&self) -> Rules {
        RULES
    }

    fn validate_in_cluster<'a>(
        &'a self,
        ctx: &'a Ctx<'a>,
        object: &'a Value,
        old: Option<&'a Value>,
    ) -> BoxFuture<'a, Result<Vec<FieldError>, Status>> {
        Box::pin(async move {
            let reference = get(object, "/spec/paramRef");
            let policy = text(object, "/spec/policyName");
            let is_same = |old: &Value| {
                get(old, "/spec/paramRef") == reference && text(old, "/spec/policyName") == policy
            };
            if reference.is_null() || old.is_some_and(is_same) {
                return Ok(Vec::new());
            }
            let policy = ctx.read(ctx.resource.group, self.0, policy).await?;
            let (name, namespace) = (text(reference, "name"), text(reference, "namespace"));
            let verb = if name.is_empty() { "list" } else { "get" };
            let wanted = Attributes {
                verb,
                name,
                namespace,
                ..resource(ctx, get(&policy, "/spec/paramKind"))
            };
            if ctx.cluster.authorizer.decide(ctx.user, &wanted).await.allowed {
                return Ok(Vec::new());
            }
            let scope = match wanted.resource {
                "*" => "for all groups, versions and resources",
                _ => "on the object referenced by paramRef",
            };
            let why = format!("user {} does not have {verb:?} permission {scope}", ctx.user.name);
            Ok(vec![FieldError::forbidden("spec.paramRef", &why)])
        })
    }
}

/// The resource of a `paramKind`, with wildcards for the parts that are unknown.
fn resource<'a>(ctx: &Ctx<'_>, param_kind: &'a Value) -> Attributes<'a> {
    let (group, version) = param_kind["apiVersion"].as_str().map_or(("*", "*"), split_api_version);
    let gvk = Gvk { group, version, kind: text(param_kind, "kind") };
    let resource = ctx.cluster.mapper.plural(gvk).unwrap_or("*");
    Attributes { is_resource: true, group, version, resource, ..Attributes::default() }
}
