//! User impersonation through `Impersonate-*` headers.
//!
//! Requires the verb `impersonate` on the users, groups, uids and extras, or constrained impersonation:
//! `impersonate:<mode>` on the user and `impersonate-on:<mode>:<verb>` on the requested resource. The modes are
//! those of upstream's `impersonation/mode.go`.

use api::status::Status;
use http::HeaderMap;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::fmt::Write;

use super::{Access, Attributes, forbidden};
use crate::identity::{
    ACCOUNT_PREFIX, ANONYMOUS, AUTHENTICATED, MASTERS, NODE_NAME, NODE_PREFIX, NODES,
    UNAUTHENTICATED, UserInfo, account_groups,
};
use crate::request_info::RequestInfo;

const USER: &str = "impersonate-user";
const GROUP: &str = "impersonate-group";
const UID: &str = "impersonate-uid";
const EXTRA: &str = "impersonate-extra-";
/// API group of TokenReview and SelfSubjectReview.
const AUTHENTICATION: &str = "authentication.k8s.io";

/// Mode of constrained impersonation.
#[derive(Clone, Copy)]
enum Mode<'a> {
    /// The node that the requester's Pod runs on.
    AssociatedNode,
    ArbitraryNode(&'a str),
    ServiceAccount,
    UserInfo,
}

impl<'a> Mode<'a> {
    /// Modes that can allow an impersonation. Nodes and ServiceAccounts get their fixed groups and nothing else.
    fn candidates(user: &UserInfo, wanted: &'a UserInfo) -> Vec<Self> {
        let node = wanted.name.strip_prefix(NODE_PREFIX);
        let node = node.filter(|name| api::meta::dns1123_subdomain(name).is_empty());
        let runs_on = |node: &str| {
            user.account().is_some() && user.extra.get(NODE_NAME).is_some_and(|own| *own == [node])
        };
        match node {
            None if wanted.account().is_none() => vec![Self::UserInfo],
            _ if *wanted != UserInfo::new(&wanted.name, &[]) => Vec::new(),
            None => vec![Self::ServiceAccount],
            Some(node) if runs_on(node) => vec![Self::AssociatedNode, Self::ArbitraryNode(node)],
            Some(node) => vec![Self::ArbitraryNode(node)],
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::AssociatedNode => "associated-node",
            Self::ArbitraryNode(_) => "arbitrary-node",
            Self::ServiceAccount => "serviceaccount",
            Self::UserInfo => "user-info",
        }
    }
}

/// Permission that impersonation requires.
struct Permission {
    group: &'static str,
    resource: &'static str,
    subresource: String,
    namespace: String,
    name: String,
}

impl Permission {
    fn new(group: &'static str, resource: &'static str, name: &str) -> Self {
        let (subresource, namespace) = (String::new(), String::new());
        Self { group, resource, subresource, namespace, name: name.to_owned() }
    }

    /// Reason for which constrained impersonation never has this permission.
    fn objection(&self) -> Option<String> {
        let what = match (self.resource, self.name.as_str()) {
            ("groups", MASTERS) => "the system:masters group",
            ("groups", "") => "the empty string group",
            ("userextras", "") => "the empty string value in extra",
            ("userextras", _) => {
                let errors = api::validation::domain_prefixed_path("extra.key", &self.subresource);
                let error = errors.first()?;
                return Some(format!(
                    "impersonating an invalid key in extra is not allowed: {error}"
                ));
            }
            _ => return None,
        };
        Some(format!("impersonating {what} is not allowed"))
    }

    fn attributes<'a>(&'a self, verb: &'a str) -> Attributes<'a> {
        Attributes {
            verb,
            is_resource: true,
            group: self.group,
            version: "v1",
            resource: self.resource,
            subresource: &self.subresource,
            namespace: &self.namespace,
            name: &self.name,
            ..Attributes::default()
        }
    }
}

