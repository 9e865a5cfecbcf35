//! Collects the connections of a node while a client asks for them.
//!
//! A request for a report starts a *session* or renews its *lease*. The session is a thread that follows the kernel's
//! connection tracking in the node's network namespace, through which all traffic of Pods is routed:
//!
//! 1. It lists the table once, for the connections that are older, and then gets an event for each new one.
//! 2. Once a *tick*, it looks up the entries of new and active connections by their addresses, for state and bytes.
//!    Events can't give those: counters come only when an entry is destroyed, two minutes after a TCP connection has
//!    ended. Lists can't either: at 1,000 connections a second, the table has 120,000 ended ones.
//! 3. It finds the *owner* of each local end: the Pod by the address, container and process by the socket's inode.
//! 4. It adds the connection to an *edge*, which is everything but the source port, and publishes the edges.
//!
//! Packets that network policies drop get no entry; their rules log them to the session.
//!
//! Not handled: traffic on loopback, protocols without ports, and CNI plugins that bypass the node's connection tracking.

mod collector;
mod connections;
mod denials;
mod edges;
mod error;
mod kernel_settings;
mod node;
mod owners;
mod processes;
mod session;
mod sockets;
#[cfg(test)]
mod tests;

pub use collector::Collector;
pub use flows_api::Direction;
pub use flows_api::report::PodName;
pub use node::{Container, Node, Pod};
