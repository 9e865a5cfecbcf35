//! Pod Security labels of a namespace.

use std::fmt;

use api::fields;
use api::status::FieldError;
use serde_json::Value;

/// Prefix of the labels.
const PREFIX: &str = "pod-security.kubernetes.io/";
/// Version of the checks in this server.
const LATEST: &str = "latest";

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

/// Handling of Pods that violate the level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// Reject them.
    Enforce,
    /// Return a warning.
    Warn,
    /// Add an annotation to the audit event.
    Audit,
}

/// Level and version of its checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Policy {
    pub(super) level: Level,
    /// `latest` or `v1.x`.
    pub(super) version: String,
}

impl Policy {
    /// Policy of a namespace in a mode; an invalid level counts as `restricted`.
    pub(super) fn of(namespace: &Value, mode: Mode) -> Self {
        let mode = match mode {
            Mode::Enforce => "enforce",
            Mode::Warn => "warn",
            Mode::Audit => "audit",
        };
        let level = match label(namespace, mode) {
            None => Level::Privileged,
            Some(text) => level(text).unwrap_or(Level::Restricted),
        };
        let version = label(namespace, &format!("{mode}-version"));
        let version = version.filter(|text| is_version(text)).unwrap_or(LATEST);
        Self { level, version: version.to_owned() }
    }
}

impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = match self.level {
            Level::Privileged => "privileged",
            Level::Baseline => "baseline",
            Level::Restricted => "restricted",
        };
        write!(f, "{level}:{}", self.version)
    }
}

fn label<'a>(namespace: &'a Value, name: &str) -> Option<&'a str> {
    let labels = fields::find(namespace, "/metadata/labels")?;
    labels.get(format!("{PREFIX}{name}"))?.as_str()
}

fn level(text: &str) -> Option<Level> {
    match text {
        "privileged" => Some(Level::Privileged),
        "baseline" => Some(Level::Baseline),
        "restricted" => Some(Level::Restricted),
        _ => None,
    }
}

fn is_version(text: &str) -> bool {
    let minor = text.strip_prefix("v1.").unwrap_or_default();
    let digits = !minor.is_empty() && minor.bytes().all(|b| b.is_ascii_digit());
    text == LATEST || (digits && (minor.len() == 1 || !minor.starts_with('0')))
}

/// Validates the labels.
pub(super) fn check_labels(namespace: &Value) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for mode in ["enforce", "audit", "warn"] {
        let version = format!("{mode}-version");
        let field = |name: &str| format!("metadata.labels[{PREFIX}{name}]");
        if let Some(text) = label(namespace, mode).filter(|text| level(text).is_none()) {
            let why = "must be one of privileged, baseline, restricted";
            errors.push(FieldError::invalid(&field(mode), text, why));
        }
        if let Some(text) = label(namespace, &version).filter(|text| !is_version(text)) {
            let why = "must be \"latest\" or \"v1.x\"";
            errors.push(FieldError::invalid(&field(&version), text, why));
        }
    }
    errors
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
        assert_eq!(check_labels(&bad).len(), 2);
        let good = namespace(json!({"pod-security.kubernetes.io/enforce": "baseline",
            "pod-security.kubernetes.io/enforce-version": "v1.30"}));
        assert!(check_labels(&good).is_empty());
        assert_eq!(Policy::of(&good, Mode::Enforce).to_string(), "baseline:v1.30");
        assert_eq!(Policy::of(&good, Mode::Warn).to_string(), "privileged:latest");
    }
}
