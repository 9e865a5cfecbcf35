//! Permissions for the parts of a ResourceClaim's status, as in upstream's `pkg/registry/resource/utils.go`: a driver
//! may report on its devices, but neither allocate nor speak for other drivers and nodes.

use std::collections::BTreeSet;

use api::fields::{get, has, list, text};
use api::status::FieldError;
use serde_json::{Value, json};

use crate::attributes::Attributes;
use crate::identity::{NODE_NAME, UserInfo};
use crate::strategy::Ctx;

pub(super) async fn authorize(ctx: &Ctx<'_>, new: &Value, old: &Value) -> Vec<FieldError> {
    let (verb, mut errors) = (ctx.verb, Vec::new());
    let base = Attributes {
        is_resource: true,
        group: ctx.resource.group,
        version: ctx.resource.version,
        resource: ctx.resource.plural,
        ..Attributes::default()
    };
    let binds = get(new, "/status/allocation") != get(old, "/status/allocation")
        || list(new, "/status/reservedFor") != list(old, "/status/reservedFor");
    let wanted = Attributes { subresource: "binding", ..base.clone() };
    if binds && let Some(why) = refusal(ctx, &wanted, &[verb.to_owned()]).await {
        let why = format!(
            "changing status.allocation or status.reservedFor requires \
             resource=\"resourceclaims/binding\", verb=\"{verb}\" permission: {why}"
        );
        errors.push(FieldError::forbidden("status.allocation", &why));
    }
    let mut verbs = vec![format!("arbitrary-node:{verb}")];
    if is_on_allocated_node(ctx.user, new) {
        verbs.insert(0, format!("associated-node:{verb}"));
    }
    let namespace = text(new, "/metadata/namespace");
    for name in changed_drivers(new, old) {
        let wanted = Attributes { subresource: "driver", namespace, name, ..base.clone() };
        if let Some(why) = refusal(ctx, &wanted, &verbs).await {
            let why = format!(
                "changing status.devices requires resource=\"resourceclaims/driver\", verb=\"[{}]\" permission: {why}",
                verbs.join(" ")
            );
            errors.push(FieldError::forbidden("status.devices", &why));
        }
    }
    errors
}

/// The refusal of the first verb, if all are refused.
async fn refusal(ctx: &Ctx<'_>, wanted: &Attributes<'_>, verbs: &[String]) -> Option<String> {
    let mut first = None;
    for verb in verbs {
        let wanted = Attributes { verb, ..wanted.clone() };
        let verdict = ctx.cluster.authorizer.decide(ctx.user, &wanted).await;
        if verdict.allowed {
            return None;
        }
        first.get_or_insert(crate::access::forbidden(ctx.user, &wanted, &verdict.reason).message);
    }
    first
}

fn changed_drivers<'a>(new: &'a Value, old: &'a Value) -> BTreeSet<&'a str> {
    // A deallocation removes all statuses.
    if !has(new, "/status/allocation") {
        return BTreeSet::new();
    }
    let (new, old) = (list(new, "/status/devices"), list(old, "/status/devices"));
    let changed = new.iter().chain(old).filter(|one| !(old.contains(one) && new.contains(one)));
    changed.map(|one| text(one, "driver")).collect()
}

fn is_on_allocated_node(user: &UserInfo, claim: &Value) -> bool {
    let Some([node]) = user.extra.get(NODE_NAME).map(Vec::as_slice) else { return false };
    user.name.starts_with("system:serviceaccount:")
        && *get(claim, "/status/allocation/nodeSelector/nodeSelectorTerms")
            == json!([{"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}])
}
