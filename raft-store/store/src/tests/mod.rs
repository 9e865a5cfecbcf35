//! Tests of whole members and clusters, with their sockets, disks and clients.

mod auth;
pub(crate) mod cluster;
mod compaction;
mod concurrency;
mod corruption;
mod damage;
mod disk_space;
mod etcd_interoperability;
mod gateway;
mod kv;
mod lease;
mod maintenance;
mod membership;
mod memory_budget;
mod metrics;
mod range_stream;
mod replacement;
mod replication;
mod snapshots;
mod watch;
