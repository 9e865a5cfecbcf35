//! Audit policy: `Policy` of `audit.k8s.io/v1`, from `--audit-policy-file`. The first rule that matches a request
//! decides its level; without one, the request is not recorded.

use api::status::FieldError;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::path::Path;

use crate::attributes::Attributes;
use crate::configuration_file::{Kind, decode_lenient, strict_error};
use crate::identity::UserInfo;

const KIND: Kind = Kind { group: "audit.k8s.io", versions: &["v1"], kind: "Policy" };

/// Amount of data in an event.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) enum Level {
    /// No event.
    #[default]
    None,
    Metadata,
    /// Metadata and the object in the request.
    Request,
    /// Metadata and both objects.
    RequestResponse,
}

/// Point in the handling of a request that gives an event.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(crate) enum Stage {
    #[default]
    RequestReceived,
    ResponseStarted,
    ResponseComplete,
    Panic,
}

const LEVELS: [(&str, Level); 4] = [
    ("None", Level::None),
    ("Metadata", Level::Metadata),
    ("Request", Level::Request),
    ("RequestResponse", Level::RequestResponse),
];
const STAGES: [(&str, Stage); 4] = [
    ("RequestReceived", Stage::RequestReceived),
    ("ResponseStarted", Stage::ResponseStarted),
    ("ResponseComplete", Stage::ResponseComplete),
    ("Panic", Stage::Panic),
];

/// Decision of the policy about a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Handling {
    pub level: Level,
    pub omit_stages: Vec<Stage>,
    /// Remove `metadata.managedFields` from objects.
    pub omit_managed_fields: bool,
}

#[derive(Debug)]
pub(crate) struct Policy {
    rules: Vec<(Rule, Handling)>,
    default: Handling,
}

/// Policy as in the file.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct File {
    #[serde(rename = "metadata")]
    _metadata: Value,
    rules: Vec<Rule>,
    omit_stages: Vec<String>,
    omit_managed_fields: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Rule {
    level: String,
    users: Vec<String>,
    user_groups: Vec<String>,
    verbs: Vec<String>,
    resources: Vec<GroupResources>,
    namespaces: Vec<String>,
    #[serde(rename = "nonResourceURLs")]
    non_resource_urls: Vec<String>,
    omit_stages: Vec<String>,
    omit_managed_fields: Option<bool>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct GroupResources {
    group: String,
    resources: Vec<String>,
    resource_names: Vec<String>,
}

impl Level {
    /// Name in policies and events.
    pub(crate) fn name(self) -> &'static str {
        LEVELS.iter().find(|(_, level)| *level == self).map_or("", |(name, _)| name)
    }
}

impl Policy {
    /// Loads and validates a policy.
    pub(crate) fn load(path: &Path) -> Result<Self, String> {
        let place = path.display();
        let text = std::fs::read(path).map_err(|error| {
            format!("failed to read file path {:?}: {error}", place.to_string())
        })?;
        Self::parse(&text).map_err(|error| format!("{error}: from file {place}"))
    }

    /// Parses a policy in YAML or JSON.
    pub(crate) fn parse(text: &[u8]) -> Result<Self, String> {
        let (file, problems): (File, _) =
            decode_lenient(text, KIND).map_err(|error| format!("failed decoding: {error}"))?;
        if !problems.is_empty() {
            let error = strict_error(&problems);
            tracing::warn!(error, "audit policy contains errors, falling back to lenient decoding");
        }
        let errors = file.validate();
        match &errors[..] {
            [] => {}
            [one] => return Err(one.to_string()),
            several => {
                let texts: Vec<String> = several.iter().map(FieldError::to_string).collect();
                return Err(format!("[{}]", texts.join(", ")));
            }
        }
        if file.rules.is_empty() {
            return Err("loaded illegal policy with 0 rules".to_owned());
        }
        let common = stages(&file.omit_stages);
        let rules = file.rules.into_iter().map(|rule| {
            let mut omit_stages = stages(&rule.omit_stages);
            omit_stages.extend(&common);
            let level = LEVELS.iter().find(|(name, _)| *name == rule.level);
            let handling = Handling {
                level: level.map_or(Level::None, |(_, level)| *level),
                omit_stages,
                omit_managed_fields: rule.omit_managed_fields.unwrap_or(file.omit_managed_fields),
            };
            (rule, handling)
        });
        let rules = rules.collect();
        let omit_managed_fields = file.omit_managed_fields;
        let default = Handling { level: Level::None, omit_stages: common, omit_managed_fields };
        Ok(Self { rules, default })
    }

