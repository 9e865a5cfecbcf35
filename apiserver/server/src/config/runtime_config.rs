//! `--runtime-config`: built-in resources that are not served.
//!
//! They are missing from discovery, and requests for them get 404. Controllers and the scheduler of the same process
//! still reach them, because they would wait for their informers forever.

use api::facts::{registry, split_api_version};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

use crate::fields;

/// Disabled resources.
#[derive(Debug, Clone, Default)]
pub struct RuntimeConfig {
    /// `GROUP/VERSION/RESOURCE`, and `GROUP/VERSION/` and `GROUP//` for those without any enabled resource.
    disabled: BTreeSet<String>,
}

impl RuntimeConfig {
    /// Parses settings such as `api/all=false`, `batch/v1` and `batch/v1/cronjobs=false`. The narrowest one decides, as
    /// in upstream's `MergeAPIResourceConfigs`.
    pub fn parse(settings: &[String]) -> Result<Self, String> {
        let mut given = BTreeMap::new();
        for setting in settings.iter().filter(|setting| !setting.is_empty()) {
            let (key, value) = setting.split_once('=').unwrap_or((setting, ""));
            let (key, value) = (key.trim(), value.trim());
            let is_on = if value.is_empty() { Some(true) } else { api::go_text::parse_bool(value) };
            let is_on = is_on.ok_or_else(|| format!("invalid value of {key}: {value}"))?;
            let key = match key.strip_prefix("api/").unwrap_or(key) {
                core if core == "v1" || core.starts_with("v1/") => format!("/{core}"),
                _ => key.to_owned(),
            };
            if !is_complete(&key)? && is_on {
                tracing::warn!(
                    "--runtime-config={setting} enables no alpha or beta version but scheduling.k8s.io/v1beta1"
                );
            }
            given.insert(key, is_on);
        }
        let (mut on, mut off) = (BTreeSet::new(), BTreeSet::new());
        for resource in registry().resources() {
            let version = format!("{}/{}", resource.group, resource.version);
            let own = format!("{version}/{}", resource.plural);
            let stage = if resource.version.contains("beta") { "api/beta" } else { "api/ga" };
            let keys = [own.as_str(), version.as_str(), stage, "api/all"];
            let is_on = keys.into_iter().find_map(|key| given.get(key)).is_none_or(|is_on| *is_on);
            let set = if is_on { &mut on } else { &mut off };
            set.extend([own, format!("{version}/"), format!("{}//", resource.group)]);
        }
        Ok(Self { disabled: &off - &on })
    }

    pub(crate) fn disables_any(&self) -> bool {
        !self.disabled.is_empty()
    }

    /// Whether a resource is disabled; with empty names, all of a version or group.
    pub(crate) fn disables(&self, group: &str, version: &str, resource: &str) -> bool {
        self.disables_any() && self.disabled.contains(&format!("{group}/{version}/{resource}"))
    }

    /// Removes what is disabled from a discovery document of any kind; `None` if that is its own subject.
    pub(crate) fn filter(&self, mut document: Value) -> Option<Value> {
        let is_served = match fields::text(&document, "kind") {
            "APIGroup" => self.filter_group(&mut document),
            "APIResourceList" => {
                let name = fields::text(&document, "groupVersion").to_owned();
                let (group, version) = split_api_version(&name);
                self.filter_version(group, version, &mut document)
            }
            _ => {
                retain(&mut document, "groups", |group| self.filter_group(group));
                retain(&mut document, "items", |group| self.filter_group(group));
                true
            }
        };
        is_served.then_some(document)
    }

    fn filter_group(&self, group: &mut Value) -> bool {
        let name = group["name"].as_str().unwrap_or(api::meta::name(group)).to_owned();
        retain(group, "versions", |one| {
            let version = fields::text(one, "version").to_owned();
            self.filter_version(&name, &version, one)
        });
        if group["preferredVersion"]["version"]
            .as_str()
            .is_some_and(|one| self.disables(&name, one, ""))
        {
            group["preferredVersion"] = group["versions"][0].clone();
        }
        !self.disables(&name, "", "")
    }

    fn filter_version(&self, group: &str, version: &str, document: &mut Value) -> bool {
        retain(document, "resources", |one| {
            let name = one["resource"].as_str().unwrap_or(fields::text(one, "name"));
            !self.disables(group, version, name.split('/').next().unwrap_or(name))
        });
        !self.disables(group, version, "")
    }
}

fn retain(document: &mut Value, key: &str, keep: impl FnMut(&mut Value) -> bool) {
    if let Some(Value::Array(items)) = document.get_mut(key) {
        items.retain_mut(keep);
    }
}

/// Whether this server has everything that a key names. A misspelled key is an error, as it would disable nothing.
fn is_complete(key: &str) -> Result<bool, String> {
    let (group, version, resource) = match key.split('/').collect::<Vec<_>>()[..] {
        ["api", "ga"] => return Ok(true),
        ["api", "all" | "alpha" | "beta" | "legacy"] => return Ok(false),
        [group, version] => (group, version, None),
        [group, version, resource] => (group, version, Some(resource)),
        _ => return Err(format!("invalid key {key}")),
    };
    let is_known = registry().resources().iter().any(|one| {
        (one.group, one.version) == (group, version)
            && resource.is_none_or(|name| name == one.plural)
    });
    if is_known || version.contains("alpha") || version.contains("beta") {
        return Ok(is_known);
    }
    Err(format!("unknown group, version or resource {key}"))
}
