//! Status and maintenance requests to members.

use anyhow::{Context, Result};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{
    AlarmMember, AlarmRequest, CompactionRequest, DefragmentRequest, HashKvRequest, HashKvResponse,
    MemberAddRequest, MemberRemoveRequest, StatusRequest,
};
use tonic::transport::{Channel, Endpoint};

use super::{MEMBERS, Members, STATUS_TIMEOUT};
use crate::until_some;

impl Members {
    /// New connection to a member, opened on first use.
    pub fn channel(&self, at: usize) -> Channel {
        let endpoint =
            Endpoint::from_shared(self.client_url(at)).expect("a host and a port make a URL");
        endpoint.connect_timeout(STATUS_TIMEOUT).connect_lazy()
    }

    /// Index of the leader according to the first running member that knows it.
    pub async fn leader(&self) -> Option<usize> {
        let mut newest = None;
        for at in 0..MEMBERS {
            if let Some((leader, _, term)) = self.status(at).await
                && leader != 0
                && newest.is_none_or(|(known, _)| term > known)
            {
                newest = Some((term, leader));
            }
        }
        let (_, leader) = newest?;
        for at in 0..MEMBERS {
            if self.id(at).await == Some(leader) {
                return Some(at);
            }
        }
        None
    }

    /// ID of the leader according to one member.
    pub async fn leader_by(&self, at: usize) -> Option<u64> {
        self.status(at).await.map(|(leader, ..)| leader).filter(|leader| *leader != 0)
    }

    /// ID of a member.
    pub async fn id(&self, at: usize) -> Option<u64> {
        self.status(at).await.map(|(_, id, _)| id)
    }

    /// Leader, own ID and term of a member.
    async fn status(&self, at: usize) -> Option<(u64, u64, u64)> {
        let mut client = MaintenanceClient::new(self.channel(at));
        let response =
            tokio::time::timeout(STATUS_TIMEOUT, client.status(StatusRequest {})).await.ok()?;
        let response = response.ok()?.into_inner();
        let header = response.header?;
        Some((response.leader, header.member_id, response.raft_term))
    }

    /// Hash of all keys up to a revision; `None` without a response or before the member has that
    /// revision.
    pub async fn hash(&self, at: usize, revision: i64) -> Option<HashKvResponse> {
        let mut client = MaintenanceClient::new(self.channel(at));
        let response = client.hash_kv(HashKvRequest { revision });
        Some(tokio::time::timeout(STATUS_TIMEOUT, response).await.ok()?.ok()?.into_inner())
    }

    /// Active alarms.
    pub async fn alarms(&self, at: usize) -> Option<Vec<AlarmMember>> {
        self.alarm(at, AlarmRequest::default()).await
    }

    /// Disarms all active alarms.
    pub async fn lower_alarms(&self, at: usize) -> Option<()> {
        for alarm in self.alarms(at).await? {
            let action = AlarmAction::Deactivate.into();
            let AlarmMember { member_id, alarm } = alarm;
            self.alarm(at, AlarmRequest { action, member_id, alarm }).await?;
        }
        Some(())
    }

    async fn alarm(&self, at: usize, request: AlarmRequest) -> Option<Vec<AlarmMember>> {
        let mut client = MaintenanceClient::new(self.channel(at));
        let response =
            tokio::time::timeout(STATUS_TIMEOUT, client.alarm(request)).await.ok()?.ok()?;
        Some(response.into_inner().alarms)
    }

    /// Compacts history below a revision; returns whether the member confirmed it.
    pub async fn compact(&self, at: usize, revision: i64, physical: bool) -> bool {
        let mut client = KvClient::new(self.channel(at));
        let response = client.compact(CompactionRequest { revision, physical });
        matches!(tokio::time::timeout(5 * STATUS_TIMEOUT, response).await, Ok(Ok(_)))
    }

    /// Defragments a member; returns whether it confirmed that.
    pub async fn defragment(&self, at: usize) -> bool {
        let mut client = MaintenanceClient::new(self.channel(at));
        let response = client.defragment(DefragmentRequest {});
        matches!(tokio::time::timeout(10 * STATUS_TIMEOUT, response).await, Ok(Ok(_)))
    }

    /// Removes a member through another one.
    pub(super) async fn remove(&self, at: usize, id: u64) -> Result<()> {
        let mut tries = 0;
        let removed = until_some("a member is removed", || {
            tries += 1;
            let through = (at + 1 + tries % (MEMBERS - 1)) % MEMBERS;
            let mut client = ClusterClient::new(self.channel(through));
            async move {
                let request = MemberRemoveRequest { id };
                let response =
                    tokio::time::timeout(5 * STATUS_TIMEOUT, client.member_remove(request)).await;
                match response.ok()? {
                    Ok(_) => Some(Ok(())),
                    // An earlier attempt succeeded without a response.
                    Err(status) if status.message().contains("member not found") => Some(Ok(())),
                    Err(status) => (!is_passing(&status)).then_some(Err(status)),
                }
            }
        })
        .await;
        removed.context("removing a member")
    }

    /// Adds a member before it starts.
    pub(super) async fn add(&self, at: usize) -> Result<()> {
        let url = format!("http://{}", self.members[at].peer);
        let mut tries = 0;
        let added = until_some("a member is added", || {
            tries += 1;
            let through = (at + 1 + tries % (MEMBERS - 1)) % MEMBERS;
            let mut client = ClusterClient::new(self.channel(through));
            let request = MemberAddRequest { peer_urls: vec![url.clone()], is_learner: false };
            async move {
                let response =
                    tokio::time::timeout(5 * STATUS_TIMEOUT, client.member_add(request)).await;
                match response.ok()? {
                    Ok(_) => Some(Ok(())),
                    Err(status) if status.message().contains("exist") => Some(Ok(())),
                    Err(status) => (!is_passing(&status)).then_some(Err(status)),
                }
            }
        })
        .await;
        added.context("adding a member")
    }
}

/// Whether a membership change can be retried.
fn is_passing(status: &tonic::Status) -> bool {
    matches!(status.code(), tonic::Code::Unavailable | tonic::Code::FailedPrecondition)
}
