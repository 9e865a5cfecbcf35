//! The server: applies the Corefile, and applies it again after changes.

use crate::corefile::{self, Block};
use crate::kubernetes::watch::Watch;
use crate::listen::{self, Zones};
use crate::plugins::loops::PendingQueries;
use crate::plugins::reload;
use crate::server_config::ServerConfig;
use crate::sockets::{self, Endpoint};
use crate::{Config, Error, fallback, metrics, web};
use arc_swap::ArcSwap;
use client::Informers;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use stdx::{FailureLog, Shutdown};

/// Running server.
#[derive(Default)]
struct Server {
    /// Triggered after the lameduck duration.
    shutdown: Shutdown,
    pending: Arc<PendingQueries>,
    watch: Option<Arc<Watch>>,
    /// Zones by address, with a handle that closes its sockets.
    dns: BTreeMap<Endpoint, (Zones, Shutdown)>,
    web: BTreeMap<Endpoint, (web::Paths, Shutdown)>,
    readiness: Arc<Mutex<Readiness>>,
    /// The applied Corefile; empty with a fallback.
    blocks: Vec<Block>,
    lameduck: Duration,
    reload: Option<reload::Settings>,
}

/// State of `/ready`.
#[derive(Default)]
struct Readiness {
    /// Records of the cluster, if the Corefile uses them.
    watch: Option<Arc<Watch>>,
    /// Whether the server has a [`fallback`] that has not been needed yet.
    is_standby: bool,
}

impl Readiness {
    /// The reason for being unready; empty if there is none.
    fn check(&mut self) -> &'static str {
        match &self.watch {
            Some(watch) if !watch.has_synced() => return "kubernetes",
            Some(watch) if self.is_standby && !watch.records.read().has_ready_dns_server() => {
                tracing::warn!("no other DNS replica is ready; serving with a fallback Corefile");
                self.is_standby = false;
            }
            _ => {}
        }
        if self.is_standby { "invalid Corefile" } else { "" }
    }
}

/// Runs until the shutdown, plus the `lameduck` duration.
pub(crate) async fn run(
    config: Config,
    has_fallback: bool,
    shutdown: Shutdown,
) -> Result<(), Error> {
    let mut server = Server::default();
    let mut failures = FailureLog::new("applying the Corefile");
    if let Err(error) = server.load(&config) {
        if !has_fallback || !server.fall_back(&config) {
            return Err(error);
        }
        failures.failed(stdx::chain(&error));
    }
    tracing::info!(ports = ?server.ports(), "serving DNS");
    while let Some(settings) = server.reload {
        if shutdown.guard(tokio::time::sleep(settings.next_delay())).await.is_none() {
            break;
        }
        let loaded = server.load(&config);
        failures.record(&loaded);
        match loaded {
            Ok(true) => tracing::info!("applied the changed Corefile"),
            Ok(false) => {}
            Err(_) => metrics::reload_failed(),
        }
    }
    shutdown.triggered().await;
    // Clients learn about the shutdown before the server stops.
    tokio::time::sleep(server.lameduck).await;
    server.shutdown.trigger();
    Ok(())
}

impl Server {
    /// Applies the Corefile if it has changed, and returns whether it has.
    fn load(&mut self, config: &Config) -> Result<bool, Error> {
        let blocks = corefile::load(&config.corefile)?;
        if blocks == self.blocks {
            return Ok(false);
        }
        self.apply(config, &blocks)?;
        self.blocks = blocks;
        self.readiness.lock().is_standby = false;
        Ok(true)
    }

    /// Applies the first fallback that works, and returns whether there is one.
    fn fall_back(&mut self, config: &Config) -> bool {
        self.readiness.lock().is_standby = true;
        let invalid = stdx::file::read_text(&config.corefile).unwrap_or_default();
        let is_applied = fallback::corefiles(&invalid).iter().any(|text| {
            corefile::parse(text, stdx::file::parent(&config.corefile))
                .is_ok_and(|blocks| self.apply(config, &blocks).is_ok())
        });
        self.reload = Some(reload::Settings::FASTEST);
        is_applied
    }

    fn ports(&self) -> BTreeSet<u16> {
        self.dns.keys().map(|(_, port)| *port).collect()
    }

    /// Applies a configuration, or changes nothing. Sockets that are still used stay open.
    fn apply(&mut self, config: &Config, blocks: &[Block]) -> Result<(), Error> {
        let path = config.corefile.display().to_string();
        let mut new = ServerConfig::read(blocks, stdx::file::parent(&config.corefile), config.port)
            .map_err(|error| Error::Corefile { path, error })?;
        if self.watch.is_none() && new.uses_kubernetes() {
            let informers = Informers::new((config.client)()?, self.shutdown.clone());
            self.watch = Some(Arc::new(Watch::start(informers)));
        }
        let watch = self.watch.clone().filter(|_| new.uses_kubernetes());
        let mut zones = new.take_zones(watch.as_ref(), &self.pending);

        let (mut dns_sockets, mut ports) = (Vec::new(), self.ports());
        for &at in zones.keys().filter(|at| !self.dns.contains_key(at)) {
            let owns_port = !ports.insert(at.1);
            dns_sockets.push((at, sockets::udp(at, owns_port)?, sockets::tcp(at, owns_port)?));
        }
        let mut web_sockets = Vec::new();
        let mut ports: BTreeSet<u16> = self.web.keys().map(|(_, port)| *port).collect();
        for &at in new.web.keys().filter(|at| !self.web.contains_key(at)) {
            web_sockets.push((at, sockets::tcp(at, !ports.insert(at.1))?));
        }

        // Nothing fails from here on.
        (self.lameduck, self.reload) = (new.lameduck, new.reload);
        self.readiness.lock().watch = watch;
        update(&mut self.dns, &mut zones);
        update(&mut self.web, &mut new.web);
        for ((at, udp, tcp), zones) in dns_sockets.into_iter().zip(zones.into_values()) {
            let (zones, stop) = (Arc::new(ArcSwap::from_pointee(zones)), self.shutdown.child());
            listen::serve(udp, tcp, zones.clone(), stop.clone());
            self.dns.insert(at, (zones, stop));
        }
        for ((at, tcp), paths) in web_sockets.into_iter().zip(new.web.into_values()) {
            let (paths, stop) = (Arc::new(ArcSwap::from_pointee(paths)), self.shutdown.child());
            let readiness = self.readiness.clone();
            web::serve(
                tcp,
                paths.clone(),
                Arc::new(move || readiness.lock().check().to_owned()),
                stop.clone(),
            );
            self.web.insert(at, (paths, stop));
        }
        Ok(())
    }
}

/// Moves the content for open addresses out of `new`, and closes the addresses without content.
fn update<T>(
    open: &mut BTreeMap<Endpoint, (Arc<ArcSwap<T>>, Shutdown)>,
    new: &mut BTreeMap<Endpoint, T>,
) {
    open.retain(|at, (content, stop)| {
        match new.remove(at) {
            Some(new) => content.store(Arc::new(new)),
            None => stop.trigger(),
        }
        !stop.is_triggered()
    });
}

#[cfg(test)]
mod tests;
