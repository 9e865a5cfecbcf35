//! PodSecurityConfiguration: defaults for namespaces without labels, and exemptions.

use api::meta::{dns1123_label, dns1123_subdomain};
use api::status::FieldError;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

use super::policy::Policies;
use crate::configuration_file::{self, Kind};
use crate::fields;

const KIND: Kind = Kind {
    group: "pod-security.admission.config.k8s.io",
    versions: &["v1", "v1beta1", "v1alpha1"],
    kind: "PodSecurityConfiguration",
};

/// Cluster-wide settings of Pod Security.
#[derive(Debug, Clone, Default)]
pub(crate) struct Config {
    pub(super) defaults: Policies,
    pub(super) exemptions: Exemptions,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Exemptions {
    usernames: Vec<String>,
    namespaces: Vec<String>,
    runtime_classes: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct File {
    defaults: BTreeMap<String, String>,
    exemptions: Exemptions,
}

impl Config {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let File { defaults, exemptions } = configuration_file::decode(bytes, KIND)?;
        for key in defaults.keys() {
            if !matches!(key.strip_suffix("-version").unwrap_or(key), "enforce" | "audit" | "warn")
            {
                let problem = format!("unknown field \"defaults.{key}\"");
                return Err(configuration_file::strict_error(&[problem]));
            }
        }
        let setting =
            |key: &str| defaults.get(key).map(String::as_str).filter(|text| !text.is_empty());
        let (defaults, mut errors) =
            Policies::default().with(setting, |key| format!("defaults.{key}"));
        let mut check = |field: &str, names: &[String], rule: fn(&str) -> Vec<String>| {
            for (at, name) in names.iter().enumerate() {
                let field = format!("exemptions.{field}[{at}]");
                errors.extend(
                    rule(name).iter().map(|why| FieldError::invalid(&field, name.as_str(), why)),
                );
            }
        };
        check("namespaces", &exemptions.namespaces, dns1123_label);
        check("runtimeClasses", &exemptions.runtime_classes, dns1123_subdomain);
        check("usernames", &exemptions.usernames, |name| {
            Vec::from_iter(name.is_empty().then(|| "username must not be empty".to_owned()))
        });
        match errors.first() {
            Some(error) => Err(error.to_string()),
            None => Ok(Self { defaults, exemptions }),
        }
    }
}

impl Exemptions {
    pub(super) fn has_namespace(&self, name: &str) -> bool {
        self.namespaces.iter().any(|one| one == name)
    }

    pub(super) fn has_runtime_class(&self, pod: &Value) -> bool {
        self.runtime_classes.iter().any(|one| one == fields::text(pod, "/spec/runtimeClassName"))
    }

    /// Reason for which a write of a Pod or template is exempt, as in the audit event.
    pub(super) fn reason(&self, namespace: &str, user: &str, pod: &Value) -> Option<&'static str> {
        if self.has_namespace(namespace) {
            Some("namespace")
        } else if self.usernames.iter().any(|one| one == user) {
            Some("user")
        } else {
            self.has_runtime_class(pod).then_some("runtimeClass")
        }
    }
}
