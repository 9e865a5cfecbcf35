//! Admission webhooks: servers of users that complete or refuse writes.
//!
//! Both kinds of configurations are followed in the store and compiled once per change. Mutating webhooks are called one
//! after another, each with what the ones before made of the object; validating ones at once. A webhook is called for
//! the version that its rules name, at a URL or at a Service, over a connection that is kept ([`crate::backend`]).

mod call;
mod configuration;
mod mutating;
pub(super) mod review;
mod validating;

pub(crate) use self::configuration::Webhooks;
pub(super) use self::{
    mutating::{MutatingWebhook, complete},
    validating::ValidatingWebhook,
};
