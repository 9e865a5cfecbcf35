//! Machines of a permanent cluster: `trireme init` creates it, `trireme join` adds further ones.
//!
//! ```text
//! /etc/trireme/server.yaml   flags of `trireme server` on this machine
//!             /node.yaml     flags of `trireme node`
//!             /joining       marker of an unfinished `init` or `join`
//! /var/lib/trireme/pki       certificates
//!                 /admin.conf, kubelet.conf, proxy.conf, bootstrap-kubelet.conf: kubeconfigs
//! ```
//!
//! All masters are equal once joined: each has the authorities' keys, and every kubeconfig lists all masters.

pub(crate) mod address;
pub(crate) mod address_change;
pub(crate) mod files;
pub(crate) mod forget;
pub(crate) mod health;
pub(crate) mod init;
pub(crate) mod installation;
pub(crate) mod ip_families;
pub(crate) mod join;
pub(crate) mod join_string;
mod node_flags;
pub(crate) mod pki;
pub(crate) mod ports;
pub(crate) mod recover;
pub(crate) mod rejoin;
mod removal;
pub(crate) mod restored_store;
mod retry;
pub(crate) mod service;
pub(crate) mod service_command;
pub(crate) mod settings;
pub(crate) mod setup;
mod shared_certificates;
pub(crate) mod static_pods;
mod store_files;
pub(crate) mod store_members;
pub(crate) mod uninstall;