impl Access {
    /// Returns the impersonated user, or the authenticated user for requests without such headers; 403 without
    /// permission.
    pub(crate) async fn impersonate(
        &self,
        user: UserInfo,
        headers: &HeaderMap,
        info: &RequestInfo,
    ) -> Result<UserInfo, Status> {
        let wanted = wanted(headers);
        if wanted.name.is_empty() {
            if wanted == UserInfo::default() {
                return Ok(user);
            }
            let text =
                format!("requested {} without impersonating a user name", go_syntax(&wanted));
            return Err(Status::bad_request(&text));
        }
        let Err(unconstrained) = self.unconstrained(&user, &wanted).await else {
            return Ok(with_implied_groups(wanted));
        };
        let mut refusal = None;
        for mode in Mode::candidates(&user, &wanted) {
            match self.constrained(&user, &wanted, mode, info).await {
                Ok(acting) => return Ok(with_implied_groups(acting)),
                Err(status) => refusal = refusal.or(Some(status)),
            }
        }
        Err(refusal.filter(|_| !self.holds_impersonate(&user)).unwrap_or(unconstrained))
    }

    async fn unconstrained(&self, user: &UserInfo, wanted: &UserInfo) -> Result<(), Status> {
        for permission in permissions(wanted) {
            self.check(user, &permission.attributes("impersonate")).await?;
        }
        Ok(())
    }

    /// Whether a user has the verb `impersonate` on anything.
    fn holds_impersonate(&self, user: &UserInfo) -> bool {
        let (rules, _) = self.rbac.rules(user, "");
        rules.iter().any(|rule| rule.verbs.iter().any(|verb| verb == "impersonate"))
    }

    /// Checks the permissions of constrained impersonation.
    async fn constrained(
        &self,
        user: &UserInfo,
        wanted: &UserInfo,
        mode: Mode<'_>,
        info: &RequestInfo,
    ) -> Result<UserInfo, Status> {
        let verb = format!("impersonate-on:{}:{}", mode.name(), info.verb_name());
        self.check(user, &Attributes { verb: &verb, ..Attributes::of(info) }).await?;
        let node = |name: &str| {
            let permission = Permission::new(AUTHENTICATION, "nodes", name);
            (vec![permission], UserInfo::new(&wanted.name, &[NODES]))
        };
        let (permissions, acting) = match mode {
            Mode::AssociatedNode => node("*"),
            Mode::ArbitraryNode(name) => node(name),
            Mode::ServiceAccount | Mode::UserInfo => (permissions(wanted), wanted.clone()),
        };
        let verb = format!("impersonate:{}", mode.name());
        for permission in &permissions {
            let attributes = Attributes { group: AUTHENTICATION, ..permission.attributes(&verb) };
            if let Some(why) = permission.objection() {
                return Err(forbidden(user, &attributes, &why));
            }
            self.check(user, &attributes).await?;
        }
        crate::audit::constraint(&verb);
        Ok(acting)
    }
}

/// User in the headers, without implied groups.
fn wanted(headers: &HeaderMap) -> UserInfo {
    let text = |name: &str| {
        headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned()
    };
    let groups = headers.get_all(GROUP).iter().filter_map(|value| value.to_str().ok());
    let mut extra: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, value) in headers {
        let Some(key) = name.as_str().strip_prefix(EXTRA) else { continue };
        let key = percent_decode_str(key).decode_utf8_lossy().to_lowercase();
        let value = value.to_str().unwrap_or_default().to_owned();
        extra.entry(key).or_default().push(value);
    }
    UserInfo {
        name: text(USER),
        uid: text(UID),
        groups: groups.map(str::to_owned).collect(),
        extra,
    }
}

