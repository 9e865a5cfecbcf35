//! Selection of admission plugins, and their settings in an AdmissionConfiguration file.

use api::codec::{self, ContentType};
use serde::Deserialize;
use serde_json::Value;
use std::path::{Path, PathBuf};

use super::is_admission_plugin;
use super::pod_security::configuration as pod_security;
use crate::configuration_file::{self, GROUP, Kind};
use crate::error::Error;
use crate::fields;

const KIND: Kind = Kind { group: GROUP, versions: &["v1"], kind: "AdmissionConfiguration" };
const LEGACY_KIND: Kind = Kind { group: "apiserver.k8s.io", versions: &["v1alpha1"], ..KIND };
/// Plugin that can't be disabled.
const QUOTA: &str = "ResourceQuota";
/// Plugins of upstream that this server lacks.
const ABSENT: &[&str] = &[
    "AlwaysAdmit",
    "AlwaysDeny",
    "AlwaysPullImages",
    "DenyServiceExternalIPs",
    "EventRateLimit",
    "ExtendedResourceToleration",
    "ImagePolicyWebhook",
    "LimitPodHardAntiAffinityTopology",
    "NamespaceAutoProvision",
    "NamespaceExists",
    "NodeDeclaredFeatureValidator",
    "OwnerReferencesPermissionEnforcement",
    "PodNodeSelector",
    "PodTolerationRestriction",
];

/// Settings of admission plugins.
#[derive(Debug, Clone, Default)]
pub struct Admission {
    pub(crate) pod_security: pod_security::Config,
}

#[derive(Deserialize)]
struct File {
    #[serde(default)]
    plugins: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    name: String,
    /// File with the settings, relative to this one; `configuration` takes precedence.
    #[serde(default)]
    path: PathBuf,
    configuration: Option<Value>,
}

impl Admission {
    /// Checks the names in `--enable-admission-plugins` and `--disable-admission-plugins`.
    pub fn check_selection(enabled: &[String], disabled: &[String]) -> Result<(), String> {
        for (flag, names) in [("enable", enabled), ("disable", disabled)] {
            if let Some(name) = names.iter().find(|name| !name.is_empty() && !is_known(name)) {
                return Err(format!("{flag}-admission-plugins plugin {name:?} is unknown"));
            }
        }
        if let Some(name) = enabled.iter().find(|name| !name.is_empty() && disabled.contains(name))
        {
            return Err(format!(
                "[{name}] in enable-admission-plugins and disable-admission-plugins overlapped"
            ));
        }
        if let Some(name) = enabled.iter().find(|name| ABSENT.contains(&name.as_str())) {
            return Err(format!("--enable-admission-plugins: {name} is not supported"));
        }
        if disabled.iter().any(|name| name == QUOTA) {
            return Err(format!("--disable-admission-plugins: {QUOTA} is part of every write"));
        }
        Ok(())
    }

    /// Reads an AdmissionConfiguration. Settings that an enabled plugin would not follow are errors.
    pub fn load(path: &Path, disabled: &[String]) -> Result<Self, Error> {
        let failed = |why: String| Error::File { path: path.display().to_string(), why };
        let text = stdx::file::read_text(path).map_err(|error| failed(error.to_string()))?;
        let decode = |kind| configuration_file::decode::<File>(text.as_bytes(), kind);
        let file = decode(KIND).or_else(|why| decode(LEGACY_KIND).map_err(|_| failed(why)))?;
        let mut all = Self::default();
        for (at, entry) in file.plugins.iter().enumerate() {
            let name = &entry.name;
            if !is_known(name) {
                return Err(failed(format!("plugin {name:?} is unknown")));
            }
            if file.plugins[..at].iter().any(|earlier| earlier.name == *name) {
                return Err(failed(format!("plugin {name:?} is configured twice")));
            }
            if disabled.contains(name) || ABSENT.contains(&name.as_str()) {
                tracing::warn!(
                    plugin = name,
                    "admission configuration has no effect: the plugin is not enabled"
                );
                continue;
            }
            all.apply(entry, stdx::file::parent(path))
                .map_err(|why| failed(format!("plugin {name}: {why}")))?;
        }
        Ok(all)
    }

    fn apply(&mut self, entry: &Entry, directory: &Path) -> Result<(), String> {
        let text = match &entry.configuration {
            Some(embedded) => embedded.to_string(),
            None if entry.path.as_os_str().is_empty() => return Ok(()),
            None => {
                let path = directory.join(&entry.path);
                stdx::file::read_text(&path)
                    .map_err(|error| format!("{}: {error}", path.display()))?
            }
        };
        if entry.name == "PodSecurity" {
            self.pod_security = pod_security::Config::decode(text.as_bytes())?;
            return Ok(());
        }
        let (settings, _) =
            codec::parse(text.as_bytes(), ContentType::Yaml).map_err(|error| error.to_string())?;
        for (key, value) in fields::entries(&settings, "") {
            if key != "apiVersion" && key != "kind" && !fields::is_zero(value) {
                return Err(format!("{key} is not supported: only PodSecurity has settings"));
            }
        }
        Ok(())
    }
}

fn is_known(name: &str) -> bool {
    name == QUOTA || is_admission_plugin(name) || ABSENT.contains(&name)
}
