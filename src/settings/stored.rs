//! Values of the settings: the keys of ConfigMap `kube-system/trireme-settings`, and each master's copy in a file.
//!
//! The ConfigMap can be written without `trireme settings`, and by other versions. So unknown keys are kept, and an
//! invalid value counts as the default.

use anyhow::{Context, Result};
use client::{Client, Patch};
use k8s_openapi::api::core::v1::ConfigMap;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::{net::IpAddr, path::Path};
use stdx::Shutdown;
use tokio::sync::watch;

use super::names::{self, Endpoint};
use super::table::{self, API_ADDRESS, ENDPOINT, SETTINGS, TLS_SAN, UPSTREAM_METRICS};
use crate::machine::ports::API_PORT;
use crate::watched::Watched;

const NAMESPACE: &str = "kube-system";
const NAME: &str = "trireme-settings";
/// Name of the copy, in the directory of a master's kubeconfigs.
pub(crate) const FILE: &str = "settings.json";

/// The settings that have a value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Values(pub BTreeMap<String, String>);

impl Values {
    /// Value of a setting; its default if it has none, or an invalid one.
    pub(crate) fn get(&self, name: &str) -> &str {
        let Ok(setting) = table::find(name) else { return "" };
        let value =
            self.0.get(name).filter(|value| !value.is_empty() && setting.validate(value).is_ok());
        value.map_or(setting.default, String::as_str)
    }

    /// Sets these values in a cluster.
    pub(crate) async fn write(&self, client: &Client) -> Result<()> {
        let changes: Vec<_> =
            self.0.iter().map(|(name, value)| (name.as_str(), Some(value.as_str()))).collect();
        if changes.is_empty() { Ok(()) } else { change(client, &changes).await }
    }

    /// Adds the values that can't be defaults, because an upgrade must not bring them.
    pub(crate) fn for_new_cluster(mut self) -> Self {
        self.0.entry(UPSTREAM_METRICS.into()).or_insert_with(|| "true".into());
        self
    }

    pub(crate) fn has_upstream_metrics(&self) -> bool {
        self.get(UPSTREAM_METRICS) == "true"
    }

    /// Errors of the invalid values.
    pub(crate) fn errors(&self) -> impl Iterator<Item = anyhow::Error> {
        SETTINGS.iter().filter_map(|setting| setting.validate(self.0.get(setting.name)?).err())
    }

    pub(crate) fn virtual_address(&self) -> Option<IpAddr> {
        names::virtual_address(self.get(API_ADDRESS)).ok()
    }

    /// Endpoints that outlive a master, the one for users first.
    pub(crate) fn endpoints(&self) -> impl Iterator<Item = Endpoint> + use<> {
        let own =
            self.virtual_address().map(|ip| Endpoint { host: ip.to_string(), port: API_PORT });
        self.get(ENDPOINT).parse().into_iter().chain(own)
    }

    /// Names and addresses that every master's certificates must have.
    pub(crate) fn certificate_names(&self) -> BTreeSet<String> {
        let listed = names::certificate_names(self.get(TLS_SAN)).unwrap_or_default();
        self.endpoints().map(|endpoint| endpoint.host).chain(listed).collect()
    }
}

pub(crate) async fn read(client: &Client) -> Result<Values> {
    let map = client.find::<ConfigMap>(NAMESPACE, NAME).await;
    let map = map.context("reading the cluster's settings")?;
    Ok(Values(map.and_then(|map| map.data).unwrap_or_default()))
}

/// Sets or removes values in one write, and leaves the others alone.
pub(crate) async fn change(client: &Client, changes: &[(&str, Option<&str>)]) -> Result<()> {
    for (name, value) in changes {
        table::find(name)?.validate(value.unwrap_or_default())?;
    }
    let mut empty = ConfigMap::default();
    (empty.metadata.namespace, empty.metadata.name) = (Some(NAMESPACE.into()), Some(NAME.into()));
    match client.create(&empty).await {
        Err(error) if error.is_already_exists() => {}
        created => drop(created.context("writing the cluster's settings")?),
    }
    let patch = Patch::Merge(json!({"data": BTreeMap::from_iter(changes.iter().copied())}));
    client
        .patch::<ConfigMap>(NAMESPACE, NAME, patch)
        .await
        .context("writing the cluster's settings")?;
    Ok(())
}

/// Watches the settings until the shutdown; `None` until they have been read.
pub(crate) fn follow(client: &Client, shutdown: &Shutdown) -> watch::Receiver<Option<Values>> {
    let map = Watched::<ConfigMap>::new(client, NAMESPACE, NAME);
    let ((sender, values), shutdown) = (watch::channel(None), shutdown.clone());
    let forward = async move {
        while !sender.is_closed() {
            let data = map.get().await.and_then(|map| map.data.clone());
            sender.send_replace(Some(Values(data.unwrap_or_default())));
            map.changed().await;
        }
    };
    stdx::task::spawn("settings", async move { shutdown.guard(forward).await });
    values
}

/// The settings that the master of a directory has last applied; the defaults without a readable copy.
pub(crate) fn load(dir: &Path) -> Values {
    let text = stdx::file::read_text(dir.join(FILE)).unwrap_or_default();
    serde_json::from_str(&text).unwrap_or_default()
}

pub(crate) fn save(dir: &Path, values: &Values) -> Result<()> {
    let path = dir.join(FILE);
    stdx::pki::write_secret(&path, &serde_json::to_vec_pretty(values)?)
        .with_context(|| format!("writing {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_and_unknown_values_do_not_affect_the_others() {
        let values = json!({"api-address": "x", "control-plane-endpoint": "lb:1", "tls-san": "a", "newer": "1"});
        let values = Values::deserialize(values).unwrap();
        assert_eq!((values.get(API_ADDRESS), values.errors().count()), ("", 1));
        assert_eq!(Vec::from_iter(values.certificate_names()), ["a", "lb"]);
    }
}
