//! The etcd-compatible store: keys with revisions, watches, leases, users and roles, replicated by
//! Raft and stored in RocksDB. The process that runs a member uses its [`Handle`], others the etcd
//! v3 API. Knows nothing of Kubernetes.
//!
//! ```text
//! grpc/, gateway/, http ──▶ Handle ──▶ proposals ──▶ consensus (Raft log, one fsync per group)
//!                            │  ▲                        │ committed entries, in order
//!                     range  │  │ results                ▼
//!                            ▼  └─────────────── state_machine ──▶ state (index, RocksDB, no WAL)
//!                          state                         │ events
//!                                                        ▼
//!                          watch::Watcher ◀──────── watch::Hub
//! ```
//!
//! # Definitions
//!
//! * A *revision* counts the write transactions of the whole store, from 1. All changes of one
//!   transaction share it.
//! * A *version* is one value, or the deletion, of one key.
//! * *Compaction* removes history: below the compacted revision, only the newest version of each
//!   key is kept.
//!
//! # Chapters
//!
//! * [`watch`]: how a watch continues on another member at the same revision.
//! * [`disk_space`]: full disks and the database quota.
//! * [`corruption`]: members whose data has diverged.
//! * [`auth`]: users, roles and permissions.

mod apply;
mod auth;
mod auto_compaction;
mod compaction_hashes;
mod config;
mod corruption;
mod cors;
mod disk_space;
mod dump;
mod error;
mod export;
#[cfg(test)]
mod fuzz;
mod gateway;
mod grpc;
mod handle;
mod hash;
mod http;
mod leadership;
mod lease;
mod member;
mod membership;
mod memory_budget;
mod metrics;
mod pending;
mod proposals;
mod read_barrier;
pub mod recovery;
mod replacement;
mod serve;
pub mod snapshot;
mod snapshot_file;
mod state;
mod state_machine;
mod validation;
mod watch;

pub use auth::AuthError;
pub use auto_compaction::AutoCompaction;
pub use config::{
    Config, DEFAULT_AUTH_TOKEN, DEFAULT_AUTH_TOKEN_TTL, DEFAULT_BCRYPT_COST, DEFAULT_MAX_LEARNERS,
    DEFAULT_MAX_REQUEST_BYTES, DEFAULT_MAX_TXN_OPS, DEFAULT_RANGE_BYTES,
};
pub use consensus::{Faults, Initial, Member, PeerTls, Role, Status};
pub use cors::CorsConfig;
pub use dump::dump_log;
pub use error::Error;
pub use export::export;
pub use handle::Handle;
pub use member::{start, start_on};
pub use metrics::exposition::set_extra_metrics;
pub use serve::{Address, Listen, Serves, Serving, bind, serve, serve_on};
pub use watch::{WatchBatch, WatchEvent, WatchSpec, Watcher};

/// The etcd version whose API this is, as clients parse it.
pub const VERSION: &str = "3.7.1";

#[cfg(test)]
mod tests;
