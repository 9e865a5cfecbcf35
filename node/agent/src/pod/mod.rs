//! The Pods of this node. Decisions are pure functions ([`plan`], [`admission`], [`status`]); a
//! [`worker`] per Pod takes the steps.

pub(crate) mod admission;
mod api_object;
pub(crate) mod container_config;
mod container_start;
mod container_stop;
pub(crate) mod crash_loop_backoff;
mod dns;
pub(crate) mod downward_api;
mod env;
mod env_file;
pub(crate) mod ephemeral_storage;
mod expansion;
pub(crate) mod handle;
pub(crate) mod host_port;
mod image_pull;
pub(crate) mod lease_expiry;
mod lifecycle_hooks;
pub(crate) mod manager;
mod networking;
pub(crate) mod plan;
mod probe;
mod qos;
mod resize;
mod restart_all;
pub(crate) mod runtime_pod;
mod sandbox;
pub(crate) mod security_context;
mod service_env;
pub(crate) mod single_instance;
pub(crate) mod spec;
pub(crate) mod status;
mod status_writer;
mod termination_message;
pub(crate) mod worker;
pub(crate) mod worker_state;
pub(crate) mod workers;
