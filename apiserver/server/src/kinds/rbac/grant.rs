//! Roles and bindings: writes are checked for [privilege escalation](crate::access::escalation).

use api::status::{FieldError, Status};
use futures::future::BoxFuture;
use serde_json::Value;

use crate::access::escalation::Grant;
use crate::fields;
use crate::strategy::{Ctx, Rules, Strategy};

/// Strategy of Roles and ClusterRoles.
pub(super) struct Role;
/// Strategy of RoleBindings and ClusterRoleBindings.
pub(super) struct Binding;

const RULES: Rules = Rules { create_on_update: true, has_unsafe_deletion: false, ..Rules::DEFAULT };

/// Comes before validation, as upstream's `policybased` storage does.
fn check<'a>(
    ctx: &'a Ctx<'a>,
    new: &'a Value,
    old: Option<&'a Value>,
) -> BoxFuture<'a, Result<Vec<FieldError>, Status>> {
    Box::pin(async move {
        let grant = Grant {
            user: ctx.user,
            resource: ctx.resource.plural,
            namespace: fields::text(new, "/metadata/namespace"),
            new,
            old,
        };
        ctx.cluster.authorizer.check_grant(&grant).await.map(|()| Vec::new())
    })
}

impl Strategy for Role {
    fn rules(&self) -> Rules {
        RULES
    }

    fn validate_in_cluster<'a>(
        &'a self,
        ctx: &'a Ctx<'a>,
        object: &'a Value,
        old: Option<&'a Value>,
    ) -> BoxFuture<'a, Result<Vec<FieldError>, Status>> {
        check(ctx, object, old)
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
        check(ctx, object, old)
    }
}
