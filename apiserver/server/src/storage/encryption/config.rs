//! `EncryptionConfiguration` of `apiserver.config.k8s.io/v1`: the providers of each resource.

use api::facts::registry;
use api::status::FieldError;
use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use super::file::{File, ProviderConfig};
use super::kms::Kms;
use super::providers::{Provider, Providers};
use super::validation::validate;
use crate::configuration_file::{GROUP, Kind, decode};
use crate::storage::keys;

const KIND: Kind = Kind { group: GROUP, versions: &["v1"], kind: "EncryptionConfiguration" };
/// Key prefix of all objects.
const OBJECTS: &str = "/registry/";

/// The configuration can't be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

/// Group and resource of built-in kinds by the folder of their keys.
static FOLDERS: LazyLock<HashMap<String, (&'static str, &'static str)>> = LazyLock::new(|| {
    let resources = registry().resources().iter().filter(|one| one.group != "events.k8s.io");
    let rows = resources.map(|one| (keys::folder(one.group, one.plural), (one.group, one.plural)));
    rows.collect()
});

/// Providers by resource.
pub(super) struct Rules {
    rules: Vec<Rule>,
    /// Providers of all other resources: plain text.
    others: Providers,
}

impl Default for Rules {
    fn default() -> Self {
        Self { rules: Vec::new(), others: Providers(vec![Provider::Identity]) }
    }
}

struct Rule {
    /// API group, or `*`.
    group: String,
    /// Plural name, or `*`.
    resource: String,
    providers: Providers,
}

impl Rules {
    /// Loads a configuration; must be called within a runtime, because KMS plugins are polled.
    pub(super) fn load(path: &Path) -> Result<Self, Error> {
        let failed = |text: String| Error(format!("--encryption-provider-config: {text}"));
        let text = std::fs::read(path).map_err(|error| {
            let path = path.display().to_string();
            failed(format!(
                "error reading encryption provider configuration file {path:?}: {error}"
            ))
        })?;
        Self::parse(&text).map_err(failed)
    }

    /// Parses a configuration in YAML or JSON.
    pub(super) fn parse(text: &[u8]) -> Result<Self, String> {
        let file: File = decode(text, KIND).map_err(|error| format!("error decoding: {error}"))?;
        let errors = validate(&file);
        match &errors[..] {
            [] => {}
            [one] => return Err(one.to_string()),
            several => {
                let texts: Vec<String> = several.iter().map(FieldError::to_string).collect();
                return Err(format!("[{}]", texts.join(", ")));
            }
        }
        let mut rules = Self::default();
        for entry in &file.resources {
            let providers: Vec<Provider> = entry
                .providers
                .iter()
                .map(ProviderConfig::provider)
                .collect::<Result<_, String>>()?;
            for resource in &entry.resources {
                rules.add(resource, &providers)?;
            }
        }
        Ok(rules)
    }

    fn add(&mut self, text: &str, providers: &[Provider]) -> Result<(), String> {
        let (resource, group) = text.split_once('.').unwrap_or((text, ""));
        let masks =
            |rule: &&Rule| rule.resource == "*" && (rule.group == group || rule.group == "*");
        if let Some(earlier) = self.rules.iter().find(masks) {
            let earlier = format!("*.{}", earlier.group);
            return Err(format!("resource {text:?} is masked by earlier rule {earlier:?}"));
        }
        match self.rules.iter_mut().find(|rule| rule.resource == resource && rule.group == group) {
            Some(rule) => rule.providers.0.extend_from_slice(providers),
            None => self.rules.push(Rule {
                group: group.to_owned(),
                resource: resource.to_owned(),
                providers: Providers(providers.to_vec()),
            }),
        }
        Ok(())
    }

    /// KMS plugins in the order of the configuration.
    pub(super) fn plugins(&self) -> Vec<Arc<Kms>> {
        let mut plugins: Vec<Arc<Kms>> = Vec::new();
        for provider in self.rules.iter().flat_map(|rule| &rule.providers.0) {
            if let Provider::Kms(kms) = provider
                && !plugins.iter().any(|known| Arc::ptr_eq(known, kms))
            {
                plugins.push(kms.clone());
            }
        }
        plugins
    }

