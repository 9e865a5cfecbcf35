//! Clusters in one process, over real sockets with TLS and with logs on disk.

#![allow(clippy::print_stdout, reason = "prints measured times")]

pub(crate) mod cluster;
mod disks;
mod early_commits;
mod failover;
mod membership;
mod proposals;
mod released_protocol;
mod slow_links;
mod snapshots;
