//! The object model of Kubernetes: encodings, defaults, validation, patches, selectors, tables, discovery and OpenAPI.
//!
//! The facts registry (`facts`) has all built-in types (fields, protobuf numbers, defaults, merge rules) and resources
//! (verbs, columns). An object is a `serde_json::Value`, and its type is data, so that the same code serves custom
//! resources. What depends on the kind is in `kinds`, one file for each.
//!
//! The crate has no I/O and no asynchronous code. Storage, HTTP, admission and authorization are in the `server` crate.

/// The release of Kubernetes whose API is implemented.
pub const KUBERNETES_VERSION: &str = "v1.37.2";

pub mod facts;

pub mod fields;

pub mod codec;

pub mod defaults;

pub mod meta;

pub mod status;

pub mod selector;

pub mod quantity;

pub mod device_quota;

pub mod cron;

pub mod validation;

pub mod warnings;

pub mod go_text;

pub mod patch;

pub mod discovery;

pub mod openapi;

pub mod table;

pub mod admission_expressions;

pub mod cel_library;

pub mod schema;

mod kinds;
pub use kinds::row_of_kind;

mod shared;

pub mod bootstrap;

pub mod bootstrap_token;

pub mod node_certificates;

pub mod placement;

pub mod policy_views;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod testdata;
