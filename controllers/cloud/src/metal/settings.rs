//! The provider's ConfigMap.

use super::pool::{Pool, bounds, entries};
use k8s_openapi::api::core::v1::ConfigMap;
use std::ops::RangeInclusive;

pub(super) const NAMESPACE: &str = "kube-system";
pub(super) const NAME: &str = "trireme-load-balancer";
const POOL: &str = "pool";
const RESERVED_PORTS: &str = "reserved-ports";

#[derive(Debug, Default)]
pub(super) struct Settings {
    pub(super) pool: Option<Pool>,
    /// Ports that no Service gets on the nodes' addresses, besides those of the cluster.
    pub(super) reserved_ports: Vec<RangeInclusive<i32>>,
}

/// The ConfigMap that sets a pool.
pub fn config_map(pool: &Pool) -> ConfigMap {
    let mut map =
        ConfigMap { data: Some([(POOL.into(), pool.to_string())].into()), ..ConfigMap::default() };
    (map.metadata.namespace, map.metadata.name) = (Some(NAMESPACE.into()), Some(NAME.into()));
    map
}

/// The pool of a cluster, if it has a valid one.
pub async fn read_pool(client: &client::Client) -> Result<Option<Pool>, client::Error> {
    let map = client.find::<ConfigMap>(NAMESPACE, NAME).await?;
    Ok(map.and_then(|map| Settings::parse(&map).ok()?.pool))
}

impl Settings {
    pub(super) fn parse(map: &ConfigMap) -> Result<Self, String> {
        let mut settings = Self::default();
        for (key, text) in map.data.iter().flatten() {
            let set = settings.set(key, text);
            set.map_err(|error| format!("ConfigMap {NAMESPACE}/{NAME}, key {key}: {error}"))?;
        }
        Ok(settings)
    }

    fn set(&mut self, key: &str, text: &str) -> Result<(), String> {
        match key {
            POOL if text.trim().is_empty() => {}
            POOL => self.pool = Some(text.parse()?),
            RESERVED_PORTS => {
                self.reserved_ports = entries(text).map(ports).collect::<Result<_, _>>()?
            }
            _ => return Err(format!("unknown key: use {POOL} or {RESERVED_PORTS}")),
        }
        Ok(())
    }
}

fn ports(entry: &str) -> Result<RangeInclusive<i32>, String> {
    match bounds::<u16>(entry) {
        Some((first, last)) if first <= last => Ok(first.into()..=last.into()),
        _ => Err(format!("{entry:?} is not a port or a range FIRST-LAST")),
    }
}
