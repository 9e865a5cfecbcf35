//! The aggregation layer: APIServices whose group-versions are served by API servers of users, such as metrics-server.
//!
//! Every replica follows the APIServices ([`registry`]) and passes requests for their group-versions on ([`proxy`]), with the
//! user's name in headers that this server vouches for by its front-proxy certificate ([`front_proxy`]). Each replica asks
//! these servers for their resources, to list them in its own discovery; the replica that leads the store also writes
//! whether they are available ([`availability`]).

mod authentication_trust;
mod availability;
pub(crate) mod documents;
mod front_proxy;
mod metrics_addon;
pub(crate) mod openapi;
pub(crate) mod proxy;
mod registry;

use client::Client;
use std::sync::Arc;
use stdx::Shutdown;

pub(crate) use self::registry::{Registry, Service};
use crate::config::Config;
use crate::storage::{follow, keys};

/// API group of APIServices.
pub(crate) const GROUP: &str = "apiregistration.k8s.io";

/// Follows the APIServices, checks their servers and renews the front-proxy certificate until shutdown.
pub(crate) fn start(
    registry: &Arc<Registry>,
    config: Arc<Config>,
    loopback: Client,
    shutdown: &Shutdown,
) {
    let prefix = keys::prefix(&keys::folder(GROUP, "apiservices"), None);
    let (storage, backends) = (registry.storage.clone(), registry.backends.clone());
    let following = follow::follow(storage.clone(), prefix, registry.clone(), shutdown.clone());
    stdx::task::spawn("api-services", following);
    let route = registry::AddonRoute(registry.clone());
    let following =
        follow::follow(storage.clone(), registry::AddonRoute::key(), route, shutdown.clone());
    stdx::task::spawn("metrics-addon", following);
    let renewing = front_proxy::run(config, storage, backends, loopback, shutdown.clone());
    stdx::task::spawn("front-proxy", renewing);
    let checking = availability::run(registry.clone(), shutdown.clone());
    stdx::task::spawn("api-service-availability", checking);
}
