//! `/debug/vars`: the variables that etcd publishes with Go's package expvar, except those of the
//! Go runtime.

use consensus::Role;
use serde_json::{Value, json};
use stdx::metrics::process;

use crate::member::Components;

pub(crate) fn text(inner: &Components) -> String {
    let arguments: Vec<_> =
        std::env::args_os().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let vars = json!({
        "cmdline": arguments,
        "file_descriptor_limit": process::descriptor_limit(),
        "raft.status": status(inner),
    });
    format!("{vars:#}\n")
}

/// Status of consensus in the format of etcd's raft library.
fn status(inner: &Components) -> Value {
    let status = inner.consensus.status();
    let state = match status.role {
        Role::Leader => "StateLeader",
        Role::Follower | Role::Learner => "StateFollower",
        Role::Candidate => "StateCandidate",
    };
    json!({
        "id": format!("{:x}", status.id),
        "term": status.term,
        "commit": status.committed,
        "applied": status.applied,
        "lead": format!("{:x}", status.leader.unwrap_or(0)),
        "raftState": state,
    })
}
