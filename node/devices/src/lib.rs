//! Device plugins of a node: upstream's `pkg/kubelet/cm/devicemanager`.
//!
//! A *plugin* registers a *resource*, such as `nvidia.com/gpu`, and streams the list of its devices.
//! The [`Manager`] chooses devices for each container (an *allocation*) and asks the plugin for the
//! *edits* that bring them into the container: variables, mounts, device nodes and CDI names.
//!
//! Allocations are in a checkpoint. Edits are not, because they may not hold after a reboot: a new
//! agent asks for them again when the container next starts, and lets it wait for the plugin.
//!
//! Devices that the scheduler has allocated to ResourceClaims are in [`claims`].

mod authority;
pub mod claims;
pub mod drivers;
mod manager;
mod plugin;
mod pod_resources;
mod server;
mod state;
#[cfg(test)]
mod tests;

pub use manager::{Container, Error, Manager, Pod, Pods};
pub use pb::v1beta1::Edits;
pub use server::Server;
pub use state::Count;

/// Messages, clients and servers, generated from `protos/`.
#[allow(clippy::all, clippy::pedantic, clippy::excessive_nesting, reason = "generated")]
pub mod pb {
    pub mod v1beta1 {
        tonic::include_proto!("v1beta1");
    }

    pub mod dra {
        tonic::include_proto!("dra");
    }

    pub mod v1 {
        tonic::include_proto!("v1");
    }
}
