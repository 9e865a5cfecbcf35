//! Attribute-based access control: policies from a file with one JSON object per line.

use serde::Deserialize;
use serde_json::Value;
use std::path::Path;

use super::rules::Rule;
use super::{Attributes, Verdict};
use crate::error::Error;
use crate::identity::{AUTHENTICATED, UserInfo};

const API_VERSION: &str = "abac.authorization.kubernetes.io/v1beta1";
const ALL: &str = "*";
const READING: [&str; 3] = ["get", "list", "watch"];

/// Permissions of a user or group. An empty field matches nothing, `*` everything.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Policy {
    user: String,
    group: String,
    readonly: bool,
    api_group: String,
    resource: String,
    namespace: String,
    non_resource_path: String,
}

/// Policies of a file.
#[derive(Debug)]
pub(crate) struct Policies(Vec<Policy>);

impl Policies {
    /// Reads a policy file. Blank lines and lines that begin with `#` are skipped.
    pub(crate) fn load(path: &Path) -> Result<Self, Error> {
        let failed = |why: String| Error::File { path: path.display().to_string(), why };
        let text = stdx::file::read_text(path).map_err(|error| failed(error.to_string()))?;
        let lines = text.lines().enumerate();
        let lines =
            lines.filter(|(_, line)| !line.trim().is_empty() && !line.trim().starts_with('#'));
        let policies = lines.map(|(at, line)| {
            Policy::parse(line).map_err(|why| {
                failed(format!("error reading policy file, line {}: {line}: {why}", at + 1))
            })
        });
        Ok(Self(policies.collect::<Result<_, _>>()?))
    }

    /// Decides about a request.
    pub(crate) fn decide(&self, user: &UserInfo, wanted: &Attributes<'_>) -> Verdict {
        if self.0.iter().any(|policy| policy.is_for(user) && policy.allows(wanted)) {
            return Verdict { allowed: true, ..Verdict::default() };
        }
        Verdict { reason: "No policy matched.".to_owned(), ..Verdict::default() }
    }

    /// Rules of a user in a namespace.
    pub(crate) fn rules(&self, user: &UserInfo, namespace: &str) -> Vec<Rule> {
        let of_user = self
            .0
            .iter()
            .filter(|policy| policy.is_for(user) && matches(&policy.namespace, namespace));
        of_user.flat_map(Policy::rules).collect()
    }
}

fn matches(wanted: &str, given: &str) -> bool {
    wanted == ALL || wanted == given
}

impl Policy {
    fn parse(line: &str) -> Result<Self, String> {
        let mut object: Value = serde_json::from_str(line).map_err(|error| error.to_string())?;
        let field = |name: &str| object[name].as_str().unwrap_or_default();
        let is_versioned = !field("apiVersion").is_empty() && !field("kind").is_empty();
        if is_versioned && (field("apiVersion"), field("kind")) != (API_VERSION, "Policy") {
            return Err(format!(
                "no kind {:?} is registered for version {:?}",
                field("kind"),
                field("apiVersion")
            ));
        }
        let spec = if is_versioned { object["spec"].take() } else { object };
        let mut policy: Self = serde_json::from_value(spec).map_err(|error| error.to_string())?;
        if !is_versioned {
            policy.complete_unversioned();
        }
        if policy.user == ALL || policy.group == ALL {
            policy.group = AUTHENTICATED.to_owned();
            policy.user.clear();
        }
        Ok(policy)
    }

    /// Absent fields of a policy without `apiVersion` match everything.
    fn complete_unversioned(&mut self) {
        if self.user.is_empty() && self.group.is_empty() {
            self.group = AUTHENTICATED.to_owned();
        }
        if self.namespace.is_empty() && self.resource.is_empty() {
            self.non_resource_path = ALL.to_owned();
        }
        for field in [&mut self.namespace, &mut self.resource] {
            if field.is_empty() {
                *field = ALL.to_owned();
            }
        }
        self.api_group = ALL.to_owned();
    }

    fn is_for(&self, user: &UserInfo) -> bool {
        let is_given = !self.user.is_empty() || !self.group.is_empty();
        is_given
            && (self.user.is_empty() || self.user == user.name)
            && (self.group.is_empty() || user.is_in(&self.group))
    }

    fn allows(&self, wanted: &Attributes<'_>) -> bool {
        if self.readonly && !READING.contains(&wanted.verb) {
            return false;
        }
        if wanted.is_resource {
            return matches(&self.namespace, wanted.namespace)
                && matches(&self.resource, wanted.resource)
                && matches(&self.api_group, wanted.group);
        }
        let path = self.non_resource_path.as_str();
        let prefix = path.ends_with(ALL).then(|| path.trim_end_matches(ALL));
        path == wanted.path || prefix.is_some_and(|prefix| wanted.path.starts_with(prefix))
    }

    fn rules(&self) -> Vec<Rule> {
        let verbs = || match self.readonly {
            true => READING.map(str::to_owned).to_vec(),
            false => vec![ALL.to_owned()],
        };
        let one = |text: &String| vec![text.clone()];
        let mut rules = Vec::new();
        if !self.resource.is_empty() {
            let (groups, resources) = (one(&self.api_group), one(&self.resource));
            rules.push(Rule { verbs: verbs(), groups, resources, ..Rule::default() });
        }
        if !self.non_resource_path.is_empty() {
            let urls = one(&self.non_resource_path);
            rules.push(Rule { verbs: verbs(), urls, ..Rule::default() });
        }
        rules
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(lines: &str) -> Result<Policies, Error> {
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("policy.jsonl");
        std::fs::write(&path, lines).expect("written");
        Policies::load(&path)
    }

    #[test]
    fn policies_match_user_resource_and_namespace() {
        let policies = load(
            r#"# comment

{"apiVersion": "abac.authorization.kubernetes.io/v1beta1", "kind": "Policy", "spec": {"user": "bob", "namespace": "projects", "resource": "pods", "apiGroup": "", "readonly": true}}
{"apiVersion": "abac.authorization.kubernetes.io/v1beta1", "kind": "Policy", "spec": {"group": "*", "nonResourcePath": "/healthz*"}}
{"user": "old", "resource": "secrets"}
"#,
        )
        .expect("policies");
        let may = |user: &str, verb: &str, namespace: &str, resource: &str| {
            let wanted = Attributes {
                verb,
                is_resource: true,
                namespace,
                resource,
                ..Attributes::default()
            };
            policies.decide(&UserInfo::new(user, &[AUTHENTICATED]), &wanted).allowed
        };
        assert!(may("bob", "list", "projects", "pods"));
        assert!(!may("bob", "create", "projects", "pods"), "read-only");
        assert!(!may("bob", "list", "default", "pods"));
        assert!(!may("eve", "list", "projects", "pods"));
        assert!(may("old", "delete", "any", "secrets"), "empty fields match everything");
        let path = Attributes { verb: "get", path: "/healthz/etcd", ..Attributes::default() };
        assert!(policies.decide(&UserInfo::new("eve", &[AUTHENTICATED]), &path).allowed);
        assert!(!policies.decide(&UserInfo::new("eve", &[]), &path).allowed, "not authenticated");
        assert_eq!(policies.rules(&UserInfo::new("bob", &[]), "projects").len(), 1);
    }

    #[test]
    fn an_invalid_line_is_named() {
        let error = load("{\"user\": \"a\"}\n{\"kind\": \"Policy\", \"apiVersion\": \"x/v1\"}\n");
        let error = error.expect_err("an unknown version").to_string();
        assert!(error.contains("line 2") && error.contains("\"x/v1\""), "{error}");
    }
}
