//! Lease expiry: the leader alone has a timer for each lease, and revokes expired leases through
//! the Raft log, so that all members delete their keys at the same revision.
//!
//! A new leader restarts every timer with the lease's full time to live, or with the rest that was
//! [checkpointed](checkpoints), once it has applied every entry from before its term. A revocation
//! is proposed for the leader's own term: it has no effect if another member leads by then.

pub(crate) mod checkpoints;
mod client;
mod deadlines;
pub(crate) mod expiry;
mod lessor;

pub(crate) use self::deadlines::MAX_TTL_SECONDS;
pub(crate) use client::LeaseClient;
pub(crate) use lessor::Lessor;
