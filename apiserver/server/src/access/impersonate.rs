//! User impersonation through `Impersonate-*` headers.
//!
//! Requires the verb `impersonate` on the users, groups, uids and extras, or constrained impersonation:
//! `impersonate:<mode>` on the user and `impersonate-on:<mode>:<verb>` on the requested resource.

use api::status::Status;
use http::HeaderMap;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::fmt::Write;

use super::{Access, Attributes, forbidden};
use crate::identity::{
    ACCOUNT_PREFIX, ANONYMOUS, AUTHENTICATED, NODE_PREFIX, UNAUTHENTICATED, UserInfo,
    account_groups,
};
use crate::request_info::RequestInfo;

const USER: &str = "impersonate-user";
const GROUP: &str = "impersonate-group";
const UID: &str = "impersonate-uid";
const EXTRA: &str = "impersonate-extra-";
/// API group of TokenReview and SelfSubjectReview.
const AUTHENTICATION: &str = "authentication.k8s.io";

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

    fn attributes<'a>(&'a self, verb: &'a str) -> Attributes<'a> {
        Attributes {
            verb,
            is_resource: true,
            group: self.group,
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
        let permissions = permissions(&wanted);
        let mut refusal = None;
        for permission in &permissions {
            let attributes = permission.attributes("impersonate");
            let verdict = self.decide(&user, &attributes).await;
            if !verdict.allowed {
                refusal = Some(forbidden(&user, &attributes, &verdict.reason));
                break;
            }
        }
        if let Some(refusal) = refusal {
            let legacy = wanted.name.starts_with(NODE_PREFIX) || self.holds_impersonate(&user);
            if legacy {
                return Err(refusal);
            }
            self.constrained(&user, &wanted, &permissions, info).await?;
        }
        Ok(with_implied_groups(wanted))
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
        permissions: &[Permission],
        info: &RequestInfo,
    ) -> Result<(), Status> {
        let account = wanted.account().is_some();
        let mode = if account { "serviceaccount" } else { "user-info" };
        let verb = format!("impersonate-on:{mode}:{}", info.verb_name());
        let on = Attributes { verb: &verb, ..Attributes::of(info) };
        self.check(user, &on).await?;
        let verb = format!("impersonate:{mode}");
        crate::audit::constraint(&verb);
        for permission in permissions {
            let group = if permission.resource == "serviceaccounts" { "" } else { AUTHENTICATION };
            let attributes = Attributes { group, ..permission.attributes(&verb) };
            self.check(user, &attributes).await?;
        }
        Ok(())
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
    permissions.extend(wanted.groups.iter().map(|group| Permission::new("", "groups", group)));
    for (key, values) in &wanted.extra {
        for value in values {
            let mut permission = Permission::new(AUTHENTICATION, "userextras", value);
            permission.subresource.clone_from(key);
            permissions.push(permission);
        }
    }
    if !wanted.uid.is_empty() {
        permissions.push(Permission::new(AUTHENTICATION, "uids", &wanted.uid));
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
