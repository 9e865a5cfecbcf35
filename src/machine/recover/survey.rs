//! State of the masters before a recovery, and the reasons against one.

use anyhow::{Result, bail, ensure};
use backup::Member;
use proto::etcdserverpb::{
    MemberListRequest, StatusRequest, cluster_client::ClusterClient,
    maintenance_client::MaintenanceClient,
};
use std::{collections::BTreeSet, net::IpAddr, path::Path, time::Duration};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use url::Url;

use crate::machine::files;
use crate::machine::ports::{CLIENT_PORT, PEER_PORT};
use crate::machine::service::Service;
use crate::machine::store_members::{self, is_unanswered};

/// Timeout of each step. It outlasts one retransmission of a lost SYN.
const TIMEOUT: Duration = Duration::from_millis(1500);

/// Limit of the addresses that are asked because they connected to the peer port.
const MAX_CALLERS: usize = 16;

/// A master, as this machine finds it.
#[derive(Clone, Debug, Default)]
pub(super) struct Master {
    pub name: String,
    /// Host of its peer URL.
    pub host: String,
    /// Whether it is this machine.
    pub is_own: bool,
    pub is_voter: bool,
    /// Whether its member accepts connections. It may be too slow to respond, or reject this machine's certificate.
    pub listens: bool,
    pub state: Option<State>,
}

/// Response of a member.
#[derive(Clone, Debug, Default)]
pub(super) struct State {
    pub cluster: u64,
    pub revision: i64,
    pub has_quorum: bool,
}

/// Asks the member at a client URL.
pub(super) async fn ask(pki: &Path, url: String) -> Option<State> {
    let channel = timeout(TIMEOUT, store_members::channel(pki, &[url])).await.ok()?.ok()?;
    let (mut cluster, mut maintenance) =
        (ClusterClient::new(channel.clone()), MaintenanceClient::new(channel));
    let status =
        timeout(TIMEOUT, maintenance.status(StatusRequest {})).await.ok()?.ok()?.into_inner();
    let confirming =
        timeout(TIMEOUT, cluster.member_list(MemberListRequest { linearizable: true }));
    let has_quorum = status.leader != 0
        && confirming.await.is_ok_and(|read| read.err().is_none_or(|error| !is_unanswered(&error)));
    let header = status.header?;
    Some(State { cluster: header.cluster_id, revision: header.revision, has_quorum })
}

/// Asks the members with the client certificate of a directory. Masters may have joined since that list was made, so it
/// also asks those of this machine's kubeconfig, and those that connect to this machine.
pub(super) async fn masters(pki: &Path, members: &[Member], own: IpAddr) -> Vec<Master> {
    let servers = client::kubeconfig::load(&files::kubeconfig("admin"))
        .map(|config| config.servers)
        .unwrap_or_default();
    let own_host = url_host(own);
    let hosts = servers.iter().filter_map(|server| Some(server.host_str()?.to_owned()));
    let known =
        [members.to_vec(), unlisted(members, hosts.chain([own_host.clone()]).collect())].concat();
    let (mut masters, callers) = tokio::join!(ask_all(pki, &known, &own_host), callers(own));
    masters.extend(ask_all(pki, &unlisted(&known, callers), &own_host).await);
    masters
}

fn url_host(ip: IpAddr) -> String {
    if ip.is_ipv6() { format!("[{ip}]") } else { ip.to_string() }
}

/// The hosts that are not among the members, as members without a vote.
fn unlisted(members: &[Member], hosts: BTreeSet<String>) -> Vec<Member> {
    let urls = hosts.iter().map(|host| vec![format!("https://{host}:{PEER_PORT}")]);
    urls.filter(|urls| members.iter().all(|one| one.peer_urls != *urls))
        .map(|peer_urls| Member { name: String::new(), peer_urls, is_learner: true })
        .collect()
}

/// Hosts that connect to the peer port while no server runs here. A leader keeps trying to reach a lost member, and
/// the recovered one would stop it.
async fn callers(own: IpAddr) -> BTreeSet<String> {
    let mut hosts = BTreeSet::new();
    if !Service::Server.is_running()
        && let Ok(listener) = TcpListener::bind((own, PEER_PORT)).await
    {
        // Neighbours would send to the hardware address of the lost machine for up to a minute.
        if let Ok(Some(interface)) = announcer::Interface::around(own, Some(own))
            && let Err(error) = interface.announce_own_address()
        {
            tracing::warn!(address = %own, %error, "address not announced");
        }
        let accepting = async {
            while hosts.len() < MAX_CALLERS
                && let Ok((_, caller)) = listener.accept().await
            {
                hosts.insert(url_host(caller.ip()));
            }
        };
        let _ = timeout(TIMEOUT, accepting).await;
    }
    hosts
}

