//! Clusters that replace others.
//!
//! A cluster that is restored from a snapshot has a new id. If most members of its predecessor return, they have a
//! quorum of their own, and clients would see two clusters. So the restored member knows the ids of its predecessors,
//! and rejects their members as [left behind](crate::incarnation), which ends them for good.
//!
//! Not handled: old members that don't reach the restored one at a peer URL that they know.

use std::io;

use proto::peer::incarnation::Exclusion;

use crate::{
    Config, Error, Member, StateMachine, forced_recovery, identity::Identity, incarnation,
    log::LogStore, types, wire,
};

/// Ids of the cluster of a stopped member, and of the clusters that it has replaced.
pub async fn read_lineage(config: &Config) -> Result<Vec<u64>, Error> {
    let log = LogStore::open(config).await.map_err(failed)?;
    let own = Identity::saved(&log)?.map(|(_, cluster)| cluster);
    let lineage = own.into_iter().chain(Identity::saved_predecessors(&log)?).collect();
    log.close().await.map_err(failed)?;
    Ok(lineage)
}

/// Makes `force_new_cluster` count at the next start of a stopped member. Returns the newest members that it knows.
pub async fn prepare_forced_start(
    config: &Config,
    machine: &dyn StateMachine,
) -> Result<Vec<Member>, Error> {
    let mut log = LogStore::open(config).await.map_err(failed)?;
    log.check_state(machine).map_err(failed)?;
    let identity = Identity::load(config, &log).await?;
    let exclusion = identity.incarnations.record().exclusion();
    // A member that was left behind still has its data, and the recovery may have been a mistake.
    if exclusion == Exclusion::Wiped {
        return Err(Error::Config(incarnation::explain(exclusion, identity.id())));
    }
    identity.incarnations.update(|record| record.had_force_flag = false).await?;
    let applied = machine.meta().and_then(wire::decode_meta).map_err(failed)?;
    let last = log.last().max(applied.last_log_id);
    let last = last.ok_or_else(|| Error::Config("the member has no data".to_owned()))?;
    let (newest, _) =
        forced_recovery::read_members(&mut log, &applied, last).await.map_err(failed)?;
    log.close().await.map_err(failed)?;
    Ok(types::members(&newest))
}

fn failed(source: io::Error) -> Error {
    Error::io("reading the log", source)
}
