//! A validated Corefile: the settings of its server blocks, and the addresses to listen on.

use crate::corefile::{Block, CorefileError};
use crate::kubernetes::watch::Watch;
use crate::metrics::ZoneLabels;
use crate::names;
use crate::plugins::loops::PendingQueries;
use crate::plugins::{Settings, reload};
use crate::sockets::Endpoint;
use crate::zone::{Plugins, Zone};
use hickory_proto::rr::Name;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

#[derive(Default)]
pub(crate) struct ServerConfig {
    /// Settings of each server block, with its addresses and zones.
    blocks: Vec<(Settings, Vec<(Endpoint, Name)>)>,
    /// Paths of the HTTP endpoints by address.
    pub(crate) web: BTreeMap<Endpoint, BTreeSet<&'static str>>,
    pub(crate) lameduck: Duration,
    pub(crate) reload: Option<reload::Settings>,
}

impl ServerConfig {
    /// Paths are relative to `directory`; `port` is for zones without one.
    pub(crate) fn read(
        blocks: &[Block],
        directory: &Path,
        port: u16,
    ) -> Result<Self, CorefileError> {
        let (mut config, mut seen) = (Self::default(), BTreeSet::new());
        for block in blocks {
            let keys: Result<Vec<_>, _> =
                block.keys.iter().map(|key| parse_key(key, port)).collect();
            let keys = keys.map_err(|cause| block.error(cause))?.concat();
            let zones = keys.iter().map(|(_, zone)| zone.clone()).collect();
            let mut settings =
                Settings { zones, directory: directory.into(), ..Settings::default() };
            settings.read(block)?;
            if settings.bind.is_empty() {
                settings.bind.insert(None);
            }
            let mut addresses = Vec::new();
            for (port, zone) in keys {
                addresses.extend(settings.bind.iter().map(|ip| ((*ip, port), zone.clone())));
            }
            if let Some(((_, port), zone)) = addresses.iter().find(|&one| !seen.insert(one.clone()))
            {
                return Err(block.error(format!("zone {zone} is configured twice for port {port}")));
            }
            let pages = [
                (settings.health, "/health"),
                (settings.ready, "/ready"),
                (settings.prometheus, "/metrics"),
            ];
            for (endpoint, path) in pages {
                if let Some(endpoint) = endpoint {
                    config.web.entry(endpoint).or_default().insert(path);
                }
            }
            config.lameduck = config.lameduck.max(settings.lameduck);
            config.reload = config.reload.or(settings.reload);
            config.blocks.push((settings, addresses));
        }
        Ok(config)
    }

    pub(crate) fn uses_kubernetes(&self) -> bool {
        self.blocks.iter().any(|(block, _)| block.kubernetes.is_some())
    }

    /// Creates the plugins. Returns the zones of each address, the most specific ones first.
    pub(crate) fn take_zones(
        &mut self,
        watch: Option<&Arc<Watch>>,
        pending: &Arc<PendingQueries>,
    ) -> BTreeMap<Endpoint, Vec<Zone>> {
        let mut zones: BTreeMap<Endpoint, Vec<Zone>> = BTreeMap::new();
        for (settings, addresses) in self.blocks.drain(..) {
            let plugins = Arc::new(Plugins::new(settings, watch, pending.clone()));
            for (endpoint, name) in addresses {
                let labels = ZoneLabels::new(endpoint.1, &name.to_ascii());
                zones.entry(endpoint).or_default().push(Zone {
                    name,
                    labels,
                    plugins: plugins.clone(),
                });
            }
        }
        for zones in zones.values_mut() {
            zones.sort_by_key(|zone| std::cmp::Reverse(zone.name.num_labels()));
        }
        zones
    }
}

/// Parses a key such as `example.org:1053` into its zones, each with the port.
fn parse_key(key: &str, port: u16) -> Result<Vec<(u16, Name)>, String> {
    let plain = key.strip_prefix("dns://").unwrap_or(key);
    if let Some((scheme, _)) = plain.split_once("://") {
        return Err(format!("{key}: unsupported scheme {scheme}, only plain DNS is supported"));
    }
    let (zone, port) = match names::split_port(plain) {
        (zone, Some(text)) => {
            (zone, text.parse().map_err(|_| format!("{key}: invalid port {text:?}"))?)
        }
        (zone, None) => (zone, port),
    };
    let zones = names::expand(if zone.is_empty() { "." } else { zone })?;
    Ok(zones.into_iter().map(|zone| (port, zone)).collect())
}
