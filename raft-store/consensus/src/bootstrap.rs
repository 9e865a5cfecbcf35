//! First entries of a log: those of a new cluster, and of a cluster restored from a snapshot.

use std::{collections::BTreeMap, fs};

use bytes::Bytes;
use openraft::storage::RaftLogStorage;
use prost::Message as _;

use crate::{
    Config, Error, Initial,
    adapter::Raft,
    identity::Identity,
    log::LogStore,
    types::{LogId, Membership, Node, StoredMembership, Vote},
    wire,
};

/// Term and index of the restored state. No log has this entry, so that members that join later get
/// the state as a snapshot.
const RESTORED_STATE: (u64, u64) = (1, 1);

/// Writes the first log entry of a new cluster, which is the same on all its members.
pub(crate) async fn form_cluster(config: &Config, raft: &Raft) -> Result<(), Error> {
    let is_formed = raft.is_initialized().await.map_err(|error| Error::Fatal(error.to_string()))?;
    if is_formed || config.state == Initial::Existing {
        return Ok(());
    }
    let formed = raft.initialize(initial_voters(config)).await;
    formed.map_err(|error| Error::Fatal(error.to_string()))
}

fn initial_voters(config: &Config) -> BTreeMap<u64, Node> {
    let voters = config.initial.iter().filter(|member| !member.learner);
    voters
        .map(|member| {
            let (name, peer_urls) = (member.name.clone(), member.peer_urls.clone());
            (member.id, Node { name, peer_urls, auto_promote: false })
        })
        .collect()
}

/// Creates the log of a member whose cluster begins with a restored state, the same on all members.
///
/// Returns the [`meta`](crate::StateMachine::meta) that the state machine must have.
pub async fn create_restored_log(config: &Config) -> Result<Bytes, Error> {
    create_successor_log(config, &[]).await
}

/// [`create_restored_log`] for a cluster that ends the members of the clusters with these ids.
pub async fn create_successor_log(config: &Config, predecessors: &[u64]) -> Result<Bytes, Error> {
    config.check()?;
    let failed =
        |source| Error::io(format!("creating the log in {}", config.data_dir.display()), source);
    fs::create_dir_all(&config.data_dir).map_err(failed)?;
    let mut log = LogStore::open(config).await.map_err(failed)?;
    if log.get_log_state().await.map_err(failed)?.last_log_id.is_some() {
        return Err(Error::Config(format!("{} has a log already", config.data_dir.display())));
    }
    if !predecessors.is_empty() {
        Identity::write_predecessors(&log, predecessors).await?;
    }
    let identity = Identity::load(config, &log).await?;
    identity.incarnations.update(|record| record.is_restored = true).await?;
    let at = LogId::new_term_index(RESTORED_STATE.0, RESTORED_STATE.1);
    let voters = initial_voters(config);
    let first = voters.keys().next().copied().unwrap_or(config.id);
    log.save_vote(&Vote::new(at.leader_id.term, first)).await.map_err(failed)?;
    log.purge(at).await.map_err(failed)?;
    log.sync().await.map_err(failed)?;
    // Releases the lock now: the member may start at once.
    log.close().await.map_err(failed)?;
    let members = Membership::new(vec![voters.keys().copied().collect()], voters)
        .map_err(|error| Error::Config(error.to_string()))?;
    let stored = StoredMembership::new(Some(at), members);
    Ok(wire::applied_state(Some(&at), &stored).encode_to_vec().into())
}