    /// Decides about a request; `user` is `None` if authentication has failed.
    pub(crate) fn decide(&self, user: Option<&UserInfo>, request: &Attributes<'_>) -> &Handling {
        let found = self.rules.iter().find(|(rule, _)| rule.matches(user, request));
        found.map_or(&self.default, |(_, handling)| handling)
    }
}

fn stages(names: &[String]) -> Vec<Stage> {
    STAGES.iter().filter(|(name, _)| names.iter().any(|one| one == name)).map(|(_, s)| *s).collect()
}

impl File {
    fn validate(&self) -> Vec<FieldError> {
        let mut errors = check_stages(&self.omit_stages);
        for (at, rule) in self.rules.iter().enumerate() {
            let path = format!("rules[{at}]");
            errors.extend(rule.validate().into_iter().map(|error| error.under(&path)));
        }
        errors
    }
}

fn check_stages(names: &[String]) -> Vec<FieldError> {
    let known = STAGES.map(|(name, _)| name);
    let unknown = names.iter().enumerate().filter(|(_, name)| !known.contains(&name.as_str()));
    let why = format!("allowed stages are {}", known.join(","));
    unknown
        .map(|(at, name)| FieldError::invalid(&format!("omitStages[{at}]"), name.as_str(), &why))
        .collect()
}

impl Rule {
    fn validate(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let known = LEVELS.map(|(name, _)| name);
        match self.level.as_str() {
            "" => errors.push(FieldError::required("level", "")),
            level if !known.contains(&level) => {
                errors.push(FieldError::not_supported("level", level, &known));
            }
            _ => {}
        }
        for (at, url) in self.non_resource_urls.iter().enumerate().filter(|(_, url)| *url != "*") {
            let mut add = |why| {
                let field = format!("nonResourceURLs[{at}]");
                errors.push(FieldError::invalid(&field, url.as_str(), why));
            };
            if !url.starts_with('/') {
                add("non-resource URL rules must begin with a '/' character");
            }
            if url.char_indices().any(|(at, c)| c == '*' && at + 1 < url.len()) {
                add("non-resource URL wildcards '*' must be the final character of the rule");
            }
        }
        for one in &self.resources {
            if !matches!(one.group.as_str(), "" | "*")
                && let [why, ..] = &api::meta::dns1123_subdomain(&one.group)[..]
            {
                errors.push(FieldError::invalid("resources.group", one.group.as_str(), why));
            }
            if !one.resource_names.is_empty() && one.resources.is_empty() {
                let why = "using resourceNames requires at least one resource";
                errors.push(FieldError::invalid(
                    "resources.resourceNames",
                    one.resource_names.clone(),
                    why,
                ));
            }
        }
        errors.extend(check_stages(&self.omit_stages));
        if !self.non_resource_urls.is_empty()
            && (!self.resources.is_empty() || !self.namespaces.is_empty())
        {
            let why = "rules cannot apply to both regular resources and non-resource URLs";
            errors.push(FieldError::invalid(
                "nonResourceURLs",
                self.non_resource_urls.clone(),
                why,
            ));
        }
        errors
    }

    fn matches(&self, user: Option<&UserInfo>, request: &Attributes<'_>) -> bool {
        let has = |list: &[String], text: &str| list.iter().any(|one| one == text);
        let fits = |list: &[String], text: &str| list.is_empty() || has(list, text);
        let is_user =
            self.users.is_empty() || user.is_some_and(|user| has(&self.users, &user.name));
        let is_member = self.user_groups.is_empty()
            || user
                .is_some_and(|user| user.groups.iter().any(|group| has(&self.user_groups, group)));
        if !is_user || !is_member || !fits(&self.verbs, request.verb) {
            return false;
        }
        if !self.namespaces.is_empty() || !self.resources.is_empty() {
            return request.is_resource
                && fits(&self.namespaces, request.namespace)
                && (self.resources.is_empty()
                    || self.resources.iter().any(|one| one.matches(request)));
        }
        self.non_resource_urls.is_empty()
            || (!request.is_resource
                && self.non_resource_urls.iter().any(|url| match url.strip_suffix('*') {
                    Some(prefix) => request.path.starts_with(prefix),
                    None => url == request.path,
                }))
    }
}

