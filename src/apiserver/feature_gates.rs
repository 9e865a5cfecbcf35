//! `--feature-gates`, which names gates of Kubernetes and of the embedded store. Those of Kubernetes always have their
//! default values.

use anyhow::{Context, Result, bail};

/// Gates of Kubernetes 1.37: name, default, and `locked` if upstream accepts no other value.
const GATES: &str = include_str!("kube-apiserver-feature-gates.txt");
/// Gates of both Kubernetes and the store, with the value that changes nothing.
const GROUPS: [(&str, bool); 2] = [("AllAlpha", false), ("AllBeta", true)];
/// Gates whose other value would take a permission or credential away, so that it can't be ignored.
const PROTECTING: &[&str] = &[
    "APIServerWebhookAuthenticationToken",
    "AllowParsingUserUIDFromCertAuth",
    "AllowServiceExternalIPs",
    "AllowUnsafeMalformedObjectDeletion",
    "ConstrainedImpersonation",
    "KubeletServiceAccountTokenForCredentialProviders",
    "MutatingAdmissionPolicy",
    "PodCertificateRequest",
    "RemoteRequestHeaderUID",
];

/// Checks the gates of Kubernetes, and warns of those without effect. Returns the settings for the embedded store.
pub(crate) fn check(settings: &[String], has_store: bool) -> Result<Vec<String>> {
    let mut of_store = Vec::new();
    for setting in settings.iter().filter(|setting| !setting.is_empty()) {
        let invalid =
            || format!("--feature-gates must be Name=true or Name=false, not {setting:?}");
        let (name, value) = setting.split_once('=').with_context(invalid)?;
        let value = api::go_text::parse_bool(value.trim()).with_context(invalid)?;
        let name = name.trim();
        let name = name.strip_prefix("kube:").or(name.strip_prefix(':')).unwrap_or(name);
        let row = GATES.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        if row.is_none() {
            of_store.push(format!("{name}={value}"));
        }
        let group = GROUPS.iter().find(|(group, _)| *group == name).map(|(_, default)| *default);
        match row.map(|row| row.starts_with("true")).or(group) {
            None if has_store => {}
            None => bail!("--feature-gates: unrecognized feature gate: {name}"),
            Some(default) if default == value => {}
            Some(default) if row.is_some_and(|row| row.ends_with("locked")) => {
                bail!(
                    "--feature-gates: cannot set feature gate {name} to {value}, feature is locked to {default}"
                )
            }
            Some(default) if PROTECTING.contains(&name) => {
                bail!("--feature-gates={setting} is not supported: the gate is always {default}")
            }
            Some(_) => tracing::warn!(
                "--feature-gates={setting} has no effect on Kubernetes: its gates have their default values"
            ),
        }
    }
    Ok(of_store)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_locked_and_protecting_gates_are_refused() {
        for (setting, why) in [
            ("NoSuchGate=true", "unrecognized feature gate: NoSuchGate"),
            ("WatchList", "must be Name=true or Name=false"),
            ("AggregatedDiscoveryRemoveBetaType=false", "feature is locked to true"),
            ("ConstrainedImpersonation=false", "is not supported"),
        ] {
            let error = check(&[setting.to_owned()], false).expect_err(setting).to_string();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn the_store_gets_only_its_own_gates() {
        let all = [
            "kube:WatchList=false",
            "PodCertificateRequest=true",
            "LeaseCheckpoint=1",
            "AllAlpha=true",
        ];
        let of_store = check(&all.map(str::to_owned), true).expect("known gates");
        assert_eq!(of_store, ["LeaseCheckpoint=true", "AllAlpha=true"]);
    }
}
