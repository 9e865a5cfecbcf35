//! Privilege escalation check: users can only grant permissions in roles and bindings that they have themselves,
//! unless they have the verb `escalate` or `bind`.

use api::status::Status;
use serde_json::Value;

use super::rbac::GROUP;
use super::rules::Rule;
use super::{Access, Attributes};
use crate::fields;
use crate::identity::UserInfo;

/// Write of a role or binding.
pub(crate) struct Grant<'a> {
    /// Authenticated user.
    pub user: &'a UserInfo,
    /// `roles`, `clusterroles`, `rolebindings`, `clusterrolebindings`.
    pub resource: &'a str,
    /// Namespace; empty for cluster-wide roles and bindings.
    pub namespace: &'a str,
    /// Object after the write.
    pub new: &'a Value,
    /// Object before the write.
    pub old: Option<&'a Value>,
}

/// Whether an update changes at most the fields that the garbage collector writes; upstream's `IsOnlyMutatingGCFields`.
pub(crate) fn is_garbage_collection(new: &Value, old: Option<&Value>) -> bool {
    let rest = |object: &Value| {
        let mut object = object.clone();
        for field in
            ["ownerReferences", "finalizers", "selfLink", "managedFields", "resourceVersion"]
        {
            fields::remove(&mut object, &format!("/metadata/{field}"));
        }
        object
    };
    old.is_some_and(|old| rest(old) == rest(new))
}

impl Access {
    /// Rejects a write that grants permissions which the user lacks.
    pub(crate) async fn check_grant(&self, grant: &Grant<'_>) -> Result<(), Status> {
        // Labels grant permissions too: they aggregate a ClusterRole into others.
        if is_garbage_collection(grant.new, grant.old) {
            return Ok(());
        }
        match grant.resource {
            "roles" | "clusterroles" => self.check_role(grant).await,
            "rolebindings" | "clusterrolebindings" => self.check_binding(grant).await,
            _ => Ok(()),
        }
    }

    async fn check_role(&self, grant: &Grant<'_>) -> Result<(), Status> {
        let Grant { user, resource, namespace, new, old } = *grant;
        let name = fields::text(new, "/metadata/name");
        if self.is_allowed(user, "escalate", resource, namespace, name).await {
            return Ok(());
        }
        let aggregates =
            old.into_iter().chain([new]).any(|role| fields::has(role, "/aggregationRule"));
        if aggregates && !self.is_cluster_admin(user).await {
            let text = "must have cluster-admin privileges to use the aggregationRule";
            return Err(Status::forbidden(GROUP, resource, name, text));
        }
        self.check_rules(grant, &Rule::all(new))
    }

    async fn check_binding(&self, grant: &Grant<'_>) -> Result<(), Status> {
        let Grant { user, resource, namespace, new, .. } = *grant;
        let (kind, role) = (fields::text(new, "/roleRef/kind"), fields::text(new, "/roleRef/name"));
        let roles = if kind == "ClusterRole" { "clusterroles" } else { "roles" };
        if self.is_allowed(user, "bind", roles, namespace, role).await {
            return Ok(());
        }
        if !matches!(kind, "Role" | "ClusterRole") {
            return Err(Status::new(
                500,
                "",
                &format!("unsupported role reference kind: {kind:?}"),
            ));
        }
        match self.rbac.role(kind, namespace, role) {
            Some(rules) => self.check_rules(grant, &rules),
            None if user.is_in(crate::identity::MASTERS) => Ok(()),
            None => Err(Status::not_found(GROUP, resource, role)),
        }
    }

    /// Rejects rules that exceed the user's permissions.
    fn check_rules(&self, grant: &Grant<'_>, wanted: &[Rule]) -> Result<(), Status> {
        let Grant { user, resource, namespace, new, .. } = *grant;
        let (held, errors) = self.rbac.rules(user, namespace);
        let mut missing: Vec<String> = wanted
            .iter()
            .flat_map(Rule::pieces)
            .filter_map(|piece| Rule::missing(&piece, &held))
            .map(|rule| rule.compact())
            .collect();
        if missing.is_empty() {
            return Ok(());
        }
        missing.sort();
        missing.dedup();
        let groups: Vec<String> = user.groups.iter().map(|group| format!("{group:?}")).collect();
        let mut text = format!(
            "user {:?} (groups=[{}]) is attempting to grant RBAC permissions not currently held:\n{}",
            user.name,
            groups.join(" "),
            missing.join("\n")
        );
        if !errors.is_empty() {
            text = format!("{text}; resolution errors: [{}]", errors.join(", "));
        }
        Err(Status::forbidden(GROUP, resource, fields::text(new, "/metadata/name"), &text))
    }

    async fn is_allowed(
        &self,
        user: &UserInfo,
        verb: &str,
        resource: &str,
        ns: &str,
        name: &str,
    ) -> bool {
        let wanted = Attributes {
            verb,
            is_resource: true,
            group: GROUP,
            resource,
            namespace: ns,
            name,
            ..Attributes::default()
        };
        self.decide(user, &wanted).await.allowed
    }

    /// Whether a user has all verbs on all resources.
    async fn is_cluster_admin(&self, user: &UserInfo) -> bool {
        let resources = Attributes {
            verb: "*",
            is_resource: true,
            group: "*",
            resource: "*",
            ..Attributes::default()
        };
        let paths = Attributes { verb: "*", path: "*", ..Attributes::default() };
        self.decide(user, &resources).await.allowed && self.decide(user, &paths).await.allowed
    }
}