async fn ask_all(pki: &Path, members: &[Member], own_host: &str) -> Vec<Master> {
    let located = members
        .iter()
        .filter_map(|member| Some((member, Url::parse(member.peer_urls.first()?).ok()?)));
    let asked = located.map(async |(member, url)| {
        let host = url.host_str().unwrap_or_default().to_owned();
        let connecting = timeout(
            TIMEOUT,
            TcpStream::connect(format!("{host}:{}", url.port().unwrap_or(PEER_PORT))),
        );
        let asking = Box::pin(ask(pki, format!("https://{host}:{CLIENT_PORT}")));
        let (connected, state) = tokio::join!(connecting, asking);
        let name = if member.name.is_empty() { host.clone() } else { member.name.clone() };
        // On this machine, `callers` may be listening.
        let is_member = host != own_host || Service::Server.is_running();
        let listens = state.is_some() || (is_member && matches!(connected, Ok(Ok(_))));
        Master {
            name,
            is_own: host == own_host,
            host,
            is_voter: !member.is_learner,
            listens,
            state,
        }
    });
    futures::future::join_all(asked).await
}

/// End of a refusal to go back to a backup or a snapshot.
pub(super) const STOP_ALL: &str =
    ". To go back to a backup, first run `trireme service stop` on all masters";

/// Fails if a master has a quorum; `rollback` ends the message.
pub(super) fn ensure_no_quorum(masters: &[Master], rollback: &str) -> Result<()> {
    let working =
        masters.iter().filter(|one| one.state.as_ref().is_some_and(|state| state.has_quorum));
    match working.max_by_key(|one| one.is_own) {
        Some(own) if own.is_own => {
            bail!("the cluster has a quorum and needs no recovery; see: trireme status{rollback}")
        }
        Some(Master { name, host, .. }) => bail!(
            "{name} has a quorum: a master returns to it with `trireme rejoin {}`, a new machine with `trireme join`{rollback}",
            host.trim_matches(['[', ']'])
        ),
        None => Ok(()),
    }
}

/// Fails if the cluster needs no recovery, or another master suits better. `own_revision` is that of this master's
/// store, if the recovery starts from it.
pub(super) fn ensure_needed(masters: &[Master], own_revision: Option<i64>) -> Result<()> {
    let rollback = if own_revision.is_none() { STOP_ALL } else { "" };
    ensure_no_quorum(masters, rollback)?;
    let voters = || masters.iter().filter(|one| one.is_voter);
    let usable = voters().filter(|one| one.listens || (one.is_own && own_revision.is_some()));
    let usable: Vec<&str> = usable.map(|one| one.name.as_str()).collect();
    ensure!(
        usable.len() <= voters().count() / 2,
        "enough masters are left for a quorum ({}): run `trireme service start` on them, and see `trireme status`. \
         To recover without one that is broken, stop it{rollback}",
        usable.join(", ")
    );
    let others = masters.iter().filter(|one| !one.is_own);
    let newest = others.filter_map(|one| Some((one.state.as_ref()?.revision, &one.name))).max();
    if let Some((own, (revision, name))) = own_revision.zip(newest) {
        ensure!(
            revision <= own,
            "{name} has newer data (revision {revision}, here {own}): run `trireme recover` there, or stop it to do without them"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_of_a_minority_may_recover() {
        // The first is this machine. `-` is down, `?` only listens, `q` has a quorum, a digit is a revision.
        for (cluster, own_revision, expected) in [
            ("5--", Some(5), ""),
            ("55---", Some(5), ""),
            ("-", None, ""),
            ("-7-", None, ""),
            ("qq-", Some(5), "needs no recovery"),
            ("-q-", None, "trireme rejoin"),
            ("-5-", Some(5), "enough masters"),
            ("-??", None, "enough masters"),
            ("-", Some(5), "enough masters"),
            ("57---", Some(5), "newer data"),
        ] {
            let master = |(at, sign): (usize, char)| {
                let state = State {
                    revision: sign.to_digit(10).unwrap_or(0).into(),
                    has_quorum: sign == 'q',
                    ..State::default()
                };
                let state = sign.is_alphanumeric().then_some(state);
                Master {
                    is_own: at == 0,
                    is_voter: true,
                    listens: sign != '-',
                    state,
                    ..Master::default()
                }
            };
            let masters: Vec<_> = cluster.char_indices().map(master).collect();
            let found = ensure_needed(&masters, own_revision)
                .err()
                .map(|error| error.to_string())
                .unwrap_or_default();
            assert!(
                found.contains(expected) && found.is_empty() == expected.is_empty(),
                "{cluster}: {found}"
            );
        }
    }
}
