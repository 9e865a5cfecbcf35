//! The server: applies the Corefile, and applies it again after changes.

use crate::corefile::{self, Block, CorefileError, Directive};
use crate::kubernetes::watch::Watch;
use crate::listen::{self, Zones};
use crate::metrics::{self, ZoneLabels};
use crate::plugins::loops::PendingQueries;
use crate::plugins::{Endpoint, Settings, reload};
use crate::zone::{Plugins, Zone};
use crate::{Config, Error, names, web};
use arc_swap::ArcSwap;
use client::Informers;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use stdx::Shutdown;

/// A valid configuration.
struct ServerConfig {
    /// Settings of each server block, with its ports and zones.
    blocks: Vec<(Settings, Vec<(u16, hickory_proto::rr::Name)>)>,
    /// Paths of the HTTP endpoints by address.
    web: BTreeMap<Endpoint, BTreeSet<&'static str>>,
    lameduck: Duration,
    reload: Option<reload::Settings>,
}

/// Running server.
struct Server {
    config: Config,
    shutdown: Shutdown,
    pending: Arc<PendingQueries>,
    watch: Option<Arc<Watch>>,
    /// Zones by port, with a handle that closes the port.
    ports: BTreeMap<u16, (Zones, Shutdown)>,
    web: BTreeMap<Endpoint, (BTreeSet<&'static str>, Shutdown)>,
    /// All plugins, for `/ready`.
    plugins: Arc<ArcSwap<Vec<Arc<Plugins>>>>,
}

/// Runs until the shutdown, plus the `lameduck` duration.
pub(crate) async fn run(config: Config, shutdown: Shutdown) -> Result<(), Error> {
    let blocks = corefile::load(&config.corefile)?;
    let mut new_config = ServerConfig::new(&config, &blocks)?;
    let mut server = Server {
        config,
        // The sockets stay open during the lameduck duration.
        shutdown: Shutdown::new(),
        pending: Arc::default(),
        watch: None,
        ports: BTreeMap::new(),
        web: BTreeMap::new(),
        plugins: Arc::default(),
    };
    let (mut lameduck, mut reload) = (new_config.lameduck, new_config.reload);
    server.apply(&mut new_config).await?;
    tracing::info!(ports = ?server.ports.keys().collect::<Vec<_>>(), "serving DNS");
    let mut current = blocks;
    while let Some(settings) = reload {
        if shutdown.guard(tokio::time::sleep(settings.next_delay())).await.is_none() {
            break;
        }
        let read = corefile::load(&server.config.corefile);
        let changed = read.and_then(|blocks| {
            if blocks == current {
                return Ok(None);
            }
            let new_config = ServerConfig::new(&server.config, &blocks)?;
            Ok(Some((blocks, new_config)))
        });
        let applied = match changed {
            Ok(None) => continue,
            Ok(Some((blocks, mut new_config))) => {
                (lameduck, reload) = (new_config.lameduck, new_config.reload);
                let applied = server.apply(&mut new_config).await;
                // Otherwise it is applied again later: a port may become available.
                if applied.is_ok() {
                    current = blocks;
                }
                applied
            }
            Err(error) => Err(error),
        };
        match applied {
            Ok(()) => tracing::info!("applied the changed Corefile"),
            Err(error) => {
                metrics::reload_failed();
                tracing::error!(
                    error = stdx::chain(&error),
                    "failed to apply the changed Corefile"
                );
            }
        }
    }
    shutdown.triggered().await;
    // Clients learn about the shutdown before the server stops.
    tokio::time::sleep(lameduck).await;
    server.shutdown.trigger();
    Ok(())
}

impl ServerConfig {
    fn new(config: &Config, blocks: &[Block]) -> Result<Self, Error> {
        let read = Self::read(config, blocks);
        let path = config.corefile.display().to_string();
        read.map_err(|error| Error::Corefile { path, error })
    }

