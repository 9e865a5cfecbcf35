//! Discovery of a joining member's id: it asks the cluster's members, which know it by its peer URLs.
//!
//! Each addition draws a new id. So a peer that lags may have the id of a predecessor at the same URLs, or that of an
//! addition that is never committed. The member therefore waits for a response that the leader has confirmed.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use proto::peer::{
    self as pb, MembershipResponse, incarnation::Exclusion, membership_response::Freshness,
};
use stdx::FailureLog;
use tokio::time::{sleep, timeout};

use crate::{
    Config, Error, incarnation,
    net::{Client, connector::Connector, link},
};

/// Time for a member to have its response confirmed by the leader.
pub(crate) const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for one member's response, the connection included.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before all members are asked again.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Ids that a joining member gets from its cluster.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Admission {
    pub(crate) id: u64,
    pub(crate) cluster: u64,
    pub(crate) recovery: u64,
}

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Join(Admission),
    /// The member with these URLs and this id has run before.
    Wiped(u64),
    /// Ask again, for this reason.
    Wait(&'static str),
}

/// Asks the members in the configuration until they know this one. Fails if it has run before.
pub(crate) async fn find_identity(
    config: &Config,
    tls: Option<&Arc<rustls::ClientConfig>>,
) -> Result<Admission, Error> {
    let own = sorted(&config.peer_urls);
    let urls = config.initial.iter().map(|member| member.peer_urls.clone());
    let others: Vec<_> = urls.filter(|urls| sorted(urls) != own).collect();
    if others.is_empty() {
        return Err(Error::Config(
            "--initial-cluster-state=existing with an empty data directory needs the other members in \
             --initial-cluster, as `etcdctl member add` prints them. On an installed master, run \
             `trireme rejoin ADDRESS-OF-A-HEALTHY-MASTER`"
                .to_owned(),
        ));
    }
    let mut failures = FailureLog::new("joining the cluster");
    loop {
        let (responses, errors) = ask(config, tls, &others).await;
        match decide(&own, &responses) {
            Decision::Join(admission) => {
                failures.succeeded();
                return Ok(admission);
            }
            Decision::Wiped(id) => {
                return Err(Error::Config(incarnation::explain(Exclusion::Wiped, id)));
            }
            Decision::Wait(_) if responses.is_empty() => failures.failed(errors.join("; ")),
            Decision::Wait(reason) => failures.failed(format!("{}: {reason}", own.join(","))),
        }
        sleep(RETRY_DELAY).await;
    }
}

fn decide(own: &[String], responses: &[MembershipResponse]) -> Decision {
    let is_current = |response: &MembershipResponse| response.freshness() == Freshness::Current;
    let has_current = responses.iter().any(is_current);
    let (mut waiting, mut wiped) = (None, None);
    for response in responses.iter().filter(|response| is_current(response) == has_current) {
        let membership = response.membership.clone().unwrap_or_default();
        let member = membership.members.iter().find(|member| sorted(&member.peer_urls) == own);
        let Some(member) = member.filter(|_| response.cluster != 0) else {
            waiting = Some("waiting until this member is added to the cluster");
            continue;
        };
        let id = member.id;
        let votes = membership.configs.iter().any(|voters| voters.ids.contains(&id));
        // Members are added without a name, and get their vote only after they have started.
        let was_promoted = votes && member.name.is_empty();
        if was_promoted || responses.iter().any(|response| response.started.contains(&id)) {
            wiped = Some(id);
        } else if votes || response.freshness() != Freshness::Stale {
            // A founder that starts late needs no confirmation: there may be no leader without it.
            let (cluster, recovery) = (response.cluster, response.recovery);
            return Decision::Join(Admission { id, cluster, recovery });
        } else {
            waiting = Some("waiting until the cluster has a leader");
        }
    }
    match (waiting, wiped) {
        (None, Some(id)) => Decision::Wiped(id),
        (reason, _) => Decision::Wait(reason.unwrap_or("no member responds")),
    }
}

/// Asks peers for the membership, up to the first confirmed response. Returns the responses and the errors.
pub(crate) async fn ask(
    config: &Config,
    tls: Option<&Arc<rustls::ClientConfig>>,
    peers: &[Vec<String>],
) -> (Vec<MembershipResponse>, Vec<String>) {
    let mut requests = FuturesUnordered::new();
    for urls in peers {
        let network = config.environment.network.clone();
        requests.push(request(Connector { urls: urls.clone(), tls: tls.cloned(), network }));
    }
    let (mut responses, mut errors) = (Vec::<MembershipResponse>::new(), Vec::new());
    while responses.last().is_none_or(|last| last.freshness() != Freshness::Current) {
        match requests.next().await {
            Some(Ok(response)) => responses.push(response),
            Some(Err(error)) => errors.push(error),
            None => break,
        }
    }
    (responses, errors)
}

async fn request(connector: Connector) -> Result<MembershipResponse, String> {
    let mut client = Client::new(link::channel(&connector));
    let request = client.membership(pb::MembershipRequest { linearizable: true });
    let error = match timeout(REQUEST_TIMEOUT, request).await {
        Ok(Ok(response)) => return Ok(response.into_inner()),
        Ok(Err(status)) => status.message().to_owned(),
        Err(_) => "timeout".to_owned(),
    };
    Err(format!("{}: {error}", connector.urls.join(",")))
}

fn sorted(urls: &[String]) -> Vec<String> {
    let mut urls = urls.to_vec();
    urls.sort_unstable();
    urls
}

#[cfg(test)]
mod tests {
    use super::{Freshness::*, *};

    const URL: &str = "http://127.0.0.1:2380";

    fn listing(id: u64, name: &str, votes: bool, freshness: Freshness) -> MembershipResponse {
        let (name, peer_urls) = (name.to_owned(), vec![URL.to_owned()]);
        let members = vec![pb::Member { id, name, peer_urls, auto_promote: false }];
        let configs = vec![pb::Voters { ids: votes.then_some(id).into_iter().collect() }];
        let membership = Some(pb::Membership { configs, members });
        let freshness = freshness.into();
        MembershipResponse { cluster: 9, membership, freshness, ..Default::default() }
    }

    fn decision(responses: &[MembershipResponse]) -> Decision {
        decide(&[URL.to_owned()], responses)
    }

    fn join(id: u64) -> Decision {
        Decision::Join(Admission { id, cluster: 9, recovery: 0 })
    }

    #[test]
    fn a_lagging_peer_does_not_hand_out_the_id_of_a_predecessor() {
        let responses = [listing(1, "", false, Stale), listing(2, "", false, Current)];
        assert!(matches!(decision(&responses[..1]), Decision::Wait(_)));
        assert_eq!(decision(&responses), join(2));
    }

    #[test]
    fn a_founder_joins_without_a_leader_unless_it_has_started_before() {
        let founder = listing(1, "m1", true, Stale);
        let responses = [founder.clone(), MembershipResponse { started: vec![1], ..founder }];
        assert_eq!(decision(&responses[..1]), join(1));
        assert_eq!(decision(&responses), Decision::Wiped(1));
    }

    #[test]
    fn older_peers_admit_a_new_member_but_not_a_promoted_one() {
        assert_eq!(decision(&[listing(1, "", false, Unknown)]), join(1));
        assert_eq!(decision(&[listing(1, "", true, Unknown)]), Decision::Wiped(1));
    }
}
