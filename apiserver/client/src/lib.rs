//! API client of all components: typed verbs over two transports, and the building blocks of
//! controllers.
//!
//! A [`Client`] sends requests through a [`Transport`]: over HTTPS to any of several masters
//! ([`remote`]), or as a call into the handler chain of the API server in the same process. Above
//! it are watches ([`watch`]), informers ([`Informers`]), work queues ([`queue`]), events
//! ([`events`]) and leader election ([`election`]). Every layer fails over: a request or a watch
//! that loses its master continues at another.

mod client;
pub mod cloud_provider;
pub mod csi_migration;
pub mod election;
mod error;
pub mod events;
mod informer;
mod json;
mod kind;
pub mod kubeconfig;
pub mod metrics;
mod options;
pub mod pod;
pub mod queue;
pub mod remote;
pub mod resource_claim;
pub mod reviews;
pub mod selector;
pub mod self_fencing;
#[cfg(test)]
mod testing;
pub mod toleration;
mod transport;
pub mod watch;

pub use client::{Client, read_response};
pub use error::Error;
pub use informer::{Change, Informer, Informers, Selection};
pub use json::Json;
pub use kind::{Kind, Partial, Resource};
pub use options::{DeleteOptions, List, ListOptions, Patch, Propagation};
pub use remote::{Config, Identity, Tls, UserConfig};
pub use transport::{FENCE, SESSION, Transport};
