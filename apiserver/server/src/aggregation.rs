//! The aggregation layer: APIServices whose group-versions are served by API servers of users, such as metrics-server.
//!
//! Every replica follows the APIServices ([`registry`]) and passes requests for their group-versions on ([`proxy`]), with the
//! user's name in headers that this server vouches for by its front-proxy certificate ([`front_proxy`]). Each replica asks
//! these servers for their resources, to list them in its own discovery; the replica that leads the store also writes
//! whether they are available ([`availability`]).

mod authentication_trust;
mod availability;
pub(crate) mod documents;
pub(crate) mod front_proxy;
pub(crate) mod openapi;
pub(crate) mod proxy;
mod registry;

pub(crate) use self::registry::{Registry, Service};

/// API group of APIServices.
pub(crate) const GROUP: &str = "apiregistration.k8s.io";
