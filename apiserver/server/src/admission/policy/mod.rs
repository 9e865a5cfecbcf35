//! Admission policies: CEL expressions of users that validate or change writes.
//!
//! A policy takes effect through its bindings, which narrow the writes that it applies to and name its parameters.
//! Policies and bindings are followed in the store and compiled once per change ([`Policies`]).
//!
//! An expression that fails counts as a rejection, or as none with `failurePolicy: Ignore`.

mod compiled;
mod dispatch;
mod mutating;
mod parameters;
mod registry;
mod validating;

pub(crate) use self::registry::Policies;
pub(super) use self::{mutating::MutatingPolicy, validating::ValidatingPolicy};