impl GroupResources {
    fn matches(&self, request: &Attributes<'_>) -> bool {
        if self.group != request.group && self.group != "*" {
            return false;
        }
        if self.resources.is_empty() {
            return true;
        }
        let is_named = self.resource_names.is_empty()
            || self.resource_names.iter().any(|name| name == request.name);
        let full = request.full_resource();
        is_named
            && self.resources.iter().any(|resource| {
                let part = resource.strip_prefix("*/");
                resource == "*"
                    || *resource == full
                    || part.is_some_and(|part| !part.is_empty() && part == request.subresource)
                    || resource.strip_suffix("/*") == Some(request.resource)
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(rules: &str) -> Policy {
        let text = format!("apiVersion: audit.k8s.io/v1\nkind: Policy\nrules:\n{rules}");
        Policy::parse(text.as_bytes()).expect("a policy")
    }

    fn pods<'a>() -> Attributes<'a> {
        Attributes {
            verb: "get",
            is_resource: true,
            resource: "pods",
            namespace: "a",
            name: "x",
            ..Default::default()
        }
    }

    #[test]
    fn the_first_rule_that_matches_decides() {
        let policy = policy(
            "- {level: None, users: [probe]}\n\
             - {level: Request, resources: [{resources: [pods/status, '*/scale'], resourceNames: [x]}]}\n\
             - {level: Metadata, userGroups: [staff], namespaces: [a]}\n\
             - {level: RequestResponse, nonResourceURLs: ['/healthz*', /version]}",
        );
        let level = |user: &str, groups: &[&str], request: &Attributes<'_>| {
            policy.decide(Some(&UserInfo::new(user, groups)), request).level
        };
        assert_eq!(level("probe", &["staff"], &pods()), Level::None);
        let status = Attributes { subresource: "status", ..pods() };
        assert_eq!(level("alice", &[], &status), Level::Request);
        assert_eq!(level("alice", &[], &Attributes { name: "y", ..status }), Level::None);
        let scale = Attributes { group: "", resource: "any", subresource: "scale", ..pods() };
        assert_eq!(level("alice", &[], &scale), Level::Request);
        assert_eq!(level("alice", &["staff"], &pods()), Level::Metadata);
        assert_eq!(
            level("alice", &["staff"], &Attributes { namespace: "b", ..pods() }),
            Level::None
        );
        let path = |path| Attributes { verb: "get", path, ..Attributes::default() };
        assert_eq!(level("alice", &[], &path("/healthz/etcd")), Level::RequestResponse);
        assert_eq!(level("alice", &[], &path("/version/")), Level::None);
        assert_eq!(policy.decide(None, &path("/version")).level, Level::RequestResponse);
    }

    #[test]
    fn stages_and_managed_fields_are_omitted_by_policy_and_rule() {
        let text = "{apiVersion: audit.k8s.io/v1, kind: Policy, omitStages: [RequestReceived], omitManagedFields: true,
            rules: [{level: Metadata, omitStages: [Panic], omitManagedFields: false, verbs: [get]}, {level: Metadata}]}";
        let policy = Policy::parse(text.as_bytes()).expect("a policy");
        let first = policy.decide(None, &pods());
        assert_eq!(first.omit_stages, [Stage::Panic, Stage::RequestReceived]);
        assert!(!first.omit_managed_fields);
        let second = policy.decide(None, &Attributes { verb: "list", ..pods() });
        assert_eq!(second.omit_stages, [Stage::RequestReceived]);
        assert!(second.omit_managed_fields);
    }

    #[test]
    fn invalid_policies_are_rejected_with_upstreams_text() {
        let error = |text: &str| Policy::parse(text.as_bytes()).expect_err("an invalid policy");
        let head = "apiVersion: audit.k8s.io/v1\nkind: Policy\n";
        assert_eq!(error(head), "loaded illegal policy with 0 rules");
        assert_eq!(
            error(&format!("{head}rules: [{{level: metadata}}]")),
            "rules[0].level: Unsupported value: \"metadata\": supported values: \"None\", \"Metadata\", \"Request\", \
             \"RequestResponse\""
        );
        assert!(error("apiVersion: v1\nkind: Pod").starts_with("failed decoding: no kind \"Pod\""));
        let both = "rules: [{level: None, namespaces: [a], nonResourceURLs: ['/a*b', x]}]";
        assert_eq!(error(&format!("{head}{both}")).matches("rules[0].nonResourceURLs").count(), 3);
    }
}