    /// Whether nothing is encrypted.
    pub(super) fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Providers for the value of a key; `None` if it isn't an object.
    pub(super) fn providers(&self, key: &[u8]) -> Option<&Providers> {
        let path = key.strip_prefix(OBJECTS.as_bytes())?;
        if self.rules.is_empty() {
            return Some(&self.others);
        }
        let (group, resource) = resource_of(std::str::from_utf8(path).ok()?);
        let levels = [(group, resource), (group, "*"), ("*", "*")];
        let found = levels.iter().find_map(|(group, resource)| {
            self.rules.iter().find(|rule| rule.group == *group && rule.resource == *resource)
        });
        Some(found.map_or(&self.others, |rule| &rule.providers))
    }
}

/// Group and resource of a key after `/registry/`.
fn resource_of(path: &str) -> (&str, &str) {
    let mut parts = path.split('/');
    let (first, second) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    if first.contains('.') {
        return (first, second);
    }
    let folder = |name: &str| FOLDERS.get(&format!("{OBJECTS}{name}")).copied();
    folder(first).or_else(|| folder(&format!("{first}/{second}"))).unwrap_or(("", first))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::encryption::providers::Cipher;

    const HEAD: &str =
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n";
    const KEY: &str = "{name: a, secret: MDEyMzQ1Njc4OWFiY2RlZg==}";

    #[test]
    fn resources_are_matched_from_the_most_specific_rule_on() {
        let text = format!(
            "{HEAD}- resources: [events]\n  providers: [identity: {{}}]\n\
             - resources: [secrets, pandas.example.com]\n  providers: [aesgcm: {{keys: [{KEY}]}}, identity: {{}}]\n\
             - resources: ['*.apps']\n  providers: [aescbc: {{keys: [{KEY}]}}]\n\
             - resources: ['*.*']\n  providers: [aescbc: {{keys: [{KEY}, {KEY}]}}]\n"
        );
        let rules = Rules::parse(text.as_bytes()).expect("a configuration");
        let kind = |key: &str| match &rules.providers(key.as_bytes()).expect("an object").0[..] {
            [Provider::Identity] => "none",
            [Provider::Keys(Cipher::AesGcm, _), Provider::Identity] => "named",
            [Provider::Keys(Cipher::AesCbc, keys)] if keys.len() == 1 => "apps",
            _ => "all",
        };
        let found = [
            "/registry/events/a/b",
            "/registry/secrets/a/b",
            "/registry/example.com/pandas/x",
            "/registry/deployments/a/b",
            "/registry/services/specs/a/b",
            "/registry/example.com/bears/x",
        ];
        assert_eq!(found.map(kind), ["none", "named", "named", "apps", "all", "all"]);
        assert!(rules.providers(b"/trireme/fences/a/b").is_none());
    }

    #[test]
    fn invalid_configurations_are_rejected_with_upstreams_text() {
        let error =
            |rest: &str| Rules::parse(format!("{HEAD}{rest}").as_bytes()).err().unwrap_or_default();
        let provider =
            |provider: &str| error(&format!("- {{resources: [secrets], providers: [{provider}]}}"));
        assert_eq!(
            provider("{aescbc: {keys: [{name: a, secret: YWJj}]}}"),
            "resources[0].providers[0].aescbc.keys[0].secret: Invalid value: \"REDACTED\": secret is not of the \
             expected length, got 3, expected one of [16 24 32]"
        );
        assert!(
            provider("{identity: {}, secretbox: {keys: []}}").contains("more than one provider")
        );
        assert!(
            provider("{kms: {apiVersion: v1, name: x, endpoint: 'unix:///x'}}").contains("KMSv1")
        );
        assert!(
            provider("{kms: {apiVersion: v2, name: x, endpoint: 'tcp://x'}}").contains("only unix")
        );
        let masked = "- resources: ['*.*']\n  providers: [identity: {}]\n- resources: [secrets]\n  providers: [identity: {}]\n";
        assert_eq!(error(masked), "resource \"secrets\" is masked by earlier rule \"*.*\"");
        assert!(
            error("- {resources: [secrets, '*.'], providers: [identity: {}]}")
                .contains("overlapping")
        );
        assert!(error("- {resource: [secrets]}").contains("unknown field"));
    }
}
