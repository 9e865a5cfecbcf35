//! Store membership of masters: a new master joins as a learner and is promoted to a voting member.

use anyhow::{Context, Result};
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::{
    Member, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest,
};
use std::{path::Path, time::Duration};
use stdx::{FailureLog, backoff::Backoff};
use tokio::time::Instant;
use tonic::Code;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

use super::retry::STEP_TIMEOUT;

/// Timeout for connecting to a member, and for each request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Back-off before a temporarily rejected membership change is retried.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(20));
/// Timeout of requests that wait neither for a learner to catch up nor for another join to finish.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(120);

type Client = ClusterClient<Channel>;

/// Secures an endpoint. tonic alone would take the brackets of an IPv6 address for a part of the server's name.
pub(crate) fn with_tls(endpoint: Endpoint, tls: ClientTlsConfig) -> Result<Endpoint> {
    let tls = tls.domain_name(endpoint.uri().host().unwrap_or_default().trim_matches(['[', ']']));
    Ok(endpoint.tls_config(tls)?)
}

/// Connection to the first reachable URL.
pub(super) async fn channel(dir: &Path, urls: &[String]) -> Result<Channel> {
    let read = |name: &str| {
        let path = dir.join(name);
        std::fs::read(&path).with_context(|| format!("reading {}", path.display()))
    };
    let tls = ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(read("ca.crt")?))
        .identity(Identity::from_pem(read("client.crt")?, read("client.key")?));
    let mut failed = None;
    for url in urls {
        let endpoint = with_tls(Endpoint::from_shared(url.clone())?, tls.clone())?;
        match endpoint.connect_timeout(TIMEOUT).timeout(TIMEOUT).connect().await {
            Ok(channel) => return Ok(channel),
            Err(error) => failed = Some(anyhow::Error::new(error).context(url.clone())),
        }
    }
    let failed = failed.context("no master is known")?;
    Err(failed.context("connecting to the store of another master (port 2379)"))
}

/// Membership client of a store.
pub(crate) struct StoreMembers {
    client: Client,
}

impl StoreMembers {
    /// Connects to the first reachable URL, with the client certificate of a directory.
    pub(crate) async fn connect(dir: &Path, urls: &[String]) -> Result<Self> {
        Ok(Self { client: ClusterClient::new(channel(dir, urls).await?) })
    }

    /// Linearizable member list.
    pub(super) async fn list(&mut self) -> Result<Vec<Member>> {
        let request = MemberListRequest { linearizable: true };
        Ok(self.client.member_list(request).await?.into_inner().members)
    }

    /// Member list as known to one member; works without a leader.
    pub(crate) async fn known(&mut self) -> Result<Vec<Member>> {
        let request = MemberListRequest { linearizable: false };
        Ok(self.client.member_list(request).await?.into_inner().members)
    }

    /// ID of the member that responds, and its list of members.
    pub(super) async fn own_view(&mut self) -> Result<(u64, Vec<Member>)> {
        let list =
            self.client.member_list(MemberListRequest { linearizable: false }).await?.into_inner();
        Ok((list.header.context("the member list has no header")?.member_id, list.members))
    }

    /// Changes the peer URL of a member, without retries.
    pub(super) async fn update(&mut self, id: u64, peer_url: &str) -> Result<()> {
        self.client
            .member_update(MemberUpdateRequest { id, peer_urls: vec![peer_url.to_owned()] })
            .await?;
        Ok(())
    }

    /// Adds a learner; returns its ID and all members. An existing member with the same peer URL is replaced.
    pub(crate) async fn add_learner(&mut self, peer_url: &str) -> Result<(u64, Vec<Member>)> {
        let confirm = async |mut client: Client| {
            client.member_list(MemberListRequest { linearizable: true }).await.map(drop)
        };
        let all = self
            .change(confirm, |_| false, MEMBERSHIP_TIMEOUT)
            .await
            .context("listing the members of the store")?;
        let known = all.into_iter().find(|one| one.peer_urls == [peer_url]);
        if let Some(known) = known {
            self.remove(known.id).await?;
        }
        let request = MemberAddRequest { peer_urls: vec![peer_url.to_owned()], is_learner: true };
        let own =
            |all: &[Member]| all.iter().find(|one| one.peer_urls == [peer_url]).map(|one| one.id);
        let add = async |mut client: Client| client.member_add(request.clone()).await.map(drop);
        let added = self.change(add, |all| own(all).is_some(), STEP_TIMEOUT).await;
        let all = added.context("adding this machine to the store")?;
        Ok((own(&all).context("this machine was removed from the store again")?, all))
    }

    /// Promotes a learner to a voting member once it has caught up.
    pub(crate) async fn promote(&mut self, id: u64) -> Result<()> {
        let promote = async |mut client: Client| {
            client.member_promote(MemberPromoteRequest { id }).await.map(drop)
        };
        let is_voter = |all: &[Member]| all.iter().any(|one| one.id == id && !one.is_learner);
        let promoted = self.change(promote, is_voter, STEP_TIMEOUT).await;
        promoted.map(drop).context("promoting this machine to a voting member of the store")
    }

    /// Removes a member. The store temporarily rejects this after a recent promotion.
    pub(crate) async fn remove(&mut self, id: u64) -> Result<()> {
        let remove = async |mut client: Client| {
            client.member_remove(MemberRemoveRequest { id }).await.map(drop)
        };
        self.change(remove, |all| all.iter().all(|one| one.id != id), MEMBERSHIP_TIMEOUT)
            .await
            .map(drop)
    }

    /// Sends a request until the member list shows its change; returns the list. The list decides, because a request
    /// that failed may have taken effect, and its retry would be rejected.
    ///
    /// The store rejects changes temporarily while another learner exists, the learner lags behind, or there is no
    /// leader.
    async fn change(
        &mut self,
        request: impl AsyncFn(Client) -> Result<(), tonic::Status>,
        is_done: impl Fn(&[Member]) -> bool,
        timeout: Duration,
    ) -> Result<Vec<Member>> {
        let (start, mut log) = (Instant::now(), FailureLog::new("membership change"));
        let mut backoff = RETRY_BACKOFF;
        let members = loop {
            let outcome = request(self.client.clone()).await;
            let status = match (outcome, self.known().await) {
                (_, Ok(members)) if is_done(&members) => break members,
                (Ok(()), Ok(members)) => break members,
                (Ok(()), Err(error)) => tonic::Status::unavailable(format!("{error:#}")),
                (Err(status), _) => status,
            };
            if !(status.code() == Code::FailedPrecondition || is_unanswered(&status))
                || start.elapsed() > timeout
            {
                return Err(status.into());
            }
            if start.elapsed() > 2 * TIMEOUT {
                log.failed(status.message());
            }
            backoff.sleep().await;
        };
        log.succeeded();
        Ok(members)
    }
}

/// Whether a request failed for lack of a connection, a leader or time. tonic reports its own timeout as `Cancelled`,
/// and a broken connection as `Unknown` with a source.
pub(crate) fn is_unanswered(status: &tonic::Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled)
        || std::error::Error::source(status).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clients_own_timeout_is_retried() {
        assert!(is_unanswered(&tonic::Status::from_error(Box::new(tonic::TimeoutExpired(())))));
        assert!(!is_unanswered(&tonic::Status::permission_denied("no")));
    }
}