/// Permissions that impersonating a user requires, in upstream's order.
fn permissions(wanted: &UserInfo) -> Vec<Permission> {
    let mut permissions = Vec::new();
    match wanted.account() {
        Some((namespace, name)) => {
            let mut permission = Permission::new("", "serviceaccounts", name);
            permission.namespace = namespace.to_owned();
            permissions.push(permission);
        }
        None => permissions.push(Permission::new("", "users", &wanted.name)),
    }
    if !wanted.uid.is_empty() {
        permissions.push(Permission::new(AUTHENTICATION, "uids", &wanted.uid));
    }
    permissions.extend(wanted.groups.iter().map(|group| Permission::new("", "groups", group)));
    for (key, values) in &wanted.extra {
        for value in values {
            let mut permission = Permission::new(AUTHENTICATION, "userextras", value);
            permission.subresource.clone_from(key);
            permissions.push(permission);
        }
    }
    permissions
}

/// Adds the groups that a user name implies.
fn with_implied_groups(mut user: UserInfo) -> UserInfo {
    if user.groups.is_empty() && user.name.starts_with(ACCOUNT_PREFIX) {
        user.groups =
            user.account().map(|(namespace, _)| account_groups(namespace)).unwrap_or_default();
    }
    if user.name == ANONYMOUS {
        if !user.is_in(UNAUTHENTICATED) {
            user.groups.push(UNAUTHENTICATED.to_owned());
        }
    } else if !user.is_in(AUTHENTICATED) && !user.is_in(UNAUTHENTICATED) {
        user.groups.push(AUTHENTICATED.to_owned());
    }
    user
}

/// Formats a user as Go's `%#v`, which upstream's error message contains.
fn go_syntax(user: &UserInfo) -> String {
    let list = |values: &[String]| {
        let values: Vec<String> = values.iter().map(|value| format!("{value:?}")).collect();
        format!("[]string{{{}}}", values.join(", "))
    };
    let groups =
        if user.groups.is_empty() { "[]string(nil)".to_owned() } else { list(&user.groups) };
    let extra = if user.extra.is_empty() {
        "map[string][]string(nil)".to_owned()
    } else {
        let mut text = String::from("map[string][]string{");
        for (at, (key, values)) in user.extra.iter().enumerate() {
            let comma = if at > 0 { ", " } else { "" };
            write!(text, "{comma}{key:?}:{}", list(values)).expect("writing to a String");
        }
        text + "}"
    };
    let UserInfo { name, uid, .. } = user;
    format!("&user.DefaultInfo{{Name:{name:?}, UID:{uid:?}, Groups:{groups}, Extra:{extra}}}")
}

/// Removes the headers once they have taken effect: an aggregated API server would impersonate a second time.
pub(crate) fn remove_headers(headers: &mut HeaderMap) {
    let is_own = |name: &str| matches!(name, USER | GROUP | UID) || name.starts_with(EXTRA);
    let names: Vec<_> = headers.keys().filter(|name| is_own(name.as_str())).cloned().collect();
    for name in names {
        headers.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_headers_of_impersonation_are_removed() {
        let mut headers = HeaderMap::new();
        for name in [USER, GROUP, GROUP, UID, "impersonate-extra-k", "accept"] {
            headers.append(name, "v".parse().expect("a header"));
        }
        remove_headers(&mut headers);
        assert!(headers.len() == 1 && headers.contains_key("accept"));
    }

    #[test]
    fn impersonated_service_accounts_get_their_groups_by_default() {
        let account = UserInfo::new("system:serviceaccount:a:b", &[]);
        let groups = with_implied_groups(account).groups;
        assert_eq!(groups, ["system:serviceaccounts", "system:serviceaccounts:a", AUTHENTICATED]);
        let given =
            with_implied_groups(UserInfo::new("system:serviceaccount:a:b", &["only"])).groups;
        assert_eq!(given, ["only", AUTHENTICATED]);
    }

    #[test]
    fn users_are_formatted_in_go_syntax() {
        let mut headers = HeaderMap::new();
        headers.insert("impersonate-extra-K", "v".parse().expect("a header"));
        let text = go_syntax(&wanted(&headers));
        let extra = "map[string][]string{\"k\":[]string{\"v\"}}";
        let head = "&user.DefaultInfo{Name:\"\", UID:\"\", Groups:[]string(nil)";
        assert_eq!(text, format!("{head}, Extra:{extra}}}"));
    }
}
