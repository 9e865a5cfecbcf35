//! Removes forbidden connections from connection tracking, after which the rules apply to their packets again.
//!
//! They stem from before a policy, from a moment without the table, or from the former owner of an address.

use crate::endpoint::Protocol;
use crate::error::Error;
use crate::policy::{Connection, Decision, Direction, decide};
use crate::view::View;
use nftables::{Flow, Flows, Netfilter};
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use stdx::task::in_place;
use stdx::{FailureLog, IpFamily, Shutdown};
use tokio::sync::Notify;

/// Time for which a connection must stay forbidden: a policy that denies all often arrives just before those that allow.
/// It is also the shortest interval between two lists of all connections.
const GRACE: Duration = Duration::from_secs(3);

/// Checks all connections after changes.
pub(crate) async fn run(
    mut netfilter: Netfilter,
    view: Arc<Mutex<View>>,
    changed: Arc<Notify>,
    shutdown: Shutdown,
) {
    let mut failures = FailureLog::new("removal of connections that network policies forbid");
    let sweeps = async {
        loop {
            changed.notified().await;
            let found = in_place(|| list(&mut netfilter, &view));
            tokio::time::sleep(GRACE).await;
            let delete = |flows| -> Result<(), Error> {
                Ok(forbidden(flows, &view)
                    .iter()
                    .try_for_each(|flow| netfilter.delete_flow(flow))?)
            };
            let result = in_place(|| found.and_then(delete));
            failures.record(&result);
            if result.is_err() {
                changed.notify_one();
            }
        }
    };
    shutdown.guard(sweeps).await;
}

fn list(netfilter: &mut Netfilter, view: &Mutex<View>) -> Result<Vec<Flow>, Error> {
    let interfaces = nix::ifaddrs::getifaddrs().map_err(Error::Addresses)?;
    let own: HashSet<IpAddr> = interfaces
        .filter_map(|one| {
            let address = one.address?;
            let ipv4 = address.as_sockaddr_in().map(|one| IpAddr::V4(one.ip()));
            ipv4.or_else(|| address.as_sockaddr_in6().map(|one| one.ip().into()))
        })
        .collect();
    let mut flows = Vec::new();
    for family in IpFamily::BOTH {
        flows.extend(netfilter.flows(family, Flows::All)?);
    }
    flows.retain(|flow| !own.contains(&flow.source.0) && !flow.source.0.is_loopback());
    Ok(forbidden(flows, view))
}

fn forbidden(mut flows: Vec<Flow>, view: &Mutex<View>) -> Vec<Flow> {
    let (view, mut known) = (view.lock().clone(), HashMap::new());
    // A saved view may be older than the rules that have admitted a connection.
    if view.revision.is_none() {
        return Vec::new();
    }
    flows.retain(|flow| {
        let (from, (to, port), protocol) =
            (flow.source.0, flow.reply_source, Protocol(flow.protocol));
        *known.entry((from, to, protocol, port)).or_insert_with(|| {
            denies(
                &view,
                &Connection { from: view.party(from), to: view.party(to), protocol, port },
            )
        })
    });
    flows
}

/// Whether the policies of a local Pod deny a connection.
pub(crate) fn denies(view: &View, connection: &Connection) -> bool {
    Direction::BOTH.into_iter().any(|direction| {
        view.local.get(&connection.sides(direction).0.address).is_some_and(|pod| {
            matches!(
                decide(view.policies_in(&pod.namespace), connection, direction),
                Decision::Denied(_)
            )
        })
    })
}
