//! Environment variables and shared files, as the "AWS SDKs and Tools Reference Guide" defines them.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use super::error::{Result, invalid};
use super::ini;

pub(super) type Settings = BTreeMap<String, String>;

/// Variables of the process, without empty ones.
pub(super) fn variables() -> Settings {
    let all = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let mut all: Settings = all.filter(|(_, value)| !value.is_empty()).collect();
    // A service of systemd has no HOME.
    all.extend(std::env::home_dir().map(|home| ("HOME".into(), home.display().to_string())));
    all
}

/// Variables, and the profiles of the files that they name.
pub(super) struct Environment {
    pub(super) variables: Settings,
    pub(super) profiles: BTreeMap<String, Settings>,
}

impl Environment {
    pub(super) async fn load(variables: Settings) -> Result<Self> {
        let mut profiles = BTreeMap::<String, Settings>::new();
        for (variable, file, prefix) in [
            ("AWS_CONFIG_FILE", "config", "profile "),
            ("AWS_SHARED_CREDENTIALS_FILE", "credentials", ""),
        ] {
            let default = variables.get("HOME").map(|home| format!("{home}/.aws/{file}"));
            let Some(path) = variables.get(variable).cloned().or(default) else { continue };
            let sections = match tokio::fs::read_to_string(&path).await {
                Ok(text) => ini::parse(&text),
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                Err(error) => Err(invalid(error.to_string())),
            };
            for section in sections.map_err(|error| invalid(format!("{path}: {error}")))? {
                let default = (section.name == "default").then_some("default");
                let Some(name) = section.name.strip_prefix(prefix).or(default) else { continue };
                let entries = section.entries.into_iter().filter(|(_, value)| !value.is_empty());
                let profile = profiles.entry(name.trim().to_owned()).or_default();
                profile.extend(entries.map(|(key, value)| (key.to_lowercase(), value)));
            }
        }
        Ok(Self { variables, profiles })
    }

    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str)
    }

    pub(super) fn profile_name(&self) -> &str {
        self.variable("AWS_PROFILE").unwrap_or("default")
    }

    /// The variable `AWS_KEY`, or else `key` of the selected profile.
    pub(super) fn setting(&self, key: &str) -> Option<&str> {
        let of_profile = || Some(self.profiles.get(self.profile_name())?.get(key)?.as_str());
        self.variable(&format!("AWS_{}", key.to_uppercase())).or_else(of_profile)
    }

    /// Whether a setting has this value, in any case.
    pub(super) fn has(&self, key: &str, value: &str) -> bool {
        self.setting(key).is_some_and(|found| found.eq_ignore_ascii_case(value))
    }
}
