//! The provider `metal`: load balancers without a cloud.
//!
//! A Service gets an address from a [`Pool`], or without a pool the addresses of the nodes. Its status is the only
//! record of that. The nodes [`announce`] the addresses from the pool, and their service proxies forward the packets.

mod allocation;
pub mod announce;
mod assignment;
mod balancers;
mod node_addresses;
mod nodes;
mod pool;
mod settings;

pub use pool::Pool;
pub use settings::{config_map, read_pool};

use crate::provider::{Definition, Error};

pub(crate) const DEF: Definition = Definition {
    name: assignment::PROVIDER,
    initializes_nodes: false,
    validate: |config| match config.trim() {
        "" => Ok(()),
        _ => Err(Error::Invalid(format!(
            "provider metal reads no file: its settings are in ConfigMap kube-system/{}",
            settings::NAME
        ))),
    },
    build: |context| Box::pin(balancers::build(context)),
};

#[cfg(test)]
mod tests;
