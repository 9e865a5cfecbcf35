//! `--force-new-cluster`: the survivor of a lost majority continues alone.
//!
//! The flag tends to stay in a configuration. After a power failure, the first member to return could not tell that from
//! another loss of the majority. So the flag counts only at the first of consecutive starts that have it, and even then
//! not while the cluster can work.

use std::{collections::BTreeMap, io, pin::pin, sync::Arc};

use futures::StreamExt;
use openraft::{RaftLogReader, storage::RaftLogStorage};
use proto::peer::{MembershipResponse, incarnation::Exclusion, membership_response::Freshness};

use crate::{
    Config, Error, StateMachine, discovery,
    identity::Identity,
    log::LogStore,
    removed_members,
    types::{LogId, Membership, Node, RaftEntry, RaftPayload, SnapshotMeta, Vote},
    wire,
};

const ADVICE: &str = "Remove the flag. To force a new cluster, stop all other members, start this one \
                      once without the flag, then with it";

/// Forces a new cluster, if the configuration newly asks for it and the old one cannot work.
pub(crate) async fn run_if_requested(
    config: &Config,
    tls: Option<&Arc<rustls::ClientConfig>>,
    log: &mut LogStore,
    machine: &dyn StateMachine,
    identity: &Identity,
) -> Result<(), Error> {
    if config.force_new_cluster {
        if identity.incarnations.record().had_force_flag {
            tracing::warn!("--force-new-cluster ignored: the last start had it too. {ADVICE}");
        } else {
            let applied = machine.meta().and_then(wire::decode_meta).map_err(failed)?;
            recover(config, tls, log, &applied, identity).await?;
        }
    }
    // Last, so that an interrupted recovery is repeated.
    identity.incarnations.update(|record| record.had_force_flag = config.force_new_cluster).await
}

async fn recover(
    config: &Config,
    tls: Option<&Arc<rustls::ClientConfig>>,
    log: &mut LogStore,
    applied: &SnapshotMeta,
    identity: &Identity,
) -> Result<(), Error> {
    let logged = log.get_log_state().await.map_err(failed)?.last_log_id;
    let Some(last) = logged.max(applied.last_log_id) else { return Ok(()) };
    let (newest, mut others) = read_members(log, applied, last).await.map_err(failed)?;
    let own = others.remove(&config.id);
    let urls: Vec<_> = others.values().map(|node| node.peer_urls.clone()).collect();
    let (mut responses, _) = discovery::ask(config, tls, &urls).await;
    responses.retain(|response| Some(response.cluster) == identity.cluster());
    if let Some(reason) = objection(config.id, &newest, &responses) {
        let refusal = format!("--force-new-cluster refused: {reason}");
        // At another address this may be a copy of a running member, which must not take part.
        if !own.is_some_and(|own| own.peer_urls.iter().any(|url| config.peer_urls.contains(url))) {
            return Err(Error::Config(format!("{refusal}. Stop them, or restore a snapshot")));
        }
        // No exit: a service manager would repeat the start until the others happen to be down.
        tracing::error!("{refusal}; starting as an ordinary member. {ADVICE}");
        return Ok(());
    }
    removed_members::add(log, others.into_keys().collect()).await.map_err(failed)?;
    let saving = identity.incarnations.update(|record| {
        record.recovery = stdx::simulated::random().max(1);
        record.is_survivor = true;
    });
    saving.await?;
    if logged < Some(last) {
        // The member failed just after it had installed a snapshot.
        log.purge(last).await.map_err(failed)?;
    }
    continue_alone(config, log, last).await?;
    let saving = identity.incarnations.update(|record| {
        record.peers.clear();
        record.set_exclusion(Exclusion::None);
    });
    saving.await
}

/// Returns the newest membership, and the members of all memberships from the applied one on.
pub(crate) async fn read_members(
    log: &mut LogStore,
    applied: &SnapshotMeta,
    last: LogId,
) -> io::Result<(Membership, BTreeMap<u64, Node>)> {
    let mut memberships = vec![applied.last_membership.membership().clone()];
    let first = applied.last_log_id.map_or(0, |log| log.index + 1);
    let mut entries = pin!(log.entries_stream(first..last.index + 1).await);
    while let Some(entry) = entries.next().await {
        if let RaftPayload::Membership(membership) = entry?.payload {
            memberships.push(membership);
        }
    }
    let nodes = memberships.iter().flat_map(Membership::nodes);
    let members = nodes.map(|(id, node)| (*id, node.clone())).collect();
    Ok((memberships.pop().unwrap_or_default(), members))
}

/// Reason why the cluster needs no recovery, by the responses of the other members.
fn objection(
    own: u64,
    newest: &Membership,
    responses: &[MembershipResponse],
) -> Option<&'static str> {
    if responses.iter().any(|response| response.freshness() == Freshness::Current) {
        return Some("the other members have a leader");
    }
    // Older versions respond without their id.
    let unnamed = responses.iter().filter(|response| response.id == 0).count();
    let runs = |id: &&u64| **id == own || responses.iter().any(|response| response.id == **id);
    let mut sets = newest.get_joint_config().iter();
    let has_majority = sets.all(|set| set.iter().filter(runs).count() + unnamed > set.len() / 2);
    (has_majority && !responses.is_empty()).then_some("enough other members run for a majority")
}

/// Makes this member the only one of its cluster, in a new term.
///
/// All entries of its log count as committed: those behind its committed position may have been acknowledged.
async fn continue_alone(config: &Config, log: &LogStore, last: LogId) -> Result<(), Error> {
    let term = log.term().max(last.leader_id.term) + 1;
    let node = Node {
        name: config.name.clone(),
        peer_urls: config.peer_urls.clone(),
        auto_promote: false,
    };
    let nodes = BTreeMap::from([(config.id, node)]);
    let members = Membership::new(vec![[config.id].into()], nodes)
        .map_err(|error| Error::Config(error.to_string()))?;
    let entry = RaftEntry {
        log_id: LogId::new_term_index(term, last.index + 1),
        payload: RaftPayload::Membership(members),
    };
    log.force(entry, Vote::new(term, config.id)).await.map_err(failed)?;
    tracing::warn!(member = format!("{:x}", config.id), term, "forced a new cluster of one member");
    Ok(())
}

fn failed(source: io::Error) -> Error {
    Error::io("forcing a new cluster", source)
}
