//! Identity of a member: its id and that of its cluster, saved beside the log.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use crate::{Config, Error, config, incarnation::Incarnations, log::LogStore};

/// Name of the note with the identity: both ids, big endian. A cluster id of 0 is not known yet.
const IDENTITY_NOTE: &str = "identity";
/// Name of the note with the ids of replaced clusters, big endian.
const PREDECESSORS_NOTE: &str = "predecessors";

/// Ids of this member and its cluster.
pub(crate) struct Identity {
    id: u64,
    /// 0 while unknown.
    cluster: AtomicU64,
    pub(crate) predecessors: Vec<u64>,
    pub(crate) incarnations: Arc<Incarnations>,
}

impl Identity {
    /// Reads the identity that was saved, or saves that of a founder.
    ///
    /// A member keeps its id when its addresses change. But if the configuration lists its earlier addresses as those
    /// of another member, the directory is that member's.
    pub(crate) async fn load(config: &Config, log: &LogStore) -> Result<Self, Error> {
        let saved = Self::saved(log)?;
        let (id, cluster) = saved.unwrap_or((config.id, config::cluster_id(&config.initial)));
        if saved.is_none() {
            Self::write(log, id, cluster).await?;
        }
        let incarnations = Arc::new(Incarnations::load(log).await?);
        let earlier = Some(incarnations.record().configured_id).filter(|id| *id != 0).unwrap_or(id);
        if earlier != config.id && config.initial.iter().any(|member| member.id == earlier) {
            return Err(Error::Config(format!(
                "{} holds the data of member {id:x}, not of {:x} ({})",
                config.data_dir.display(),
                config.id,
                config.name
            )));
        }
        incarnations.update(|record| record.configured_id = config.id).await?;
        let predecessors = Self::saved_predecessors(log)?;
        Ok(Self { id, cluster: AtomicU64::new(cluster), predecessors, incarnations })
    }

    pub(crate) fn saved_predecessors(log: &LogStore) -> Result<Vec<u64>, Error> {
        let note = log
            .note(PREDECESSORS_NOTE)
            .map_err(|source| Error::io("reading the member's identity", source))?;
        Ok(note
            .unwrap_or_default()
            .as_chunks::<8>()
            .0
            .iter()
            .map(|id| u64::from_be_bytes(*id))
            .collect())
    }

    pub(crate) async fn write_predecessors(log: &LogStore, ids: &[u64]) -> Result<(), Error> {
        let ids = std::collections::BTreeSet::from_iter(ids);
        let written = log
            .set_note(PREDECESSORS_NOTE, ids.iter().flat_map(|id| id.to_be_bytes()).collect())
            .await;
        written.map_err(|source| Error::io("writing the member's identity", source))
    }

    /// Returns the ids of member and cluster beside a log, if the log is not new.
    pub(crate) fn saved(log: &LogStore) -> Result<Option<(u64, u64)>, Error> {
        let failed = |source| Error::io("reading the member's identity", source);
        let Some(note) = log.note(IDENTITY_NOTE).map_err(failed)? else { return Ok(None) };
        match note.as_chunks::<8>() {
            ([id, cluster], []) => {
                Ok(Some((u64::from_be_bytes(*id), u64::from_be_bytes(*cluster))))
            }
            _ => Err(Error::Config("the member's identity is not readable".to_owned())),
        }
    }

    pub(crate) async fn save(&self, log: &LogStore) -> Result<(), Error> {
        Self::write(log, self.id, self.cluster.load(Ordering::Acquire)).await
    }

    pub(crate) async fn write(log: &LogStore, id: u64, cluster: u64) -> Result<(), Error> {
        let note = [id.to_be_bytes(), cluster.to_be_bytes()].concat();
        let written = log.set_note(IDENTITY_NOTE, note).await;
        written.map_err(|source| Error::io("writing the member's identity", source))
    }

    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// The cluster's id; `None` until a joining member has learned it.
    pub(crate) fn cluster(&self) -> Option<u64> {
        Some(self.cluster.load(Ordering::Acquire)).filter(|id| *id != 0)
    }

    /// Takes the id of the cluster that this member was added to. Returns whether it was unknown
    /// before.
    pub(crate) fn learn_cluster(&self, cluster: u64) -> bool {
        self.cluster.compare_exchange(0, cluster, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }
}
