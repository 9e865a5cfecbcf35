//! Consensus: keeps a state machine equal on all members of a cluster, by Raft.
//!
//! It knows nothing about keys and values. [`start`] opens the log, joins the other members and
//! returns a [`Handle`]; committed entries go to the [`StateMachine`]. The Raft core is openraft,
//! which no other crate gets to see.
//!
//! ```text
//! Handle::propose ──▶ proposals ──▶ openraft ──▶ log ──▶ segment files (group commit)
//!                         │            │
//!                         │            └──▶ adapter ──▶ StateMachine::apply
//!                         └ follower: peers ──▶ leader
//! ```
//!
//! | topic | module |
//! |---|---|
//! | how a failed leader is detected and replaced | [`failure_detection`] |
//! | group commit, fsync | `log::writer` |
//! | writes through followers in one round trip | [`early_commit`] |
//! | linearizable reads | [`read_index`] |
//! | requests through elections, without taking effect twice | [`proposals`] |
//! | adding, promoting and removing members | [`membership`], [`removed_members`] |
//! | joining and wiped members; a lost majority | [`discovery`], [`incarnation`], [`forced_recovery`] |
//! | messages between members; the task that runs Raft | [`net`], [`task_group`] |
//! | snapshots | [`adapter`], [`snapshot`], [`incoming_snapshots`] |
//! | full and slow disks | [`reserve`], [`disk_space`], [`slow_disk`] |
//! | states that differ between members | [`health`] |
//! | what runs in a member, and how it ends | [`components`], [`lifecycle`] |

mod adapter;
mod bootstrap;
mod components;
mod config;
mod damage;
mod discovery;
mod disk_space;
mod early_commit;
mod environment;
mod error;
mod failure_detection;
mod forced_recovery;
#[cfg(test)]
mod fuzz;
mod handle;
mod health;
mod identity;
mod incarnation;
mod incoming_snapshots;
mod leader_client;
mod leader_transfer;
mod leadership;
mod lifecycle;
mod log;
mod log_compaction;
mod membership;
mod net;
mod past_members;
mod peers;
mod proposals;
mod read_index;
mod removed_members;
mod replica;
mod reserve;
mod runtime;
mod slow_disk;
mod snapshot;
mod start;
mod state_machine;
mod status;
mod succession;
mod task_group;
mod types;
mod wire;

pub use crate::config::PROPOSE_TIMEOUT;
pub use bootstrap::{create_restored_log, create_successor_log};
pub use config::{
    Config, DEFAULT_ELECTION, DEFAULT_HEARTBEAT, DEFAULT_KEEP_ENTRIES, Initial, Member, PeerTls,
    cluster_id, member_id,
};
pub use damage::{DAMAGE_ADVICE, damaged, with_advice};
pub use environment::{Environment, Io, LogDisk, Network, Visit, Write};
pub use error::Error;
pub use handle::{Handle, WeakHandle};
pub use log::{Faults, Fsyncs, read_committed};
pub use reserve::{FullDiskTimer, Reserve, is_full, storage_error};
pub use start::{listen, start, start_on};
pub use state_machine::{Entry, LeaderService, Payload, StateMachine};
pub use status::{Divergence, Role, Status};
pub use succession::{prepare_forced_start, read_lineage};

#[cfg(test)]
mod tests;
