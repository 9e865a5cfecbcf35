//! Pod Security labels of a namespace.

use std::fmt;

use api::fields;
use api::status::FieldError;
use serde_json::Value;

/// Prefix of the labels.
const PREFIX: &str = "pod-security.kubernetes.io/";
/// Minor version that stands for `latest`.
pub(super) const LATEST: u64 = u64::MAX;

/// Levels in the order of their strictness.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    /// No restrictions.
    Privileged,
    /// No known privilege escalations.
    Baseline,
    /// Hardened Pods.
    Restricted,
}

/// Level and version of its checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Policy {
    pub(super) level: Level,
    /// Minor version of Kubernetes, or [`LATEST`].
    pub(super) version: u64,
}

impl Default for Policy {
    fn default() -> Self {
        Self { level: Level::Privileged, version: LATEST }
    }
}

/// Policy of each mode.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Policies {
    /// Violations are rejected.
    pub(super) enforce: Policy,
    /// Violations are added to the audit event.
    pub(super) audit: Policy,
    /// Violations cause a warning.
    pub(super) warn: Policy,
}

impl Policies {
    /// Overrides these policies by settings such as `enforce` and `warn-version`. Also returns the errors of the
    /// settings, with their `field`. An invalid level is enforced as `restricted`.
    pub(super) fn with<'a>(
        mut self,
        setting: impl Fn(&str) -> Option<&'a str>,
        field: impl Fn(&str) -> String,
    ) -> (Self, Vec<FieldError>) {
        let mut errors = Vec::new();
        for (policy, level_key, version_key, fallback) in [
            (&mut self.enforce, "enforce", "enforce-version", Level::Restricted),
            (&mut self.audit, "audit", "audit-version", Level::Privileged),
            (&mut self.warn, "warn", "warn-version", Level::Privileged),
        ] {
            if let Some(text) = setting(level_key) {
                policy.level = level(text).unwrap_or_else(|| {
                    let why = "must be one of privileged, baseline, restricted";
                    errors.push(FieldError::invalid(&field(level_key), text, why));
                    fallback
                });
            }
            if let Some(text) = setting(version_key) {
                policy.version = version(text).unwrap_or_else(|| {
                    let why = "must be \"latest\" or \"v1.x\"";
                    errors.push(FieldError::invalid(&field(version_key), text, why));
                    LATEST
                });
            }
        }
        (self, errors)
    }

    /// Overrides these policies by the labels of a namespace, as upstream's `PolicyToEvaluate`.
    pub(super) fn in_namespace(self, namespace: &Value) -> (Self, Vec<FieldError>) {
        let label = |name: &str| label(namespace, name);
        let (mut all, errors) = self.with(label, |name| format!("metadata.labels[{PREFIX}{name}]"));
        let is_stricter = label("enforce").and_then(level) > Some(all.warn.level);
        if is_stricter && label("warn").is_none() {
            all.warn.level = all.enforce.level;
            if label("warn-version").is_none() {
                all.warn.version = all.enforce.version;
            }
        }
        (all, errors)
    }

    /// Describes the restricting policies for which a namespace has labels.
    pub(super) fn labelled(self, namespace: &Value) -> String {
        let all = [("enforce", self.enforce), ("audit", self.audit), ("warn", self.warn)];
        let has = |name: &str| label(namespace, name).is_some();
        let set = all.into_iter().filter(|(mode, policy)| {
            policy.level != Level::Privileged && (has(mode) || has(&format!("{mode}-version")))
        });
        set.map(|(mode, policy)| format!("{mode}={policy}")).collect::<Vec<_>>().join(", ")
    }
}

impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = match self.level {
            Level::Privileged => "privileged",
            Level::Baseline => "baseline",
            Level::Restricted => "restricted",
        };
        match self.version {
            LATEST => write!(f, "{level}:latest"),
            minor => write!(f, "{level}:v1.{minor}"),
        }
    }
}

fn label<'a>(namespace: &'a Value, name: &str) -> Option<&'a str> {
    let mut labels = fields::find(namespace, "/metadata/labels")?.as_object()?.iter();
    labels.find(|(key, _)| key.strip_prefix(PREFIX) == Some(name))?.1.as_str()
}

fn level(text: &str) -> Option<Level> {
    match text {
        "privileged" => Some(Level::Privileged),
        "baseline" => Some(Level::Baseline),
        "restricted" => Some(Level::Restricted),
        _ => None,
    }
}

fn version(text: &str) -> Option<u64> {
    if text == "latest" {
        return Some(LATEST);
    }
    let minor = text.strip_prefix("v1.")?;
    minor.parse().ok().filter(|number: &u64| number.to_string() == minor)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn policy_labels_are_parsed_and_validated() {
        let namespace = |labels: Value| json!({"metadata": {"labels": labels}});
        let bad = namespace(json!({"pod-security.kubernetes.io/enforce": "nope",
            "pod-security.kubernetes.io/warn-version": "1.20"}));
        assert_eq!(Policies::default().in_namespace(&bad).1.len(), 2);
        let good = namespace(json!({"pod-security.kubernetes.io/enforce": "baseline",
            "pod-security.kubernetes.io/enforce-version": "v1.30"}));
        let (policies, errors) = Policies::default().in_namespace(&good);
        assert!(errors.is_empty());
        assert_eq!(policies.enforce.to_string(), "baseline:v1.30");
        assert_eq!(policies.warn, policies.enforce);
        assert_eq!(policies.audit.to_string(), "privileged:latest");
    }
}