    fn read(config: &Config, blocks: &[Block]) -> Result<Self, CorefileError> {
        let mut new_config = Self {
            blocks: Vec::new(),
            web: BTreeMap::new(),
            lameduck: Duration::ZERO,
            reload: None,
        };
        let mut seen = BTreeSet::new();
        for block in blocks {
            let mut addresses = Vec::new();
            for key in &block.keys {
                let address = parse_key(block, key, config.port)?;
                if !seen.insert(address.clone()) {
                    let (port, zone) = address;
                    let cause = format!("zone {zone} is configured twice for port {port}");
                    return Err(error(block, cause));
                }
                addresses.push(address);
            }
            let zones = addresses.iter().map(|(_, zone)| zone.clone()).collect();
            let directory = config.corefile.parent().map(Into::into).unwrap_or_default();
            let mut settings = Settings { zones, directory, ..Settings::default() };
            settings.read(block)?;
            let pages = [
                (settings.health, "/health"),
                (settings.ready, "/ready"),
                (settings.prometheus, "/metrics"),
            ];
            for (endpoint, path) in pages {
                if let Some(endpoint) = endpoint {
                    new_config.web.entry(endpoint).or_default().insert(path);
                }
            }
            new_config.lameduck = new_config.lameduck.max(settings.lameduck);
            new_config.reload = new_config.reload.or(settings.reload);
            new_config.blocks.push((settings, addresses));
        }
        Ok(new_config)
    }
}

/// Parses a key such as `example.org:1053` into port and zone.
fn parse_key(
    block: &Block,
    key: &str,
    port: u16,
) -> Result<(u16, hickory_proto::rr::Name), CorefileError> {
    let plain = key.strip_prefix("dns://").unwrap_or(key);
    if let Some((scheme, _)) = plain.split_once("://") {
        return Err(error(
            block,
            format!("{key}: unsupported scheme {scheme}, only plain DNS is supported"),
        ));
    }
    let (zone, port) = match plain.rsplit_once(':') {
        Some((zone, text)) if !zone.contains(':') => {
            let port =
                text.parse().map_err(|_| error(block, format!("{key}: invalid port {text:?}")))?;
            (zone, port)
        }
        _ => (plain, port),
    };
    let zone = if zone.is_empty() { "." } else { zone };
    names::zone(zone).map(|zone| (port, zone)).map_err(|cause| error(block, cause))
}

fn error(block: &Block, cause: String) -> CorefileError {
    let directive = Directive { name: String::new(), args: vec![], body: vec![], line: block.line };
    directive.error(cause)
}

impl Server {
    /// Applies a configuration. Ports that are still used stay open.
    async fn apply(&mut self, new_config: &mut ServerConfig) -> Result<(), Error> {
        if self.watch.is_none()
            && new_config.blocks.iter().any(|(block, _)| block.kubernetes.is_some())
        {
            let client = (self.config.client)()?;
            let informers = Informers::new(client, self.shutdown.clone());
            self.watch = Some(Arc::new(Watch::start(informers)));
        }
        let mut zones: BTreeMap<u16, Vec<Zone>> = BTreeMap::new();
        let mut all = Vec::new();
        for (settings, addresses) in new_config.blocks.drain(..) {
            let plugins =
                Arc::new(Plugins::new(settings, self.watch.as_ref(), self.pending.clone()));
            all.push(plugins.clone());
            for (port, name) in addresses {
                let labels = ZoneLabels::new(port, &name.to_ascii());
                zones.entry(port).or_default().push(Zone {
                    name,
                    labels,
                    plugins: plugins.clone(),
                });
            }
        }
        self.plugins.store(Arc::new(all));
        self.serve(zones).await?;
        self.serve_web(std::mem::take(&mut new_config.web)).await
    }

    async fn serve(&mut self, mut zones: BTreeMap<u16, Vec<Zone>>) -> Result<(), Error> {
        self.ports.retain(|port, (_, shutdown)| {
            let stays = zones.contains_key(port);
            if !stays {
                shutdown.trigger();
            }
            stays
        });
        for zones in zones.values_mut() {
            zones.sort_by_key(|zone| std::cmp::Reverse(zone.name.num_labels()));
        }
        for (port, zones) in zones {
            if let Some((known, _)) = self.ports.get(&port) {
                known.store(Arc::new(zones));
                continue;
            }
            let (zones, shutdown) = (Arc::new(ArcSwap::from_pointee(zones)), self.shutdown.child());
            listen::listen(port, zones.clone(), shutdown.clone()).await?;
            self.ports.insert(port, (zones, shutdown));
        }
        Ok(())
    }

    async fn serve_web(
        &mut self,
        endpoints: BTreeMap<Endpoint, BTreeSet<&'static str>>,
    ) -> Result<(), Error> {
        self.web.retain(|endpoint, (paths, shutdown)| {
            let stays = endpoints.get(endpoint) == Some(paths);
            if !stays {
                shutdown.trigger();
            }
            stays
        });
        for (endpoint, paths) in endpoints {
            if self.web.contains_key(&endpoint) {
                continue;
            }
            let plugins = self.plugins.clone();
            let not_ready: web::NotReady = Arc::new(move || {
                let all = plugins.load();
                all.iter().filter_map(|plugins| plugins.not_ready()).collect::<Vec<_>>().join(",")
            });
            let shutdown = self.shutdown.child();
            let list = paths.iter().copied().collect();
            web::listen(endpoint, list, not_ready, shutdown.clone()).await?;
            self.web.insert(endpoint, (paths, shutdown));
        }
        Ok(())
    }
}
