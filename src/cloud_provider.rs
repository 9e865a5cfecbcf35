//! The choice of a cloud provider: flags of masters, and a setting of the cluster.
//!
//! Without a choice there is no provider. `init` and `dev` record one for a new cluster, so that neither an upgrade nor
//! a joining master turns one on.

use anyhow::{Context, Result, ensure};
use clap::builder::{PathBufValueParser, PossibleValuesParser, TypedValueParser};
use cloud::provider::Definition;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::path::PathBuf;

const EXTERNAL: &str = "external";
const NONE: &str = "none";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, clap::Args)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct CloudProvider {
    /// Cloud provider; external is for a cloud's own controller manager. Must be the same on all masters [default: metal
    /// in a cluster that init or dev creates, else none].
    #[arg(long, value_name = "NAME", value_parser = PossibleValuesParser::new(names()))]
    #[serde(skip_serializing_if = "Option::is_none")]
    cloud_provider: Option<String>,
    /// Configuration of the cloud provider, at the same path on all masters.
    #[arg(long, value_name = "FILE", value_parser = PathBufValueParser::new().try_map(std::path::absolute))]
    #[serde(skip_serializing_if = "Option::is_none")]
    cloud_config: Option<PathBuf>,
}

fn names() -> Vec<&'static str> {
    cloud::PROVIDERS.iter().map(|provider| provider.name).chain([EXTERNAL, NONE]).collect()
}

impl CloudProvider {
    /// Default of a new cluster.
    pub(crate) fn of_new_cluster() -> Self {
        let metal = names().into_iter().find(|name| *name == "metal");
        Self { cloud_provider: metal.map(String::from), cloud_config: None }
    }

    /// Completes the flags from an earlier choice, unless they name another provider.
    pub(crate) fn or(&self, earlier: Self) -> Self {
        if self.cloud_provider.is_some() && self.cloud_provider != earlier.cloud_provider {
            return self.clone();
        }
        Self { cloud_config: self.cloud_config.clone().or(earlier.cloud_config), ..earlier }
    }

    fn built_in(&self) -> Option<&'static Definition> {
        cloud::PROVIDERS
            .iter()
            .copied()
            .find(|one| Some(one.name) == self.cloud_provider.as_deref())
    }

    pub(crate) fn is_external(&self) -> bool {
        self.cloud_provider.as_deref() == Some(EXTERNAL)
    }

    /// Whether nodes need `--cloud-provider=external`.
    pub(crate) fn initializes_nodes(&self) -> bool {
        self.is_external() || self.built_in().is_some_and(|provider| provider.initializes_nodes)
    }

    /// The built-in provider, if one is chosen, and the checked text of its configuration.
    pub(crate) fn load(&self) -> Result<Option<(&'static Definition, String)>> {
        let Some(provider) = self.built_in() else {
            let name = self.cloud_provider.as_deref().unwrap_or(NONE);
            ensure!(names().contains(&name), "unknown cloud provider {name:?}");
            ensure!(
                self.cloud_config.is_none(),
                "--cloud-config has no effect with --cloud-provider={name}"
            );
            return Ok(None);
        };
        let source = || match &self.cloud_config {
            Some(path) => format!("--cloud-config {}", path.display()),
            None => format!("--cloud-provider={} without --cloud-config", provider.name),
        };
        let text = self.cloud_config.as_ref().map(stdx::file::read_text).transpose();
        let text = text.with_context(source)?.unwrap_or_default();
        (provider.validate)(&text).with_context(source)?;
        Ok(Some((provider, text)))
    }

    /// Adds the choice to the flags of `trireme server`.
    pub(crate) fn add_server_flags(&self, flags: &mut Value) {
        if let Some(name) = &self.cloud_provider {
            flags["cloud-provider"] = json!(name);
        }
        if let Some(path) = &self.cloud_config {
            flags["cloud-config"] = json!(path.to_string_lossy());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choice(value: Value) -> CloudProvider {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn flags_replace_the_earlier_choice() {
        let aws = json!({"cloud-provider": "aws", "cloud-config": "/a"});
        let none = json!({"cloud-provider": "none"});
        for (given, earlier, expected) in [
            (json!({}), CloudProvider::default(), json!({})),
            (json!({}), CloudProvider::of_new_cluster(), json!({"cloud-provider": "metal"})),
            (json!({"cloud-provider": "aws"}), choice(aws.clone()), aws.clone()),
            (none.clone(), choice(aws), none),
        ] {
            let mut flags = json!({});
            choice(given).or(earlier).add_server_flags(&mut flags);
            assert_eq!(flags, expected);
        }
    }

    #[test]
    fn an_unusable_configuration_is_rejected_with_the_cause() {
        for (name, cause) in
            [("metal", "--cloud-config /nonexistent"), ("external", "has no effect")]
        {
            let given = choice(json!({"cloud-provider": name, "cloud-config": "/nonexistent"}));
            let error = given.load().unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
