//! Drivers of the Container Storage Interface on a node.
//!
//! A driver runs as a Pod and serves gRPC on a Unix socket. Its registrar puts another socket into the agent's directory
//! of plugins; [`registration`] finds it there and says so to the driver. A [`Driver`] then mounts volumes in two steps:
//! it stages a volume once per node, and publishes it once per Pod.
//!
//! This crate knows sockets and calls. Which volume belongs to which Pod is the node agent's business.

mod driver;
pub mod registration;

pub use driver::{Access, Driver, Error, Failure, NodeInfo, Volume};

/// Messages and clients, generated from `protos/`.
#[allow(clippy::all, clippy::pedantic, clippy::excessive_nesting, reason = "generated")]
pub mod pb {
    tonic::include_proto!("csi.v1");

    pub mod registration {
        tonic::include_proto!("pluginregistration");
    }
}
