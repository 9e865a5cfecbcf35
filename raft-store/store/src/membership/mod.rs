//! Cluster membership: ids, peer URLs and votes come from consensus, names and client URLs from
//! what each member has published in the replicated state.

mod strict_reconfig_check;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::Semaphore;

use proto::{
    etcdserverpb::{InternalRaftRequest, Member},
    membershippb::{Attributes, ClusterMemberAttrSetRequest},
};

use crate::{
    Config, Error, metrics, proposals::Proposer, read_barrier::ReadBarrier, state::CurrentState,
};
use strict_reconfig_check::Reconfiguration;

/// Delay before a failed publication is retried.
const PUBLISH_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Lists and changes the members of the cluster.
pub(crate) struct Membership {
    current: Arc<CurrentState>,
    consensus: consensus::Handle,
    read_barrier: Arc<ReadBarrier>,
    max_learners: usize,
    /// Permit for one addition at a time, so that each counts the learners of those before it.
    adding: Semaphore,
    /// etcd's `--strict-reconfig-check`.
    is_strict: bool,
    /// Learners that this member has promoted.
    promotions: AtomicU64,
}

impl Membership {
    pub(crate) fn new(
        config: &Config,
        current: Arc<CurrentState>,
        consensus: consensus::Handle,
        read_barrier: Arc<ReadBarrier>,
    ) -> Self {
        Self {
            current,
            consensus,
            read_barrier,
            max_learners: config.max_learners,
            adding: Semaphore::new(1),
            is_strict: config.strict_reconfig_check,
            promotions: AtomicU64::new(0),
        }
    }

    /// Learners that this member has promoted since the start of the process.
    pub(crate) fn promotions(&self) -> u64 {
        self.promotions.load(Ordering::Relaxed)
    }

    /// All members as this one knows them, by id.
    pub(crate) fn list(&self) -> Vec<Member> {
        let state = self.current.load();
        let published = state.members.read();
        let member = |member: consensus::Member| {
            let attributes = published.get(&member.id).cloned().unwrap_or_default();
            Member {
                id: member.id,
                name: if attributes.name.is_empty() { member.name } else { attributes.name },
                peer_urls: member.peer_urls,
                client_urls: attributes.client_urls,
                is_learner: member.learner,
            }
        };
        let mut members: Vec<_> = self.consensus.status().members.into_iter().map(member).collect();
        members.sort_by_key(|member| member.id);
        members
    }

    /// Whether this member is a learner that waits for `MemberPromote`. One that gets its vote
    /// automatically, as soon as it has caught up, serves requests as a voter does.
    pub(crate) fn is_learner(&self) -> bool {
        let own = self.consensus.id();
        self.consensus.role() == consensus::Role::Learner
            && !self.consensus.status().members.iter().any(|one| one.id == own && !one.learner)
    }

    pub(crate) async fn add(&self, urls: Vec<String>, learner: bool) -> Result<Member, Error> {
        let _adding = self.adding.acquire().await;
        self.check(Reconfiguration::Add { learner })?;
        let learners = || self.list().iter().filter(|member| member.is_learner).count();
        if learner && learners() >= self.max_learners {
            return Err(Error::TooManyLearners);
        }
        // With the id of its predecessor, a member would take old memberships in the log for its own, and could elect
        // itself (openraft's FAQ, `reuse-node-id`).
        let id = stdx::simulated::random().max(1);
        let name = String::new();
        let member = consensus::Member { id, name, peer_urls: urls.clone(), learner };
        self.consensus.add_learner(member).await?;
        self.read_barrier.wait().await?;
        Ok(Member { id, peer_urls: urls, is_learner: learner, ..Member::default() })
    }

    pub(crate) async fn remove(&self, id: u64) -> Result<(), Error> {
        self.check(Reconfiguration::Remove(id))?;
        self.consensus.remove(id).await?;
        self.read_barrier.wait().await
    }

    pub(crate) async fn promote(&self, id: u64) -> Result<(), Error> {
        self.check(Reconfiguration::Promote)?;
        self.consensus.promote(id).await?;
        metrics::increment(&self.promotions);
        self.read_barrier.wait().await
    }

    pub(crate) async fn update(&self, id: u64, urls: Vec<String>) -> Result<(), Error> {
        let members = self.list();
        let old = members.iter().find(|member| member.id == id).ok_or(Error::MemberNotFound)?;
        check_urls(&urls)?;
        let (name, learner) = (old.name.clone(), old.is_learner);
        self.consensus.update(consensus::Member { id, name, peer_urls: urls, learner }).await?;
        self.read_barrier.wait().await
    }

    /// Rejects a change that could cost the cluster its majority, if the strict check is on.
    fn check(&self, change: Reconfiguration) -> Result<(), Error> {
        if !self.is_strict {
            return Ok(());
        }
        let own = self.consensus.id();
        let connected_for = |id| {
            if id == own { Some(Duration::MAX) } else { self.consensus.connected_for(id) }
        };
        strict_reconfig_check::check(change, &self.list(), connected_for)
    }
}

/// Publishes a member's name and client URLs, and retries until they are in the replicated state.
pub(crate) async fn publish(
    member_id: u64,
    attributes: Attributes,
    current: Arc<CurrentState>,
    proposer: Arc<Proposer>,
) {
    let mut failures = stdx::FailureLog::new("publication of member attributes");
    while current.load().members.read().get(&member_id) != Some(&attributes) {
        let member_attributes = Some(attributes.clone());
        let request = InternalRaftRequest {
            cluster_member_attr_set: Some(ClusterMemberAttrSetRequest {
                member_id,
                member_attributes,
            }),
            ..InternalRaftRequest::default()
        };
        match proposer.propose(request).await {
            Ok(_) => tracing::info!(name = attributes.name, "member attributes published"),
            Err(Error::Stopped) => return,
            Err(error) => {
                failures.failed(error);
                tokio::time::sleep(PUBLISH_RETRY_DELAY).await;
            }
        }
    }
    failures.succeeded();
}

/// Accepts `http` and `https` URLs with a port, and `unix` and `unixs` URLs with a path.
pub(crate) fn check_urls(urls: &[String]) -> Result<(), Error> {
    let is_url = |url: &String| {
        let path = url.strip_prefix("unix://").or_else(|| url.strip_prefix("unixs://"));
        if path.is_some_and(|path| !path.is_empty()) {
            return true;
        }
        let uri = url.parse::<http::Uri>().ok();
        uri.is_some_and(|uri| {
            matches!(uri.scheme_str(), Some("http" | "https")) && uri.port().is_some()
        })
    };
    if !urls.is_empty() && urls.iter().all(is_url) { Ok(()) } else { Err(Error::MemberBadUrls) }
}
