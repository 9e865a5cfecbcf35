//! Users, their groups, and the user names of nodes and ServiceAccounts.

use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// Extra of a ServiceAccount's token with the node of its Pod.
pub(crate) const NODE_NAME: &str = "authentication.kubernetes.io/node-name";
/// Group of authenticated users.
pub(crate) const AUTHENTICATED: &str = "system:authenticated";
/// Group of anonymous requests.
pub(crate) const UNAUTHENTICATED: &str = "system:unauthenticated";
/// User name of anonymous requests.
pub(crate) const ANONYMOUS: &str = "system:anonymous";
/// Group whose members are always authorized.
pub(crate) const MASTERS: &str = "system:masters";
/// Group of node agents.
pub(crate) const NODES: &str = "system:nodes";
/// Prefix of node agents' user names.
pub(crate) const NODE_PREFIX: &str = "system:node:";
/// Prefix of ServiceAccounts' user names.
pub(crate) const ACCOUNT_PREFIX: &str = "system:serviceaccount:";

/// Authenticated or impersonated user of a request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UserInfo {
    pub name: String,
    /// Unique id; may be empty.
    pub uid: String,
    /// Groups, in the order of the credentials.
    pub groups: Vec<String>,
    /// Further attributes, such as the credential id.
    pub extra: BTreeMap<String, Vec<String>>,
}

impl UserInfo {
    /// User with a name and groups.
    pub fn new(name: &str, groups: &[&str]) -> Self {
        let groups = groups.iter().map(|group| (*group).to_owned()).collect();
        Self { name: name.to_owned(), groups, ..Self::default() }
    }

    /// User of anonymous requests.
    pub fn anonymous() -> Self {
        Self::new(ANONYMOUS, &[UNAUTHENTICATED])
    }

    pub fn is_in(&self, group: &str) -> bool {
        self.groups.iter().any(|own| own == group)
    }

    /// Adds the group `system:authenticated`.
    pub fn authenticated(mut self) -> Self {
        if !self.is_in(AUTHENTICATED) && !self.is_in(UNAUTHENTICATED) {
            self.groups.push(AUTHENTICATED.to_owned());
        }
        self
    }

    /// Name of the node whose agent this is.
    pub fn node(&self) -> Option<&str> {
        let name = self.name.strip_prefix(NODE_PREFIX)?;
        (self.is_in(NODES) && !name.is_empty()).then_some(name)
    }

    /// Namespace and name of the ServiceAccount.
    pub fn account(&self) -> Option<(&str, &str)> {
        split_account(&self.name)
    }

    /// `userInfo` of review objects.
    pub fn to_value(&self) -> Value {
        let mut map = Map::new();
        if !self.name.is_empty() {
            map.insert("username".into(), self.name.as_str().into());
        }
        if !self.uid.is_empty() {
            map.insert("uid".into(), self.uid.as_str().into());
        }
        if !self.groups.is_empty() {
            map.insert("groups".into(), json!(self.groups));
        }
        if !self.extra.is_empty() {
            map.insert("extra".into(), json!(self.extra));
        }
        Value::Object(map)
    }
}

/// Splits a ServiceAccount's user name into namespace and name; `None` if either is invalid.
pub(crate) fn split_account(user: &str) -> Option<(&str, &str)> {
    let (namespace, name) = user.strip_prefix(ACCOUNT_PREFIX)?.split_once(':')?;
    let plain = |text: &str| {
        !text.is_empty()
            && text
                .bytes()
                .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b"-.".contains(&b))
    };
    (plain(namespace) && plain(name) && !namespace.contains('.')).then_some((namespace, name))
}

/// Groups of a namespace's ServiceAccounts.
pub(crate) fn account_groups(namespace: &str) -> Vec<String> {
    vec!["system:serviceaccounts".to_owned(), format!("system:serviceaccounts:{namespace}")]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_names_are_not_service_accounts() {
        assert_eq!(split_account("system:serviceaccount:a:b"), Some(("a", "b")));
        assert_eq!(split_account("system:serviceaccount:a:Bad_Name"), None);
        assert_eq!(split_account("system:serviceaccount:broken"), None);
        assert_eq!(split_account("alice"), None);
    }

    #[test]
    fn a_node_user_needs_the_group_of_nodes() {
        assert_eq!(UserInfo::new("system:node:n", &[NODES]).node(), Some("n"));
        assert_eq!(UserInfo::new("system:node:n", &[]).node(), None);
    }
}
