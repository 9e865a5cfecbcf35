//! Flags with the labels and taints of the Node object.

use anyhow::{Context, Result, ensure};
use api::meta;
use k8s_openapi::api::core::v1::Taint;
use std::collections::BTreeSet;

const EFFECTS: [&str; 3] = ["NoSchedule", "PreferNoSchedule", "NoExecute"];

#[derive(Debug, clap::Args)]
pub(crate) struct RegistrationArgs {
    /// Labels that the node sets at each start, separated by commas.
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = label)]
    node_labels: Vec<(String, String)>,
    /// Taints with which the Node object is created, separated by commas; =VALUE is optional.
    #[arg(long, value_name = "KEY=VALUE:EFFECT", value_delimiter = ',', value_parser = taint)]
    register_with_taints: Vec<Taint>,
}

impl RegistrationArgs {
    /// Rejects taints that are valid one by one, but not together.
    pub(crate) fn check(&self) -> Result<()> {
        let mut seen = BTreeSet::new();
        for Taint { key, effect, .. } in &self.register_with_taints {
            ensure!(seen.insert((key, effect)), "--register-with-taints has {key}:{effect} twice");
        }
        Ok(())
    }

    pub(crate) fn apply(&self, config: &mut agent::Config) -> Result<()> {
        self.check()?;
        config.labels.extend(self.node_labels.iter().cloned());
        config.taints.clone_from(&self.register_with_taints);
        Ok(())
    }
}

fn check_syntax(key: &str, value: &str) -> Result<()> {
    let problems = meta::qualified_name(key);
    ensure!(problems.is_empty(), "key {key:?}: {}", problems.join("; "));
    let problems = meta::label_value(value);
    ensure!(problems.is_empty(), "value {value:?}: {}", problems.join("; "));
    Ok(())
}

fn label(text: &str) -> Result<(String, String)> {
    let (key, value) = text.split_once('=').context("expected KEY=VALUE")?;
    let (key, value) = (key.trim(), value.trim());
    check_syntax(key, value)?;
    ensure!(
        !server::is_restricted_node_label(key),
        "a node may not give itself this label (NodeRestriction): of kubernetes.io and k8s.io, only the prefixes \
         node.kubernetes.io and kubelet.kubernetes.io and the labels for host name, OS, architecture, instance type, \
         region and zone are allowed; after the node has joined, run: kubectl label node NAME {key}={value}"
    );
    Ok((key.to_owned(), value.to_owned()))
}

fn taint(text: &str) -> Result<Taint> {
    let (pair, effect) =
        text.trim().rsplit_once(':').context("expected KEY=VALUE:EFFECT or KEY:EFFECT")?;
    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
    check_syntax(key, value)?;
    ensure!(EFFECTS.contains(&effect), "the effect must be one of {}", EFFECTS.join(", "));
    let value = (!value.is_empty()).then(|| value.to_owned());
    Ok(Taint { key: key.to_owned(), value, effect: effect.to_owned(), ..Taint::default() })
}
