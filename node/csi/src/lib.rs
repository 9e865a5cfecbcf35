//! Drivers of the Container Storage Interface on a node.
//!
//! A driver runs as a Pod and serves gRPC on a Unix socket. Its registrar puts another socket into the agent's directory
//! of plugins; [`registration`] finds it there and notifies the registrar. A [`Driver`] then mounts volumes in two steps:
//! it stages a volume once per node, and publishes it once per Pod.
//!
//! This crate implements the sockets and calls; the node agent maps volumes to Pods.

mod driver;
pub mod registration;

pub use driver::{Access, Driver, Error, Failure, NodeInfo, Volume, connect};

/// Messages and clients, generated from `protos/`.
#[allow(clippy::all, clippy::pedantic, clippy::excessive_nesting, reason = "generated")]
pub mod pb {
    tonic::include_proto!("csi.v1");

    pub mod registration {
        tonic::include_proto!("pluginregistration");
    }
}
