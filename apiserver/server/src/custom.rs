//! Custom resources: kinds that CustomResourceDefinitions add while the server runs.
//!
//! Every replica follows the definitions in the store ([`registry`]) and compiles each into the same [`Kind`]s that serve
//! built-in resources, so that all verbs, patches, watches and admission work for both. Three things keep replicas in
//! step without any message between them:
//!
//! * A request for an unknown resource first looks for a definition in the store, and waits until this replica serves it
//!   ([`Registry::catch_up`]).
//! * A write of a custom object is committed only if its definition is still the one that checked it
//!   ([`guard`](crate::kind::custom::CustomKind::guard)); otherwise the request runs again with the new definition.
//! * An object that was stored before the last change of its schema is pruned and defaulted when it is read
//!   ([`converter`]).
//!
//! The replica that leads the store also accepts names, sets conditions and removes the objects of deleted definitions
//! ([`controller`]).

mod controller;
mod converter;
pub(crate) mod documents;
mod registry;
mod strategy;

use client::Client;
use std::sync::Arc;
use stdx::Shutdown;

pub(crate) use self::registry::Registry;

/// Follows the definitions until shutdown, and looks after them while this replica leads the store.
pub(crate) fn start(registry: &Arc<Registry>, loopback: Client, shutdown: &Shutdown) {
    registry.follow(shutdown);
    let reconciling = controller::run(registry.clone(), loopback, shutdown.clone());
    stdx::task::spawn("custom-resource-definitions", reconciling);
}
