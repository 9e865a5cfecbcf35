//! Anonymous requests: allowed for all paths, for some, or not at all.

use super::configuration::{Config, Issuers};
use super::jwt::configuration::{self, AnonymousConfiguration};
use crate::error::Error;

/// Policy for requests without credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Anonymous {
    is_enabled: bool,
    /// Allowed paths; empty for all.
    paths: Vec<String>,
}

impl Anonymous {
    /// Policy of the authentication configuration file, or else of `--anonymous-auth`.
    pub(crate) fn load(config: &Config) -> Result<Self, Error> {
        let from_file = match &config.issuers {
            Issuers::File(path) => configuration::load(path)?.anonymous,
            Issuers::Given { .. } => None,
        };
        let mut policy = match (from_file, config.anonymous) {
            (Some(_), Some(_)) => {
                let text = "anonymous: Forbidden: --anonymous-auth flag cannot be set when anonymous field is \
                            configured in authentication configuration file";
                return Err(Error::Access(text.to_owned()));
            }
            (Some(AnonymousConfiguration { enabled, conditions }), None) => Self {
                is_enabled: enabled,
                paths: conditions.into_iter().map(|condition| condition.path).collect(),
            },
            (None, flag) => Self { is_enabled: flag.unwrap_or(true), paths: Vec::new() },
        };
        if policy.is_enabled && config.authorization.always_allows() {
            tracing::warn!(
                "anonymous requests are rejected, because AlwaysAllow would authorize them"
            );
            policy.is_enabled = false;
        }
        Ok(policy)
    }

    /// Whether an anonymous request for this path is allowed.
    pub(crate) fn allows(&self, path: &str) -> bool {
        self.is_enabled
            && (self.paths.is_empty() || self.paths.iter().any(|allowed| allowed == path))
    }
}
