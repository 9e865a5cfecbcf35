//! Invariants that must hold in every run: one file and one row each.

mod election_safety;
mod leader_completeness;
mod lease_expiry;
mod linearizable_reads;
mod log_matching;
mod membership;
mod monotonic_revisions;
mod state_machine_safety;
mod watches;

use crate::evidence::Evidence;

pub struct Invariant {
    pub name: &'static str,
    /// Returns descriptions of all violations.
    pub violations: fn(&Evidence) -> Vec<String>,
}

pub const INVARIANTS: &[Invariant] = &[
    Invariant { name: "election safety", violations: election_safety::violations },
    Invariant { name: "log matching", violations: log_matching::violations },
    Invariant { name: "leader completeness", violations: leader_completeness::violations },
    Invariant { name: "state machine safety", violations: state_machine_safety::violations },
    Invariant { name: "linearizable reads", violations: linearizable_reads::violations },
    Invariant {
        name: "watches without gaps, reordering or duplicates",
        violations: watches::violations,
    },
    Invariant { name: "monotonic revisions", violations: monotonic_revisions::violations },
    Invariant { name: "lease expiry", violations: lease_expiry::violations },
    Invariant { name: "membership", violations: membership::violations },
];
